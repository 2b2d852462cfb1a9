"""Measure the accuracy and the cost of anomaly detection.

    python benchmarks/anomalies.py                     # precision and recall on 20 synthetic days
    python benchmarks/anomalies.py --entries 10000000  # time and memory for requests that are all different
    python benchmarks/anomalies.py --report 10000000   # the same for `caveau audit report` with a synthetic log
    python benchmarks/anomalies.py --server            # CPU time per read with and without detection; needs wrk

``traffic.py`` generates the traffic.
"""

import argparse
import resource
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from statistics import median

import psutil
from caveau.benchmarks.traffic import START, Case, Traffic
from caveau.common.clock import rfc3339
from caveau.server.audit.anomalies.access import Access
from caveau.server.audit.anomalies.detector import PERIOD_SECONDS, Detector, Finding, detect_anomalies

SEEDS = range(100, 120)
MONTH = 30 * 86400
ENTRY = (
    '{"time":"%s","type":"%s","auth":{"client_token":"hmac-sha256:%064x","accessor":"hmac-sha256:%064x",'
    '"display_name":"%s","policies":["app","default"],"token_policies":["app","default"],"policy_results":'
    '{"allowed":true,"granting_policies":[{"name":"app","namespace_id":"root","type":"acl"}],"rule":"secret/*"},'
    '"token_type":"service","token_ttl":2764800,"token_issue_time":"2025-06-15T15:06:40Z"},"request":{"id":"%032x",'
    '"operation":"read","mount_point":"secret/","mount_type":"kv","mount_accessor":"kv_096848f5",'
    '"mount_running_version":"v1.21.0+builtin.vault","mount_class":"secret","namespace":{"id":"root"},'
    '"path":"%s","remote_address":"%s"}%s}\n'
)
RESPONSE_FIELD = (
    ',"response":{"data":{"data":{"password":"hmac-sha256:00"},"metadata":{"version":1}},"mount_type":"kv"}'
)


@dataclass
class Score:
    """Detection results. ``found`` and ``missed`` count planted cases by kind, and ``false_positives`` holds the
    findings that match no case.
    """

    found: Counter[str] = field(default_factory=Counter)
    missed: Counter[str] = field(default_factory=Counter)
    true_positives: int = 0
    false_positives: list[Finding] = field(default_factory=list)
    requests: int = 0

    def add(self, traffic: Traffic) -> None:
        """Run the detector on ``traffic`` and add the results to this score."""
        hit: set[Case] = set()
        for finding in detect_anomalies(traffic.accesses):
            cases = [case for case in traffic.cases if _matches_case(finding, case)]
            hit.update(cases)
            if cases:
                self.true_positives += 1
            else:
                self.false_positives.append(finding)
        for case in traffic.cases:
            (self.found if case in hit else self.missed)[case.kind] += 1
        self.requests += len(traffic.accesses)

    @property
    def precision(self) -> float:
        return self.true_positives / (self.true_positives + len(self.false_positives))

    @property
    def recall(self) -> float:
        return self.found.total() / (self.found.total() + self.missed.total())


def _matches_case(finding: Finding, case: Case) -> bool:
    client = finding.entity_id or finding.identity or finding.address
    return client == case.client and case.begin - PERIOD_SECONDS <= finding.time <= case.end + PERIOD_SECONDS


def score(seeds: Sequence[int], size: int = 20) -> Score:
    """Return the combined detection score for the traffic generated from each seed."""
    total = Score()
    for seed in seeds:
        total.add(Traffic(seed, size))
    return total


def distinct_accesses(count: int) -> Iterator[Access]:
    """Yield 100 requests per second, each for a new path, from clients that keep changing."""
    for n in range(count):
        client = f"token-{n // 20}"
        address = f"10.{n >> 16 & 255}.{n >> 8 & 255}.{n & 255}"
        yield Access(START + n / 100, "", client, "read", "", f"secret/data/{n}", "secret/", address, read=True)


