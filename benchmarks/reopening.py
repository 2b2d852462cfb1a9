"""Measure how long three nodes take to serve again after all of them were killed, for each auto-unseal method.

    python benchmarks/reopening.py            # about four minutes
    python benchmarks/reopening.py --rounds 3

The time runs from the start of all nodes to the first acknowledged write. No key share is submitted. For `transit`, the
key is held by another server on this machine, which keeps running.
"""

import argparse
import contextlib
import os
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from statistics import median

from caveau.common.host.optional_packages import extra

with extra("benchmarks", "a benchmark"):
    pass
from clusters import Cluster, _raft_config, wait_until
from servers import CAVEAU, Product, Server

STATIC = """seal "static" {{
  current_key_id = "a"
  current_key    = "{key}"
}}
"""
TRANSIT = """seal "transit" {{
  address    = "{address}"
  token      = "{token}"
  mount_path = "transit"
  key_name   = "unseal"
}}
"""


class AutoUnsealCluster(Cluster):
    """A three-node cluster with auto-unseal."""

    def __init__(self, directory: Path, seals: str) -> None:
        super().__init__(Product("caveau", CAVEAU.command, CAVEAU.config), directory, 0)
        for n in range(3):
            join = self.servers[0].address if n else None
            config = partial(_config_with_seals, seals, node=f"n{n}", join=join)
            self.servers.append(Server(Product("caveau", CAVEAU.command, config), directory / f"n{n}"))

    def form(self) -> None:
        first, *others = self.servers
        first.start()
        first.client.token = first.client.sys.initialize(recovery_shares=1, recovery_threshold=1)["root_token"]
        wait_until(first.is_leader)
        first.client.write("sys/storage/raft/autopilot/configuration", server_stabilization_time="1s")
        first.client.sys.enable_secrets_engine("kv", "kv2", options={"version": "2"})
        for server in others:
            server.start()
            server.copy_credentials(first)
        wait_until(self._is_complete)

    def unseal(self) -> None:
        """Do nothing, because the nodes auto-unseal."""


def _config_with_seals(seals: str, directory: Path, port: int, *, node: str, join: str | None) -> str:
    return _raft_config(directory, port, node=node, join=join) + seals


@contextlib.contextmanager
def transit_server(directory: Path) -> Iterator[str]:
    """Run a transit server, and yield the ``seal`` block that uses it."""
    server = Server(CAVEAU, directory)
    try:
        server.start()
        server.initialise()
        server.unseal()
        server.client.sys.enable_secrets_engine("transit")
        server.client.secrets.transit.create_key("unseal")
        yield TRANSIT.format(address=server.address, token=server.client.token)
    finally:
        server.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=10, help="number of times the cluster is killed for each seal")
    rounds = parser.parse_args().rounds
    static = STATIC.format(key=os.urandom(32).hex())
    print(f"{'seal':<20}{'median s':>10}{'longest s':>11}")
    with tempfile.TemporaryDirectory() as directory, transit_server(Path(directory) / "keeper") as transit:
        for name, seals in {
            "static": static,
            "transit": transit,
            "static and peer": static + 'seal "peer" {}\n',
        }.items():
            cluster = AutoUnsealCluster(Path(directory) / name.replace(" ", "-"), seals)
            try:
                cluster.form()
                times = [cluster.measure_full_restart() for _ in range(rounds)]
            finally:
                cluster.stop()
            print(f"{name:<20}{median(times):>10.2f}{max(times):>11.2f}", flush=True)


if __name__ == "__main__":
    main()
