"""Removes a replaced root key from the logs of a Raft node, where the old shares or the old seal could still unwrap it.

Each node does this after it has loaded a new root key. A marker file names the last rekey for which it has
finished, so that it continues after a crash. The log in memory stays as it is, so no follower needs a snapshot.
"""

import asyncio
import hashlib
import logging
from contextlib import suppress
from functools import partial

from ...common.host.files import write_private
from ...storage.encryption.barrier import HANDOVER, Barrier
from ...storage.raft.log.raft_log import RaftLog
from ...storage.raft.state_machine.sqlite import SqliteStateMachine
from .store import ClusterStore

_log = logging.getLogger(__name__)

ERASURE_MARKER = "keys-erased"


class KeyErasure:
    def __init__(self, store: ClusterStore) -> None:
        self._store, self._engine = store, store.driver
        self._marker = store.settings.path / ERASURE_MARKER
        self._finished_for = b""  # the hash of a root key
        self._started_for: tuple[bytes, RaftLog] | None = None

    async def run_if_due(self, barrier: Barrier) -> None:
        """Call this regularly, because a busy node needs several attempts. Raises StoreError and OSError."""
        keyring = barrier.keyring
        root_key_hash = hashlib.sha256(keyring.root_key).digest()
        # A damaged node may need its log to heal.
        if len(keyring.terms) == 1 or root_key_hash == self._finished_for or barrier.health.damaged:
            return
        if handover := await self._store.get(HANDOVER):
            rekey_id = hashlib.sha256(handover).hexdigest().encode()
            if not await asyncio.to_thread(self._is_marked, rekey_id):
                if not await self._engine.while_paused(partial(self._erase, rekey_id)):
                    return
                _log.info("the replaced root key was removed from the Raft log of this node")
        self._finished_for = root_key_hash

    def _is_marked(self, rekey_id: bytes) -> bool:
        with suppress(OSError):  # repeating the erasure does no harm, and replaces an unreadable marker
            return self._marker.read_bytes() == rekey_id
        return False

    def _erase(self, rekey_id: bytes, state: SqliteStateMachine, log: RaftLog) -> bool:
        retention = self._engine.retention
        # A leader may still be flushing its log on another thread, although it is paused.
        if not log.is_durable or self._engine.is_damaged or retention.awaited_snapshots:
            return False
        index = state.checkpoint()
        if not state.empty_wal():
            return False
        if self._started_for != (rekey_id, log):
            log.wal.begin_erasure()
            self._started_for = rekey_id, log
        # A snapshot may have been taken since the last attempt.
        if log.wal.must_erase(log.wal.first_segment) or (retention.base and log.wal.must_erase(retention.base.segment)):
            retention.set_base(None)  # a single node then takes a new snapshot to heal itself from
            if index == log.last_index:
                # The log must keep its last entry, and an idle node gets no other, so the entry moves to the new
                # segment. With later entries this would be unsafe: a crash in the middle of the move would lose them.
                log.wal.reset(log.entries[-1])
                log.wal.flush()
        if not log.wal.finish_erasure(index):
            return False
        write_private(self._marker, rekey_id)
        return True
