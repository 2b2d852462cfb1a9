"""Compare the CPU time of each operation with OpenBao's: at two sizes, and with and without an audit device.

    python benchmarks/operations.py                      # about half an hour
    python benchmarks/operations.py --only 'Groups|CLI'  # the scenarios whose name matches

README.md in this directory describes the method. The rows are in ``scenarios/``.
"""

import argparse
import itertools
import json
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median

import scenarios  # noqa: F401 - importing it registers them
from load import alternating
from machine import describe_machine
from servers import CAVEAU, OPENBAO, Product, Server, for_all_features, on_raft, previous_release
from session import SCENARIOS, Operation, Session

_ROUND_SECONDS = 0.04
_MAX_REPETITIONS = 50
_AIM, _MAX_GROWTH = 1.2, 12


@dataclass(frozen=True, slots=True)
class Timing:
    """The CPU seconds of one operation. ``ratio`` is the median over the pairs of rounds, or 0 without OpenBao."""

    caveau: float
    openbao: float = 0.0
    ratio: float = 0.0

    @classmethod
    def of(cls, ours: list[float], theirs: list[float] | None = None) -> Timing:
        if theirs is None:
            return cls(median(ours))
        return cls(median(ours), median(theirs), median(a / b for a, b in zip(ours, theirs, strict=True)))

    def __str__(self) -> str:
        compared = f"{self.openbao * 1000:9.2f}{self.ratio:7.2f}x" if self.ratio else ""
        return f"{self.caveau * 1000:9.2f}{compared:17}"


@dataclass(frozen=True, slots=True)
class Result:
    scenario: str
    size: int
    name: str
    plain: Timing
    audited: Timing

    @property
    def label(self) -> str:
        return f"{self.scenario}, {self.size:,} {SCENARIOS[self.scenario].unit}: {self.name}"

    @property
    def ratio(self) -> float:
        return max(self.plain.ratio, self.audited.ratio)

    def growth_from(self, smaller: Result) -> float:
        return max(self.plain.caveau / smaller.plain.caveau, self.audited.caveau / smaller.audited.caveau)

    def __str__(self) -> str:
        return f"{self.label:80}{self.plain}{self.audited}" + f"  above {_AIM:g}" * (self.ratio > _AIM)


def run_round(session: Session, operation: Operation, numbers: Iterator[int], repetitions: int) -> float:
    """Return the mean CPU seconds of the repetitions."""
    seconds = 0.0
    session.find_processes()
    for number in itertools.islice(numbers, repetitions):
        prepared = operation.prepare(number)
        before = session.cpu_seconds()
        operation.run(prepared)
        seconds += session.cpu_seconds() - before
    return seconds / repetitions


def measure(contenders: list[tuple[Session, Operation]], rounds: int) -> Iterator[Timing]:
    """Yield the timing without an audit device, and then with one.

    The first repetitions load the code, and size the rounds.
    """
    numbered = [(session, operation, itertools.count()) for session, operation in contenders]
    for is_audited in (False, True):
        for session, _ in contenders:
            session.set_audited(is_audited)
        slowest = min(max(run_round(*each, 1) for each in numbered) for _ in range(2))
        repetitions = min(max(round(_ROUND_SECONDS / slowest), 1), _MAX_REPETITIONS)
        sampled = [(each, list[float]()) for each in numbered]
        for round_ in range(rounds):
            for each, samples in alternating(sampled, round_):
                samples.append(run_round(*each, repetitions))
        yield Timing.of(*(samples for _, samples in sampled))
    for session, _ in contenders:
        session.set_audited(False)


def start_session(product: Product, directory: Path, cleanup: ExitStack) -> Session:
    server = Server(for_all_features(product), directory / product.name)
    cleanup.callback(server.stop)
    server.start()
    server.initialise()
    server.unseal()
    return Session(server, cleanup)


def run_scenario(name: str, size: int, product: Product, options: argparse.Namespace) -> Iterator[Result]:
    """Run one scenario on new servers."""
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as directory, ExitStack() as cleanup:
        ours, theirs = (start_session(each, Path(directory), cleanup) for each in (on_raft(product), OPENBAO))
        their_operations = SCENARIOS[name].function(theirs, size)  # It prepares its data only when it is needed.
        for operation in SCENARIOS[name].function(ours, size):
            contenders = [(ours, operation)]
            if not operation.only_caveau:
                contenders.append((theirs, next(their_operations)))
            if not re.search(options.rows, operation.name):
                continue
            yield Result(name, size, operation.name, *measure(contenders, 1 if options.quick else options.rounds))


def summarize(results: list[Result]) -> tuple[list[str], bool]:
    """Return the lines of the summary, and whether any aim is missed."""
    compared = sorted((result for result in results if result.ratio), key=lambda result: -result.ratio)
    misses = [result for result in compared if result.ratio > _AIM]
    lines = ["", f"{len(misses)} of {len(compared)} compared rows are above {_AIM:g}.", *map(str, misses)]
    if compared:
        lines.append(f"The median is {median(result.ratio for result in compared):.2f} times OpenBao's CPU time.")
    smallest = {(result.scenario, result.name): result for result in reversed(results)}
    growths = [(result, result.growth_from(smallest[result.scenario, result.name])) for result in results]
    steep = [f"{result.label} costs {growth:.0f} times as much" for result, growth in growths if growth > _MAX_GROWTH]
    return lines + steep, bool(misses or steep)


def main() -> int:
    parser = argparse.ArgumentParser(description="Compare the CPU time of each operation with OpenBao's.")
    parser.add_argument("--only", default="", metavar="PATTERN", help="run only the scenarios whose name matches")
    parser.add_argument("--rows", default="", metavar="PATTERN", help="time only the operations whose name matches")
    parser.add_argument("--quick", action="store_true", help="run one round, on a tenth of the small input")
    parser.add_argument("--rounds", type=int, default=5, metavar="N", help="number of interleaved pairs")
    parser.add_argument("--scale", type=float, default=1, metavar="FACTOR", help="multiply all sizes")
    parser.add_argument("--previous", action="store_true", help="measure the last release instead of this checkout")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores under DIR, on a disk")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the results to FILE")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if an aim is missed")
    options = parser.parse_args()
    product, began = previous_release() if options.previous else CAVEAU, time.monotonic()
    machine = describe_machine(options.dir or Path(tempfile.gettempdir()))
    print("  ".join(f"{name}={value}" for name, value in machine.items()))
    print(f"{'':80}{'Without an audit device':^26}{'With one':^26}")
    print(f"{'CPU time in ms':80}" + f"{'Caveau':>9}{'OpenBao':>9}{'':8}" * 2)
    results = []
    for name, scenario in SCENARIOS.items():
        sizes = (scenario.sizes[0] / 10,) if options.quick else scenario.sizes
        for size in sizes if re.search(options.only, name) else ():
            for result in run_scenario(name, max(round(size * options.scale), 1), product, options):
                results.append(result)
                print(result, flush=True)
    lines, has_missed = summarize(results)
    print("\n".join(lines), f"This took {time.monotonic() - began:.0f} s.", sep="\n")
    if options.json:
        options.json.write_text(json.dumps({"machine": machine, "results": [asdict(result) for result in results]}))
    return int(options.check and has_missed)


if __name__ == "__main__":
    sys.exit(main())
