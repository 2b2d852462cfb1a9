"""Checks and rebuilds revocations and CRLs after storage damage. See ``store.py`` for the keys.

A revocation is stored twice, so either entry can replace the other. If the entries disagree, an older copy is used
instead, which reports lost writes: a revocation moves to another authority if its CA is replaced.
"""

from __future__ import annotations

import orjson

from ...framework.errors import CorruptEntry
from ...framework.repair import Fate, LostEntry, RepairRules
from ...framework.storage import ReadView
from ...framework.stored_record import from_stored
from ...framework.toolkit.intact_reads import get_intact
from .crl_builder import INDEX_NAME, Revocation
from .store import CERTIFICATES, CRLS, REVOKED, REVOKED_BY

_NAMES_PER_SERIAL = 8
"""A certificate has one name in the index, but damaged ones may precede it."""


class PkiRules(RepairRules):
    async def missing(self, storage: ReadView, key: str) -> list[str]:
        if key.startswith(REVOKED) and (raw := await storage.get(key)) is not None:
            other = from_stored(Revocation, orjson.loads(raw)).index_key(key.removeprefix(REVOKED))
        elif key.startswith(REVOKED_BY):
            other = REVOKED + key.rpartition("/")[2].partition(".")[0]
        else:
            return []
        return [other] if await storage.get(other) is None else []

    async def rebuild(self, lost: LostEntry) -> Fate | None:
        storage, key = lost.storage, lost.key
        if key.startswith(REVOKED):
            revocation = await _find_in_index(storage, key.removeprefix(REVOKED))
            exact = revocation.encode() if revocation else None
        elif key.startswith(REVOKED_BY):
            serial = key.rpartition("/")[2].partition(".")[0]
            # Unless the other entry agrees, the damage may be in this key, which would then name another certificate.
            revocation = await _load_revocation(storage, serial)
            exact = b"-" if revocation and revocation.index_key(serial) == key else None
        else:
            return await _reset_crls(lost) if key.startswith(CRLS) else None
        if (value := exact or lost.older) is None:
            return None
        storage.put(key, value)
        if key.startswith(REVOKED_BY):
            authority, name = key.removeprefix(REVOKED_BY).split("/")
            storage.put(f"{CRLS}{authority}/changed", name.encode())
        return Fate.REPAIRED if exact else Fate.FROM_SNAPSHOT


async def _reset_crls(lost: LostEntry) -> Fate:
    """Write a state that describes no CRL, so that the next request builds them."""
    state_key = f"{lost.key.rpartition('/')[0]}/state"
    raw = await get_intact(lost.storage, state_key)
    # CRL numbers must never decrease, and the time is greater than any count.
    number = int(lost.now) if raw is None else orjson.loads(raw)["number"]
    lost.storage.delete(lost.key)
    lost.storage.put(state_key, orjson.dumps({"number": number, "settings": []}))
    return Fate.REPAIRED


async def _load_revocation(storage: ReadView, serial: str) -> Revocation | None:
    """Return the revocation of a certificate, even if its entry is damaged. The keys of the index have all of it."""
    try:
        raw = await storage.get(REVOKED + serial)
    except CorruptEntry:
        return await _find_in_index(storage, serial)
    return None if raw is None else from_stored(Revocation, orjson.loads(raw))


async def _find_in_index(storage: ReadView, serial: str) -> Revocation | None:
    """Return the revocation of a certificate according to the index, unless that has none or several."""
    found = []
    for folder in await storage.list(REVOKED_BY):
        for name in await storage.list(REVOKED_BY + folder, f"{serial}.", _NAMES_PER_SERIAL):
            if name.startswith(f"{serial}.") and await _is_plausible(storage, folder, name):
                _, time, *reason = name.split(".")
                found.append(Revocation(int(time), folder.rstrip("/"), *map(int, reason)))
    return found[0] if len(found) == 1 else None


async def _is_plausible(storage: ReadView, folder: str, name: str) -> bool:
    """Return whether the key of an index entry is authentic, or at least well-formed and for a known authority."""
    if await get_intact(storage, REVOKED_BY + folder + name) is not None:
        return True
    return bool(INDEX_NAME.fullmatch(name) and await storage.list(CRLS + folder))


# Either entry of a revocation may be its last trace, so both count as restrictions.
RULES = PkiRules(grants=("acme/eab/",), data=(CERTIFICATES,))
