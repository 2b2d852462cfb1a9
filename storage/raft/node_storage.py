"""A node's directory: its log, its state machine, the threads that access them, and recovery at startup."""

import asyncio
import logging
import os
import sqlite3
import struct
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from pathlib import Path

from ...common.errors import DamagedFile, StorageDamaged, StoreError
from ...common.host.files import sync
from ...common.host.paths import exists, list_directory
from ..sqlite_file.schema import FORMAT
from ..sqlite_file.table import sqlite_store_error
from . import quarantine
from .interface import Configuration
from .log.disk import Disk
from .log.log_end import LogEndFile
from .log.raft_log import RaftLog
from .log.retention import Base, Retention
from .log.wal import REPAIR_HINT, SEGMENT_BYTES, SEGMENT_PATTERN, Wal, probe_free_space
from .state_machine.base import INITIAL_INDEX, StateMachine
from .state_machine.sqlite import SqliteStateMachine
from .state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy
from .worker import Worker

_log = logging.getLogger(__name__)

REMOVED_MARKER = "removed"
"""The file whose presence shows that the node was removed from its cluster."""
_NODE_ID_LABEL = "Node ID: "


class NodeStorage:
    """The on-disk storage of one node."""

    commit_worker: Worker  # for operations that a cycle waits for
    background_worker: Worker  # for those that it does not wait for
    copy_worker: Worker  # for slow operations on the whole state machine
    read_worker: Worker  # for reads that could block the event loop
    heal: Callable[[SqliteStateMachine, str], bool] | None = None
    """Rebuilds the state of a node without peers, given the damage. It blocks, and raises StoreError."""

    def __init__(self, node_id: str, path: Path, disk: Callable[[Path], Disk], critical_keys: Collection[str]) -> None:
        """``disk`` opens and locks the directory, or raises StoreError or OSError. For ``critical_keys``, see
        ``SqliteStateMachine``."""
        self._node_id = node_id
        self._path = path
        self._open_disk = disk
        self._disk: Disk | None = None
        self.state_machine = SqliteStateMachine(path, critical_keys, node_id)
        self.retention, self._log_end_file = Retention(path), LogEndFile(path)

    async def bootstrap(self, configuration: Configuration) -> None:
        """Store the initial configuration of a new cluster. Raises StoreError if the node is not new."""

        def initialize() -> None:
            self._lock_directory()
            self.state_machine.open()
            self.state_machine.bootstrap(configuration)

        try:
            await asyncio.to_thread(initialize)
        finally:
            await asyncio.to_thread(self._release_directory)

    async def open(self) -> RaftLog:
        """Start the workers, lock the directory, open the state machine, and return the recovered log. Damaged
        files are set aside if peers can replace them. Raises StoreError."""
        name = f"raft {self._node_id}"
        self.commit_worker, self.background_worker = Worker(name), Worker(f"{name} background")
        self.copy_worker, self.read_worker = Worker(f"{name} copies"), Worker(f"{name} reads")

        def open_files() -> RaftLog:
            disk = self._lock_directory()
            copy = UnsealCopy.load(self._path / UNSEAL_COPY)  # before an outdated state machine can replace it
            copy = copy if copy and copy.has_peers else None
            try:
                if copy is not None and self._has_other_voters(copy):
                    _check_segment_sizes(self._path)
                log = self._open_and_recover(disk)
            except (StoreError, ValueError, TypeError, struct.error) as error:
                copy = copy or self.state_machine.unseal_copy
                if copy is None or not (self._has_other_voters(copy) and quarantine.is_caused_by_damage(error)):
                    raise
                return self._start_over(disk, copy, error)
            if not log.wal.is_incomplete:
                quarantine.delete_set_aside(self._path)
            return log

        try:
            return await asyncio.to_thread(open_files)
        except BaseException:
            await self.stop()
            raise

    def _open_and_recover(self, disk: Disk) -> RaftLog:
        self.state_machine.open()
        self.state_machine.compare_with_unseal_copy()
        log = self._recover(disk)
        try:
            self.state_machine.compare_with_log(log.entries)
        except DamagedFile as error:  # the node can still serve what is intact, and the scrub reports the rest
            self.state_machine.is_suspect = True
            _log.warning("%s is damaged, so it could not be compared with the Raft log", error.path)
        return log

    @property
    def has_peers(self) -> bool:
        """Whether another voter could repair this node."""
        copy = self.state_machine.unseal_copy
        return copy is not None and self._has_other_voters(copy)

    def _has_other_voters(self, copy: UnsealCopy) -> bool:
        """Return whether ``copy`` lists a voter that could repair this node. A copy from a newer version does not
        count, because that version's files only seem damaged."""
        return copy.state_format <= FORMAT and any(voter.id != self._node_id for voter in copy.configuration.voters)

    def _start_over(self, disk: Disk, copy: UnsealCopy, damage: Exception) -> RaftLog:
        """Set the log and the state machine aside, and open the placeholder. Raises StoreError."""
        self.state_machine.close()
        try:
            target = quarantine.set_aside(self._path, disk, copy)
        except (OSError, sqlite3.Error) as error:
            raise sqlite_store_error(self._path, error) from error
        _log.error(
            "the files of this node are damaged and were moved to %s. No action is needed: once the node is unsealed, "
            "it gets a good copy from its peers. The damage was reported as: %s",
            target,
            damage,
        )
        return self._open_and_recover(disk)

    async def reopen_after_damage(self, failed_log: RaftLog, damage: StoreError) -> RaftLog:
        """Replace the files of a running node with the placeholder, and return the new log. The node must have
        peers. Raises StoreError."""
        disk, copy = self._disk, self.state_machine.unseal_copy
        assert disk is not None
        assert copy is not None
        await self.close_log(failed_log, ignore_errors=True)
        self.state_machine.copies_allowed.clear()
        for worker in (self.background_worker, self.copy_worker, self.read_worker):
            await worker.submit(lambda: None)  # their earlier tasks use the files
        return await asyncio.to_thread(self._start_over, disk, copy, damage)

    async def reopen_after_healing(self, failed_log: RaftLog, damage: StoreError) -> RaftLog:
        """Rebuild the state of a failed node without peers, and return its reopened log. Raises StoreError."""
        assert self._disk is not None
        assert self.heal is not None
        await self.background_worker.submit(partial(self.heal, self.state_machine, str(damage)))
        await self.close_log(failed_log, ignore_errors=True)
        return await asyncio.to_thread(self._recover, self._disk)

    def delete_damaged_files(self) -> None:
        """Delete the files that were set aside, in the background."""
        self.copy_worker.submit_detached(partial(quarantine.delete_set_aside, self._path))

    async def reopen_when_writable(
        self, failed_log: RaftLog, wait_before_retry: Callable[[], Awaitable[bool]]
    ) -> RaftLog | None:
        """Wait until files can be created again, and return the log as recovered from the disk. Returns None as soon as
        ``wait_before_retry`` returns False."""
        disk = self._disk
        assert disk is not None
        await self.copy_worker.submit(self.state_machine.close_snapshots)  # their transfers have ended with the node
        while await wait_before_retry():
            try:
                await self.background_worker.submit(self.retention.enforce_limit)
                await self.background_worker.submit(partial(probe_free_space, disk))
            except OSError:
                continue
            try:
                await self.close_log(failed_log, ignore_errors=True)
                return await asyncio.to_thread(self._recover_after_full_disk, disk, failed_log)
            except (StoreError, OSError) as error:
                _log.error("this node cannot resume yet: %s", error)
        return None

    async def close_log(self, log: RaftLog, *, ignore_errors: bool) -> None:
        """Flush and close the log. Errors may be ignored after a failure, because unflushed entries were never
        acknowledged."""
        try:
            await self.commit_worker.submit(log.close)
        except StoreError as error:
            if not ignore_errors:
                raise
            _log.info("%s", error)

    async def stop(self) -> None:
        """Cancel running copies, stop the workers, and then close the state machine and unlock the directory."""
        self.state_machine.copies_allowed.clear()
        for worker in (self.commit_worker, self.background_worker, self.copy_worker, self.read_worker):
            await asyncio.to_thread(worker.stop)
        await asyncio.to_thread(self._release_directory)

    def _lock_directory(self) -> Disk:
        """Open the directory for exclusive use. Raises StoreError."""
        try:
            disk = self._disk = self._open_disk(self._path)
        except OSError as error:
            raise StoreError(f"{self._path}: {error.strerror}") from error
        return disk

    def _recover(self, disk: Disk) -> RaftLog:
        """Recover and flush the log, and make the state machine's writes wait for it from now on."""
        log = recover_log(Wal(disk, run_later=self.background_worker.submit_detached), self.state_machine)
        self._log_end_file.open()
        self.retention.base = Base.load(self._path)
        log.wal.retain = self.retention.take
        log.on_durable = lambda index: self._log_end_file.write(index) if len(log.configuration.voters) == 1 else None
        log.prepare_flush()()
        self.state_machine.wait_for_log = log.wait_until_durable
        return log

    def _recover_after_full_disk(self, disk: Disk, failed_log: RaftLog) -> RaftLog:
        """Recover the log, after discarding applied changes that are ahead of what ``failed_log`` had made durable."""
        if self.state_machine.index > failed_log.durable_index:  # a quorum has these entries, and resends them
            self.state_machine.close()
            self.state_machine.open()
        return self._recover(disk)

    def _release_directory(self) -> None:
        """Close the state machine, and unlock the directory."""
        self.state_machine.close()
        self._log_end_file.close()
        disk, self._disk = self._disk, None
        if disk is not None:
            disk.close()

    # A node that was removed from its cluster

    async def was_removed(self) -> bool:
        """Return whether ``mark_removed`` was called for this directory and node ID, even before a restart."""
        return await asyncio.to_thread(self._check_removed_marker)

    def _check_removed_marker(self) -> bool:
        marker = self._path / REMOVED_MARKER
        try:
            node_id = marker.read_text(errors="replace").partition(_NODE_ID_LABEL)[2].strip()
        except OSError:
            return exists(marker)
        # The cluster also rejects a mistyped node_id, which says nothing about the correct one. A marker that release
        # 0.8.0 or earlier has written names no ID.
        return node_id in ("", self._node_id)

    async def mark_removed(self, index: int) -> None:
        """Record the removal on disk, so that it is known after a restart."""
        await self.commit_worker.submit(partial(self._write_removed_marker, index))

    def _write_removed_marker(self, index: int) -> None:
        """Write and sync the marker file. An error is only logged."""
        try:
            descriptor = os.open(
                self._path / REMOVED_MARKER, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600
            )
            try:
                text = (
                    f"This node is no member of the cluster from entry {index} on.\n{_NODE_ID_LABEL}{self._node_id}\n"
                )
                os.write(descriptor, text.encode())
                sync(descriptor)
            finally:
                os.close(descriptor)
        except OSError as error:
            _log.error("failed to record that this node was removed: %s: %s", self._path, error.strerror)


