"""Saves the whole store as a snapshot file, and restores it."""

from __future__ import annotations

import asyncio
import logging
import os
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from functools import cached_property
from pathlib import Path
from typing import Any, Protocol

from ... import __version__
from ...framework.clock import rfc3339
from ...framework.errors import InvalidRequest, Sealed, StoreError, UnsupportedPath
from ...framework.listing import list_recursive
from ...framework.storage import Snapshots
from ...storage.barrier import CorruptEntry, WrongRootKey
from ...storage.large_files import IncrementalSyncFile, truncate_and_close
from ...storage.snapshots import Archive, Scratch, archive_chunks
from ...storage.snapshots.archive import SUMS_KEY
from ...storage.snapshots.scratch import check_free_space, create_private_file
from ...storage.snapshots.state import open_reader, read_entries, remove_entry
from ...storage.snapshots.verification import verify_snapshot
from ..mounts.layout import NO_NAMESPACES
from ..seal.root_key import SEAL_CONFIG, STORED_ROOT
from ..seal.unseal import SealCore

_log = logging.getLogger(__name__)

NODE_DATA_PREFIX = "core/raft/"
_SPACE_CHECK_INTERVAL_BYTES = 32 << 20  # received bytes between checks of the free disk space
_OLD_SHARES_MESSAGE = (
    "the snapshot is using a different set of unseal keys: they were replaced after it was taken, and "
    "only the old keys can unseal it; if you have those, use the snapshot-force API to bypass this check"
)
_WRONG_SEAL_MESSAGE = (
    "the configured seal cannot decrypt the snapshot: restore it on a new server that is configured with "
    "the seal and key from the time of the snapshot"
)


class _Server(Protocol):
    """The server whose data a restore replaces, between ``suspend`` and ``resume``."""

    @property
    def sealed(self) -> bool: ...

    async def suspend(self) -> None: ...

    async def resume(self) -> None: ...


class ServerSnapshots:
    """Saves and restores snapshots of the server's entire store."""

    def __init__(self, server: _Server, seal: SealCore, is_leader: Callable[[], bool]) -> None:
        self._server, self._seal, self._is_leader = server, seal, is_leader

    @property
    def store(self) -> Snapshots:
        """The physical store. Raises UnsupportedPath if it does not support snapshots."""
        store = self._seal.physical
        if not isinstance(store, Snapshots):
            raise UnsupportedPath(
                f'storage "{self._seal.storage_type}" does not support snapshots: use "raft", "sqlite" or "postgresql"'
            )
        return store

    @cached_property
    def scratch(self) -> Scratch:
        """The scratch space for temporary snapshot files."""
        return Scratch(self.store.scratch)

    async def save(self) -> tuple[dict[str, Any], AsyncGenerator[bytes, None]]:
        """Take a snapshot, and return its metadata and a stream of its file.

        The snapshot has the state at the time of this call, without later commits. Raises StoreError, InvalidRequest or
        Sealed.
        """
        seal, store = self._seal, self.store
        if self._server.sealed:
            raise Sealed
        opening: asyncio.Future[_StateCopy] | None = None
        try:
            async with self.scratch.directory() as directory:
                path = directory / "state.sqlite3"
                index = await store.snapshot(str(path))
                opening = asyncio.ensure_future(asyncio.to_thread(_StateCopy, path))
                copy = await asyncio.shield(opening)
        except BaseException:
            if opening is not None:
                await asyncio.wait([opening])  # the thread keeps running after a cancellation
                if not opening.exception():
                    opening.result().close()
            raise
        meta = {
            "time": rfc3339(seal.clock.time()),
            "index": index,
            "storage": seal.storage_type,
            "caveau": __version__,
            "cluster_id": seal.hooks.cluster()["cluster_id"],
        }
        return meta, _stream_archive(copy, meta, lambda sums: seal.barrier.encrypt(SUMS_KEY, sums))

    async def restore(self, content: AsyncIterator[bytes], *, force: bool, new: bool) -> None:
        """Verify the snapshot in ``content``, and then replace the whole store with it.

        Without ``force``, the snapshot must come from this server or its cluster, and must be newer than the last
        change of the unseal keys. During the switch, the server responds as if it were sealed. It stays sealed if its
        keys do not match the restored data. Raises InvalidRequest, RequestTooLarge, Sealed or StoreError, in which case
        nothing is changed.

        ``new`` means that no token authorized the request, so the server must still be uninitialized at the switch.
        """
        seal = self._seal
        async with self.scratch.directory() as directory:
            archive = await receive(content, directory / "snapshot")
            if force:
                unpacked = await verify_snapshot(archive, directory)
                await _check_seal(unpacked, seal.root_key.any_seal_unwraps, _WRONG_SEAL_MESSAGE)
            else:
                unpacked = await verify_snapshot(archive, directory, precheck=self._check_keys)
                # A rekey does not change the keyring: an older snapshot passes the other checks, but needs old shares.
                await _check_seal(unpacked, seal.root_key.current_seal_unwraps, _OLD_SHARES_MESSAGE)
            await self._restore(str(unpacked.state), new=new)
            _log.warning("all data was replaced with the snapshot taken at %r", unpacked.meta.get("time"))
            if force:
                _log.warning("the server can now be unsealed only with the unseal keys from the time of the snapshot")
        if seal.sealed:
            await seal.auto_unseal()

    async def _restore(self, path: str, *, new: bool) -> None:
        """Switch the store to the verified state file at ``path``. See ``restore`` for ``new``."""
        seal = self._seal
        # Namespaces may have been created after the snapshot. Their clients must not be routed to the root namespace.
        await asyncio.to_thread(remove_entry, Path(path), NO_NAMESPACES)
        if new:
            async with seal.lock:
                if await seal.initialized():
                    raise InvalidRequest(
                        "the server was initialized while it was receiving the snapshot; nothing was restored"
                    )
                if seal.hooks.on_initialize is not None:
                    await seal.hooks.on_initialize()
                async with self.store.restoring(path) as switch:
                    await switch()
            return
        async with self.store.restoring(path) as switch, seal.lock:
            if self._server.sealed:
                raise Sealed
            await self._switch_data(switch)

    async def _switch_data(self, switch: Callable[[], Awaitable[int]]) -> None:
        """Suspend the server, switch the data and resume. Seal the server if its keys do not match the new data."""
        seal = self._seal
        node_entries = await self._read_node_entries()
        await self._server.suspend()
        try:
            await switch()
        finally:
            try:
                await seal.barrier.reload()
                await self._restore_node_entries(node_entries)
                await self._server.resume()
            except WrongRootKey:
                _log.warning(
                    "the restored data uses different keys: unseal with the keys from the time of the snapshot"
                )
                await seal.close_barrier()
            except BaseException:
                await seal.close_barrier()
                raise

    async def _read_node_entries(self) -> dict[str, bytes]:
        """Return the decrypted entries about the cluster's nodes, which a restore must preserve."""
        store, barrier = self._seal.physical, self._seal.barrier
        encrypted = {key: await store.get(key) for key in await list_recursive(store, NODE_DATA_PREFIX)}
        return {key: barrier.decrypt(key, entry) for key, entry in encrypted.items() if entry is not None}

    async def _restore_node_entries(self, node_entries: dict[str, bytes]) -> None:
        """Replace the restored entries about the cluster's nodes with ``node_entries``."""
        store, barrier = self._seal.physical, self._seal.barrier
        deletions = dict.fromkeys(await list_recursive(store, NODE_DATA_PREFIX))
        encrypted = {key: barrier.encrypt(key, value) for key, value in node_entries.items()}
        if not deletions and not encrypted:
            return
        try:
            await store.commit({**deletions, **encrypted})
        except StoreError as error:
            if self._is_leader():
                raise
            _log.warning(
                "leadership was lost during the restore, so the node records are those from the snapshot: %s", error
            )

    def _check_keys(self, archive: Archive) -> None:
        """Raise InvalidRequest unless this server's keyring decrypts the snapshot's sealed checksums."""
        try:
            matches = self._seal.barrier.decrypt(SUMS_KEY, archive.sealed) == archive.sums
        except CorruptEntry:
            matches = False
        if not matches:
            raise InvalidRequest(
                "could not verify hash file, possibly the snapshot is using a different set of unseal keys; "
                "use the snapshot-force API to bypass this check"
            )

    async def check_uninitialized(self) -> None:
        """Raise Sealed unless the server is uninitialized, when anyone may restore a snapshot, as anyone may initialize
        it.

        This is for a request that arrived while the server was sealed. Its token was not checked, so it must fail even
        if the server has been unsealed since.
        """
        if await self._seal.initialized():
            raise Sealed


