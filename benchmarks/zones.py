"""Measure read and write latency across zones, with three voters and a non-voter that each run in their own zone.

    python benchmarks/zones.py               # prints a table, after about ten seconds
    python benchmarks/zones.py --delay 25    # milliseconds from zone to zone, one way

Nodes reach each other through the delaying relays of `caveau lab`. A client talks to the node in its own zone without a
delay. The table shows the fastest of thirty requests, so that other work on the machine does not count.
"""

import argparse
import asyncio
import http.client
import json
import sys
import tempfile
import time
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from caveau.lab.links import RelayNetwork
from caveau.lab.shape import Link
from nodes import Cluster, wait_until
from servers import CAVEAU, LISTENER, Product, Server

VOTERS = ("n0", "n1", "n2")
READER = "n3"  # the non-voter
REQUESTS = 30


def _config(data: Path, port: int, *, node: str, listens: int, reached: int, leader: int) -> str:
    join = f'  retry_join {{\n    leader_api_addr = "http://127.0.0.1:{leader}"\n  }}\n' if leader else ""
    return (
        f'storage "raft" {{\n  path = "{data}"\n  node_id = "{node}"\n'
        f"  retry_join_as_non_voter = {json.dumps(node == READER)}\n{join}}}\n"
        f'api_addr = "http://127.0.0.1:{port}"\ncluster_addr = "https://127.0.0.1:{reached}"\n'
        + LISTENER.format(port=port, extra=f'\n  cluster_address = "127.0.0.1:{listens}"')
    )


class Zones(Cluster):
    """A cluster whose nodes are connected through delaying relays."""

    def __init__(self, directory: Path, links: RelayNetwork) -> None:
        super().__init__(directory)
        self._links = links

    def start(self) -> None:
        for number, node in enumerate((*VOTERS, READER)):
            config = partial(
                _config,
                node=node,
                listens=self._links.listen_address(number, "raft")[1],
                reached=self._links.peer_address(number, "raft")[1],
                leader=self.nodes["n0"].port if number else 0,
            )
            server = self.nodes[node] = Server(Product(node, CAVEAU.command, config), self.directory / node)
            server.start()
            if number:
                self.unseal(server)
            else:
                server.initialise()
                self.key, self.token = server.unseal_key, server.client.token
                server.unseal()
                self.call("POST", "sys/storage/raft/autopilot/configuration", {"server_stabilization_time": "1s"})
                self.call("POST", "sys/mounts/kv", {"type": "kv"})
        wait_until(self._is_complete, "three nodes to become voters")

    def _is_complete(self) -> bool:
        servers = self.call("GET", "sys/storage/raft/configuration")["data"]["config"]["servers"]
        return sum(server["voter"] for server in servers) == len(VOTERS)

    def measure(self, node: Server) -> list[float]:
        """Return the latency in ms of a linearizable read, a read with X-Vault-Index, and a write."""
        connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)

        def timed_request(method: str, headers: Mapping[str, str]) -> tuple[float, str]:
            began = time.perf_counter()
            connection.request(method, "/v1/kv/a", '{"b": "c"}', {"X-Vault-Token": self.token, **headers})
            response = connection.getresponse()
            response.read()
            assert response.status < 300, response.status
            return (time.perf_counter() - began) * 1000, response.headers.get("X-Vault-Index", "")

        index = {"X-Vault-Index": timed_request("PUT", {})[1]}
        kinds: list[tuple[str, Mapping[str, str]]] = [("GET", {}), ("GET", index), ("PUT", {})]
        latencies = [min(timed_request(method, headers)[0] for _ in range(REQUESTS)) for method, headers in kinds]
        connection.close()
        return latencies

    def report(self) -> None:
        active = self.leader()
        other = next(self.nodes[node] for node in VOTERS if self.nodes[node] is not active)
        print("| the client's zone has | current read | read with `X-Vault-Index` | write |\n|---|---:|---:|---:|")
        for name, node in (("the active node", active), ("another voter", other), ("a non-voter", self.nodes[READER])):
            print(f"| {name} | " + " | ".join(f"{latency:.0f} ms" for latency in self.measure(node)) + " |")


def main(delay: float) -> None:
    links = RelayNetwork(len(VOTERS) + 1, Link(delay / 1000), ("raft",))
    with asyncio.Runner() as runner, tempfile.TemporaryDirectory(prefix="caveau-zones-") as directory:
        runner.run(links.start())
        cluster = Zones(Path(directory), links)
        try:  # not in another thread, which Ctrl-C would not interrupt
            cluster.start()
            cluster.report()
        finally:
            cluster.stop()
            runner.run(links.stop())


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--delay", type=float, default=10, help="one-way latency between zones, in milliseconds")
    try:
        main(parser.parse_args().delay)
    except KeyboardInterrupt:
        sys.exit(130)