def _check_segment_sizes(directory: Path) -> None:
    """Raise StoreError if a segment of the log was truncated, which ``Wal`` would take for the end of the log."""
    for segment in list_directory(directory, SEGMENT_PATTERN):
        if (size := segment.stat().st_size) < SEGMENT_BYTES:
            raise StoreError(f"{segment.name} of the Raft log is damaged: it is truncated at byte {size}")


def recover_log(wal: Wal, state_machine: StateMachine) -> RaftLog:
    """Open ``wal`` and check it against the state machine. The log is always written first, so it must contain the last
    applied entry. Raises StoreError if either one has lost data."""
    recovered = wal.open()
    entries = recovered.entries
    log = RaftLog(
        wal, entries, recovered.term, recovered.voted_for or None, state_machine.index, state_machine.configuration
    )
    if entries and log.term_at(state_machine.index) == state_machine.term:
        return log
    if entries and log.first_index > state_machine.index:
        raise StorageDamaged(
            f"the state of this node ends at entry {state_machine.index}, but its log begins at "
            f"{log.first_index}: one of them is an old copy. {REPAIR_HINT}"
        )
    # The state machine may be ahead of the log in two cases: the node is new, or it crashed between installing a
    # snapshot and resetting the log.
    if state_machine.index == state_machine.snapshot_index or (state_machine.index == INITIAL_INDEX and not entries):
        log.reset(state_machine.index, state_machine.term, state_machine.configuration)
        return log
    log_end = f"ends at entry {log.last_index}" if entries else "is empty"
    raise StorageDamaged(
        f"the log of this node {log_end}, but entry {state_machine.index} was applied: acknowledged "
        f"entries have been lost. {REPAIR_HINT}"
    )
