"""The lab's simulated hosts and links, with the additional faults of the seeded search."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import permutations

from caveau.framework.errors import StorageDamaged
from caveau.lab.shape import Link
from caveau.lab.simulation import loop
from caveau.lab.simulation.hosts import SimulatedHost
from caveau.lab.simulation.machine import State
from caveau.lab.simulation.wires import Wires
from caveau.lab.traced_raft import TracedRaft
from caveau.storage.raft.consensus.timeouts import Timeouts
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log.wal import INCOMPLETE_MARKER, mark_incomplete

from .invariants import DAMAGED


class VerifiedState(State):
    """A state machine that does not create snapshots of damaged data."""

    def create_snapshot(self):
        if DAMAGED in self.rows:
            raise StorageDamaged("damaged")
        return super().create_snapshot()


class UnreliableWires(Wires):
    """Links that also delay single messages, and may reorder them, as happens if two nodes have two connections."""

    def __init__(self, nodes: int, rng: random.Random) -> None:
        super().__init__(nodes, rng)
        self.max_reconnect_seconds = rng.choice((0.02, 0.02, 0.3))
        self._reorders = rng.random() < 0.2
        slowest = rng.choice((0.002, 0.002, 0.01, 0.05, 0.4))
        self._intact = Link(slowest / 2, slowest / 2)
        self.broken: list[tuple[int, int]] = []
        self.change_links(dict.fromkeys(permutations(range(nodes), 2), self._intact))

    def block(self, pair: tuple[int, int]) -> None:
        """Silently hold back what is sent in one direction."""
        if pair[0] != pair[1] and pair not in self.broken:
            self.broken.append(pair)
            self.change_links({pair: replace(self._intact, cut=True)})

    def cut(self, pair: tuple[int, int]) -> None:
        """Close a connection, so that both nodes notice, and keep it closed."""
        if pair[0] != pair[1]:
            self.block(pair)
            self.disconnect(pair)

    def mend(self, pair: tuple[int, int]) -> None:
        self.broken.remove(pair)
        self.change_links({pair: self._intact})

    def _arrive(self, *arguments) -> None:
        if self._reorders and self._rng.random() < 0.3:
            self._loop.call_later(self._rng.uniform(0, 0.05), super()._arrive, *arguments)
        else:
            super()._arrive(*arguments)


class Node(SimulatedHost):
    """A host with a skewed clock and an erratic disk. ``raft`` is None while its node is not running."""

    segment_bytes = 4096

    def __init__(self, world, name: str, configuration: Configuration) -> None:
        rng = world.rng
        timeouts = partial(Timeouts, rng.choice((1, 1, 2)))
        super().__init__(name, world.names, world.wires, rng, timeouts, world.raft_class)
        self.world, self.name, self.number = world, name, world.names.index(name)
        self.clock_rate = rng.uniform(0.9, 1.1)
        self.state = self._state = VerifiedState(configuration, padding=300_000, room=10)  # several chunks
        self.raft: TracedRaft | None = None
        self.is_up = False
        self.lost_log = False  # and has not recovered yet
        self.paused_until = self.disk_stalled_until = 0.0

    def start(self) -> None:
        if self.is_up:
            return
        self.is_up, self.paused_until = True, 0.0
        self._was_incomplete = INCOMPLETE_MARKER in self._disk.names()
        self.start_process()
        rng, storage = self._rng, self.storage
        storage.commit_worker.delay = self._commit_delay
        storage.background_worker.delay = storage.copy_worker.delay = lambda: rng.uniform(0, 0.05)
        self.engine.subscribe(self)
        self._opening = self._processes[-1].context.run(asyncio.create_task, self.engine.open())
        self._opening.add_done_callback(asyncio.Task.result, context=loop.NO_PROCESS)

    def on_opened(self, raft: TracedRaft) -> None:
        self.raft = raft
        if raft.log.wal.is_incomplete and not self._was_incomplete:
            self.world.invariants.report("a crash has damaged the log", self.name)

    def _stall_seconds(self) -> float:
        return max(self.disk_stalled_until - self.world.clock(), 0.0)

    def _commit_delay(self) -> float:
        is_slow = self._rng.random() < self.world.slow_disks
        return self._stall_seconds() + self._rng.uniform(0, 0.1 if is_slow else 0.002)

    def stop(self, power: bool) -> None:
        if self.raft is not None and self.raft.log.last_applied > self.raft.log.durable_index:
            self.world.counts["crashes of a leader that lacks committed entries on its disk"] += 1
        self.crash(power=power)
        self.raft, self.is_up = None, False
        self._rows.append(("killed", self.world.loop.time(), self.name, False))

    def run(self, action: Callable[[Node], object]) -> None:
        """Call ``action`` in the node's process, which defers it while it is paused, and request a cycle."""

        def run_and_wake() -> None:
            action(self)
            self.engine._supervisor.node_loop.wake()

        self.world.loop.call_soon(run_and_wake, context=self._processes[-1].context)

    def suspend(self, seconds: float) -> None:
        if self.raft is not None and self.paused_until <= self.world.clock():
            self.paused_until = self.world.clock() + seconds
            self.pause()
            self.world.loop.call_later(seconds, self._processes[-1].resume)

    def lose_log(self) -> None:
        """Discard the log, the term, the vote and the state of a stopped node, as it does when it finds damage."""
        self._disk.files.clear()
        mark_incomplete(self._disk)
        self.state.reset(self.state.configuration)
        self.lost_log = True

    @property
    def is_damaged(self) -> bool:
        marked = INCOMPLETE_MARKER in self._disk.names()
        return marked or DAMAGED in self.state.rows or DAMAGED in self.state._durable[-1]

    def lacks(self, index: int, term: int | None) -> bool:
        """Return whether this entry is certainly not on the node's disk. For a crashed node, that is unknown. A node
        that has lost its log may have had the entry when it acknowledged it."""
        log = None if self.raft is None or self.lost_log else self.raft.log
        return log is not None and (log.durable_index < index or log.term_at(index) not in (None, term))

    def trace_rows(self) -> list[tuple]:
        """Return the rows for the lab's timeline."""
        return self._rows

    # Listener

    def on_leader_ready(self, term: int) -> None: ...

    def on_follower(self, term: int, leader: Server | None) -> None: ...

    def on_applied(self, index: int, keys) -> None:
        self.world.counts["snapshots installed"] += keys is None

    def on_configuration_change(self, configuration: Configuration) -> None: ...

    def on_failure(self, reason: str) -> None:
        self.world.invariants.report(f"a node has halted: {reason}", self.name)
