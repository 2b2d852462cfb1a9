"""Reads and writes ``costs.txt``, the record from which the tiers are derived."""

from pathlib import Path
from typing import NamedTuple

RECORD = Path(__file__).with_name("costs.txt")
_HEADER = """\
# The cost of each test file, without its long tests. To update it: scripts/test record [PATHS]
# Columns: CPU seconds on the reference machine, test functions, whether one is marked `peer` or `timing`, and the file.
"""


class Cost(NamedTuple):
    """``seconds`` is CPU time, with that of all child processes. A function counts once, however many cases it has."""

    seconds: float
    functions: int
    needs_peer_or_real_time: bool

    @property
    def seconds_per_function(self) -> float:
        return self.seconds / self.functions if self.functions else float("inf")


def load(record: Path = RECORD) -> dict[str, Cost]:
    """Return the cost of each recorded file, by its path from the repository's root."""
    rows = (line.split() for line in record.read_text().splitlines() if not line.startswith("#"))
    return {file: Cost(float(seconds), int(functions), needs == "yes") for seconds, functions, needs, file in rows}


def save(costs: dict[str, Cost], record: Path = RECORD) -> None:
    rows = (
        f"{cost.seconds:7.2f} {cost.functions:3} {'yes' if cost.needs_peer_or_real_time else 'no':3} {file}\n"
        for file, cost in sorted(costs.items())
    )
    record.write_text(_HEADER + "".join(rows))