async def _check_seal(archive: Archive, can_unwrap: Callable[[bytes, bytes], Awaitable[bool]], message: str) -> None:
    """Raise InvalidRequest with ``message`` unless ``can_unwrap`` accepts the snapshot's seal config and root key."""
    config, root = await asyncio.to_thread(read_entries, archive.state, SEAL_CONFIG, STORED_ROOT)
    if config is None or root is None or not await can_unwrap(config, root):
        raise InvalidRequest(message)


async def receive(content: AsyncIterator[bytes], path: Path) -> Path:
    """Write the received data to a new file. Raises RequestTooLarge if the disk does not have enough space."""
    with IncrementalSyncFile(await asyncio.to_thread(create_private_file, path)) as file:
        unchecked = _SPACE_CHECK_INTERVAL_BYTES
        async for chunk in content:
            unchecked += len(chunk)
            if unchecked >= _SPACE_CHECK_INTERVAL_BYTES:
                await asyncio.to_thread(check_free_space, path.parent, unchecked)
                unchecked = 0
            await asyncio.to_thread(file.write, chunk)
    return path


class _StateCopy:
    """An open copy of the state. It is unlinked immediately, so that the file disappears when it is closed."""

    def __init__(self, path: Path) -> None:
        self._descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        self.reader = open_reader(path)
        path.unlink()

    def close(self) -> None:
        """Close the file and free its disk space in small steps, which takes seconds per gigabyte."""
        self.reader.close()
        truncate_and_close(self._descriptor)


async def _stream_archive(
    copy: _StateCopy, meta: dict[str, Any], seal: Callable[[bytes], bytes]
) -> AsyncGenerator[bytes, None]:
    """Yield the snapshot archive in chunks, and close ``copy`` at the end. ``seal`` encrypts the checksums."""
    chunks = archive_chunks(copy.reader, meta, seal)
    lock = threading.Lock()  # after a cancellation, a thread may still be reading

    def next_chunk() -> bytes:
        with lock:
            return next(chunks, b"")

    def close() -> None:
        with lock:
            chunks.close()
            copy.close()

    try:
        while chunk := await asyncio.to_thread(next_chunk):
            yield chunk
    finally:
        asyncio.get_running_loop().run_in_executor(None, close)