def measure_detector(count: int) -> None:
    """Print the detector's memory use and CPU time while it processes ``count`` distinct requests."""
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
    print(f"{memory:28.1f} MiB before the first request")
    detector, before = Detector(), time.process_time()
    for number, access in enumerate(distinct_accesses(count), 1):
        if detector.is_period_over(access.time):
            for _ in detector.end_period():
                pass
        detector.observe(access)
        if number % (count // 10) == 0:
            spent = (time.process_time() - before) / number * 1e6
            memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
            print(f"{number:>12,} requests: {memory:6.1f} MiB, {spent:.2f} us per request")


def generate_audit_log(count: int) -> Iterator[bytes]:
    """Yield a month of audit entries, two per request.

    Most requests come from 50 services that read their own secrets. Every tenth is from a new client for a new path.
    """
    for n in range(count // 2):
        client = f"service-{n % 50}" if n % 10 else f"token-{n}"
        path, address = f"secret/data/{client}/{n % 7}", "10.0.0.1" if n % 10 else f"10.{n >> 16}.{n >> 8 & 255}.1"
        head, fields = rfc3339(START + n * MONTH // (count // 2)), (n, n, client, n, path, address)
        yield (ENTRY % (head, "request", *fields, "") + ENTRY % (head, "response", *fields, RESPONSE_FIELD)).encode()


def measure_report(count: int) -> None:
    """Measure ``caveau audit report`` on a synthetic log, which is piped in so that it is never stored."""
    command = [sys.executable, "-m", "caveau", "audit", "report", "-format=json", "-"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as reader:
        assert reader.stdin is not None
        process, size = psutil.Process(reader.pid), 0
        for number, entries in enumerate(generate_audit_log(count), 1):
            size += reader.stdin.write(entries)
            if number % (count // 20) == 0:
                status = Path(f"/proc/{reader.pid}/status").read_text()
                memory = int(status.partition("VmHWM:")[2].split()[0]) / 1024
                spent = process.cpu_times().user + process.cpu_times().system
                rate = 2 * number / spent
                print(
                    f"{2 * number:>12,} entries, {size / 1e9:4.1f} GB: {memory:6.1f} MiB, {rate:,.0f} per second",
                    flush=True,
                )
        output, _ = reader.communicate()
    print(f"{output.count(b'reason')} findings")


def measure_server(rounds: int = 8, seconds: int = 2) -> None:
    """Compare the CPU time per read of two servers, one with anomaly detection and one without."""
    from load import MANY_CONNECTIONS, READ, alternating, prepare, run
    from servers import CAVEAU, Server

    log = 'audit "file" "main" {{\n  options {{\n    file_path = "{}/audit.log"\n  }}\n}}\n'
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanup:
        servers, tokens = [], {}
        for name, extra_config in (("with", ""), ("without", "anomaly_detection {\n  disabled = true\n}\n")):

            def config(data: Path, port: int, extra_config: str = extra_config) -> str:
                return CAVEAU.config(data, port) + log.format(data) + extra_config

            server = Server(replace(CAVEAU, name=name, config=config), Path(directory) / name)
            cleanup.callback(server.stop)
            server.start()
            server.initialise()
            server.unseal()
            servers.append(server)
            tokens[name] = prepare(server)
        spent: dict[str, list[float]] = {name: [] for name in tokens}
        for round_ in range(rounds):
            for server in alternating(servers, round_):
                before = server.cpu_seconds()
                sample = run(server, tokens[server.name], READ, MANY_CONNECTIONS, seconds)
                spent[server.name].append((server.cpu_seconds() - before) / (sample.rate * seconds) * 1e6)
    for name, values in spent.items():
        print(f"{name:<8} {median(values):.1f} us of CPU time per read ({min(values):.1f} to {max(values):.1f})")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--entries", type=int, help="measure the detector's CPU time and memory with this many requests"
    )
    parser.add_argument("--report", type=int, help="measure caveau audit report with this many log entries")
    parser.add_argument("--server", action="store_true", help="measure the CPU time per read")
    parser.add_argument(
        "--seeds", type=int, nargs=2, default=(SEEDS.start, SEEDS.stop), help="seeds for the synthetic traffic"
    )
    parser.add_argument("--show", action="store_true", help="show the false positives")
    options = parser.parse_args()
    if options.entries:
        measure_detector(options.entries)
        return 0
    if options.report:
        measure_report(options.report)
        return 0
    if options.server:
        measure_server()
        return 0
    total = score(range(*options.seeds))
    for kind in sorted({*total.found, *total.missed}):
        print(f"{kind:<42} {total.found[kind]:>3} of {total.found[kind] + total.missed[kind]}")
    kinds = Counter(finding.kind for finding in total.false_positives)
    print(f"precision {total.precision:.2f}, recall {total.recall:.2f}, in {total.requests:,} requests")
    print("false:", ", ".join(f"{count} {kind}" for kind, count in kinds.items()) or "none")
    if options.show:
        for finding in total.false_positives:
            print(f"  {finding.kind} {finding.identity} {finding.address}: {finding.reason}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
