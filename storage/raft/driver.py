"""One node of a cluster, as the rest of Caveau sees it.

A *node* has a permanent id and an address that can change. *Voters* elect the leader and decide what is committed.
Other nodes (*non-voters*) only follow. Every commit has an *index*, which is one higher than the previous one.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from secrets import SystemRandom
from typing import cast

from ...framework.errors import StoreError
from ...framework.storage import Batch
from ...framework.tasks import SharedFuture
from ..table import explain
from . import current
from . import restore as restoring
from .consensus import membership
from .consensus.election import Diverged
from .consensus.membership import Change
from .consensus.proposals import Proposal
from .consensus.raft import Raft, Removed
from .consensus.timeouts import Timeouts, now
from .fanout import Fanout
from .group_commit import Batches, settle
from .interface import CommitTrace, Configuration, Listener, MembershipRefused, NotLeader, Server, Status
from .log.disk import Directory, Disk, may_pass
from .log.raft_log import Log
from .log.wal import SEGMENT
from .node_loop import Rounds
from .node_storage import Durable
from .recovery import BEGINNING
from .state_machine.overlay import Recent
from .status import status
from .transport.base import Alone, Transport

_log = logging.getLogger(__name__)

_PATIENCE = 5.0
"""How many seconds a stopping leader waits for its successor, and a restore for the other nodes."""
_GOES_ON = f"It goes on by itself once there is room for {SEGMENT >> 20} MiB"
_AGAIN = 2.0  # seconds between checks whether a full disk has space again
_LOOK = 0.005  # seconds between checks of how far the other nodes are
_NEAR = 1000
"""How many entries a non-voter may lack when it becomes a voter."""


class Driver:
    """One node in its own directory. Must be used from a single event loop."""

    def __init__(
        self,
        node: str,
        path: Path,
        transport: Transport | None = None,
        *,
        multiplier: float = 1.0,
        clock: Callable[[], float] = now,
        chance: Callable[[], float] | None = None,
        disk: Callable[[Path], Disk] = Directory,
        vital: Collection[str] = (),
        timeouts: Timeouts | None = None,
        durable: Durable | None = None,
    ) -> None:
        """``node``: its id. ``multiplier``: factor for all timeouts, from 1 to 10 (``performance_multiplier``); raises
        ValueError. Without a transport, the node is alone. ``disk``: opens the directory of the log; raises StoreError
        and OSError. ``vital``: as for ``SqliteMachine``. Experiments replace ``timeouts``, simulations ``durable``."""
        self._node = node
        self._path = path
        self._transport = transport or Alone()
        self._timeouts = timeouts or Timeouts(multiplier)
        self._clock = clock
        self._chance = chance or SystemRandom().random
        self._listener = Fanout(self._transport, node)
        self._batches = Batches(clock)
        self._one_restore, self._one_change = asyncio.Lock(), asyncio.Lock()
        self._durable = durable or Durable(node, path, disk, vital)
        self._machine = self._durable.machine
        self._rounds: Rounds | None = None
        self._running: asyncio.Task[None] | None = None
        self._closing = asyncio.Event()
        self._failure = ""
        self._removed = False
        self.crowded: Callable[[], bool] = lambda: False
        """Set this to a function that tells whether anyone besides the writing client needs the event loop. If not, the
        event loop waits for a fast disk itself."""

    # Opening and closing

    async def bootstrap(self, address: str) -> None:
        """Make this new node a cluster of one. Call this before ``open``. Raises StoreError if the node is not new."""
        await self._durable.bootstrap(Configuration((Server(self._node, address),), BEGINNING))

    async def open(self) -> None:
        """Read the data on disk and join the cluster. Raises StoreError that says what is wrong with the data."""
        self._closing.clear()
        self._failure, self._removed, self._listener.leads = "", False, False
        self._listener.decided.clear()
        rounds = self._take_part(await self._durable.open())
        if await self._durable.was_removed():
            self._removed = True
            self._fail(self._farewell())
            return
        await self._transport.start(rounds)
        self._running = asyncio.create_task(self._run())
        if rounds.raft.election.votes and not rounds.raft.election.voters:
            await self._listener.decided.wait()

    def _take_part(self, log: Log) -> Rounds:
        self._rounds = Rounds(
            self._node,
            log,
            self._durable,
            self._transport,
            self._listener,
            self._batches,
            crowded=lambda: self.crowded(),
            clock=self._clock,
            chance=self._chance,
            timeouts=self._timeouts,
        )
        return self._rounds

    async def close(self) -> None:
        """Complete the pending proposals if that is possible without waiting for others, hand over the leadership, and
        stop."""
        if self._rounds is None:
            return
        if self.leading and self._raft.election.voters:
            try:
                async with asyncio.timeout(_PATIENCE):
                    await self.transfer()
            except (MembershipRefused, TimeoutError) as error:
                _log.info("leadership is not handed over: %s", error)
        self._closing.set()
        self._rounds.wake()
        if self._running is not None:
            await self._running
        await self._transport.close()
        self._raft.fail(StoreError(self._failure or "this node is shutting down"))
        await self._durable.close_log(self._raft.log, damaged=bool(self._failure))
        self._rounds = self._running = None
        await self._durable.stop()

    # Failures

    async def _run(self) -> None:
        """Take part in the cluster until this node is closed or has to stop."""
        again = True
        while again:
            again = False
            try:
                await self._open_rounds.run(self._closing)
                return
            except (StoreError, OSError) as error:
                again = may_pass(error)
                reason = str(error if isinstance(error, StoreError) else explain(self._path, error))
                self._fail(f"{reason}. {_GOES_ON}" if again else reason)
            except Diverged as error:
                self._fail(str(error))
            except Removed as error:
                await self._durable.mark_removed(error.index)
                self._removed = True
                self._fail(self._farewell())
            except Exception as error:
                _log.exception("a round of the cluster's log failed")
                self._fail(f"{type(error).__name__}: {error}")
            await self._transport.close()
            again = again and await self._resume()

    async def _resume(self) -> bool:
        """Continue as soon as the disk accepts writes again, from what is on disk, as after a restart. Returns False if
        this node is closed before."""
        log = await self._durable.resume(self._raft.log, self._pause)
        if log is None:
            return False
        self._failure = ""
        _log.warning("there is room on the disk again: this node goes on")
        rounds = self._take_part(log)
        while not await self._try_to_listen(rounds):
            if not await self._pause():
                return False
        return True

    async def _try_to_listen(self, rounds: Rounds) -> bool:
        """Start the transport. Returns False if another program has taken the port meanwhile."""
        try:
            await self._transport.start(rounds)
        except OSError as error:
            _log.error("this node cannot go on yet: %s", error)
            return False
        return True

    async def _pause(self) -> bool:
        """Wait before the next attempt. Returns False if there is to be none."""
        try:
            async with asyncio.timeout(_AGAIN):
                await self._closing.wait()
        except TimeoutError:
            return True
        return False

    def _fail(self, reason: str) -> None:
        """Stop taking part in the cluster."""
        self._failure = reason
        _log.critical("this node has stopped taking part in the cluster: %s", reason)
        error = StoreError(reason)
        self._batches.fail(error)
        self._raft.fail(error)
        self._listener.failed(reason)

    def _farewell(self) -> str:
        return (
            f"node {self._node} was removed from the cluster, and keeps what it has. To let it join again, stop it,"
            f" empty {self._path}, and start it"
        )

    @property
    def _open_rounds(self) -> Rounds:
        if self._rounds is None:
            raise StoreError(f"{self._path}: this node is not open")
        return self._rounds

    @property
    def _raft(self) -> Raft:
        return self._open_rounds.raft

    # The state of this node

    @property
    def path(self) -> Path:
        """The directory of the node."""
        return self._path

    @property
    def table(self) -> Recent:
        """The state, for reading. Raises StoreError."""
        if self._machine.table is None:
            raise StoreError(f"{self._path}: this node's state is not open")
        return self._machine.table

    @property
    def busy(self) -> bool:
        """Whether a sync is waiting for the disk. Reads of data that is not in memory then have to wait too."""
        return self._rounds is not None and self._rounds.busy

    async def get_in_thread(self, key: str) -> bytes | None:
        """Like ``Table.get_in_thread``, on a thread."""
        return cast("bytes | None", await self._durable.reads.do(partial(self.table.get_in_thread, key)))

    @property
    def index(self) -> int:
        """The last entry that this node has applied."""
        return self._machine.index if self._rounds is None else self._rounds.raft.applied

    @property
    def status(self) -> Status:
        return status(self._raft, self._failure, removed=self._removed)

    @property
    def leader(self) -> Server | None:
        """The last known leader. May be this node itself, and may be out of date."""
        return self._raft.leader

    def has_fallen_silent(self, leader: str) -> bool:
        """Whether an earlier leader has sent nothing for long. If not, it has probably handed over."""
        return self._clock() - self._raft.election.heard.get(leader, 0.0) > self._timeouts.give_up

    @property
    def leading(self) -> bool:
        """Whether this node leads and has applied everything that was committed before, so that it can write."""
        return self._listener.leads

    @property
    def current(self) -> bool:
        """Whether this node knows, without asking others, that its applied state is as current as after
        ``read_index``."""
        return self.leading and self._raft.reads.current

    @property
    def commits(self) -> Sequence[CommitTrace]:
        """The last commits that this node made as the leader, oldest first."""
        return tuple(self._raft.proposals.traces)

    def subscribe(self, listener: Listener) -> None:
        self._listener.others.append(listener)

    # Writing and reading

    def admit(self) -> None:
        """Raise Overloaded if too many proposals are waiting. Call this before each proposal."""
        self._batches.admit()

    def propose(self, batch: Batch) -> asyncio.Future[int]:
        """Commit ``batch``, together with others that are waiting. The result is its index, as soon as it is durable on
        a majority and applied here. Never suspends. Fails with NotLeader (nothing was written) or OutcomeUnknown.
        Batches take effect in the order of the calls. If one fails, the later ones fail too."""
        if self._rounds is None or self._failure or self._closing.is_set():
            failed = SharedFuture[int](loop=asyncio.get_running_loop())
            failed.set_exception(StoreError(self._failure or f"{self._path}: this node is not open"))
            return failed
        if not self._batches:
            self._rounds.wake()
        return self._batches.add(batch)

    async def current_index(self) -> int:
        """The index of a current state, which includes everything that any node had acknowledged before this call.
        Works on any node. Raises NotLeader if the leader cannot be reached or there is none."""
        return await current.current_index(self._raft, lambda: self._failure, self._open_rounds.wake)

    async def read_index(self) -> int:
        """Like ``current_index``, but returns when that index is applied here."""
        index = await self.current_index()
        try:
            async with asyncio.timeout(current.PATIENCE):
                await self.applied(index)
        except TimeoutError:
            raise NotLeader(self.leader) from None
        return index

    async def applied(self, index: int) -> None:
        """Wait until ``index`` is applied here. Raises StoreError if this node stops first."""
        if index > self.index and not await current.applied(self._raft, index):
            raise StoreError(self._failure or f"{self._path}: this node is not open")

    # Changing the cluster, on the leader

    async def add(self, server: Server) -> None:
        """Add a node as a non-voter, whatever ``server.voter`` says, or change the address of a member. Returns when
        the change is committed. Raises MembershipRefused."""
        await self._change(membership.adding(server))

    async def promote(self, node: str) -> None:
        """Make a non-voter that has caught up a voter. Raises MembershipRefused."""
        replication, log = self._raft.replication, self._raft.log
        await self._change(membership.promoting(node, lambda n: replication.match_index(n) + _NEAR > log.last))

    async def demote(self, node: str) -> None:
        """Make a voter a non-voter, unless it is the last voter. Raises MembershipRefused."""
        await self._open_rounds.contact.wait_for_others(node)
        await self._change(membership.demoting(node, self._node))

    async def remove(self, node: str) -> None:
        """Remove a node from the cluster. The node is informed and stops taking part. Has no effect if the node is not
        a member. The leader cannot remove itself. Raises MembershipRefused."""
        await self._open_rounds.contact.wait_for_others(node)
        await self._change(membership.removing(node, self._node))

    async def _change(self, change: Change) -> None:
        async with self._one_change:  # the log accepts only one change at a time
            await self._commit(Proposal(b"", _ignored, change=change))

    async def transfer(self, node: str | None = None) -> None:
        """Hand the leadership to a voter (None: to the one with the most entries), and return when another node leads.
        Raises MembershipRefused if no voter is suitable, or none took over in time."""
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def finish(error: Exception | None) -> None:
            if not done.done():
                done.set_result(None) if error is None else done.set_exception(error)

        if self._failure:
            raise MembershipRefused(self._failure)
        self._raft.handover.begin(node, finish)
        self._open_rounds.wake()
        await done

    async def _commit(self, proposal: Proposal) -> int:
        if not self.leading:
            raise NotLeader(self._raft.leader)
        done = SharedFuture[int](loop=asyncio.get_running_loop())
        proposal.done = partial(settle, done)
        self._raft.propose(proposal)  # not in the next round, which would lose it if the current one fails
        self._open_rounds.wake()
        return await done

    # Snapshots

    async def snapshot(self, path: str) -> int:
        """Write the whole state to a new SQLite file at ``path``. Returns its index. All values are ciphertext."""

        def write() -> int:
            target = Path(path)
            try:
                os.close(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))
            except OSError as error:
                raise StoreError(f"{path}: {error.strerror}") from error
            return self._machine.copy(target)

        return await asyncio.to_thread(write)

    @asynccontextmanager
    async def restoring(self, path: str) -> AsyncIterator[Callable[[], Awaitable[int]]]:
        """Like ``Snapshots.restoring``, for all nodes. Only on the leader. Fails if another node becomes the leader in
        the meantime."""
        async with self._one_restore, restoring.staged(Path(path), self._commit_everywhere) as switch:
            yield switch

    async def _commit_everywhere(self, command: bytes, term: int) -> tuple[int, int]:
        """Like ``restoring.Commit``. Does not wait for nodes that are too slow."""
        proposal = Proposal(command, _ignored, term=term)
        index = await self._commit(proposal)
        replication, until = self._raft.replication, self._clock() + _PATIENCE
        while self.leading and self._clock() < until:
            there = [each for node, each in replication.followers.items() if node in replication.connected]
            if all(follower.match_index >= index for follower in there):
                break
            await asyncio.sleep(_LOOK)
        return index, proposal.term


def _ignored(index: int, error: Exception | None) -> None:
    """Placeholder until the real callback is set."""
