"""The interface of storage for engines and auth methods, and the interface that a physical store must implement.

Keys are UTF-8 text with ``/`` as separator and without a leading slash. A listing returns the immediate children of a
prefix in byte order: keys by their names, and each folder once, with a ``/`` at the end.
"""

import builtins
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Protocol, runtime_checkable


class ReadView(Protocol):
    """Reads below one prefix: the storage of a mount, or the whole store."""

    async def get(self, key: str) -> bytes | None:
        """Return the value at ``key``, or None."""

    async def get_each(self, prefix: str, names: Sequence[str]) -> Sequence[bytes | None]:
        """Like ``get`` for each name in a folder. A view that wraps another passes them on together."""
        return [await self.get(prefix + name) for name in names]

    async def list(self, prefix: str = "", after: str = "", limit: int = 0) -> builtins.list[str]:
        """List the children of ``prefix`` (empty, or ending in ``/``) that sort after ``after``. A ``limit`` of 0 means
        all.
        """


class View(ReadView, Protocol):
    """The reads and writes of one request. Reads see the request's own writes, which are stored atomically on
    commit.
    """

    async def list_tree(self, prefix: str) -> list[str]:
        """List the keys at any depth under ``prefix``, relative to it and in byte order."""

    def put(self, key: str, value: bytes, *, new: bool = False) -> None:
        """Set ``key``. ``new``: the caller knows that the key does not exist yet (a random id, or the next number of a
        sequence), which saves a look-up."""

    def delete(self, key: str) -> None:
        """Delete ``key``. It is not an error if it does not exist."""


Batch = Mapping[str, bytes | None]
"""Keys with their new values; None deletes a key. A batch is applied completely or not at all."""


class Physical(Protocol):
    """A physical store. It contains only ciphertext and does not know its meaning.

    The test suite ``tests/storage/conformance.py`` runs on every store.
    """

    async def open(self) -> None:
        """Connect and create the schema. Raises StoreError with a message that says what to do."""

    async def close(self) -> None:
        """Finish the pending commits, then release all resources."""

    async def get(self, key: str) -> bytes | None: ...

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> builtins.list[str]: ...

    def commit(self, batch: Batch) -> Awaitable[None]:
        """Write ``batch`` atomically. Batches take effect in the order of the calls.

        The call never blocks and never suspends. The awaitable completes when the batch would survive a power failure
        (or the end of the process, for a store that is not durable). It raises StoreError if nothing of the batch was
        written. If a batch fails, the batches queued behind it fail too, because they may depend on it.
        """


@runtime_checkable
class ListsKeys(Protocol):
    """A physical store that can list keys at any depth, which is much faster than to list each folder."""

    async def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Return up to ``limit`` full keys that start with ``prefix`` and sort after ``after``, in byte order.

        Raises StoreError on failure.
        """


@runtime_checkable
class ReadsAhead(Protocol):
    """A disk-backed physical store that can read a batch of keys without blocking the event loop."""

    async def read_ahead(self, keys: Sequence[str]) -> Mapping[str, bytes]:
        """Return the values of those keys that exist. Raises StoreError on failure."""


@runtime_checkable
class Replicated(Protocol):
    """A physical store on several servers, each of which reads its own copy."""

    async def catch_up(self) -> None:
        """Return when this server's copy has everything that any server had committed before the call. Raises
        StoreError."""


@runtime_checkable
class SharedDatabase(Protocol):
    """A physical store whose only copy all servers of a cluster read, over the network."""

    @property
    def is_connected(self) -> bool:
        """Whether the store has responded recently, so that a read is unlikely to wait."""

    async def wait_for_standbys(self, key_term: int) -> None:
        """Wait, for a limited time, until all standbys have loaded this encryption key. Raises StoreError."""


@runtime_checkable
class Snapshots(Protocol):
    """A physical store that can be copied while in use, and replaced as a whole."""

    @property
    def scratch(self) -> Path:
        """A dedicated directory for temporary files on the store's disk. It may not exist yet."""

    async def snapshot(self, path: str) -> int:
        """Write all committed data to a new SQLite file at ``path``. Returns the index of the last commit in it (0 if
        commits are not numbered). Raises StoreError."""

    def restoring(self, path: str) -> AbstractAsyncContextManager[Callable[[], Awaitable[int]]]:
        """Stage the data of a verified snapshot file next to the current data, while the store is in use.

        The context manager yields a function that replaces all stored data with the staged copy in a single commit, and
        returns the index of that commit. No other commit may be in progress then. If either step fails, it raises
        StoreError and nothing has changed. Nothing changes either if the function is not called.
        """


LEADER_ADDRESS = "core/leader-address"
"""Key under which 0.1.0 left the active server's API address in PostgreSQL. It is not encrypted.
Stores of another kind have it too if they were migrated from such a store."""


@runtime_checkable
class LockedStore(Protocol):
    """A physical store that several servers can reach, but that only one of them can use at a time."""

    async def deposed(self) -> Exception:
        """Wait until another server has taken the store, or may have, and return the reason.

        From then on, this server can neither read nor write, and its cached data may be stale.
        """


@runtime_checkable
class ExclusiveStore(LockedStore, Protocol):
    """A third-party ``LockedStore`` with standbys. A server that waits for the lock in ``open`` already calls ``get``
    and ``leader_address``, to report its status and to redirect clients to the active server."""

    @property
    def waits(self) -> bool:
        """Whether ``open`` waits while another server is using the store."""

    async def announce(self, address: str) -> None:
        """Announce the address at which clients can reach this server, which is using the store. Raises StoreError."""

    async def leader_address(self) -> str:
        """Return the address announced by the store's current or last user, or an empty string. Raises StoreError.

        Redirected clients send their tokens to this address, and a waiting server has no key with which to verify it.
        The store must therefore ensure that only the servers can set it, or else return an empty string.
        """


def merge_listings(listings: Sequence[list[str]]) -> list[str]:
    """Return the sorted union of sorted listings."""
    return listings[0] if len(listings) == 1 else sorted(set[str]().union(*listings))
