"""Reads that skip damaged entries, so that one damaged entry does not break unrelated work."""

from collections.abc import Callable, Sequence
from typing import cast

from ...common.errors import CorruptEntry, DamagedEntry, ReadOnlyStorage
from ..storage import ReadView, View

Decrypt = Callable[[str, bytes], bytes]
"""Returns the value of an entry, given its key and its ciphertext. Raises CorruptEntry."""


def decrypt_intact(decrypt: Decrypt, key: str, ciphertext: bytes) -> bytes | None:
    """Return the value of an entry, or None if it does not decrypt. The damage is not reported."""
    try:
        return decrypt(key, ciphertext)
    except CorruptEntry, UnicodeEncodeError:  # the latter: a damaged key is no longer text
        return None


async def is_stored(view: ReadView, key: str) -> bool:
    """Return whether there is an entry at ``key``, even if it is damaged."""
    try:
        return await view.get(key) is not None
    except DamagedEntry:
        return True


async def get_intact(view: ReadView, key: str) -> bytes | None:
    """Return the value at ``key``, or None if it is absent or damaged. The damage is reported to the storage health.

    Use this only where the absence of the entry grants nothing, and does not cause it to be overwritten.
    """
    try:
        return await view.get(key)
    except DamagedEntry:
        return None


class IntactView:
    """A read-only view in which damaged entries read as absent, as in ``get_intact``. ``skipped`` has their keys."""

    def __init__(self, view: ReadView) -> None:
        self._view = view
        self.skipped: set[str] = set()

    async def get(self, key: str) -> bytes | None:
        try:
            return await self._view.get(key)
        except DamagedEntry:
            self.skipped.add(key)
            return None

    async def get_each(self, prefix: str, names: Sequence[str]) -> Sequence[bytes | None]:
        try:
            return await self._view.get_each(prefix, names)
        except DamagedEntry:
            return [await self.get(prefix + name) for name in names]

    async def list_tree(self, prefix: str) -> list[str]:
        return await cast("View", self._view).list_tree(prefix)

    async def list(self, prefix: str = "", after: str = "", limit: int = 0) -> list[str]:
        return await self._view.list(prefix, after, limit)

    def put(self, key: str, value: bytes, *, new: bool = False) -> None:
        raise ReadOnlyStorage("cannot write a storage entry in a read-only request")

    def delete(self, key: str) -> None:
        raise ReadOnlyStorage("cannot delete a storage entry in a read-only request")
