"""Leader election through a lease in PostgreSQL. To the server, this is what the ``Driver`` is in a Raft cluster.

README.md in this directory explains why no acknowledged write is lost and no read is stale.
"""

import asyncio
import logging
import uuid
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from math import inf
from typing import Any, override

from ...common.clock import boot_time
from ...common.errors import StoreError, StoreUnreachable
from ...framework.concurrency import tasks
from ..raft.interface import Configuration, MembershipRefused, NotLeader, Role, Server, Status
from .cluster_rows import ClusterSession, DatabaseState, Lease, Member
from .commits import Commit
from .database import READ_LEASE_SECONDS, TAKEOVER_WAIT_SECONDS, Database
from .election import Election
from .errors import DATABASE_ERRORS
from .follower import TICK_SECONDS, Follower
from .lease_writer import LeaseWriter

_log = logging.getLogger(__name__)

EXCLUSIVE_SERVER = Server("exclusive", "", voter=False)
"""Stands for an active server that is not a member, because it has no ``ha_enabled``."""
_EXCLUSIVE_TICK_SECONDS = 1.0  # such a server logs no changes, so each tick after a write reloads everything
_HEARTBEAT_SECONDS = 0.35  # every second tick
_TRANSFER_TIMEOUT_SECONDS = 2.0  # how long a leader that has stepped down leaves the lease to others
_COMMIT_WAIT_SECONDS = 5.0
_PRUNE_INTERVAL_SECONDS = 5.0
_CHANGE_LOG_INTERVALS = 6  # the change log covers this many prune intervals
_POLL_INTERVAL_SECONDS = 0.02


