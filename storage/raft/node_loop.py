"""Runs the cycles of a ``Raft`` node on the event loop, and its disk operations on worker threads.

Input that arrives while a cycle waits for the disk is queued for the next one. All writes proposed during one fsync
therefore share a single entry and a single fsync (group commit).
"""

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf

from ...common.errors import StoreError
from ...framework.concurrency.tasks import shield
from .consensus.raft import SAFE_DURING_CYCLE, AppendEntriesDelayed, Raft
from .consensus.reasons import Reason
from .consensus.timeouts import Timeouts
from .group_commit import GroupCommit
from .interface import Listener
from .log.raft_log import RaftLog
from .node_storage import NodeStorage
from .state_machine.base import Update
from .transport.base import Transport
from .transport.messages import AppendEntries, AppendEntriesResponse, Message
from .worker import Worker

_BUSY_DISK_SECONDS = 0.005
"""While an fsync has taken longer than this, any disk access may block, so the event loop makes none."""


class Keepalive:
    """Keeps a node in contact with its peers while a cycle waits for the disk, and after the process was paused.

    Otherwise an SD card that stalls for a second, or a busy CPU, would cause an election that every client waits for.
    """

    def __init__(self, raft: Raft, clock: Callable[[], float]) -> None:
        self._raft = raft
        self._clock = clock
        self._waiting = False
        self._waiting_since = self._next_heartbeat_at = 0.0
        self._timer: asyncio.TimerHandle

    async def wait_for_disk(self, operation: asyncio.Future[object]) -> None:
        """Wait for a disk operation that blocks the current cycle, and send heartbeats meanwhile."""
        self._waiting_since = self._clock()
        self._schedule_heartbeat()
        self._waiting = True
        try:
            await operation
        finally:
            self._waiting = False
            self._timer.cancel()
            self.detect_pause(self._next_heartbeat_at)

    @property
    def disk_is_stalled(self) -> bool:
        """Whether the current cycle has waited for the disk for more than a heartbeat interval."""
        return self._waiting and self._clock() > self._waiting_since + self._raft.timeouts.heartbeat

    def detect_pause(self, expected_at: float) -> None:
        """Extend the node's deadlines if the process has woken up more than a heartbeat after ``expected_at``."""
        delay = self._clock() - expected_at
        if delay > self._raft.timeouts.heartbeat:
            self._raft.discount_pause(delay)

    def _schedule_heartbeat(self) -> None:
        """Set the timer for the next heartbeat, one heartbeat interval from now."""
        interval = self._raft.timeouts.heartbeat
        self._next_heartbeat_at = self._clock() + interval
        self._timer = asyncio.get_running_loop().call_later(interval, self._on_heartbeat_timer)

    def _on_heartbeat_timer(self) -> None:
        """Send heartbeats, unless the disk has stalled for so long that another node should take over, and rearm."""
        self.detect_pause(self._next_heartbeat_at)
        if self._next_heartbeat_at - self._waiting_since < self._raft.timeouts.max_disk_stall:
            self._raft.send_heartbeats()
        elif self._raft.is_leader:
            self._raft.outbox.explain(Reason.DISK_STALLED)
        self._schedule_heartbeat()


