"""Checks and rebuilds revocations and CRLs after storage damage. See ``store.py`` for the keys.

A revocation is stored twice, in the record of its serial number and as an index entry, so either can replace the other.
A repair only adds: a record gains each revocation that the index has, and the index each one that a record has. It
reports lost writes unless a serial number has exactly one revocation, and that comes from an intact entry.
"""

from __future__ import annotations

from collections.abc import Sequence

import orjson

from ...framework.repair import Fate, LostEntry, RepairRules
from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import IntactView, get_intact, is_stored
from .crl_builder import INDEX_NAME
from .revocation_records import COPY, Revocation, serial_of
from .revocation_store import mark_changed, read_revocations
from .store import CERTIFICATES, CRLS, REVOKED, REVOKED_BY

_NAMES_PER_SERIAL = 8
"""A certificate has one name in a folder of the index, but damaged ones may precede it."""


class PkiRules(RepairRules):
    async def missing(self, storage: ReadView, key: str) -> list[str]:
        if not key.startswith((REVOKED, REVOKED_BY)):
            return []
        serial = serial_of(key)
        recorded = [revocation.index_key(serial) for revocation in await read_revocations(storage, serial)]
        if key.startswith(REVOKED):
            return [index_key for index_key in recorded if not await is_stored(storage, index_key)]
        # A copy can outlive its record, because earlier releases do not tidy it.
        if key in recorded or await get_intact(storage, key) == COPY:
            return []
        return [REVOKED + serial] if key in (await _find_revocations(storage, serial))[0] else []

    async def rebuild(self, lost: LostEntry) -> Fate | None:
        if lost.key.startswith(CRLS):
            lost.storage.delete(lost.key)
            await _reset_crls(lost, lost.key.rpartition("/")[0])
            return Fate.REPAIRED
        return await _rebuild_revocation(lost) if lost.key.startswith((REVOKED, REVOKED_BY)) else None


async def _rebuild_revocation(lost: LostEntry) -> Fate | None:
    storage, key, serial = lost.storage, lost.key, serial_of(lost.key)
    is_record = key.startswith(REVOKED)
    older: list[Revocation] = []
    if lost.older and lost.older != COPY:
        older = Revocation.decode_record(lost.older) if is_record else [Revocation.from_index(key, lost.older)]
    revocations, fate = await _find_revocations(storage, serial, older)
    if is_record:
        if not revocations or key != REVOKED + serial:
            return None
        storage.put(key, Revocation.encode_record(list(revocations.values())))
        return fate
    authority = key.split("/")[1]
    is_copy = any(revocation.index_key(serial, authority) == key for revocation in revocations.values())
    if key in revocations:
        storage.put(key, revocations[key].index_value)
    elif is_copy and await storage.list(f"{CRLS}{authority}/"):
        storage.put(key, COPY)
    else:  # the damage may be in the key itself
        return None
    if await is_stored(storage, f"{CRLS}{authority}/state"):
        await _reset_crls(lost, CRLS + authority)
    mark_changed(storage, authority, key)  # a build that is in progress overwrites the state
    return fate


async def _reset_crls(lost: LostEntry, folder: str) -> None:
    """Write a state that describes no CRL, so that the next request builds them, even with ``auto_rebuild``."""
    raw = await get_intact(lost.storage, f"{folder}/state")
    # CRL numbers must never decrease, and the time is greater than any count.
    number = int(lost.now) if raw is None else orjson.loads(raw)["number"]
    lost.storage.put(f"{folder}/state", orjson.dumps({"number": number, "settings": []}))


async def _find_revocations(
    storage: ReadView, serial: str, older: Sequence[Revocation] = ()
) -> tuple[dict[str, Revocation], Fate]:
    """Return the revocations of a serial number by their index keys, and how reliable they are.

    ``older`` are those from an earlier value of a lost entry.
    """
    intact, damaged = await read_revocations(IntactView(storage), serial), []
    has_record = bool(intact)
    for folder in await storage.list(REVOKED_BY):
        for name in await storage.list(REVOKED_BY + folder, f"{serial}.", _NAMES_PER_SERIAL):
            if not name.startswith(f"{serial}."):
                break
            key = REVOKED_BY + folder + name
            if (value := await get_intact(storage, key)) is None:
                damaged += [Revocation.from_index(key)] if await _is_plausible(storage, folder, name) else []
            elif value != COPY:
                intact.append(Revocation.from_index(key, value))
    revocations: dict[str, Revocation] = {}
    for revocation in (*intact, *older, *(() if has_record else damaged)):
        revocations.setdefault(revocation.index_key(serial), revocation)
    if intact:
        return revocations, Fate.REPAIRED if len(revocations) == 1 else Fate.REBUILT
    return revocations, Fate.OLDER if older else Fate.REBUILT


async def _is_plausible(storage: ReadView, folder: str, name: str) -> bool:
    """Check each part of the key of a damaged index entry, because nothing authenticates it."""
    return bool(
        INDEX_NAME.fullmatch(name)
        and await storage.list(CRLS + folder)
        and await is_stored(storage, CERTIFICATES + serial_of(name))
    )


# Either entry of a revocation may be its last trace, so both count as restrictions.
RULES = PkiRules(grants=("acme/eab/",), data=(CERTIFICATES,))
