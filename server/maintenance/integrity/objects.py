"""Finds the owner of each storage key, whose rules describe the objects that its entries form."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Awaitable
from contextlib import suppress
from typing import Any, Protocol

from ....framework import Context
from ....framework.errors import CorruptEntry, DamagedEntry
from ....framework.repair import RepairRules, Risk
from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import Decrypt, decrypt_intact, get_intact
from ....storage.prefix import PrefixView
from ...access.leases.revocations import PREFIX_LEASES_KIND
from ...access.tokens.repair import TokenRules
from ...mounts import plugins
from ...mounts.layout import NAMESPACES
from ...mounts.mounts import MountEntry
from ...namespaces import deletions
from ...namespaces.lost_mounts import (
    MOUNT_CHANGE_KEY,
    MOUNT_DATA_KEY,
    MOUNT_ENTRY_KEY,
    MountRules,
    NamespaceRules,
    entry_key_of,
)

_log = logging.getLogger("caveau.server.integrity.objects")

INCOMPLETE = "the entry is missing or out of date, although other entries depend on it"

_IN_NAMESPACE = re.compile(r"namespaces/[^/]+/(sys|identity)/")
_UNKNOWN, _MOUNTS, _NAMESPACES, _TOKENS = RepairRules(), MountRules(), NamespaceRules(), TokenRules(PREFIX_LEASES_KIND)
_SERVER = RepairRules(
    grants=("raft/node/", "raft/join-token/", "webhooks/", "deletions/", "first-start", "no-namespaces"),
    data=("address", "anomalies/", "client", "cluster", "cors", "quotas", "snapshots/", "ui-headers", "versions"),
    essential=("audit/", "raft/authority"),
)
"""The rules for the server's own records, under ``core/``."""


class Ciphertexts(Protocol):
    """Reads entries as they are stored."""

    def get(self, key: str) -> Awaitable[bytes | None]: ...

    def list(self, prefix: str, after: str, limit: int) -> Awaitable[list[str]]: ...


class UncachedView:
    """Decrypts what it reads, without a cache and without reporting damage. Raises DamagedEntry."""

    def __init__(self, stored: Ciphertexts, decrypt: Decrypt) -> None:
        self.stored, self.decrypt = stored, decrypt

    async def get(self, key: str) -> bytes | None:
        entry = await self.stored.get(key)
        value = None if entry is None else decrypt_intact(self.decrypt, key, entry)
        if entry is not None and value is None:
            raise DamagedEntry(key)
        return value

    def is_intact(self, key: str, ciphertext: bytes) -> bool:
        return decrypt_intact(self.decrypt, key, ciphertext) is not None

    async def list(self, prefix: str = "", after: str = "", limit: int = 0) -> list[str]:
        return await self.stored.list(prefix, after, limit)

    def put(self, key: str, value: bytes, *, new: bool = False) -> None:
        raise TypeError("this view is read-only")

    def delete(self, key: str) -> None:
        raise TypeError("this view is read-only")


class Objects:
    """The rules for all keys of one store. Use an instance for only one pass, because it remembers the mounts."""

    def __init__(self) -> None:
        self._mounts: dict[str, RepairRules] = {}  # by storage prefix

    async def rules(self, view: ReadView, key: str) -> tuple[RepairRules, str]:
        """Return the rules for ``key``, and the prefix to which their keys are relative."""
        if data := MOUNT_DATA_KEY.match(key):
            if data[0] not in self._mounts and (entry := await _mount_entry(view, data)):
                self._mounts[data[0]] = await asyncio.to_thread(_engine_rules, entry)
            return self._mounts.get(data[0], _UNKNOWN), data[0]
        if MOUNT_ENTRY_KEY.fullmatch(key) or MOUNT_CHANGE_KEY.fullmatch(key):
            return _MOUNTS, ""
        if key.startswith(NAMESPACES):
            return _NAMESPACES, ""
        if area := _IN_NAMESPACE.match(key):
            from ...identity.repair import RULES  # a sealed server does not import the identity engine

            return (_TOKENS, "") if area[1] == "sys" else (RULES, area[0])
        return (_SERVER, "core/") if key.startswith("core/") else (_UNKNOWN, "")

    async def risk(self, view: ReadView, key: str) -> Risk:
        rules, prefix = await self.rules(view, key)
        return rules.risk(key.removeprefix(prefix))

    async def missing(self, view: View, key: str) -> list[str]:
        """Return the keys that are absent or out of date, although the object at ``key`` needs them."""
        rules, prefix = await self.rules(view, key)
        with suppress(CorruptEntry):  # that entry is reported as damaged
            if rules is _UNKNOWN and prefix not in self._mounts:
                return await _MOUNTS.missing(view, key)
            return [prefix + name for name in await rules.missing(PrefixView(view, prefix), key.removeprefix(prefix))]
        return []

    async def confirmed_missing(self, view: UncachedView, key: str) -> list[str]:
        """Like ``missing``, for a store that is in use. A commit between two reads can look like a missing entry."""
        if not (suspects := await self.missing(view, key)):
            return []
        if data := MOUNT_DATA_KEY.match(key):  # the mount may have been disabled, and its data is then being deleted
            self._mounts.pop(data[0], None)
        before = [await view.stored.get(name) for name in (key, *suspects)]
        if before[0] is None or await self.missing(view, key) != suspects:
            return []
        return suspects if before == [await view.stored.get(name) for name in (key, *suspects)] else []


async def _mount_entry(view: ReadView, data: re.Match[str]) -> MountEntry | None:
    """Return the entry of the mount that owns some data, even if that mount is disabled."""
    if (raw := await get_intact(view, entry_key_of(data))) is not None:
        return MountEntry.load(raw)
    if (raw := await get_intact(view, deletions.FOLDER + data[3])) is not None:
        deletion = deletions.Deletion.load(raw)
        return deletion.mount if deletion.entry else MountEntry("", "")
    return None


def _engine_rules(entry: MountEntry) -> RepairRules:
    """Return the rules that the engine of a mount declares. External plugins declare none."""
    kind = "auth" if entry.table == "auth" else "secret"
    if entry.registered or plugins.find(kind, entry.type) is None:
        return _UNKNOWN
    try:
        factory = plugins.load(kind, entry.type)
        context = Context(entry.point, options=entry.options or {})
        engine: Any = factory if isinstance(factory, type) else factory(context)
        rules: RepairRules = engine.repair_rules
    except Exception:  # a bug in a plugin must not prevent the repair of other mounts
        _log.exception("failed to load the repair rules of the mount %s", entry.point)
        return _UNKNOWN
    return rules
