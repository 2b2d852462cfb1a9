"""The API through which the rest of Caveau uses one node of a Raft cluster.

A node has a permanent ID and an address that can change. *Voters* elect the leader and form the quorum. *Learners*,
which Vault's API calls non-voters, only replicate the log.
"""

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from secrets import SystemRandom
from typing import cast

from ...common.clock import boot_time
from ...common.errors import StorageDamaged, StoreError
from ...framework.concurrency.tasks import SharedFuture
from ...framework.storage import Batch
from ..sqlite_file.data_file import StoredRows
from . import restore
from .consensus import membership
from .consensus.proposals import Proposal
from .consensus.raft import Raft
from .consensus.timeouts import Timeouts
from .group_commit import GroupCommit, resolve_proposal
from .interface import CommitTrace, Configuration, Listener, MembershipRefused, NotLeader, Server, Status
from .log.disk import Directory, Disk
from .log.raft_log import RaftLog
from .log.retention import Retention
from .log.scrub import find_damaged_segments
from .monitoring import EventDispatcher, node_status
from .node_loop import NodeLoop
from .node_storage import NodeStorage
from .state_machine.base import INITIAL_INDEX
from .state_machine.overlay import Overlay
from .state_machine.sqlite import SqliteStateMachine
from .state_machine.verification import EntryCheck
from .supervisor import Supervisor
from .transport.base import NullTransport, Transport

_log = logging.getLogger(__name__)

_SHUTDOWN_TRANSFER_TIMEOUT_SECONDS = 5.0
_READ_TIMEOUT_SECONDS = 5.0
_RESTORE_REPLICATION_TIMEOUT_SECONDS = 5.0
_RESTORE_POLL_INTERVAL_SECONDS = 0.005
_QUORUM_TIMEOUT_SECONDS = 5.0
_QUORUM_POLL_INTERVAL_SECONDS = 0.01
_PROMOTION_TIMEOUT_SECONDS = 5.0
_MAX_ACKNOWLEDGEMENT_AGE_SECONDS = 0.05  # a learner can just as well fail while its promotion is in transit


