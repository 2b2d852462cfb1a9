"""Compare Caveau with OpenBao as they run in production: with Raft, TLS and an audit device.

    python benchmarks/compare.py              # about four minutes
    python benchmarks/compare.py --previous   # also the last release, about six minutes

All servers run at the same time, and are loaded in turn. The output is the tables of README.md in this directory, which
also describes the method.
"""

import argparse
import json
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from statistics import median

from caveau.server.process.dev.certificates import write_certificates
from clusters import Cluster
from load import alternating
from machine import describe_machine, stolen_seconds
from report import print_progress
from servers import CAVEAU, OPENBAO, Product, Server, anonymous_memory, audited, previous_release, with_tls
from workloads import CLUSTER_WRITE, SINGLE_NODE, Deployment, Workload, add_secrets, deploy

_TITLES = {CAVEAU.name: "Caveau", OPENBAO.name: "OpenBao"}
_ROUNDS = 4
_LOAD_SECONDS = 3
_SETTLE_SECONDS = 3.0

Table = dict[str, dict[str, list[float]]]
"""The samples by row and product."""


class Results:
    def __init__(self) -> None:
        self.key_exchange: dict[str, str] = {}
        self.rates: Table = defaultdict(lambda: defaultdict(list))
        self.cpu_microseconds: Table = defaultdict(lambda: defaultdict(list))
        self.footprint: Table = defaultdict(lambda: defaultdict(list))


def single_node(product: Product, certificates: Path, workers: int = 0) -> Product:
    """Return the product with Raft, TLS and an audit device. Only Caveau has worker processes."""
    settings = f"worker_processes = {workers}\n" if workers and product is not OPENBAO else ""
    raft = replace(product, config=lambda directory, port: settings + OPENBAO.config(directory, port))
    return audited(with_tls(raft, certificates))


def measure_load(rounds: int, workloads: Sequence[Workload], deployments: list[Deployment], results: Results) -> None:
    for round_ in range(rounds):
        for number, workload in enumerate(workloads):
            print_progress(round_ * len(workloads) + number, rounds * len(workloads))
            for deployment in alternating(deployments, round_):
                before = deployment.cpu_seconds()
                count, rate = workload.run(deployment, _LOAD_SECONDS)
                cpu_seconds = deployment.cpu_seconds() - before
                results.rates[workload.name][deployment.leader.name].append(rate)
                results.cpu_microseconds[workload.name][deployment.leader.name].append(cpu_seconds / count * 1e6)


def measure_memory(when: str, servers: list[Server], results: Results) -> None:
    for server in servers:
        results.footprint[f"RSS {when}, MiB"][server.name].append(server.memory()[1] / 2**20)
        results.footprint[f"Private memory {when}, MiB"][server.name].append(anonymous_memory(server.pid) / 2**20)


def measure_single_nodes(rounds: int, servers: list[Server], results: Results) -> None:
    with ExitStack() as cleanup:
        for server in servers:
            cleanup.callback(server.stop)
            server.start()
            server.initialise()
            results.key_exchange[server.name] = server.key_exchange()
        for round_ in range(rounds):
            for server in alternating(servers, round_):
                server.stop()
                results.footprint["Startup time, ms"][server.name].append(server.start() * 1000)
        for server in servers:
            server.unseal()
        time.sleep(_SETTLE_SECONDS)
        measure_memory("when idle", servers, results)
        deployments = [deploy(server, [server]) for server in servers]
        for server in servers:
            add_secrets(server)
        measure_load(rounds, SINGLE_NODE, deployments, results)
        measure_memory("after the load", servers, results)


def measure_clusters(rounds: int, clusters: list[Cluster], results: Results) -> None:
    with ExitStack() as cleanup:
        for cluster in clusters:
            cleanup.callback(cluster.stop)
            cluster.form()
        deployments = [deploy(cluster.leader(), cluster.servers) for cluster in clusters]
        measure_load(rounds, [CLUSTER_WRITE], deployments, results)


def format_markdown(heading: str, table: Table, names: list[str]) -> str:
    """Format the medians, with their ratios to OpenBao's in parentheses."""
    titles = [_TITLES.get(name, f"Caveau {name}") for name in names]
    lines = [f"| {' | '.join([heading, *titles])} |", "|---" * (len(names) + 1) + "|"]
    for row, samples in table.items():
        cells = [row]
        for name in names:
            value = median(samples[name])
            ratio = "" if name == OPENBAO.name else f" ({value / median(samples[OPENBAO.name]):.2f}x)"
            cells.append(f"{value:,.0f}{ratio}")
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare Caveau with OpenBao on this machine.")
    parser.add_argument("--quick", action="store_true", help="run only one round")
    parser.add_argument("--previous", action="store_true", help="also measure the last release of Caveau")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the results of each round to FILE")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores under DIR, on a disk")
    parser.add_argument("--workers", type=int, default=0, metavar="N", help="worker processes of a single Caveau node")
    options = parser.parse_args()
    products = [OPENBAO, *([previous_release()] if options.previous else []), CAVEAU]
    rounds, results = 1 if options.quick else _ROUNDS, Results()

    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as temporary:
        directory = Path(temporary).absolute()
        facts = describe_machine(directory) | {"worker_processes": options.workers}
        if facts["filesystem"] == "tmpfs":
            print("warning: fsync has no cost on a tmpfs; use --dir to choose a real disk", file=sys.stderr)
        began, stolen = time.monotonic(), stolen_seconds()
        write_certificates(directory, "127.0.0.1:0")
        nodes = [single_node(product, directory, options.workers) for product in products]
        measure_single_nodes(rounds, [Server(node, directory / "single" / node.name) for node in nodes], results)
        clusters = [Cluster(product, directory / "cluster" / product.name, 3, audit=True) for product in products]
        measure_clusters(rounds, clusters, results)
        facts["stolen_percent"] = round(100 * (stolen_seconds() - stolen) / (time.monotonic() - began))

    print("  ".join(f"{name}={value}" for name, value in facts.items()))
    print("key exchange:", "  ".join(f"{name}={group}" for name, group in results.key_exchange.items()))
    for heading, table in (
        ("Operations per second", results.rates),
        ("Server CPU time per operation, µs", results.cpu_microseconds),
        ("Startup and memory", results.footprint),
    ):
        print("\n" + format_markdown(heading, table, [product.name for product in products]))
    if options.json:
        options.json.write_text(json.dumps({"machine": facts, "seconds": _LOAD_SECONDS, **vars(results)}) + "\n")


if __name__ == "__main__":
    main()