class Coordinator(Follower):
    """One server's part in its cluster. It competes for the lease between ``join`` and ``leave``."""

    def __init__(self, database: Database, multiplier: float) -> None:
        super().__init__(database, multiplier)
        self._transfer_timeout = _TRANSFER_TIMEOUT_SECONDS * multiplier
        self.node = str(uuid.uuid4())
        """This process's ID. A server that restarts is a new member."""
        self.election = Election(self.node, multiplier)
        self.has_exclusive_server = False
        """Whether ``EXCLUSIVE_SERVER`` was active at the last tick."""
        self.key_term: Callable[[], int] = lambda: 0
        """Set this to a function that returns the term of the newest encryption key that this server has loaded."""
        self._writer = LeaseWriter(database, self._session_lock, self._abandon_lease)
        self._info: Mapping[str, Any] | None = None  # set between ``join`` and ``leave``
        self._address = ""
        self._heartbeat = 0
        self._heartbeat_at = -inf
        self._has_member_row = False
        self._takeover: asyncio.Task[None] | None = None
        self._is_ready = False  # whether this server holds the lease and may serve as the leader
        self._ready_epoch = 0  # the last epoch in which it was ready
        self._lease_expiry = self._read_lease_expiry = 0.0  # in ``boot_time``
        self._abstention = 0, 0.0  # the epoch whose successor this server leaves to others, and until when
        self._commits_in_flight = 0
        self._commit_began_at = 0.0  # in ``boot_time``
        self._commit_finished = asyncio.Event()  # set and replaced after each commit
        self._reported: tuple[int, Server | None] | None = None  # the last epoch and leader sent to ``on_follower``
        self._pruned_at = -inf
        self._prune_marks: deque[int] = deque(maxlen=_CHANGE_LOG_INTERVALS)  # ``last_applied`` at each pruning
        self._pruned_up_to = 0
        self._last_problem = ""

    # The state of this server

    @property
    def status(self) -> Status:
        """This server's view of the cluster. No member is a voter, because the database decides who leads."""
        members = tuple(Server(member.node, member.address, voter=False) for member in self.members)
        role, index = Role.LEADER if self.is_leader else Role.FOLLOWER, self.last_applied
        return Status(
            self.node, role, self._state.epoch, self.leader, 0, index, index, index, Configuration(members),
            failure=self.failure,
        )  # fmt: skip

    @property
    def members(self) -> list[Member]:
        """The unsealed servers with a recent heartbeat, as of the last tick."""
        return self.election.live_members(boot_time())

    @property
    def leader(self) -> Server | None:
        """The holder of the lease. While this server tries to acquire it, others may already see it as the holder."""
        if self._takeover is not None or self._holds_lease:
            return Server(self.node, self._address, voter=False)
        if (lease := self._state.lease) is None:
            return EXCLUSIVE_SERVER if self.has_exclusive_server else None
        return None if lease.released or lease.node == self.node else Server(lease.node, lease.address, voter=False)

    @property
    def is_leader(self) -> bool:
        return self._is_ready and boot_time() < self._lease_expiry

    @property
    def has_lease(self) -> bool:
        """Whether the read lease is valid. A successor acknowledges no write before it has expired."""
        return self._is_ready and boot_time() < self._read_lease_expiry

    @property
    def can_read_locally(self) -> bool:
        """Whether the leader's cache is current. It is not during a commit, which a standby may already have read."""
        return not self._commits_in_flight and self.has_lease

    @property
    def is_stalled(self) -> bool:
        """Whether reads fail because a commit of this server is taking too long."""
        return self._commits_in_flight > 0 and boot_time() - self._commit_began_at > _COMMIT_WAIT_SECONDS

    def leader_timed_out(self, leader_id: str) -> bool:
        lease = self._state.lease
        return lease is None or not (lease.transferred or lease.released)

    @property
    @override
    def _holds_lease(self) -> bool:
        return self._writer.lease is not None

    @property
    @override
    def _has_cached_data(self) -> bool:
        return self._info is not None

    # Reading and writing

    async def fetch_read_index(self) -> int:
        """Apply every commit that any server can have read before this call, and return the last one's number.

        Raises StoreError if the database is unreachable, or if a commit of this server takes too long.
        """
        if self._commits_in_flight:
            finished = self._commit_finished
            await tasks.wait_at_most(_COMMIT_WAIT_SECONDS, finished)
            if not finished.is_set():
                raise StoreUnreachable("postgresql: a commit is taking too long: check the database and its replicas")
        if not self.has_lease:
            await self.refresh()
        self._require_healthy()
        return self.last_applied

    read_index = fetch_read_index  # fetching an index also applies it

    async def settle(self) -> None:
        """Catch up like ``read_index``. Also raises StoreError while a commit with an unknown outcome can still take
        effect.
        """
        await self.read_index()
        if self._state.epoch <= self._writer.unsettled_epoch:
            raise NotLeader(self.leader)

    async def write(self, commit: Commit) -> int:
        """Run a commit as the leader, and return its number. For the errors, see ``LeaseWriter.write``."""
        if not self._is_ready:
            raise NotLeader(self.leader)
        self._commits_in_flight += 1
        self._commit_began_at = boot_time()
        try:
            number = await self._writer.write(commit)
            self._set_last_applied(max(number, self.last_applied))
            return number
        finally:
            # The caller now completes the commit's future, whose callbacks update the cache in the next iteration of
            # the event loop. Reads must wait until after that.
            loop = asyncio.get_running_loop()
            loop.call_soon(loop.call_soon, self._finish_commit)

    def _finish_commit(self) -> None:
        self._commits_in_flight -= 1
        finished, self._commit_finished = self._commit_finished, asyncio.Event()
        finished.set()

    # Joining and leaving

    @override
    async def open(self) -> None:
        await super().open()
        self._tasks.spawn(self._writer.keep_connected(), "keep the write connection open")

    def join(self, address: str, info: Mapping[str, Any]) -> None:
        """Become a member that may lead. ``address`` is its cluster port, and ``info`` is published in its row."""
        self._address, self._info, self._heartbeat_at = address, info, -inf

    async def leave(self) -> None:
        """Release the lease if this server holds it, and stop being a member. Works during an outage too."""
        self._info = None
        await tasks.cancel_and_wait(self._takeover)
        self._takeover = None
        await self._release_lease()
        with suppress(StoreError):
            await self.refresh(tick=True)

    @override
    async def close(self) -> None:
        await self.leave()
        await super().close()
        self._writer.abandon()

    async def transfer_leadership(self) -> None:
        """Release the lease if there is another member, and wait until one has acquired it.

        Raises MembershipRefused if none does. This server then competes for the lease again.
        """
        await self.refresh(tick=True)
        if not self.is_leader or all(member.node == self.node for member in self.members):
            return
        epoch, deadline = self._abstention = self._state.epoch, boot_time() + self._transfer_timeout
        await self._release_lease()
        while self._state.epoch == epoch:
            if boot_time() > deadline:
                raise MembershipRefused(
                    "leadership transfer timed out: no other server became active, so this one becomes active again"
                )
            await asyncio.sleep(_POLL_INTERVAL_SECONDS)
            await self.refresh()

    # The lease

    @override
    def _on_state(self, sent_at: float) -> None:
        """Extend the read lease if the database has confirmed the epoch, and give up a lease that is lost."""
        if (lease := self._writer.lease) is not None:
            if self._state.epoch != lease.epoch:
                self._abandon_lease("another server has become the leader")
            elif self._is_ready and not self.is_leader:
                self._abandon_lease(f"it could not renew its lease for {self._lease_seconds:g} seconds")
            else:
                # The time counts from before the query. Any takeover that the query did not see commits later than
                # that, and the successor then waits longer than the read lease lasts.
                self._read_lease_expiry = sent_at + READ_LEASE_SECONDS
        self._report_leader()

    async def _take_over(self, state: DatabaseState) -> None:
        """Try to start the epoch after ``state``, and become the leader once the predecessor cannot serve reads."""
        previous = state.lease
        transferred = previous is not None and previous.released
        lease = Lease(state.epoch + 1, self.node, self._address, self._session_lock, state.commits, transferred)
        try:
            if not await self._writer.acquire(lease) or self._state.epoch > lease.epoch:
                return  # a late response must not replace the state of a later epoch
            self._state = DatabaseState(lease.epoch, lease.commits, lease)
            self._lease_expiry, self._pruned_up_to = boot_time() + self._lease_seconds, 0
            # Only a member can have a read lease. A server that released its lease, or that succeeds itself, has
            # already waited for all of its own predecessors.
            if previous is not None and not transferred and state.epoch != self._ready_epoch:
                await asyncio.sleep(TAKEOVER_WAIT_SECONDS)
            await self.refresh()  # confirms the lease
            if self._writer.lease is not lease or self.failure:
                return
            self._is_ready, self._ready_epoch, self._reported = True, lease.epoch, None
            _log.info("this server has acquired the lease for epoch %d", lease.epoch)
            for listener in self._listeners:
                listener.on_leader_ready(lease.epoch)
        except (*DATABASE_ERRORS, StoreError) as error:
            self._log_problem("failed to acquire the lease", error)
        finally:
            self._takeover = None
            if not self._is_ready and self._holds_lease:
                self._writer.abandon()

    async def _release_lease(self) -> None:
        """Stop leading, and tell the other servers that they can take over immediately."""
        if not self._is_ready:
            return
        self._is_ready, self._read_lease_expiry = False, 0.0
        try:
            async with asyncio.timeout(self._lease_seconds):
                await self._writer.release()
        except (*DATABASE_ERRORS, StoreError) as error:
            self._log_problem("failed to release the lease, so another server takes over when it expires", error)
        finally:
            self._writer.abandon()
            self._report_leader()

    def _abandon_lease(self, reason: str) -> None:
        """Stop leading immediately, because the lease is lost or cannot be confirmed."""
        if self._is_ready:
            _log.warning("this server is no longer the leader: %s", reason)
        self._is_ready, self._read_lease_expiry = False, 0.0
        self._writer.abandon()
        self._report_leader()

    def _report_leader(self) -> None:
        """Notify the listeners if this server has stopped leading, or if the leader or the epoch has changed."""
        if self._holds_lease or self.outage or (self._takeover is not None and self._reported is not None):
            return
        if (current := (self._state.epoch, self.leader)) != self._reported:
            self._reported = current
            for listener in self._listeners:
                listener.on_follower(*current)

    @override
    def _on_reconnect(self) -> None:
        self.election.record_reconnect(boot_time())

    @override
    def _on_failure(self) -> None:
        self._abandon_lease(self.failure)
        self._reported = None  # the next ``on_follower`` tells the listeners that the failure is over
        for listener in self._listeners:
            listener.on_failure(self.failure)

    # Periodic work

    @override
    async def _tick(self, session: ClusterSession) -> float:
        """Send a heartbeat, observe the other servers, and try to acquire the lease if it is vacant."""
        now, state = boot_time(), self._state
        info = None if self._has_lost_writes else self._info
        await self._send_heartbeat(session, info, now)
        self.has_exclusive_server = is_exclusive = state.lease is None and await session.is_store_locked_exclusively()
        self.election.observe(state, await session.read_members(), now, is_exclusive=is_exclusive)
        if info is None:
            await session.release_store_lock()
        elif state.lease is not None and not await session.try_store_lock():
            self._abandon_lease("a server that is not a member of the cluster has locked the store")
        elif self._takeover is not None:
            if not self._holds_lease and await session.terminate_stalled_blockers(self._writer.backend_pid):
                _log.warning("terminated the open transaction of a server that has stopped responding")
        elif not self._holds_lease and (state.epoch != self._abstention[0] or now > self._abstention[1]):
            connected = state.lease is not None and await session.is_connected(state.lease.session_lock)
            is_vacant = self.election.is_vacant(state, now, leader_is_connected=connected)
            if is_vacant and await session.try_store_lock() and self._info is not None and not self.outage:
                self._takeover = self._tasks.spawn(self._take_over(state), "acquire the lease")
        if not self._has_lost_writes:
            self._report_leader()
        if self._is_ready and now - self._pruned_at >= _PRUNE_INTERVAL_SECONDS:
            await self._prune(session, now)
        return _EXCLUSIVE_TICK_SECONDS if is_exclusive else TICK_SECONDS

    async def _send_heartbeat(self, session: ClusterSession, info: Mapping[str, Any] | None, now: float) -> None:
        """Update this server's member row if that is due, or delete the row if ``info`` is None.

        Only this write renews the lease and ends a member's outage. A database that cannot store it may no longer be
        the primary, and the other servers take the missing heartbeats for a failure.
        """
        if info is None:
            if self._has_member_row:
                await session.delete_members([self.node])
                self._has_member_row = False
            self._record_health()
        elif now - self._heartbeat_at >= _HEARTBEAT_SECONDS or self.outage:
            self._heartbeat, self._has_member_row = self._heartbeat + 1, True
            leads = self._writer.lease.epoch if self._writer.lease else 0
            await session.write_member(Member(self.node, self._address, info, self._heartbeat, leads, self.key_term()))
            self._heartbeat_at = now
            if leads:
                self._lease_expiry = now + self._lease_seconds
            self._record_health()

    async def _prune(self, session: ClusterSession, now: float) -> None:
        """Delete the old part of the change log, and the rows of failed members."""
        self._pruned_at = now
        if len(self._prune_marks) == _CHANGE_LOG_INTERVALS:
            # The lower bound skips deleted rows, which stay in the index while any older transaction is open.
            await session.prune_change_log(self._pruned_up_to, self._prune_marks[0])
            self._pruned_up_to = self._prune_marks[0]
        self._prune_marks.append(self.last_applied)
        if failed_nodes := self.election.failed_nodes(now):
            await session.delete_members(failed_nodes)

    def _log_problem(self, problem: str, error: BaseException) -> None:
        """Log an error that is retried, unless it is the same as the last one."""
        if (message := f"{problem}: {self._database.to_store_error(error)}") != self._last_problem:
            self._last_problem = message
            _log.warning("%s", message)
