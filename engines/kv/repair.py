"""Checks and rebuilds a secret with its versions after storage damage. See ``secrets.py`` for the keys."""

from __future__ import annotations

from ...framework.clock import rfc3339
from ...framework.repair import Fate, LostEntry, RepairRules
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import get_intact
from .records import Config, Secret, make_version, mark_destroyed, unpack_version

_METADATA, _VERSIONS = "metadata/", "versions/"


async def rebuild_metadata(storage: ReadView, path: str, now: float, older: Secret | None = None) -> Secret:
    """Return metadata that lists every stored version of a secret, with the settings of ``older``.

    A version that ``older`` does not list is marked as deleted, because it may have been.
    """
    time = rfc3339(now)
    secret = older or Secret(created_time=time)
    stored = [name for name in await storage.list(f"{_VERSIONS}{path}/") if name.isdecimal()]
    versions = {number: mark_destroyed(version) for number, version in secret.versions.items()}
    for number in stored:
        known = secret.versions.get(number)
        versions[number] = make_version(time, time) if known is None or unpack_version(known)[2] else known
    numbers = sorted(map(int, versions)) or [0]
    # The lost metadata may have raised the limit on versions, so the next write must not prune these.
    span = numbers[-1] - min(map(int, stored), default=numbers[-1]) + 1
    raw_config = await get_intact(storage, "config")
    limit = secret.effective_max_versions(Config() if raw_config is None else Config.load(raw_config))
    return secret.copy_with(
        current_version=max(numbers[-1], secret.current_version),
        oldest_version=numbers[0],
        max_versions=span if span > limit else secret.max_versions,
        versions={str(number): versions[str(number)] for number in numbers if number},
    )


class KvRules(RepairRules):
    """The rules of both versions of the engine, because an upgraded mount has the entries of both."""

    async def missing(self, storage: ReadView, key: str) -> list[str]:
        if key.startswith(_METADATA) and (raw := await storage.get(key)) is not None:
            folder = f"{_VERSIONS}{key.removeprefix(_METADATA)}/"
            stored = set(await storage.list(folder))
            return [folder + number for number in _numbers_with_data(Secret.decode(raw)) if number not in stored]
        if version := _parse_version_key(key):
            metadata_key, number = version
            raw = await storage.get(metadata_key)
            if raw is None or Secret.decode(raw).current_version < int(number):
                return [metadata_key]
        return []

    async def rebuild(self, lost: LostEntry) -> Fate | None:
        storage = lost.storage
        if version := _parse_version_key(lost.key):
            metadata_key, number = version
            raw = await storage.get(metadata_key)
            if lost.existed or (raw is not None and number in _numbers_with_data(Secret.decode(raw))):
                return None
        elif lost.key.startswith(_METADATA):
            older = None if lost.older is None else Secret.decode(lost.older)
            secret = await rebuild_metadata(storage, lost.key.removeprefix(_METADATA), lost.now, older)
            if lost.existed or _numbers_with_data(secret) or not (older and _numbers_with_data(older)):
                if older and secret.versions == older.versions:
                    return None
                storage.put(lost.key, secret.encode())
                return Fate.REBUILT
        else:
            return None
        storage.delete(lost.key)  # the rest of the secret shows that this part was deleted on purpose
        return Fate.REPAIRED

    async def discard(self, storage: View, key: str) -> None:
        storage.delete(key)
        if (version := _parse_version_key(key)) and (raw := await get_intact(storage, version[0])) is not None:
            (metadata_key, number), secret = version, Secret.decode(raw)
            if number in secret.versions:
                versions = {**secret.versions, number: mark_destroyed(secret.versions[number])}
                storage.put(metadata_key, secret.copy_with(versions=versions).encode())


def _parse_version_key(key: str) -> tuple[str, str] | None:
    """Return the key of the metadata and the version number, or None if ``key`` is not that of a version."""
    path, _, number = key.removeprefix(_VERSIONS).rpartition("/")
    return (_METADATA + path, number) if key.startswith(_VERSIONS) and number.isdecimal() else None


def _numbers_with_data(secret: Secret) -> list[str]:
    return [number for number, version in secret.versions.items() if not unpack_version(version)[2]]


RULES = KvRules(data=("",))
