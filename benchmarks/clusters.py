"""Compare the integrated storage of Caveau and OpenBao on this machine, with one node and with three.

    python benchmarks/clusters.py            # about ten minutes
    python benchmarks/clusters.py --quick    # about two

Reads and writes are measured with wrk. Then the time until the next successful write is measured
after the leader is killed, after it is stopped, and after all nodes are killed, restarted and unsealed.
"""

import argparse
import contextlib
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from caveau.common.host.optional_packages import extra

with extra("benchmarks", "a benchmark"):
    import requests
    from hvac.exceptions import VaultError
from load import MANY_CONNECTIONS, READ, WRITE, Load, Sample, alternating, prepare, run
from machine import describe_machine
from report import Row, format_table, print_progress
from servers import CAVEAU, LISTENER, OPENBAO, Product, Server, audited, free_port

TIMEOUT_SECONDS = 60.0


def _raft_config(directory: Path, port: int, *, node: str, join: str | None) -> str:
    """Return the configuration of a Raft node, which joins the leader at ``join`` if that is set."""
    retry = f'  retry_join {{\n    leader_api_addr = "{join}"\n  }}\n' if join else ""
    cluster = free_port()
    return (
        f'storage "raft" {{\n  path = "{directory}"\n  node_id = "{node}"\n{retry}}}\n'
        f'api_addr = "http://127.0.0.1:{port}"\ncluster_addr = "https://127.0.0.1:{cluster}"\n'
        + LISTENER.format(port=port, extra=f'\n  cluster_address = "127.0.0.1:{cluster}"')
    )


class Cluster:
    """A Raft cluster of servers of one product."""

    def __init__(self, product: Product, directory: Path, nodes: int, *, audit: bool = False) -> None:
        self.name = product.name
        self.servers: list[Server] = []
        for n in range(nodes):
            join = self.servers[0].address if n else None
            config = partial(_raft_config, node=f"n{n}", join=join)
            node = Product(product.name, product.command, config)
            self.servers.append(Server(audited(node) if audit else node, directory / f"n{n}"))

    def form(self) -> None:
        """Start the nodes, initialize the first one and wait until all are voters."""
        for server in self.servers:
            server.start()
        first = self.servers[0]
        first.initialise()
        first.unseal()
        # Shorten the time before a new node is promoted to voter, which is not part of the measurement.
        first.client.write("sys/storage/raft/autopilot/configuration", server_stabilization_time="1s")
        for server in self.servers[1:]:
            server.copy_credentials(first)
        self.unseal()
        wait_until(self._is_complete)

    def stop(self) -> None:
        for server in self.servers:
            server.stop()

    def unseal(self) -> None:
        """Submit the unseal key to every node, with retries, because a node rejects it until it has joined."""
        for server in self.servers:
            wait_until(server.submit_key)

    def leader(self) -> Server:
        return next(server for server in _cycle_until_timeout(self.servers) if server.is_leader())

    def standby(self) -> Server:
        leader = self.leader()
        return next(server for server in self.servers if server is not leader)

    def wait_for_write(self, servers: list[Server]) -> float:
        """Try the servers in turn until one acknowledges a write, and return the ``perf_counter`` time of its
        response.
        """
        for server in _cycle_until_timeout(servers):
            with contextlib.suppress(requests.RequestException):
                url, headers = f"{server.address}/v1/kv2/data/outage", {"X-Vault-Token": server.client.token}
                if requests.post(url, json={"data": {"a": "b"}}, headers=headers, timeout=1).ok:
                    return time.perf_counter()
            time.sleep(0.01)
        raise AssertionError

    def measure_failover(self, *, graceful: bool) -> float:
        """Stop or kill the leader and return the seconds until the next acknowledged write. The node is then
        restarted.
        """
        leader = self.leader()
        others = [server for server in self.servers if server is not leader]
        began = time.perf_counter()
        if graceful:
            leader.terminate()
        else:
            leader.kill()
        outage = self.wait_for_write(others) - began
        leader.stop()
        leader.start()
        self.unseal()
        wait_until(self._is_complete)
        return outage

    def measure_full_restart(self) -> float:
        """Kill all nodes and return the seconds from restarting them to the first acknowledged write."""
        for server in self.servers:
            server.kill()
        began = time.perf_counter()
        with ThreadPoolExecutor() as threads:
            list(threads.map(Server.start, self.servers))
        self.unseal()
        outage = self.wait_for_write(self.servers) - began
        wait_until(self._is_complete)
        return outage

    def _is_complete(self) -> bool:
        """Return whether every node is initialized and is a voter."""
        response = self.leader().client.read("sys/storage/raft/configuration")
        voters = [server["voter"] for server in response["data"]["config"]["servers"]]
        following = all(server.client.sys.is_initialized() for server in self.servers)
        return len(voters) == len(self.servers) and all(voters) and following


