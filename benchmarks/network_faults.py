"""Measures how a Raft cluster copes with three faults of a real network, next to an earlier release.

    sudo unshare --net python benchmarks/network_faults.py [--faults forgotten large loss] [--runs 1]

It needs iproute2, nftables and socat. All rules are inside the nodes' own network namespaces. The clusters run
concurrently, so that they see the same load. The exit code is 1 if the current commit does not resume its writes.
"""

import argparse
import asyncio
import os
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from itertools import pairwise
from pathlib import Path
from string import ascii_lowercase
from tempfile import TemporaryDirectory
from time import monotonic

from aiohttp import ClientSession
from caveau.lab.child_process import ChildProcess
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.namespaces import PORT, Namespaces
from caveau.lab.programs.program import CLIENTS, FAILURES, RAFT, Environment
from caveau.lab.programs.servers import Servers
from caveau.lab.programs.vault import Vault
from caveau.lab.shape import Link
from caveau.tests.support import released

_NODES = range(3)
_CURRENT = "current"
_RELEASES = {"0.5.0": released.V0_5, "0.6.0": released.V0_6}
_FAULT_SECONDS = {"forgotten": 30, "large": 20, "loss": 360}
_FORWARDER_PORT = 8202
_SETTLE_SECONDS = 8
_VALUE_BYTES, _WRITE_PAUSE_SECONDS, _WRITE_TIMEOUT_SECONDS = 3000, 0.1, 10


class FilteredNetwork(Namespaces):
    """Namespaces with a packet filter between the nodes. Clients bypass it."""

    peer_port = PORT[RAFT]

    def direct_address(self, node: int, service: str) -> tuple[str, int]:
        return super().direct_address(node, "api")

    def listen_address(self, node: int, service: str) -> tuple[str, int]:
        return self.direct_address(node, service) if service == CLIENTS else super().listen_address(node, service)

    def peer_address(self, node: int, service: str, source: int = -1) -> tuple[str, int]:
        return self.host(node), self.peer_port

    def host(self, node: int) -> str:
        return self.listen_address(node, RAFT)[0]

    async def run(self, node: int, *command: str) -> str:
        return await asyncio.to_thread(subprocess.check_output, [*self.command_prefix(node), *command], text=True)

    async def set_rules(self, *rules: str) -> None:
        """Filter packets on arrival, because the kernel would tell a sender about those that it drops itself."""
        script = ["add table ip faults", "add chain ip faults peers { type filter hook input priority 0; }"]
        script += ["flush table ip faults", *(f"add rule ip faults peers iifname peers {rule}" for rule in rules)]
        await asyncio.gather(*(self.run(node, "nft", "; ".join(script)) for node in _NODES))

    async def forget_connections(self) -> None:
        """Drop all further packets of the connections that are open now."""
        rules = []
        for node in _NODES:
            for line in (await self.run(node, "ss", "-Htn", "dport", "=", str(self.peer_port))).splitlines():
                host, port = line.split()[3].split(":")
                rules += [f"ip saddr {host} tcp sport {port} drop", f"ip daddr {host} tcp dport {port} drop"]
        await self.set_rules(*rules)


