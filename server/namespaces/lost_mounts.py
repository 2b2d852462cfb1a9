"""Keeps the data of a mount or a namespace reachable after storage damage has destroyed the entry that leads to it."""

import re
from dataclasses import replace
from uuid import uuid4

from ...framework.repair import RepairResult
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import IntactView, get_intact
from ..mounts.layout import NAMESPACES, REPAIR_LOCK, ROOT_NAMESPACE_ID, Namespace
from ..mounts.mounts import MountEntry, stored_mounts
from .deletions import FOLDER, Deletion

MOUNT_ENTRY_KEY = re.compile(r"namespaces/([^/]+)/core/(mounts|auth)/([^/]+)")
MOUNT_DATA_KEY = re.compile(r"namespaces/([^/]+)/(logical|auth)/([^/]+)/")
_MAX_TOP_LEVEL_NAMES = 16  # a KV mount has fewer
FOREVER = 253402300799.0
"""The end of the year 9999, until which the data of a lost mount is kept."""


def entry_key_of(data: re.Match[str]) -> str:
    """Return the key of the mount's entry, given a match of ``MOUNT_DATA_KEY``."""
    return f"namespaces/{data[1]}/core/{'auth' if data[2] == 'auth' else 'mounts'}/{data[3]}"


def owner_keys(key: str) -> list[str]:
    """Return the keys of the mount's entry and the namespace's record without which a mount's data is unreachable."""
    if (data := MOUNT_DATA_KEY.match(key)) is None:
        return []
    return [entry_key_of(data)] + ([] if data[1] == ROOT_NAMESPACE_ID else [NAMESPACES + data[1]])


async def can_return(storage: ReadView, key: str, older: bytes) -> bool:
    """Return whether the ``older`` entry of a mount still fits: it was not disabled, and no other has its path."""
    entry, prefix = MountEntry.load(older), Namespace(key.split("/")[1]).prefix
    points = [other.point for other in await stored_mounts(IntactView(storage), prefix) if other.uuid != entry.uuid]
    is_taken = any(point.startswith(entry.point) or entry.point.startswith(point) for point in points)
    return not (is_taken or entry.tainted or await _is_being_deleted(storage, prefix + entry.storage_prefix))


async def detach_mount(storage: View, key: str, older: bytes | None, now: float) -> RepairResult:
    """Delete the damaged entry of a mount, and list its data in ``sys/deletions``, from where it can be restored."""
    _, namespace_id, _, table, uuid = key.split("/")
    entry = MountEntry(f"recovered-{uuid[:8]}/", "", table, uuid) if older is None else MountEntry.load(older)
    folder = Namespace(namespace_id).prefix + entry.storage_prefix
    has_data = bool(await storage.list(folder, limit=1)) and not await _is_being_deleted(storage, folder)
    raw_namespace = await get_intact(storage, NAMESPACES + namespace_id)
    storage.delete(key)
    if not has_data:
        return RepairResult.DISCARDED
    path = (Namespace.load(raw_namespace).path if raw_namespace else "") + entry.point
    retained = replace(entry, tainted=False).dump().decode()
    storage.put(FOLDER + uuid, Deletion(uuid, folder, path, entry.type, now, FOREVER, retained).dump())
    return RepairResult.DETACHED


async def detach_namespace(storage: View, key: str) -> None:
    """Give the data of a namespace whose record was discarded a new record, without its path and its settings.

    It is locked, because it may have been, and because what restricted it under its former path no longer applies.
    """
    uuid = str(uuid4())
    namespace = Namespace(key.removeprefix(NAMESPACES), f"recovered-{uuid[:8]}/", uuid, unlock_key=REPAIR_LOCK)
    if await storage.list(namespace.prefix, limit=1) and not await _is_being_deleted(storage, namespace.prefix):
        storage.put(key, namespace.dump())


async def stored_kv_version(storage: ReadView, folder: str) -> str:
    """Return the version of the KV engine whose data is under ``folder``, or "" if there is no such data."""
    names = set(await storage.list(folder, limit=_MAX_TOP_LEVEL_NAMES))
    return "2" if names & {"metadata/", "versions/", "upgraded"} else "1" if "v1/" in names else ""


async def _is_being_deleted(storage: ReadView, folder: str) -> bool:
    """Return whether the data under ``folder`` belongs to a disabled mount or to a deleted namespace."""
    records = [await get_intact(storage, FOLDER + id_) for id_ in await storage.list(FOLDER)]
    return any(folder.startswith(Deletion.load(raw).folder) for raw in records if raw is not None)
