"""Checks and rebuilds revocations and CRLs after storage damage. See ``store.py`` for the keys.

A revocation is stored twice, as a record and as the name of an index entry, so either can replace the other. They can
disagree: a revocation moves to another authority if its CA is replaced and the certificate is revoked again, and an
outdated page can bring back its former entries.

A lost entry is rebuilt from the best version that is left. The repair reports lost writes, unless all versions agree,
one of them is an intact entry, and their authority has an issuer.
"""

from __future__ import annotations

from enum import IntEnum, auto
from typing import NamedTuple

import orjson

from ...framework.repair import Fate, LostEntry, RepairRules
from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import get_intact, is_stored
from .authorities import Authorities
from .crl_builder import INDEX_NAME, Revocation
from .store import AUTHORITIES, CERTIFICATES, CRLS, REVOKED, REVOKED_BY

_NAMES_PER_SERIAL = 8
"""A certificate has one name in the index, but damaged ones may precede it."""


class _Source(IntEnum):
    """Where a version of a revocation was found, from the least to the most reliable."""

    DAMAGED_INDEX = auto()
    OLDER_COPY = auto()
    INDEX = auto()
    RECORD = auto()


class _Version(NamedTuple):
    """A better version compares greater. A revocation moves only away from an authority that has no issuer."""

    has_issuer: bool
    source: _Source
    index_key: str
    revocation: Revocation


class PkiRules(RepairRules):
    async def missing(self, storage: ReadView, key: str) -> list[str]:
        if not key.startswith((REVOKED, REVOKED_BY)):
            return []
        serial = _serial(key)
        record = await storage.get(REVOKED + serial)
        recorded_key = Revocation.decode(record).index_key(serial) if record else None
        index_key = key if key.startswith(REVOKED_BY) else recorded_key
        if index_key is None or (index_key == recorded_key and await is_stored(storage, index_key)):
            return []
        # Only the best version needs its other entry. Otherwise, two versions would replace each other forever.
        versions = await _find_versions(storage, key)
        if not versions or versions[0].index_key != index_key:
            return []
        return [REVOKED + serial if key == index_key else index_key]

    async def rebuild(self, lost: LostEntry) -> Fate | None:
        if lost.key.startswith(CRLS):
            lost.storage.delete(lost.key)
            await _reset_crls(lost, lost.key.rpartition("/")[0])
            return Fate.REPAIRED
        return await _rebuild_revocation(lost) if lost.key.startswith((REVOKED, REVOKED_BY)) else None


async def _rebuild_revocation(lost: LostEntry) -> Fate | None:
    storage, key = lost.storage, lost.key
    if not (versions := await _find_versions(storage, key, lost.older)):
        return None
    best = versions[0]
    if key == REVOKED + _serial(key):
        storage.put(key, best.revocation.encode())
    elif key == best.index_key or lost.older:
        storage.put(key, b"-")
        folder = CRLS + Revocation.from_index_key(key).authority
        if await is_stored(storage, f"{folder}/state"):
            await _reset_crls(lost, folder)
        storage.put(f"{folder}/changed", key.encode())  # a build that is in progress overwrites the state
    else:  # the damage may be in the key itself
        return None
    all_agree = all(version.index_key == best.index_key for version in versions)
    if all_agree and best.source >= _Source.INDEX and best.has_issuer:
        return Fate.REPAIRED
    return Fate.FROM_SNAPSHOT if best.source is _Source.OLDER_COPY else Fate.REBUILT


async def _reset_crls(lost: LostEntry, folder: str) -> None:
    """Write a state that describes no CRL, so that the next request builds them, even with ``auto_rebuild``."""
    raw = await get_intact(lost.storage, f"{folder}/state")
    # CRL numbers must never decrease, and the time is greater than any count.
    number = int(lost.now) if raw is None else orjson.loads(raw)["number"]
    lost.storage.put(f"{folder}/state", orjson.dumps({"number": number, "settings": []}))


async def _find_versions(storage: ReadView, key: str, older: bytes | None = None) -> list[_Version]:
    """Return the versions of the revocation at ``key``, the best first. ``older`` is an earlier value of that entry."""
    serial = _serial(key)
    found = await _find_in_index(storage, serial)
    if record := await get_intact(storage, REVOKED + serial):
        found.append((_Source.RECORD, Revocation.decode(record)))
    if older:
        copy = Revocation.decode(older) if key.startswith(REVOKED) else Revocation.from_index_key(key)
        found.append((_Source.OLDER_COPY, copy))
    raw = await get_intact(storage, AUTHORITIES)
    authorities = {issuer.authority for issuer in Authorities.decode(raw).issuers.values()} if raw else set()
    versions = (
        _Version(revocation.authority in authorities, source, revocation.index_key(serial), revocation)
        for source, revocation in found
    )
    return sorted(versions, reverse=True)


async def _find_in_index(storage: ReadView, serial: str) -> list[tuple[_Source, Revocation]]:
    return [
        (source, Revocation.from_index_key(REVOKED_BY + folder + name))
        for folder in await storage.list(REVOKED_BY)
        for name in await storage.list(REVOKED_BY + folder, f"{serial}.", _NAMES_PER_SERIAL)
        if name.startswith(f"{serial}.") and (source := await _index_source(storage, folder, name))
    ]


async def _index_source(storage: ReadView, folder: str, name: str) -> _Source | None:
    """Classify an index entry. Nothing authenticates the key of a damaged one, so all its parts must be plausible."""
    if await get_intact(storage, REVOKED_BY + folder + name) is not None:
        return _Source.INDEX
    is_plausible = (
        INDEX_NAME.fullmatch(name)
        and await storage.list(CRLS + folder)
        and await is_stored(storage, CERTIFICATES + _serial(name))
    )
    return _Source.DAMAGED_INDEX if is_plausible else None


def _serial(key: str) -> str:
    return key.rpartition("/")[2].partition(".")[0]


# Either entry of a revocation may be its last trace, so both count as restrictions.
RULES = PkiRules(grants=("acme/eab/",), data=(CERTIFICATES,))
