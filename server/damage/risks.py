"""Determines which entries are secrets or certificates, and which ones the server needs in order to unseal."""

import asyncio
import logging
import re
from typing import Any

from ...framework import Context
from ...framework.repair import RepairRules, Risk
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import get_intact
from ...storage.transactions.prefix import PrefixView
from ..mounts import plugins
from ..mounts.layout import TOKEN_SALT_KEY
from ..mounts.mounts import MountEntry
from ..namespaces import deletions
from ..namespaces.lost_mounts import MOUNT_DATA_KEY, entry_key_of

_log = logging.getLogger("caveau.server.integrity.objects")

_ESSENTIAL_KEY = re.compile(f"core/audit/|core/raft/authority$|{TOKEN_SALT_KEY}$|namespaces/[^/]+/core/(mounts|auth/)")
_NO_RULES = RepairRules()


class Risks:
    """Use an instance for only one repair, because it remembers the mounts."""

    def __init__(self) -> None:
        self._mounts: dict[str, RepairRules] = {}  # by storage prefix

    async def of(self, view: ReadView, key: str) -> Risk:
        if (data := MOUNT_DATA_KEY.match(key)) is None:
            return Risk.ESSENTIAL if _ESSENTIAL_KEY.match(key) else Risk.RESTRICTS
        return (await self._rules(view, data)).risk(key.removeprefix(data[0]))

    async def reconcile(self, storage: View, key: str, older: bytes | None, now: float) -> bool:
        """Let the engine rebuild an entry that was just restored to ``older`` or discarded. Returns whether it did."""
        if data := MOUNT_DATA_KEY.match(key):
            rules, mount = await self._rules(storage, data), PrefixView(storage, data[0])
            if (value := await rules.reconcile(mount, key.removeprefix(data[0]), older, now)) is not None:
                storage.put(key, value)
                return True
        return False

    async def _rules(self, view: ReadView, data: re.Match[str]) -> RepairRules:
        if data[0] not in self._mounts:
            entry = await _mount_entry(view, data)
            self._mounts[data[0]] = await asyncio.to_thread(_engine_rules, entry) if entry else _NO_RULES
        return self._mounts[data[0]]


async def _mount_entry(view: ReadView, data: re.Match[str]) -> MountEntry | None:
    """Return the entry of the mount that owns some data, even if that mount is disabled."""
    if (raw := await get_intact(view, entry_key_of(data))) is not None:
        return MountEntry.load(raw)
    raw = await get_intact(view, deletions.FOLDER + data[3])
    return deletion.mount if raw is not None and (deletion := deletions.Deletion.load(raw)).entry else None


def _engine_rules(entry: MountEntry) -> RepairRules:
    """Return the rules that the engine of a mount declares. External plugins declare none."""
    kind = "auth" if entry.table == "auth" else "secret"
    if entry.registered or plugins.find(kind, entry.type) is None:
        return _NO_RULES
    try:
        factory = plugins.load(kind, entry.type)
        context = Context(entry.point, options=entry.options or {})
        engine: Any = factory if isinstance(factory, type) else factory(context)
        rules: RepairRules = engine.repair_rules
    except Exception:  # a bug in a plugin must not prevent the repair of other mounts
        _log.exception("failed to load the repair rules of the mount %s", entry.point)
        return _NO_RULES
    return rules