class NodeLoop:
    """Drives one ``Raft`` from the opening of its log until it is closed or fails. It is the transport's
    ``Receiver``."""

    def __init__(
        self,
        node_id: str,
        log: RaftLog,
        storage: NodeStorage,
        transport: Transport,
        listener: Listener,
        group_commit: GroupCommit,
        *,
        clock: Callable[[], float],
        random: Callable[[], float],
        timeouts: Timeouts,
        create_raft: Callable[..., Raft] = Raft,
    ) -> None:
        self.raft = create_raft(
            node_id,
            log,
            storage.state_machine,
            listener,
            send=transport.send,
            can_send=transport.can_send,
            connections=transport,
            run_in_background=partial(self._run_in_background, storage.background_worker),
            run_copy=partial(self._run_in_background, storage.copy_worker),
            clock=clock,
            random=random,
            timeouts=timeouts,
        )
        self._keepalive = Keepalive(self.raft, clock)
        self._storage = storage
        self._group_commit = group_commit
        self._clock = clock
        self._inbox: deque[Callable[[], object]] = deque()
        self._pauses: deque[tuple[Callable[[], object], asyncio.Future[asyncio.Future[object]]]] = deque()
        self._wakeup = asyncio.Event()
        # Resolved when the cycle may commit: the log is durable here, or on a quorum of followers.
        self._can_commit: asyncio.Future[object] = asyncio.get_running_loop().create_future()
        self._can_commit.set_result(None)
        self._flush_started_at = inf

    async def run(self, closing: asyncio.Event) -> None:
        """Run cycles until ``closing`` is set and no work is left. Any exception means that the node must stop."""
        try:
            while not (closing.is_set() and self._is_drained()):
                await self._run_cycle()
                if self._pauses:
                    task, started = self._pauses.popleft()
                    # The background worker is the only other user of the files.
                    started.set_result(running := self._storage.background_worker.submit(task))
                    await self._keepalive.wait_for_disk(asyncio.ensure_future(asyncio.wait([running])))
        finally:
            for _, started in self._pauses:
                started.set_exception(StoreError("this node has stopped"))

    async def while_paused(self, task: Callable[[], object]) -> object:
        """Run ``task`` on a thread between two cycles, and return its result. The loop must be running."""
        started: asyncio.Future[asyncio.Future[object]] = asyncio.get_running_loop().create_future()
        self._pauses.append((task, started))
        self._call_next_cycle(lambda: None)
        return await shield(await shield(started))

    def _is_drained(self) -> bool:
        """Return whether no work is left that this node can finish without waiting for other voters."""
        can_commit_alone = not self.raft.election.other_voters
        return not self._group_commit and not self.raft.has_work and not (can_commit_alone and self.raft.proposals)

    def wake(self) -> None:
        """Wake the loop, so that it runs another Raft cycle."""
        self._wakeup.set()

    def _call_next_cycle(self, callback: Callable[[], object]) -> None:
        """Queue ``callback`` for the start of the next cycle, and request that cycle."""
        self._inbox.append(callback)
        self._wakeup.set()

    def on_admitted(self, term: int, index: int) -> None:
        """Queue ``Election.on_admitted`` ahead of all messages that arrive from now on."""
        self._call_next_cycle(partial(self.raft.election.on_admitted, term, index))

    # Receiver

    def on_message(self, sender: str, message: Message) -> None:
        """Pass a message to ``Raft.step``: immediately if that is safe during a cycle, otherwise in the next one."""
        raft = self.raft
        if not isinstance(message, SAFE_DURING_CYCLE):
            if isinstance(message, AppendEntries) and self._keepalive.disk_is_stalled:
                raft.step(sender, AppendEntriesDelayed(message))
            self._call_next_cycle(partial(self._step_queued, sender, message, self._clock()))
            return
        requires_cycle = raft.step(sender, message)
        is_awaited_response = isinstance(message, AppendEntriesResponse) and not self._can_commit.done()
        if is_awaited_response and raft.replication.followers_form_quorum:
            self._can_commit.set_result(None)
        if requires_cycle:
            self.wake()

    def _step_queued(self, sender: str, message: Message, received_at: float) -> None:
        self.raft.outbox.request_received_at = received_at
        self.raft.step(sender, message)
        self.raft.outbox.request_received_at = None

    def on_connection_change(self, peer: str, connected: bool) -> None:
        """Queue the event for the next cycle, in order with the messages."""
        self._call_next_cycle(partial(self.raft.on_connection_change, peer, connected))

    # A cycle

    async def _run_cycle(self) -> None:
        """Wait for input or a timer, then process the input, flush the log, and apply what is committed."""
        raft = self.raft
        if not (self._inbox or self._group_commit or raft.has_work):
            await self._sleep_until(raft.next_deadline())
        self._wakeup.clear()
        self._handle_input()
        raft.begin_cycle()
        tasks = raft.take_blocking_tasks()
        if tasks:
            await self._run_blocking(lambda: [task() for task in tasks])
        # Only a leader may run ahead of its disk. A former leader has to wait for a flush that is still in progress,
        # because its responses now acknowledge what is durable.
        if raft.log.dirty or not (raft.log.is_durable or raft.is_leader):
            await self._flush_log()
        updates = raft.commit()
        if updates:
            await self._apply(updates)
        raft.finish_cycle(updates)

    def _handle_input(self) -> None:
        """Handle all queued messages and writes, so that they share one fsync."""
        while self._inbox:
            self._inbox.popleft()()
        self._group_commit.propose_to(self.raft)

    async def _sleep_until(self, deadline: float) -> None:
        """Sleep until ``deadline`` or a call of ``wake``. If the deadline has passed, just yield."""
        seconds = deadline - self._clock()
        if seconds <= 0:
            await asyncio.sleep(0)
            return
        timer = asyncio.get_running_loop().call_later(seconds, self._wakeup.set)
        try:
            await self._wakeup.wait()
        finally:
            timer.cancel()
        self._keepalive.detect_pause(deadline)

    async def _flush_log(self) -> None:
        """Flush the log on a thread, because even a fast disk can stall. A leader returns early if a quorum of
        followers has the entries first."""
        flush = self.raft.log.prepare_flush()
        self._flush_started_at = min(self._flush_started_at, self._clock())
        self._can_commit = asyncio.get_running_loop().create_future()
        self._storage.commit_worker.submit(flush).add_done_callback(partial(self._on_flush_done, self._can_commit))
        await self._keepalive.wait_for_disk(self._can_commit)

    def _on_flush_done(self, can_commit: asyncio.Future[object], flush: asyncio.Future[object]) -> None:
        """Handle a completed flush, and resolve ``can_commit``, the future that its cycle waits on. If that cycle has
        already moved on, an error is raised in the next one."""
        self._flush_started_at = inf if self.raft.log.is_durable else self._clock()
        error = flush.exception()
        if error is None:
            if can_commit.done():
                self.wake()  # messages may be waiting in the outbox
            else:
                can_commit.set_result(None)
        elif can_commit.done():
            self._call_next_cycle(partial(_raise, error))
        else:
            can_commit.set_exception(error)

    @property
    def disk_is_busy(self) -> bool:
        """Whether a flush has been in progress for more than a few milliseconds."""
        return self._clock() - self._flush_started_at > _BUSY_DISK_SECONDS

    async def _apply(self, updates: list[Update]) -> None:
        """Apply updates to the state machine: inline if they stay in memory, otherwise on a thread."""
        state_machine = self._storage.state_machine
        if state_machine.can_buffer(updates):
            state_machine.apply(updates)
        else:
            await self._run_blocking(partial(state_machine.apply, updates))

    async def _run_blocking(self, task: Callable[[], object]) -> None:
        """Run ``task`` on the commit worker, and hold the cycle until it is done."""
        await self._keepalive.wait_for_disk(self._storage.commit_worker.submit(task))

    def _run_in_background(
        self, worker: Worker, task: Callable[[], object], callback: Callable[[object], None]
    ) -> None:
        """Run ``task`` on ``worker``. A later cycle passes its result to ``callback``, or raises its exception."""

        def on_done(future: asyncio.Future[object]) -> None:
            error = future.exception()
            self._call_next_cycle(partial(callback, future.result()) if error is None else partial(_raise, error))

        worker.submit(task).add_done_callback(on_done)


def _raise(error: BaseException) -> None:
    raise error
