"""Handles a plugin's calls to the storage of its mount.

Writes are committed immediately, not in the transaction of the request. Before a plugin creates a credential in another
system, it writes a write-ahead log (WAL) entry below ``wal/``. It deletes the entry when it is done, and rolls back the
work of entries that it finds later.

That leaves a gap: if the response is lost after the deletion, the credential has neither a WAL entry nor a lease. So
the deletion is deferred, and committed together with the lease. Older versions of the SDK do not say which request a
storage call belongs to. Their WAL entries are deleted immediately, as in Vault.
"""

import itertools
from collections import deque
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager

from ..common.errors import CaveauError, Unavailable
from ..framework.engine import System
from ..framework.storage import View
from ..framework.toolkit.hosted import WAL_PREFIX
from . import rpc
from .errors import PluginFailed, error_text
from .proto import host

_MAX_ABANDONED_CALLS = 256


class PluginStorage:
    def __init__(self, system: System) -> None:
        self._system = system
        self._call_ids = itertools.count(1)
        self._active_call_ids = set[str]()
        self._abandoned_call_ids = deque[str](maxlen=_MAX_ABANDONED_CALLS)
        self._deferred_deletions: dict[str, str] = {}  # call IDs by WAL key; the plugin no longer sees these entries

    @property
    def handlers(self) -> rpc.Handlers:
        """The handlers of the gRPC storage service, by method."""
        return {
            host.STORAGE_LIST: self._list,
            host.STORAGE_GET: self._get,
            host.STORAGE_PUT: self._put,
            host.STORAGE_DELETE: self._delete,
        }

    @asynccontextmanager
    async def track_call(self, transaction: View) -> AsyncIterator[str]:
        """Defer the WAL deletions of one request, and add them to its ``transaction`` if it succeeds. The caller passes
        the yielded call ID to the plugin."""
        call_id = str(next(self._call_ids))
        self._active_call_ids.add(call_id)
        try:
            yield call_id
        except BaseException as error:
            wal_keys = self._finish_call(call_id)
            if isinstance(error, Unavailable | PluginFailed) or not isinstance(error, CaveauError):
                # There is no usable response: the plugin crashed, timed out, sent something invalid, or the call was
                # cancelled. It may have created a credential that will never get a lease, so its WAL entries stay for
                # the rollback, even if a deletion is still on its way.
                self._abandoned_call_ids.append(call_id)
            elif wal_keys:  # the plugin reported an error, so the request's transaction will not be committed
                await self._system.transact(lambda view: _delete_keys(view, wal_keys))
            raise
        await _delete_keys(transaction, self._finish_call(call_id))

    def _finish_call(self, call_id: str) -> list[str]:
        """Stop tracking a call, and return the WAL keys whose deletion was deferred for it."""
        self._active_call_ids.remove(call_id)
        wal_keys = [key for key, owner in self._deferred_deletions.items() if owner == call_id]
        for key in wal_keys:
            del self._deferred_deletions[key]
        return wal_keys

    async def _list(self, request: host.StorageListArgs) -> host.StorageListReply:
        """List the keys under a prefix, omitting those whose deletion is deferred. Errors are returned in ``err``."""
        prefix = request.prefix
        try:
            names = await self._system.transact(lambda view: view.list(prefix))
        except CaveauError as error:
            return host.StorageListReply(err=error_text(error))
        return host.StorageListReply(keys=[name for name in names if prefix + name not in self._deferred_deletions])

    async def _get(self, request: host.StorageKeyArgs) -> host.StorageGetReply:
        """Read an entry. One whose deletion is deferred counts as missing. Errors are returned in ``err``."""
        key = request.key
        if key in self._deferred_deletions:
            return host.StorageGetReply()
        try:
            value = await self._system.transact(lambda view: view.get(key))
        except CaveauError as error:
            return host.StorageGetReply(err=error_text(error))
        return host.StorageGetReply(entry=None if value is None else host.StorageEntry(key=key, value=value))

    async def _put(self, request: host.StoragePutArgs) -> host.StorageWriteReply:
        """Write an entry and cancel any deferred deletion of it. Errors are returned in ``err``."""

        async def put(view: View) -> None:
            view.put(request.entry.key, request.entry.value)

        self._deferred_deletions.pop(request.entry.key, None)
        try:
            await self._system.transact(put)
        except CaveauError as error:
            return host.StorageWriteReply(err=error_text(error))
        return host.StorageWriteReply()

    async def _delete(self, request: host.StorageKeyArgs) -> host.StorageWriteReply:
        """Delete an entry. Errors are returned in ``err``.

        Deleting a WAL entry is deferred while the request that caused it is active, and fails if that request was
        cancelled.
        """
        key, call_id = request.key, rpc.parent_call_id.get()
        if key.startswith(WAL_PREFIX) and call_id in self._active_call_ids:
            self._deferred_deletions[key] = call_id
            return host.StorageWriteReply()
        if key.startswith(WAL_PREFIX) and call_id in self._abandoned_call_ids:
            return host.StorageWriteReply(err="the request was cancelled")
        try:
            await self._system.transact(lambda view: _delete_keys(view, [key]))
        except CaveauError as error:
            return host.StorageWriteReply(err=error_text(error))
        return host.StorageWriteReply()


async def _delete_keys(view: View, keys: Iterable[str]) -> None:
    for key in keys:
        view.delete(key)
