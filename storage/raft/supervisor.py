"""Starts and stops a node's ``NodeLoop``, and restarts it after a shortage or after damage that can be healed."""

import asyncio
import logging
from collections.abc import Callable
from math import inf
from pathlib import Path

from ...common.errors import StorageDamaged, StoreError
from ...framework.concurrency import tasks
from ..sqlite_file.table import sqlite_store_error
from .consensus.election import LogDiverged
from .consensus.raft import RemovedFromCluster
from .group_commit import GroupCommit
from .log.disk import is_disk_full, is_read_only, is_shortage
from .log.raft_log import RaftLog
from .log.wal import SEGMENT_BYTES
from .monitoring import EventDispatcher
from .node_loop import NodeLoop
from .node_storage import NodeStorage
from .transport.base import Transport

_log = logging.getLogger("caveau.storage.raft.driver")

_DISK_RETRY_INTERVAL_SECONDS = 2.0
_DISK_FULL_HINT = f"The node resumes automatically once there is free space for {SEGMENT_BYTES >> 20} MiB"
_READ_ONLY_HINT = "Download a snapshot before any restart. The node resumes automatically once the disk is writable"
_SHORTAGE_HINT = "The node resumes automatically once it can open files and allocate memory again"
_DIVERGED_HINT = (
    'Either node may have the only good copy, so read "Raft errors" in docs/troubleshooting.md before you empty a data '
    "directory"
)
_RECOVERING = "the files of this node are damaged. It resumes in a few seconds, and gets a good copy from its peers"
_HEALING = "the files of this node are damaged, and it is trying to heal itself; try again"
_MIN_HEALING_INTERVAL_SECONDS = 2.0


def _resumption_hint(error: BaseException) -> str:
    """Return when the node resumes after an error, or an empty string if it means that the disk is unreliable."""
    if is_shortage(error):
        return _SHORTAGE_HINT
    if is_read_only(error):
        return _READ_ONLY_HINT
    return _DISK_FULL_HINT if is_disk_full(error) else ""


