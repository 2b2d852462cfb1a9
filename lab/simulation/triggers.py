"""Detects the events that ``when`` statements wait for, and holds the node until their statements are in effect.

An event occurs in the middle of a callback, which cannot be interrupted. So the node finishes that callback without any
effect on others: it sends nothing and commits nothing. If it is then killed, its held messages are never sent.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from contextvars import Context, copy_context
from math import inf
from typing import Any, override

from ...storage.raft.consensus.raft import AppendEntriesDelayed
from ...storage.raft.consensus.replication import Replication
from ...storage.raft.state_machine.base import Update
from ...storage.raft.transport.messages import Message
from ..experiments.experiment import Experiment
from ..experiments.message_summary import message_types
from ..experiments.run import Firing
from ..traced_raft import TracedRaft
from .hosts import SimulatedHost

_REACTION_SECONDS = 1e-4
"""Lets a message that was sent before the event stay ahead of the closing of its connection."""


class Triggers:
    """The ``EventSource`` of one simulated run. Set ``hosts`` before it starts."""

    def __init__(self, experiment: Experiment) -> None:
        self.hosts: Mapping[str, SimulatedHost] = {}
        self._experiment = experiment
        self._remaining = {trigger: trigger.times for trigger in experiment.triggers}
        self._began = inf
        self._leader = 0, experiment.nodes[0]  # the latest term that has a winner, and that winner
        self._firings: deque[Firing] = deque()
        self._has_fired = asyncio.Event()
        self._held: list[tuple[WatchedRaft, Context]] = []

    def watched(self, raft_class: type[TracedRaft]) -> type[TracedRaft]:
        """Return a subclass that reports its events to this object."""
        replication = type("Replication", (_WatchedReplication, raft_class.replication_class), {})
        return type("Raft", (WatchedRaft, raft_class), {"triggers": self, "replication_class": replication})

    def start(self, began: float) -> None:
        self._began = began

    async def next_firing(self, until: float) -> Firing | None:
        if not self._firings:
            while self._held:
                raft, context = self._held.pop()
                host = self.hosts[raft.node_id]
                for step in (raft.release, host.engine.wake):  # in its process, which may be paused or killed by now
                    asyncio.get_running_loop().call_soon(step, context=context)
                host.thaw()
            self._has_fired.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout_at(self._began + until):
                    await self._has_fired.wait()
            if not self._firings:
                return None
        await asyncio.sleep(self._began + self._firings[0].at + _REACTION_SECONDS - asyncio.get_running_loop().time())
        return self._firings.popleft()

    def notice(self, raft: WatchedRaft, event: str, detail: str = "") -> None:
        """Fire the triggers that wait for this event, and hold the node if there are any."""
        node, at = raft.node_id, raft.trace_clock() - self._began
        names = {node, "all", *(("leader",) if node == self._leader[1] else ("follower", "followers"))}
        if raft.is_leader:
            self._leader = max(self._leader, (raft.term, node))
        for trigger, remaining in self._remaining.items():
            is_armed = remaining and trigger.after <= at < self._experiment.end
            if is_armed and trigger.event == event and names.intersection(trigger.nodes):
                self._remaining[trigger] -= 1
                self._firings.append(Firing(at, node, self._leader[1], trigger, f"{node} {event}{detail}"))
                self._has_fired.set()
                if self.hosts[node].is_opening:
                    continue  # a kill or a pause waits until the node has started, which a hold would prevent
                raft.holds += 1
                self._held.append((raft, copy_context()))
                self.hosts[node].freeze()


class _WatchedReplication(Replication):
    raft: WatchedRaft
    _announced = 0, 0  # the term and index of the last "is about to commit"

    @override
    def advance_commit_index(self) -> None:
        """Let the real rule choose the commit index, but postpone the change while the node is held."""
        raft, previous = self.raft, self.commit_index
        super().advance_commit_index()
        index, self.commit_index = self.commit_index, previous
        if index == previous or raft.holds:
            return
        if self._announced != (raft.term, index):
            self._announced = raft.term, index
            raft.triggers.notice(raft, "is about to commit", f" entry {index}")
        if not raft.holds:
            self.commit_index = index
            raft.triggers.notice(raft, "commits", f" entry {index}")


class WatchedRaft(TracedRaft):
    """A node that reports the ``EVENTS``. ``holds`` counts the firings that it waits for."""

    triggers: Triggers
    replication: _WatchedReplication

    def __init__(self, *args: Any, send: Callable[[str, Message], None], **kwargs: Any) -> None:
        self.holds = 0
        self._transmit = send
        self._unsent: deque[tuple[str, Message]] = deque()
        super().__init__(*args, send=self._send, **kwargs)
        self.replication.raft = self

    def release(self) -> None:
        self.holds -= 1
        self._send_unless_held()

    def _send(self, peer: str, message: Message) -> None:
        self._unsent.append((peer, message))
        self._send_unless_held()

    def _send_unless_held(self) -> None:
        while self._unsent and not self.holds:
            peer, message = self._unsent.popleft()
            self._transmit(peer, message)
            for name in sorted(message_types(message)):
                self.triggers.notice(self, f"sends {name}", f" to {peer}")

    @override
    def step(self, sender: str, message: Message | AppendEntriesDelayed) -> bool:
        if not isinstance(message, AppendEntriesDelayed):
            for name in sorted(message_types(message)):
                self.triggers.notice(self, f"receives {name}", f" from {sender}")
        return super().step(sender, message)

    @override
    def begin_cycle(self) -> None:
        configuration = self.log.configuration
        super().begin_cycle()
        if self.log.configuration is not configuration:  # its AppendEntries still wait for the disk
            self.triggers.notice(self, "appends a configuration")

    @override
    def commit(self) -> list[Update]:
        term = self.term
        updates = super().commit()
        if self.term > term:  # its RequestVote messages still wait for the disk
            self.triggers.notice(self, "becomes candidate")
        return updates

    @override
    def _on_elected(self) -> None:
        super()._on_elected()
        self.triggers.notice(self, "becomes leader")

    @override
    def _on_leadership_lost(self) -> None:
        super()._on_leadership_lost()
        self.triggers.notice(self, "steps down")