class Cluster(Vault):
    def __init__(self, environment: Environment, network: FilteredNetwork, release: str) -> None:
        super().__init__(environment, "caveau")
        if release != _CURRENT:
            self._command = released.command(_RELEASES[release])
        self.release, self.network = release, network
        self.servers = Servers(environment.experiment, self, network, environment.directory)

    async def leader(self) -> int:
        while True:
            for node in _NODES:
                with suppress(*FAILURES):
                    if await self.leader_rank(node):
                        return node
            await asyncio.sleep(_WRITE_PAUSE_SECONDS)

    async def term(self) -> int:
        state = await self._request_with_retries(await self.leader(), "GET", "sys/storage/raft/autopilot/state")
        return int(max(server["last_term"] for server in state["data"]["servers"].values()))

    async def let_followers_dial(self) -> None:
        """Restart the followers, so that the leader's connections end at its own forwarder and never time out."""
        await self.network.set_rules(f"ip saddr {self.network.host(await self.leader())} tcp flags == syn drop")
        for follower in self.servers.nodes[1:]:
            await self.servers.kill(follower)
            await self.servers.restart(follower)
            await self.servers.recover()

    async def measure(self, fault: str, seconds: float) -> bool:
        """Write to the leader during a fault, print a table row, and return whether the last quarter had a commit."""
        term, node = await self.term(), await self.leader()
        if fault == "forgotten":
            await self.network.forget_connections()
        elif fault == "large":
            await self.network.set_rules(f"ip saddr {self.network.host(node)} meta length > 1200 drop")
        else:
            await self.network.set_rules("numgen random mod 100 < 30 drop")
        commits, failed = [monotonic()], 0
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while True:
                    try:
                        await self._request(node, "PUT", "lab/key", {"v": "x" * _VALUE_BYTES}, _WRITE_TIMEOUT_SECONDS)
                        commits.append(monotonic())
                        await asyncio.sleep(_WRITE_PAUSE_SECONDS)
                    except FAILURES:
                        failed, node = failed + 1, await self.leader()
        gaps = [after - before for before, after in pairwise([*commits, monotonic()])]
        has_resumed = gaps[-1] < seconds / 4
        await self.network.set_rules()
        elections = await self.term() - term if has_resumed else "unknown"
        row = fault, self.release, f"{os.getloadavg()[0]:.1f}", f"{max(gaps):.1f} s", elections, failed, len(gaps) - 1
        print(f"| {' | '.join(map(str, row))} |", flush=True)
        return has_resumed


@asynccontextmanager
async def _cluster(release: str, letter: str, *, has_forwarders: bool) -> AsyncIterator[Cluster]:
    async with AsyncExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="caveau-network-faults-")))
        network = FilteredNetwork(len(_NODES), Link(), letter)
        stack.push_async_callback(network.stop)
        await network.start()
        for node in _NODES if has_forwarders else ():
            network.peer_port, forwarder = _FORWARDER_PORT, ChildProcess(directory / "forwarders.log")
            ends = f"TCP4-LISTEN:{_FORWARDER_PORT},fork,nodelay", f"TCP4:{network.host(node)}:{PORT[RAFT]},nodelay"
            await forwarder.start([*network.command_prefix(node), "socat", *ends])
            stack.push_async_callback(forwarder.stop)
        session = await stack.enter_async_context(ClientSession())
        cluster = Cluster(Environment(parse_experiment("nodes = 3"), directory, network, session), network, release)
        stack.push_async_callback(cluster.servers.stop)
        await cluster.servers.start()
        if has_forwarders:
            await cluster.let_followers_dial()
        yield cluster


async def _compare(releases: list[str], fault: str, seconds: float) -> bool:
    async with AsyncExitStack() as stack:
        clusters = [
            await stack.enter_async_context(_cluster(release, letter, has_forwarders=fault == "forgotten"))
            for release, letter in zip([_CURRENT, *releases], ascii_lowercase, strict=False)
        ]
        await asyncio.sleep(_SETTLE_SECONDS)
        return (await asyncio.gather(*(cluster.measure(fault, seconds) for cluster in clusters)))[0]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", nargs="+", default=list(_FAULT_SECONDS), choices=_FAULT_SECONDS)
    parser.add_argument("--releases", nargs="*", default=["0.5.0"], choices=_RELEASES)
    parser.add_argument("--runs", type=int, default=1)
    options = parser.parse_args()
    print("| Fault | Release | Load | Longest time without a commit | Elections | Failed writes | Commits |")
    print("|---" * 7 + "|")
    faults = options.faults * options.runs
    results = [asyncio.run(_compare(options.releases, fault, _FAULT_SECONDS[fault])) for fault in faults]
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