class Supervisor:
    """Owns the running ``NodeLoop``. A restart replaces the loop, so read ``node_loop`` at each use."""

    def __init__(
        self,
        node_id: str,
        path: Path,
        storage: NodeStorage,
        transport: Transport,
        events: EventDispatcher,
        group_commit: GroupCommit,
        *,
        create_node_loop: Callable[[RaftLog], NodeLoop],
        on_failure: Callable[[str], None],
    ) -> None:
        """``on_failure`` is called with the reason whenever the node stops without having been closed."""
        self._node_id, self._path = node_id, path
        self._storage, self._transport = storage, transport
        self._events, self._group_commit = events, group_commit
        self._create_node_loop, self._on_failure = create_node_loop, on_failure
        self._task: asyncio.Task[None] | None = None
        self.node_loop: NodeLoop | None = None  # while the node is open, even if it has failed
        self._healed_at = -inf
        self.closing = asyncio.Event()
        self.failure = ""  # why the node has stopped participating in the cluster
        self.removed = False  # whether it has stopped because it was removed from the cluster

    @property
    def open_node_loop(self) -> NodeLoop:
        """The current ``NodeLoop``. Raises StoreError if the node is not open."""
        if self.node_loop is None:
            raise StoreError(f"{self._path}: this node is not open")
        return self.node_loop

    async def start(self) -> None:
        """Recover the log and run the node, unless it was removed. For a sole voter, wait until it leads or fails."""
        self.closing.clear()
        self.failure, self.removed = "", False
        self._events.reset()
        node_loop = self.node_loop = self._create_node_loop(await self._storage.open())
        if await self._storage.was_removed():
            self._fail_as_removed()
            return
        await self._transport.start(node_loop)
        self._task = tasks.essential(asyncio.create_task(self._run(), name="raft"))
        if node_loop.raft.election.is_sole_voter:
            await self._events.ready_or_failed.wait()

    async def stop(self) -> None:
        """Stop the open node, fail the requests that are still waiting, and close the transport and the storage."""
        self.closing.set()
        self.open_node_loop.wake()
        if self._task is not None:
            await asyncio.wait([self._task])  # a failure has been reported
        await self._transport.close()
        raft = self.open_node_loop.raft
        raft.fail(StoreError(self.failure or "this node is shutting down"))
        await self._storage.close_log(raft.log, ignore_errors=bool(self.failure))
        self.node_loop = self._task = None
        await self._storage.stop()

    async def _run(self) -> None:
        """Run the node until it is closed or fails. It resumes after a shortage, and after damage that can be
        healed. After an unexpected error, its state in memory is unknown, so the server must exit."""
        while True:
            can_resume, damage = False, None
            try:
                await self.open_node_loop.run(self.closing)
                return
            except (StoreError, OSError) as error:
                hint = _resumption_hint(error)
                can_resume = bool(hint)
                reason = str(error if isinstance(error, StoreError) else sqlite_store_error(self._path, error))
                if isinstance(error, StorageDamaged) and self._can_recover_from_peers():
                    damage, reason = error, _RECOVERING  # the error's own advice is for a single node
                elif isinstance(error, StorageDamaged) and self._may_heal_alone():
                    damage, reason = error, _HEALING
                self._fail(f"{reason}. {hint}" if can_resume else reason)
            except LogDiverged as error:
                self._fail(f"{error}. {_DIVERGED_HINT}")
            except RemovedFromCluster as error:
                await self._storage.mark_removed(error.index)
                self._fail_as_removed()
            except Exception as error:
                self._fail(f"{type(error).__name__}: {error}")
                await self._transport.close()
                raise
            await self._transport.close()
            log = None
            if damage is not None:
                log = await (self._reopen_after_damage if self._can_recover_from_peers() else self._heal_alone)(damage)
            elif can_resume and (
                log := await self._storage.reopen_when_writable(self.open_node_loop.raft.log, self._wait_before_retry)
            ):
                _log.warning("the Raft log can be written again: this node is resuming")
            if log is None or not await self._resume(log):
                return

    def _can_recover_from_peers(self) -> bool:
        return len(self.open_node_loop.raft.log.configuration.servers) > 1 and self._storage.has_peers

    def _may_heal_alone(self) -> bool:
        has_just_healed = asyncio.get_running_loop().time() < self._healed_at + _MIN_HEALING_INTERVAL_SECONDS
        return (
            self._storage.heal is not None and self.open_node_loop.raft.election.is_sole_voter and not has_just_healed
        )

    async def _heal_alone(self, damage: StorageDamaged) -> RaftLog | None:
        """Rebuild the state and return the reopened log, or None if that fails."""
        try:
            log = await self._storage.reopen_after_healing(self.open_node_loop.raft.log, damage)
        except StoreError as error:
            self._fail(f"{damage}. The node cannot heal itself: {error}")
            return None
        self._healed_at = asyncio.get_running_loop().time()
        self._events.on_applied(log.last_applied, None)
        return log

    async def _reopen_after_damage(self, damage: StorageDamaged) -> RaftLog | None:
        """Set the damaged files aside and return an empty log, or None if that fails or the node is being closed."""
        if not await self._wait_before_retry():
            return None
        try:
            return await self._storage.reopen_after_damage(self.open_node_loop.raft.log, damage)
        except StoreError as error:
            self._fail(f"{damage}. Failed to set the damaged files aside: {error}")
            return None

    async def _resume(self, log: RaftLog) -> bool:
        """Restart the node with a reopened ``log``. Returns False if the node is closed first."""
        self.failure = ""
        node_loop = self.node_loop = self._create_node_loop(log)
        while not await self._try_start_transport(node_loop):
            if not await self._wait_before_retry():
                return False
        return True

    async def _try_start_transport(self, node_loop: NodeLoop) -> bool:
        """Start the transport. Returns False if that fails, for example because another process has taken the port."""
        try:
            await self._transport.start(node_loop)
        except OSError as error:
            _log.error("this node cannot resume yet: %s", error)
            return False
        return True

    async def _wait_before_retry(self) -> bool:
        """Wait for the retry interval and return True, or return False as soon as the node is being closed."""
        try:
            async with asyncio.timeout(_DISK_RETRY_INTERVAL_SECONDS):
                await self.closing.wait()
        except TimeoutError:
            return True
        return False

    def _fail(self, reason: str) -> None:
        """Mark the node as failed, fail all waiting requests, and notify the listeners."""
        self.failure = reason
        _log.critical("this node has stopped participating in the cluster: %s", reason)
        error = StoreError(reason)
        self._group_commit.fail_queued(error)
        self.open_node_loop.raft.fail(error)
        self._on_failure(reason)

    def _fail_as_removed(self) -> None:
        """Mark the node as removed from the cluster, and fail with instructions for joining again."""
        self.removed = True
        self._fail(
            f"node {self._node_id} was removed from the cluster; its local data is retained. To rejoin, "
            f"stop it, empty {self._path}, and start it. If its node_id is mistyped, correct only that"
        )
