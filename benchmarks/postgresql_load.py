"""Compare the throughput of three Caveau servers and three Vault servers on one PostgreSQL server.

    python benchmarks/postgresql_load.py            # about a minute and a half
    python benchmarks/postgresql_load.py --quick    # one round of one second

Both clusters have a file audit device, and are loaded alternately with wrk.
benchmarks/README.md describes the method.
"""

import sys
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from statistics import median

from load import READ, WRITE, Load, alternating, prepare, run
from postgresql_clusters import PostgresqlCluster, markdown_table, parse_options, report_targets, running_clusters
from report import print_progress
from servers import process_tree_cpu_seconds

CONNECTIONS = 30  # can be divided equally among three servers
ROUNDS, QUICK_ROUNDS = 3, 1
RUN_SECONDS, QUICK_RUN_SECONDS = 2, 1


@dataclass(frozen=True, slots=True)
class Case:
    """A load, and the servers that receive it. Server 0 is the active server, and the others are standbys."""

    name: str
    load: Load
    servers: tuple[int, ...]
    connections: int = CONNECTIONS


SHARED_READS = Case("Reads, all three servers", READ, (0, 1, 2))
CASES = (
    Case("Reads, active server", READ, (0,)),
    Case("Reads, one standby", READ, (1,)),
    SHARED_READS,
    Case("Writes, active server", WRITE, (0,)),
    Case("Writes, active server, one connection", WRITE, (0,), 1),
)


@dataclass(frozen=True, slots=True)
class Result:
    """The requests per second of one run, and its CPU time per request in microseconds."""

    rate: float
    server_cpu: list[float]  # with the active server first
    database_cpu: float


def measure(cluster: PostgresqlCluster, token: str, case: Case, seconds: int) -> Result:
    """Run one case, with one wrk process for each of its servers."""
    leader = cluster.leader()
    servers = [leader, *(server for server in cluster.servers if server is not leader)]
    pids = [*(server.pid for server in servers), cluster.database.pid]
    connections = case.connections // len(case.servers)
    before = [process_tree_cpu_seconds(pid) for pid in pids]
    with ThreadPoolExecutor(len(case.servers)) as threads:
        samples = list(threads.map(lambda n: run(servers[n], token, case.load, connections, seconds), case.servers))
    requests = sum(sample.requests for sample in samples)
    cpu = [(process_tree_cpu_seconds(pid) - began) / requests * 1e6 for pid, began in zip(pids, before, strict=True)]
    return Result(sum(sample.rate for sample in samples), cpu[:-1], cpu[-1])


def enable_audit_device(cluster: PostgresqlCluster) -> None:
    """Enable a file audit device. The path is relative, so that each server writes to its own directory."""
    cluster.leader().client.sys.enable_audit_device("file", options={"file_path": "audit.log"})


def main() -> int:
    options = parse_options(__doc__)
    rounds, seconds = (QUICK_ROUNDS, QUICK_RUN_SECONDS) if options.quick else (ROUNDS, RUN_SECONDS)
    results: dict[tuple[Case, str], list[Result]] = defaultdict(list)
    with running_clusters(options, with_auto_unseal=False) as clusters:
        with ThreadPoolExecutor(len(clusters)) as threads:
            tokens = dict(threads.map(lambda cluster: (cluster.name, prepare(cluster.leader())), clusters))
        for cluster in clusters:
            enable_audit_device(cluster)
            for server in cluster.servers:  # A standby's first request also waits until the server has caught up.
                server.client.read("kv2/data/app/0")
            measure(cluster, tokens[cluster.name], SHARED_READS, seconds)  # fills the caches
        for round_ in range(rounds):
            for number, case in enumerate(CASES):
                print_progress(round_ * len(CASES) + number, rounds * len(CASES))
                for cluster in alternating(clusters, round_):
                    results[case, cluster.name].append(measure(cluster, tokens[cluster.name], case, seconds))
    vault, caveau = names = [cluster.name for cluster in clusters]

    rows, missed = [], []
    for case in CASES:
        runs = [results[case, name] for name in names]
        rates = [median(result.rate for result in product_runs) for product_runs in runs]
        cpu = [
            f"{median(sum(result.server_cpu) for result in product_runs):,.0f}"
            f" + {median(result.database_cpu for result in product_runs):,.0f}"
            for product_runs in runs
        ]
        rows.append([case.name, *(f"{rate:,.0f}" for rate in rates), f"{rates[1] / rates[0]:.1f}x", *cpu])
        if rates[1] <= rates[0]:
            missed.append(f"{case.name} (more requests per second than Vault)")
    header = [f"{vault}, requests/s", f"{caveau}, requests/s", "Ratio"]
    header += [f"{name}, CPU µs per request (servers + database)" for name in names]
    print(markdown_table(["Load", *header], rows), end="\n\n")

    rows = []
    for name in names:
        server_cpu = [
            sum(cpu) for cpu in zip(*(result.server_cpu for result in results[SHARED_READS, name]), strict=True)
        ]
        rows.append([name, *(f"{cpu / sum(server_cpu):.0%}" for cpu in server_cpu)])
    header = ["Share of the CPU time, with reads on all servers", "Active server", "Standby 1", "Standby 2"]
    print(markdown_table(header, rows))
    return report_targets(missed, check=options.check)


if __name__ == "__main__":
    sys.exit(main())