def _cycle_until_timeout(servers: list[Server]) -> Iterator[Server]:
    """Yield the servers round-robin. Raises TimeoutError when the timeout expires."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        yield from servers
    raise TimeoutError("the cluster did not become ready")


def wait_until(condition: object) -> None:
    """Poll until ``condition()`` is true, ignoring API errors. Raises TimeoutError when the timeout expires."""
    assert callable(condition)
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        with contextlib.suppress(VaultError, requests.RequestException):
            if condition():
                return
        if time.monotonic() > deadline:
            raise TimeoutError("the cluster did not become ready")
        time.sleep(0.05)


@dataclass(frozen=True, slots=True)
class Cell:
    """One benchmark case: a load on the leader or a standby of a cluster, with its target ratios."""

    nodes: int
    load: Load
    connections: int
    standby: bool = False
    rate: float | None = None
    p50: float | None = None

    @property
    def name(self) -> str:
        where = "" if self.nodes == 1 else f", {'standby' if self.standby else 'leader'} of {self.nodes}"
        return f"{self.load.name}{where}, {self.connections} conn"


CELLS = (
    Cell(1, WRITE, 1, p50=0.4),
    Cell(1, WRITE, MANY_CONNECTIONS, rate=4),
    Cell(3, WRITE, MANY_CONNECTIONS, rate=3),
    Cell(3, READ, MANY_CONNECTIONS),
    Cell(3, READ, MANY_CONNECTIONS, standby=True, rate=3),
)


@dataclass(frozen=True, slots=True)
class Plan:
    rounds: int
    seconds: int
    outages: int


FULL = Plan(rounds=5, seconds=4, outages=3)
QUICK = Plan(rounds=2, seconds=1, outages=1)


def measure_load(plan: Plan, nodes: int, clusters: list[Cluster]) -> list[Row]:
    """Measure throughput, latency and memory of the clusters under load."""
    tokens = {cluster.name: prepare(cluster.leader()) for cluster in clusters}
    cells = [cell for cell in CELLS if cell.nodes == nodes]
    samples: dict[tuple[str, str], list[Sample]] = {}
    for round_ in range(plan.rounds):
        for number, cell in enumerate(cells):
            print_progress(round_ * len(cells) + number, plan.rounds * len(cells))
            for cluster in alternating(clusters, round_):
                server = cluster.standby() if cell.standby else cluster.leader()
                sample = run(server, tokens[cluster.name], cell.load, cell.connections, plan.seconds)
                samples.setdefault((cell.name, cluster.name), []).append(sample)
    rows: list[Row] = []
    for cell in cells:
        cell_samples = [samples[cell.name, cluster.name] for cluster in clusters]
        rate, p50, p99 = (
            [median(getattr(sample, figure) for sample in runs) for runs in cell_samples]
            for figure in ("rate", "p50", "p99")
        )
        rows += [
            Row(f"{cell.name}: throughput", "req/s", rate[0], rate[1], cell.rate, at_least=True),
            Row(f"{cell.name}: p50", "ms", p50[0] / 1000, p50[1] / 1000, cell.p50),
            Row(f"{cell.name}: p99", "ms", p99[0] / 1000, p99[1] / 1000),
        ]
    where = "of the node" if nodes == 1 else f"of the largest of {nodes} nodes"
    pss, rss = zip(
        *(
            map(max, *(s.memory() for s in c.servers), strict=True) if nodes > 1 else c.servers[0].memory()
            for c in clusters
        ),
        strict=True,
    )
    rows.append(Row(f"memory {where}: PSS", "MiB", pss[0] / 2**20, pss[1] / 2**20))
    rows.append(Row(f"memory {where}: RSS", "MiB", rss[0] / 2**20, rss[1] / 2**20))
    return rows


def measure_outages(plan: Plan, clusters: list[Cluster]) -> list[Row]:
    """Measure how long each cluster is unavailable after a leader failure, a leader shutdown and a full restart."""
    rows = []
    for name, limit, measure in (
        ("leader killed: next write after", 3, partial(Cluster.measure_failover, graceful=False)),
        ("leader stopped: next write after", 1, partial(Cluster.measure_failover, graceful=True)),
        ("all killed and started: first write after", 5, Cluster.measure_full_restart),
    ):
        durations = [[measure(cluster) for _ in range(plan.outages)] for cluster in clusters]
        print(name, *([f"{seconds:.2f}" for seconds in runs] for runs in durations))
        rows.append(Row(name, "s", median(durations[0]), median(durations[1]), limit, absolute=True))
    return rows


def main() -> int:
    parser = argparse.ArgumentParser(description="Compare integrated storage of Caveau and OpenBao on this machine.")
    parser.add_argument("--quick", action="store_true", help="run a shorter benchmark")
    parser.add_argument("--nodes", type=int, choices=(1, 3), help="measure only this cluster size")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores under DIR, on a disk")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if a target is missed")
    options = parser.parse_args()
    plan = QUICK if options.quick else FULL
    rows: list[Row] = []
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as directory:
        print("  ".join(f"{name}={value}" for name, value in describe_machine(Path(directory)).items()))
        for nodes in (1, 3) if options.nodes is None else (options.nodes,):
            with ExitStack() as cleanup:
                clusters = [
                    Cluster(product, Path(directory) / f"{product.name}{nodes}", nodes) for product in (CAVEAU, OPENBAO)
                ]
                for cluster in clusters:
                    cleanup.callback(cluster.stop)
                    cluster.form()
                rows += measure_load(plan, nodes, clusters)
                if nodes > 1:
                    rows += measure_outages(plan, clusters)
    print(format_table(rows))
    missed = [row.name for row in rows if row.passed is False]
    print(f"{len(missed)} of {sum(row.target is not None for row in rows)} targets missed")
    return 1 if missed and options.check else 0


if __name__ == "__main__":
    sys.exit(main())
