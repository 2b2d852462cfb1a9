"""A cluster of bare Raft nodes, without servers. Each node runs on a ``Host``."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Protocol

from .clients import Readers, Writers
from .links import Network
from .prediction import Baseline
from .shape import Link

_RECOVERY_TIMEOUT_SECONDS = 120.0
_MAX_ATTEMPTS = 10
_POLL_INTERVAL_SECONDS = 0.05


class Host(Protocol):
    """Runs the process of one node, which can be paused, killed and restarted."""

    async def launch(self) -> None:
        """Start the process, with the data that the previous one left."""
        ...

    async def call(self, method: str, **arguments: Any) -> Any:
        """Call a method of the ``Node`` and return its result. Raises RuntimeError."""
        ...

    async def set_disk_delay(self, delay: float) -> None:
        """Add ``delay`` seconds to every later disk sync."""
        ...

    def pause(self) -> None: ...

    def resume(self) -> None: ...

    async def kill(self) -> None: ...

    def drain_rows(self) -> Iterable[Sequence[Any]]:
        """Return the trace rows that the node has recorded since the last call (see ``trace``)."""
        ...


class Cluster:
    """A ``System`` of bare Raft nodes on which experiments run. The first node is the initial leader."""

    def __init__(self, names: Sequence[str], hosts: Sequence[Host], network: Network) -> None:
        self.nodes = tuple(names)
        self._hosts = dict(zip(names, hosts, strict=True))
        self._numbers = {name: number for number, name in enumerate(names)}
        self._network = network
        self._leader = names[0]
        self._unavailable: set[str] = set()  # killed or paused
        self._starting: dict[str, asyncio.Task[None]] = {}
        self._delays = dict.fromkeys(names, 0.0)
        self._clients: dict[str, tuple[Sequence[Writers], Sequence[Readers]]] = dict.fromkeys(names, ((), ()))

    async def start(self) -> None:
        """Launch all nodes, bootstrap the first one, add the others to its cluster, and wait until the cluster is
        ready.
        """
        first, *others = self.nodes
        await asyncio.gather(*(host.launch() for host in self._hosts.values()))
        await self._hosts[first].call("bootstrap", address=self._address(first))
        await asyncio.gather(*(host.call("open") for host in self._hosts.values()))
        for node in others:
            await self._add(node)
        await self.recover()

    async def stop(self) -> None:
        """Cancel pending restarts and kill all nodes."""
        for task in self._starting.values():
            task.cancel()
        await asyncio.gather(*self._starting.values(), return_exceptions=True)
        await asyncio.gather(*(host.kill() for host in self._hosts.values()))

    async def leader(self) -> str:
        """Return the current leader, or the last known one."""
        available = [node for node in self.nodes if node not in self._unavailable]
        states = await asyncio.gather(*(self._hosts[node].call("state") for node in available), return_exceptions=True)
        leading = {
            state["term"]: node
            for node, state in zip(available, states, strict=True)
            if not isinstance(state, BaseException) and state["leading"]
        }
        if leading:
            self._leader = leading[max(leading)]
        return self._leader

    async def recover(self) -> None:
        """Wait until every node has caught up after the faults were removed, and make the first node the leader."""
        await self._wait_for_restart(*self.nodes)
        async with asyncio.timeout(_RECOVERY_TIMEOUT_SECONDS):
            while True:
                leader = await self.leader()
                try:
                    state = await self._hosts[leader].call("state")
                    if state["leading"] and len(state["current"]) == len(self.nodes) - 1:
                        if leader == self.nodes[0]:
                            return
                        await self._hosts[leader].call("transfer", node=self.nodes[0])
                except RuntimeError:  # on a busy machine, the leader may have changed
                    pass
                await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    # Fault injection

    async def set_links(self, links: Mapping[tuple[str, str], Link]) -> None:
        """Apply network conditions to links, each keyed by the names of its source and target node."""
        numbers = self._numbers
        await self._network.set_links({(numbers[a], numbers[b]): link for (a, b), link in links.items()})

    async def set_disk_delays(self, delays: Mapping[str, float]) -> None:
        """Set the extra disk sync delay of the given nodes, in seconds. Paused and killed nodes get theirs when they
        return.
        """
        self._delays |= delays
        await asyncio.gather(
            *(self._hosts[node].set_disk_delay(delays[node]) for node in delays if node not in self._unavailable)
        )

    async def pause(self, node: str) -> None:
        """Suspend a node until ``resume`` is called, after waiting for its pending restart, if any."""
        await self._wait_for_restart(node)
        self._unavailable.add(node)
        self._hosts[node].pause()

    async def resume(self, node: str) -> None:
        """Resume a paused node, and restore its disk delay and its clients."""
        self._hosts[node].resume()
        await self._mark_available(node)

    async def kill(self, node: str) -> None:
        """Kill a node to simulate a crash, after waiting for its pending restart, if any."""
        await self._wait_for_restart(node)
        self._unavailable.add(node)
        await self._hosts[node].kill()

    async def restart(self, node: str) -> None:
        """Restart a node in the background."""
        self._starting[node] = asyncio.create_task(self._restart(node))

    async def _restart(self, node: str) -> None:
        """Launch a killed node, open its existing data, and restore its disk delay and its clients."""
        await self._hosts[node].launch()
        await self._hosts[node].call("open")
        await self._mark_available(node)

    async def _wait_for_restart(self, *nodes: str) -> None:
        """Wait for pending restarts of these nodes."""
        await asyncio.gather(*(self._starting.pop(node) for node in nodes if node in self._starting))

    async def set_clients(self, writers: Sequence[Writers], readers: Mapping[str, Sequence[Readers]]) -> None:
        """Replace the running clients. ``readers`` is keyed by node."""
        self._clients = {node: (writers, readers.get(node, ())) for node in self.nodes}
        await asyncio.gather(*(self._start_clients(node) for node in self.nodes if node not in self._unavailable))

    async def _mark_available(self, node: str) -> None:
        """Mark a node as available again, and restore its disk delay and its clients."""
        self._unavailable.discard(node)
        await self._hosts[node].set_disk_delay(self._delays[node])
        await self._start_clients(node)

    async def _start_clients(self, node: str) -> None:
        """Make a node run the writers and readers that are currently assigned to it."""
        writers, readers = self._clients[node]
        await self._hosts[node].call("serve", writers=writers, readers=readers)

    async def read_values(self, writers: Sequence[int]) -> list[float]:
        """Return the start time of each writer's last write, from a linearizable read. It is negative if there is
        none.
        """
        start_times: list[float] = await self._hosts[await self.leader()].call("values", writers=writers)
        return start_times

    def drain_rows(self) -> Iterator[Sequence[Any]]:
        """Yield the trace rows that all nodes have recorded since the last call."""
        for host in self._hosts.values():
            yield from host.drain_rows()

    # Baseline measurements

    async def measure_baseline(self, size: int, count: int) -> Baseline:
        """Measure disk syncs and round trips separately on the idle cluster, at most ``count`` times each.

        All nodes write concurrently, as in a commit, because they may share a disk.
        """
        leader = await self.leader()
        followers = [node for node in self.nodes if node != leader]
        disks = await asyncio.gather(
            *(self._hosts[node].call("sync", size=size, count=count) for node in (leader, *followers))
        )
        trips = []
        for node in followers:
            host, port = self._network.peer_address(self._numbers[node], "echo", self._numbers[leader])
            ping = self._hosts[leader].call
            trips.append(await ping("ping", host=host, port=port, size=size, count=count, seconds=count / 30))
        return Baseline(disks, trips)

    async def _add(self, node: str) -> None:
        """Add a node as a member, with retries, because the leader may change several times on a slow machine."""
        failure = RuntimeError()
        for _ in range(_MAX_ATTEMPTS):
            try:
                await self._hosts[await self.leader()].call("add", node=node, address=self._address(node))
            except RuntimeError as error:
                failure = error
                await asyncio.sleep(_POLL_INTERVAL_SECONDS)
            else:
                return
        raise failure

    def _address(self, node: str) -> str:
        return "{}:{}".format(*self._network.peer_address(self._numbers[node], "raft"))
