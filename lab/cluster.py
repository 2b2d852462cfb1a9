"""A cluster of bare Raft nodes, without servers. Each node runs on a ``Host``."""

import asyncio
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Protocol

from ..storage.raft.log.segment import SEGMENT_HEADER_BYTES
from .clients import Readers, Writers
from .links import Network
from .prediction import Baseline
from .shape import Link

_RECOVERY_TIMEOUT_SECONDS = 120.0
_MAX_ATTEMPTS = 10
_POLL_INTERVAL_SECONDS = 0.05
CORRUPT_OFFSET, CORRUPT_BYTES = SEGMENT_HEADER_BYTES, b"\xff" * 8
"""What ``corrupt-disk`` writes into a log: wrong checksums for its first record, or in a simulation for any record."""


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

    async def damage_disk(self, *, erase: bool) -> None:
        """Delete all data of the killed node, or else corrupt its log."""
        ...

    def drain_rows(self) -> Iterable[Sequence[Any]]:
        """Return the trace rows that the node has recorded since the last call (see ``trace``)."""
        ...


class Cluster:
    """A ``System`` of bare Raft nodes on which experiments run. The first node is the initial leader. The nodes in
    ``joining`` run, but are not members at the start."""

    def __init__(
        self, names: Sequence[str], hosts: Sequence[Host], network: Network, joining: Collection[str] = ()
    ) -> None:
        self.nodes = tuple(names)
        self._outside = set(joining)  # the nodes that are not meant to be members
        self._clock = asyncio.get_running_loop().time
        self._rows: list[tuple[Any, ...]] = []
        self._last_states: dict[str, Sequence[Any]] = {}
        self._drops: Mapping[tuple[str, str], Collection[str]] = {}
        self._membership_changes: dict[str, str] = {}  # see ``MembershipChanges``
        self._corrupted: set[str] = set()
        self._erased: set[str] = set()  # members without data, which stay down until they have been removed
        self._rejoining: dict[str, asyncio.Task[None]] = {}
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
        first, *others = (node for node in self.nodes if node not in self._outside)
        await asyncio.gather(*(host.launch() for host in self._hosts.values()))
        await self._hosts[first].call("bootstrap", address=self._address(first))
        await asyncio.gather(*(host.call("open") for host in self._hosts.values()))
        for node in others:
            await self._add(node)
        await self.recover()

    async def stop(self) -> None:
        """Cancel pending restarts and kill all nodes."""
        tasks = (*self._starting.values(), *self._rejoining.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await asyncio.gather(*(host.kill() for host in self._hosts.values()))

    async def leader(self) -> str:
        """Return the current leader, or the last known one."""
        return self._find_leader(await self._states())

    async def _states(self) -> dict[str, dict[str, Any]]:
        """Return the result of ``Node.state`` for each node that responds."""
        available = self._available()
        states = await asyncio.gather(*(self._hosts[node].call("state") for node in available), return_exceptions=True)
        return {
            node: state for node, state in zip(available, states, strict=True) if not isinstance(state, BaseException)
        }

    def _find_leader(self, states: Mapping[str, Mapping[str, Any]]) -> str:
        if leading := {state["term"]: node for node, state in states.items() if state["leading"]}:
            self._leader = leading[max(leading)]
        return self._leader

    def _available(self) -> list[str]:
        return [node for node in self.nodes if node not in self._unavailable]

    async def recover(self) -> None:
        """Abandon unfinished membership changes, and wait until every member that has not halted has caught up. Make
        the first node the leader if it is one of them. Raises TimeoutError."""
        async with asyncio.timeout(_RECOVERY_TIMEOUT_SECONDS):
            await asyncio.gather(*self._rejoining.values())
            await self._wait_for_restart(*self.nodes)
            if self._membership_changes:
                self._membership_changes = {}
                await self._send_instructions(*self._available())
            while True:
                states = await self._states()
                leader = self._find_leader(states)
                stopped = self._unavailable.union(node for node, state in states.items() if state["stopped"])
                state = states.get(leader)
                if state and state["ready"] and set(state["peers"]) - stopped <= set(state["current"]):
                    if self.nodes[0] not in state["current"] or self.nodes[0] not in state["voters"]:
                        return
                    with suppress(RuntimeError):  # on a busy machine, the leader may have changed
                        await self._hosts[leader].call("transfer", node=self.nodes[0])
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
        if self._cancel_rejoin(node):
            return
        await self._wait_for_restart(node)
        self._unavailable.add(node)
        self._hosts[node].pause()

    async def resume(self, node: str) -> None:
        """Resume a paused node, and restore its disk delay and its clients."""
        if node in self._erased:
            await self.restart(node)
            return
        self._hosts[node].resume()
        await self._mark_available(node)

    async def kill(self, node: str) -> None:
        """Kill a node to simulate a crash, after waiting for its pending restart, if any."""
        if self._cancel_rejoin(node):
            return
        await self._wait_for_restart(node)
        self._unavailable.add(node)
        await self._hosts[node].kill()
        self._rows.append(("killed", self._clock(), node, False))

    async def damage_disk(self, node: str, *, erase: bool) -> None:
        """Delete all data of a killed node, or else corrupt its log."""
        await self._hosts[node].damage_disk(erase=erase)
        if not erase:
            self._corrupted.add(node)
        elif node not in self._outside:
            self._erased.add(node)
        self._rows.append(("killed", self._clock(), node, erase))

    async def set_drops(self, drops: Mapping[tuple[str, str], Collection[str]]) -> None:
        """Replace the types of the messages that are discarded, keyed by sender and receiver."""
        self._drops = drops
        await self._send_instructions(*self._available())

    async def time_out(self, node: str) -> None:
        """Make the election timeout of a node elapse now, unless it is killed or paused."""
        if node not in self._unavailable:
            await self._hosts[node].call("time_out")

    async def snapshot(self, node: str) -> None:
        """Make a node compact its log, unless it is killed or paused."""
        if node not in self._unavailable:
            await self._hosts[node].call("snapshot")

    async def start_transfer(self, leader: str, target: str) -> None:
        """Ask ``leader`` to transfer its leadership, without waiting for the result."""
        if leader in self._unavailable:
            text = f"{leader} starts no transfer because it is not running"
            self._rows.append(("decision", self._clock(), leader, "take over", text))
        else:
            await self._hosts[leader].call("start_transfer", node=target)

    async def change_membership(self, node: str, *, is_member: bool) -> None:
        """Have the leader add or remove a node, in the background. Later leaders continue the change."""
        (self._outside.discard if is_member else self._outside.add)(node)
        await self._request_membership(node)

    async def _request_membership(self, node: str) -> None:
        is_member = node not in self._outside and node not in self._erased
        self._membership_changes[node] = self._address(node) if is_member else ""
        await self._send_instructions(*self._available())

    async def was_removed(self, node: str) -> bool:
        """Return whether a node has stopped because it was removed."""
        return bool((await self._states()).get(node, {}).get("removed"))

    async def _send_instructions(self, *nodes: str) -> None:
        """Tell these nodes which messages to drop, and which membership changes to carry out."""
        for node in nodes:
            drops = {target: sorted(types) for (source, target), types in self._drops.items() if source == node}
            if node not in self._unavailable:  # it may have been killed or paused during an earlier call
                with suppress(RuntimeError):  # a node that is killed now gets its instructions when it restarts
                    await self._hosts[node].call("instruct", drops=drops, members=dict(self._membership_changes))

    async def restart(self, node: str) -> None:
        """Restart a node in the background."""
        if node in self._erased:
            self._rejoining[node] = asyncio.create_task(self._rejoin(node))
        else:
            self._starting[node] = asyncio.create_task(self._restart(node))

    async def _rejoin(self, node: str) -> None:
        """Remove a node that has lost its data, and only then start it and add it again, as a server's join does.

        If it simply restarted as a voter, it could vote for a candidate that lacks an entry that it had acknowledged.
        """
        await self._request_membership(node)
        while True:
            states = await self._states()
            state = states.get(self._find_leader(states))
            if state and state["ready"] and not state["changing"] and node not in state["peers"]:
                break
            await asyncio.sleep(_POLL_INTERVAL_SECONDS)
        self._erased.discard(node)
        await self.restart(node)
        await self._request_membership(node)

    def _cancel_rejoin(self, node: str) -> bool:
        """Keep a node down if it is waiting to rejoin, and return whether it was."""
        if node in self._erased and node in self._rejoining:
            self._rejoining.pop(node).cancel()
        return node in self._erased

    async def _restart(self, node: str) -> None:
        """Launch a killed node, open its existing data, and restore its disk delay and its clients."""
        await self._hosts[node].launch()
        try:
            await self._hosts[node].call("open")
        except RuntimeError as error:
            if node not in self._corrupted:
                raise
            self._rows.append(("failed", self._clock(), node, str(error)))  # it has no peer that could repair it
            return
        await self._mark_available(node)

    async def _wait_for_restart(self, *nodes: str) -> None:
        """Wait for pending restarts of these nodes."""
        await asyncio.gather(*(self._starting.pop(node) for node in nodes if node in self._starting))

    async def set_clients(self, writers: Sequence[Writers], readers: Mapping[str, Sequence[Readers]]) -> None:
        """Replace the running clients. ``readers`` is keyed by node."""
        self._clients = {node: (writers, readers.get(node, ())) for node in self.nodes}
        await asyncio.gather(*(self._start_clients(node) for node in self._available()))

    async def _mark_available(self, node: str) -> None:
        """Mark a node as available again, and restore its instructions, its disk delay and its clients."""
        self._unavailable.discard(node)
        await self._send_instructions(node)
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
        """Yield the trace rows that all nodes have recorded since the last call. Each node's last state from
        before is repeated, because a node records only changes."""
        rows, self._rows = [*self._last_states.values(), *self._rows], []
        yield from rows
        for node, host in self._hosts.items():
            for row in host.drain_rows():
                if row[0] == "state":
                    self._last_states[node] = row
                yield row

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
