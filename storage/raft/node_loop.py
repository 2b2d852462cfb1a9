"""Runs the rounds of a node in the event loop.

Operations that wait for the disk run in a worker. Everything that arrives in the meantime waits for the next round, so
all that is proposed during one sync becomes a single entry with a single sync.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf

from .consensus.raft import OF_READS, Raft
from .consensus.timeouts import Timeouts
from .contact import Contact
from .group_commit import Batches
from .interface import Listener
from .log.raft_log import Log
from .node_storage import Durable
from .state_machine.base import Step
from .transport.base import Transport
from .transport.messages import Message
from .worker import Worker

_BUSY = 0.005
"""If a sync takes longer than this number of seconds, the disk counts as busy. Any call may then have to wait for it,
so the event loop makes none."""
_QUICK = 0.001
"""If syncs usually take at most this number of seconds and nobody else is waiting, the event loop does them itself.
Using a thread takes half as long again."""
_WEIGHT = 0.1  # of the last sync in the average


class Rounds:
    """The rounds of one node, from opening its log until it is closed or fails. Implements ``Receiver`` for the
    transport."""

    def __init__(
        self,
        node: str,
        log: Log,
        durable: Durable,
        transport: Transport,
        listener: Listener,
        batches: Batches,
        *,
        crowded: Callable[[], bool],
        clock: Callable[[], float],
        chance: Callable[[], float],
        timeouts: Timeouts,
    ) -> None:
        """``batches``: what clients propose. ``crowded``: whether anyone besides the writing client needs the event
        loop. The others are those of ``Raft``."""
        self.raft = Raft(
            node,
            log,
            durable.machine,
            listener,
            deliver=transport.send,
            room=transport.room,
            background=partial(self._background, durable.beside),
            copying=partial(self._background, durable.copies),
            clock=clock,
            chance=chance,
            timeouts=timeouts,
        )
        self.contact = Contact(self.raft, clock)
        self._durable = durable
        self._batches = batches
        self._crowded = crowded
        self._clock = clock
        self._inbox: deque[Callable[[], None]] = deque()
        self._wake = asyncio.Event()
        self._enough: asyncio.Future[object] = asyncio.get_running_loop().create_future()
        self._enough.set_result(None)
        self._syncing = inf  # when the current sync began
        self._usual = _BUSY  # average duration of a sync in seconds

    async def run(self, closing: asyncio.Event) -> None:
        """Run until ``closing`` is set. Raises what ends the participation of this node."""
        while not (closing.is_set() and self._at_rest()):
            await self._round()

    def _at_rest(self) -> bool:
        """Whether stopping now leaves nothing unanswered that this node could still answer. Without other nodes, it can
        answer everything."""
        alone = not self.raft.election.voters
        return not self._batches and not self.raft.busy and not (alone and self.raft.proposals)

    def wake(self) -> None:
        """There is something for a round to do."""
        self._wake.set()

    def soon(self, act: Callable[[], None]) -> None:
        """Call ``act`` at the beginning of the next round."""
        self._inbox.append(act)
        self._wake.set()

    # What comes from other nodes

    def received(self, node: str, message: Message) -> None:
        kind = message["type"]
        if kind in OF_READS:
            needs_round = self.raft.receive_read(node, message)
        elif kind == "next_node_idx":
            needs_round = self.raft.receive_answer(node, message)
            if not self._enough.done() and self.raft.replication.others_suffice:
                self._enough.set_result(None)
        else:
            self.contact.received(node, message)
            self.soon(partial(self.raft.receive, node, message))
            return
        if needs_round:
            self.wake()

    def connected(self, node: str, is_there: bool) -> None:
        self.soon(partial(self.raft.connected, node, is_there))

    # A round

    async def _round(self) -> None:
        raft = self.raft
        if not (self._inbox or self._batches or raft.busy):
            await self._sleep(raft.due())
        self._wake.clear()
        while self._inbox:
            self._inbox.popleft()()
        self._batches.propose_to(raft)
        raft.advance()
        work = raft.take_work()
        if work:
            await self._do(lambda: [task() for task in work])
        # Only a leader may be ahead of its disk: the answers of all others promise what is on it.
        if raft.log.dirty or not (raft.log.written or raft.is_leader):
            await self._flush()
        steps = raft.settle()
        if steps:
            await self._apply(steps)
        raft.finish(steps)

    async def _sleep(self, until: float) -> None:
        pause = until - self._clock()
        if pause <= 0:
            await asyncio.sleep(0)
            return
        timer = asyncio.get_running_loop().call_later(pause, self._wake.set)
        try:
            await self._wake.wait()
        finally:
            timer.cancel()
        self.contact.resumed(until)

    async def _flush(self) -> None:
        """Write the log to disk. A leader does not wait for its disk if a majority of the others is quicker."""
        raft, log = self.raft, self.raft.log
        needs_thread = log.flushes or (raft.is_leader and raft.election.voters) or self._usual > _QUICK
        flush = log.flushing()
        self._syncing = min(self._syncing, self._clock())
        if not needs_thread and self._batches.waiting <= 1 and not self._crowded():
            flush()
            self._flushed()
            return
        self._enough = asyncio.get_running_loop().create_future()
        self._durable.worker.do(flush).add_done_callback(partial(self._end_flush, self._enough))
        await self.contact.during(self._enough)

    def _end_flush(self, enough: asyncio.Future[object], flushed: asyncio.Future[object]) -> None:
        """``enough``: for which the round has waited."""
        self._flushed()
        error = flushed.exception()
        if error is None:
            if not enough.done():
                enough.set_result(None)
            self.wake()  # messages may have waited for the disk
        elif enough.done():
            self.soon(partial(_raise, error))
        else:
            enough.set_exception(error)

    def _flushed(self) -> None:
        last = self.raft.log.wal.last
        self._usual += (last.write + last.sync - self._usual) * _WEIGHT
        self._syncing = inf if self.raft.log.written else self._clock()

    @property
    def busy(self) -> bool:
        """Whether a sync is waiting for the disk."""
        return self._clock() - self._syncing > _BUSY

    async def _apply(self, steps: list[Step]) -> None:
        machine = self._durable.machine
        if machine.in_memory(steps):
            machine.apply(steps)
        else:
            await self._do(partial(machine.apply, steps))

    async def _do(self, task: Callable[[], object]) -> None:
        """Let a worker do what this round needs."""
        await self.contact.during(self._durable.worker.do(task))

    def _background(self, worker: Worker, work: Callable[[], object], then: Callable[[object], None]) -> None:
        def done(future: asyncio.Future[object]) -> None:
            error = future.exception()
            self.soon(partial(then, future.result()) if error is None else partial(_raise, error))

        worker.do(work).add_done_callback(done)


def _raise(error: BaseException) -> None:
    raise error