class Driver:
    """One node with its own directory. Must be used from a single event loop."""

    def __init__(
        self,
        node_id: str,
        path: Path,
        transport: Transport | None = None,
        *,
        multiplier: float = 1.0,
        clock: Callable[[], float] = boot_time,
        random: Callable[[], float] | None = None,
        disk: Callable[[Path], Disk] = Directory,
        critical_keys: Collection[str] = (),
        timeouts: Timeouts | None = None,
        storage: NodeStorage | None = None,
        create_raft: Callable[..., Raft] = Raft,
        node_loop_class: type[NodeLoop] | None = None,
    ) -> None:
        """Without a ``transport``, the node has no peers. ``multiplier`` scales all timeouts; raises ValueError unless
        it is from 1 to 10. For ``disk`` and ``critical_keys``, see ``NodeStorage``. Experiments replace ``timeouts``,
        ``create_raft`` and ``node_loop_class``, and simulations also ``storage``."""
        self._node_id = node_id
        self._path = path
        self._transport = transport or NullTransport()
        self._timeouts = timeouts or Timeouts(multiplier)
        self._create_raft, self._node_loop_class = create_raft, node_loop_class or NodeLoop
        self._clock = clock
        self._random = random or SystemRandom().random
        self._events = EventDispatcher(self._transport, node_id)
        self._group_commit = GroupCommit(clock)
        self._restore_lock, self._membership_lock = asyncio.Lock(), asyncio.Lock()
        self._storage = storage or NodeStorage(node_id, path, disk, critical_keys)
        self._state_machine = self._storage.state_machine
        self._supervisor = Supervisor(
            node_id,
            path,
            self._storage,
            self._transport,
            self._events,
            self._group_commit,
            create_node_loop=self._create_node_loop,
            on_failure=self._on_failure,
        )
        self.on_damage_change: Callable[[], None] = lambda: None
        """Called when this node has become damaged, or has been partly or fully repaired."""
        self.on_damaged_snapshot: Callable[[StorageDamaged], object] = lambda error: None
        """Called when a snapshot that this node was about to send has failed its verification."""

    # Opening and closing

    async def bootstrap(self, address: str) -> None:
        """Make this new node a single-node cluster. Call this before ``open``. Raises StoreError if it is not new."""
        await self._storage.bootstrap(Configuration((Server(self._node_id, address),), INITIAL_INDEX))

    async def open(self) -> None:
        """Recover the data on disk and start the node. A sole voter leads when this returns, and a removed node stays
        stopped. Raises StoreError if the data is damaged and no peer can repair it."""
        await self._supervisor.start()

    def on_admitted(self, term: int, index: int) -> None:
        """Name a committed entry that follows this new node's admission. Call this before it has any connection."""
        self._supervisor.open_node_loop.on_admitted(term, index)

    def _create_node_loop(self, log: RaftLog) -> NodeLoop:
        """Create the ``NodeLoop`` for a recovered log."""
        node_loop = self._node_loop_class(
            self._node_id,
            log,
            self._storage,
            self._transport,
            self._events,
            self._group_commit,
            clock=self._clock,
            random=self._random,
            timeouts=self._timeouts,
            create_raft=self._create_raft,
        )
        damage = node_loop.raft.damage
        damage.on_change, damage.on_damaged_snapshot = (
            self._on_damage_change,
            lambda error: self.on_damaged_snapshot(error),
        )
        return node_loop

    async def close(self) -> None:
        """Transfer the leadership, complete the proposals that need no other node, fail the rest, and stop."""
        if self._supervisor.node_loop is None:
            return
        if self.is_leader and self._raft.election.other_voters:
            try:
                async with asyncio.timeout(_SHUTDOWN_TRANSFER_TIMEOUT_SECONDS):
                    await self.transfer_leadership()
            except (MembershipRefused, TimeoutError) as error:
                _log.info("leadership was not transferred: %s", error)
        await self._supervisor.stop()

    def _on_failure(self, reason: str) -> None:
        """Notify the listeners that this node has stopped."""
        self._events.on_failure(reason)

    @property
    def _raft(self) -> Raft:
        return self._supervisor.open_node_loop.raft

    # Damage

    @property
    def is_damaged(self) -> bool:
        """Whether this node's state machine is damaged, or its log is incomplete."""
        node_loop = self._supervisor.node_loop
        return node_loop is not None and (node_loop.raft.damage.found_in_state or node_loop.raft.damage.log_incomplete)

    def set_state_damaged(self, is_damaged: bool) -> None:
        """Report whether reads have found damage in the state machine. If so, the node requests a snapshot."""
        if self._supervisor.node_loop is not None and self._raft.damage.found_in_state != is_damaged:
            self._raft.damage.found_in_state = is_damaged
            self._supervisor.node_loop.wake()

    def check_snapshots_with(self, check: EntryCheck) -> None:
        """Verify each entry with ``check``, on a thread, before this node sends its state machine to another."""
        self._state_machine.check_entry = check

    def check_log(self, pause: Callable[[], bool]) -> dict[Path, str]:
        """Call ``find_damaged_segments`` on this node's log. Call this in a worker thread."""
        return find_damaged_segments(self._path, self._raft.log.wal, pause)

    @property
    def is_sole_voter(self) -> bool:
        return self._supervisor.node_loop is not None and self._raft.election.is_sole_voter

    @property
    def retention(self) -> Retention:
        return self._storage.retention

    @property
    def may_have_exact_copy(self) -> bool:
        """Whether the log may go back to a snapshot or to its first entry. Only reading the files can prove it."""
        return self.retention.base is not None or self._raft.log.wal.first_segment == 1

    def heal_with(self, heal: Callable[[SqliteStateMachine, str], bool]) -> None:
        """Set ``NodeStorage.heal``, for damage that stops a sole voter."""
        self._storage.heal = heal

    async def while_paused(self, task: Callable[[SqliteStateMachine, RaftLog], bool]) -> bool:
        """Run ``task`` on a thread while nothing else writes to the node's files. Raises StoreError."""
        supervisor = self._supervisor
        if supervisor.failure or supervisor.closing.is_set():
            raise StoreError(supervisor.failure or "this node is shutting down")
        return bool(await supervisor.open_node_loop.while_paused(partial(task, self._state_machine, self._raft.log)))

    def _on_damage_change(self) -> None:
        if not self.is_damaged:
            self._storage.delete_damaged_files()
        self.on_damage_change()

    # The state of this node

    @property
    def path(self) -> Path:
        """The node's directory."""
        return self._path

    @property
    def state_machine(self) -> SqliteStateMachine:
        return self._state_machine

    @property
    def table(self) -> Overlay:
        """The applied data, for reading. Raises StoreError if the node is not open."""
        if self._state_machine.table is None:
            raise StoreError(f"{self._path}: this node's state is not open")
        return self._state_machine.table

    @property
    def disk_is_busy(self) -> bool:
        """Whether a slow fsync is in progress, so that reading uncached data could block the event loop."""
        node_loop = self._supervisor.node_loop
        return node_loop is not None and node_loop.disk_is_busy

    async def get_in_thread(self, key: str) -> bytes | None:
        """Read the value of ``key`` on a worker thread."""
        return cast("bytes | None", await self._storage.read_worker.submit(partial(self.table.get_in_thread, key)))

    @property
    def last_applied(self) -> int:
        """The index of the last entry that this node has applied."""
        node_loop = self._supervisor.node_loop
        return self._state_machine.index if node_loop is None else node_loop.raft.log.last_applied

    @property
    def status(self) -> Status:
        """The node's current role, indexes and peers. Raises StoreError if it is not open."""
        return node_status(self._raft, self._supervisor.failure, removed=self._supervisor.removed)

    @property
    def leader(self) -> Server | None:
        """The last known leader. It may be this node, and may be out of date."""
        return self._raft.leader

    def leader_timed_out(self, leader_id: str) -> bool:
        """Return whether a former leader has been silent for about an election timeout. If not, it has probably
        transferred its leadership and is still running."""
        last_contact = self._raft.election.last_leader_contact.get(leader_id, 0.0)
        return self._clock() - last_contact > self._timeouts.check_quorum

    @property
    def is_leader(self) -> bool:
        """Whether this node leads and has applied all entries of earlier terms, so that it can accept writes."""
        return self._events.is_ready_leader

    @property
    def has_lease(self) -> bool:
        """Whether this leader holds a lease, during which no other node can be elected."""
        return self.is_leader and self._raft.reads.has_lease

    @property
    def can_read_locally(self) -> bool:
        """Whether a read is linearizable without ``read_index``, because this leader holds a lease."""
        return self.is_leader and self._raft.reads.can_read_locally

    @property
    def commit_traces(self) -> Sequence[CommitTrace]:
        """The timings of this node's latest commits as the leader, oldest first."""
        return tuple(self._raft.proposals.traces)

    def subscribe(self, listener: Listener) -> None:
        """Send ``listener`` all future events of this node."""
        self._events.listeners.append(listener)

    # Writing and reading

    def admit(self) -> None:
        """Raise Overloaded if too many writes are waiting to be committed. Call this before each ``propose``."""
        self._group_commit.admit()

    def propose(self, batch: Batch) -> asyncio.Future[int]:
        """Commit ``batch``, together with others that are waiting. The future gets its index once it is durable on a
        quorum and applied here, or fails with NotLeader (nothing was written) or OutcomeUnknown. Batches take effect in
        the order of the calls, and if one fails, the later ones fail too."""
        supervisor = self._supervisor
        if supervisor.node_loop is None or supervisor.failure or supervisor.closing.is_set():
            rejected = SharedFuture[int](loop=asyncio.get_running_loop())
            rejected.set_exception(StoreError(supervisor.failure or f"{self._path}: this node is not open"))
            return rejected
        if not self._group_commit:
            supervisor.node_loop.wake()
        return self._group_commit.add(batch)

    async def fetch_read_index(self) -> int:
        """Return an index that covers every write acknowledged before this call (ReadIndex), without waiting until it
        is applied here. Works on any node. Raises NotLeader if no leader confirms one within five seconds."""
        node_loop, loop = self._supervisor.open_node_loop, asyncio.get_running_loop()
        raft, deadline = node_loop.raft, loop.time() + _READ_TIMEOUT_SECONDS
        while True:
            if self._supervisor.failure:
                raise StoreError(self._supervisor.failure)
            response: asyncio.Future[int | None] = loop.create_future()
            if raft.reads.request(respond := partial(_set_result_unless_done, response)):
                node_loop.wake()
            timer = loop.call_at(deadline, respond, None)  # cheaper than ``asyncio.timeout``
            try:
                index = await response
            finally:
                timer.cancel()
            if index is not None:
                return index
            if loop.time() >= deadline:
                raise NotLeader(raft.leader)
            await asyncio.sleep(raft.timeouts.heartbeat)

    async def read_index(self) -> int:
        """Fetch a read index, wait until it is applied here, and return it. Local reads are then linearizable. Raises
        NotLeader if either step times out."""
        index = await self.fetch_read_index()
        try:
            async with asyncio.timeout(_READ_TIMEOUT_SECONDS):
                await self.wait_until_applied(index)
        except TimeoutError:
            raise NotLeader(self.leader) from None
        return index

    async def wait_until_applied(self, index: int) -> None:
        """Wait until this node has applied ``index``. Raises StoreError if it stops first."""
        if index <= self.last_applied:
            return
        reads = self._raft.reads
        applied: asyncio.Future[int | None] = asyncio.get_running_loop().create_future()
        callback = partial(_set_result_unless_done, applied)
        reads.call_when_applied(index, callback)
        try:
            if await applied is None:
                raise StoreError(self._supervisor.failure or f"{self._path}: this node is not open")
        finally:
            reads.cancel_wait(callback)  # the caller may have been cancelled

    # Membership changes, on the leader. Each returns when it is committed, or raises MembershipRefused or NotLeader.

    async def add(self, server: Server) -> None:
        """Add a node as a learner, regardless of ``server.voter``, or change the address of a member."""
        await self._change_configuration(membership.add_learner(server))

    async def change_address(self, node_id: str, address: str) -> None:
        """Record the address at which the caller has reached a member."""
        await self._change_configuration(membership.change_address(node_id, address))

    async def record_disk_id(self, member: Server, disk_id: str) -> None:
        await self._change_configuration(membership.record_disk_id(member, disk_id))

    async def promote(self, node_id: str) -> None:
        """Make a learner a voter, once it has caught up and has just responded. This waits a few seconds, because
        scripts promote a node that has just joined."""
        raft, started_at = self._raft, self._clock()
        replication = raft.replication

        def is_caught_up(learner: str) -> bool:
            progress = replication.progress[learner]
            is_recent = progress.advanced_at >= started_at - _MAX_ACKNOWLEDGEMENT_AGE_SECONDS
            return replication.is_caught_up(learner) and is_recent and learner in replication.connected

        if self.is_leader and node_id in replication.progress and not is_caught_up(node_id):
            raft.send_heartbeats()
        while self.is_leader and self._clock() < started_at + _PROMOTION_TIMEOUT_SECONDS:
            member = replication.progress.get(node_id)
            if member is None or member.voter or is_caught_up(node_id):
                break
            await asyncio.sleep(_QUORUM_POLL_INTERVAL_SECONDS)
        await self._change_configuration(membership.promote(node_id, is_caught_up))

    async def demote(self, node_id: str) -> None:
        """Make a voter a learner. Raises MembershipRefused for the leader, or if no quorum would remain."""
        await self._wait_for_quorum_without(node_id)
        await self._change_configuration(membership.demote(node_id, self._node_id))

    async def remove(self, node_id: str) -> None:
        """Remove a node, which is notified and stops. Does nothing if it is not a member. Raises MembershipRefused for
        the leader, or if no quorum would remain."""
        await self._wait_for_quorum_without(node_id)
        await self._change_configuration(membership.remove(node_id, self._node_id))

    async def _wait_for_quorum_without(self, node_id: str) -> None:
        """Wait until a quorum of the voters other than ``node_id`` has responded recently, or this node no longer
        leads. Raises MembershipRefused after a timeout.

        Otherwise the change would make the leader step down: briefly if a remaining voter is just slow, or permanently
        if the cluster has no quorum without ``node_id``.
        """
        raft, deadline = self._raft, self._clock() + _QUORUM_TIMEOUT_SECONDS
        replication = raft.replication
        while raft.is_leader:
            now = self._clock()
            cutoff = now - raft.timeouts.check_quorum / 2
            remaining = [voter for voter in raft.election.other_voters if voter != node_id]
            unresponsive = [
                voter
                for voter in remaining
                if voter not in replication.connected or replication.progress[voter].last_contact <= cutoff
            ]
            if 2 * len(unresponsive) < len(remaining) + 1:
                return
            if now > deadline:
                raise MembershipRefused(
                    f"the cluster would lose quorum without node {node_id}, because there is no response "
                    f"from {', '.join(unresponsive)}: first start or remove the unresponsive nodes"
                )
            await asyncio.sleep(_QUORUM_POLL_INTERVAL_SECONDS)

    async def _change_configuration(self, change: membership.ConfigurationChange) -> None:
        """Commit a configuration change, after any earlier one: Raft allows only one at a time."""
        async with self._membership_lock:
            await self._commit_entry(b"", change=change)

    async def transfer_leadership(self, target: str | None = None) -> None:
        """Transfer the leadership to the voter ``target``, by default the most up-to-date one, and return when this
        node has stepped down. Raises MembershipRefused if no voter is suitable, or none takes over in time."""
        outcome: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def on_finished(error: Exception | None) -> None:
            if not outcome.done():
                outcome.set_result(None) if error is None else outcome.set_exception(error)

        if self._supervisor.failure:
            raise MembershipRefused(self._supervisor.failure)
        self._raft.leadership_transfer.start(target, on_finished)
        self._supervisor.open_node_loop.wake()
        await outcome

    async def _commit_entry(
        self, command: bytes, *, term: int = 0, change: membership.ConfigurationChange | None = None
    ) -> tuple[int, int]:
        """Commit one ``Proposal`` as an entry of its own, bypassing group commit. Returns its index and term."""
        if not self.is_leader:
            raise NotLeader(self._raft.leader)
        committed = SharedFuture[int](loop=asyncio.get_running_loop())
        proposal = Proposal(command, partial(resolve_proposal, committed), change=change, term=term)
        self._raft.propose(proposal)  # not through the inbox, where it would be lost if the current cycle fails
        self._supervisor.open_node_loop.wake()
        return await committed, proposal.term

    # Snapshots

    async def snapshot(self, path: str) -> int:
        """Copy the state machine to a new SQLite file at ``path``, and return its index. All values are ciphertext."""

        def write_copy() -> int:
            target = Path(path)
            try:
                os.close(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))
            except OSError as error:
                raise StoreError(f"{path}: {error.strerror}") from error
            return self._state_machine.copy_to(target)

        return await asyncio.to_thread(write_copy)

    def stored_rows(self) -> StoredRows:
        """Open the applied state without writing to the disk. Call this in a worker thread."""
        return self._state_machine.stored_rows()

    @asynccontextmanager
    async def restoring(self, path: str) -> AsyncIterator[Callable[[], Awaitable[int]]]:
        """Stage the snapshot at ``path`` on all nodes, and yield the function that switches to it (see
        ``Snapshots.restoring``). Only on the leader; fails if the leader changes in the meantime."""
        async with self._restore_lock, restore.stage_snapshot(Path(path), self._commit_on_all_nodes) as switch:
            yield switch

    async def _commit_on_all_nodes(self, command: bytes, term: int) -> tuple[int, int]:
        """Commit ``command`` in ``term`` (0: any), then wait a few seconds at most until all connected members have it.
        Returns its index and term."""
        index, term = await self._commit_entry(command, term=term)
        replication, deadline = self._raft.replication, self._clock() + _RESTORE_REPLICATION_TIMEOUT_SECONDS
        while self.is_leader and self._clock() < deadline:
            connected_members = replication.connected.intersection(replication.progress)
            if all(replication.match_index(peer) >= index for peer in connected_members):
                break
            await asyncio.sleep(_RESTORE_POLL_INTERVAL_SECONDS)
        return index, term


def _set_result_unless_done(future: asyncio.Future[int | None], index: int | None) -> None:
    """Resolve ``future``, unless the task that waited for it was cancelled."""
    if not future.done():
        future.set_result(index)
