"""Compares the accounts of the running server with those of a snapshot: its own, and those in other systems."""

from collections.abc import AsyncIterator, Collection
from typing import Any

from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.formats import jsontext
from ...framework.listing import list_recursive
from ...framework.storage import ReadView
from ..mounts.layout import ROOT, Namespace, stored_namespaces
from ..mounts.mounts import MountEntry, stored_mounts

MACHINE_AUTH_TYPES = ("approle", "kubernetes")
_LDAP_TYPES = ("ldap", "openldap")
_ROTATING_TYPES = ("database", "rabbitmq", *_LDAP_TYPES)
_LIBRARY_FOLDER = "service-account/"
_PASSWORD_FOLDERS = ("config/", "static-role/", _LIBRARY_FOLDER)
_LOCKOUTS_FOLDER = "identity/generation/issued-invitation/"
"""An entity's entry changes when it is reset, disabled, or locked out with ``new-code -revoke``."""


async def rotated_passwords(running: ReadView, saved: ReadView) -> set[str]:
    """Name the root users, static roles and library accounts that have another password in the snapshot."""
    names, yielder = set[str](), CooperativeYield()
    async for path, prefix in _mounts_of_type(saved, _ROTATING_TYPES):
        keys = [key for folder in _PASSWORD_FOLDERS for key in await list_recursive(saved, prefix + folder)]
        for key in (prefix + "config", *keys):
            await yielder.maybe_yield()
            current, restored = await _load(running, key), await _load(saved, key)
            if current and restored and _password(current) != _password(restored):
                names.add(path + key.removeprefix(prefix))
    return names


async def unconfirmed_revocations(running: ReadView, saved: ReadView) -> set[str]:
    """Name the LDAP accounts that only the running server lists as leftovers."""
    names = set[str]()
    async for path, prefix in _mounts_of_type(running, _LDAP_TYPES):
        for key in await list_recursive(running, prefix + "leftovers/"):
            current, restored = [set[str]().union(*(await _load(view, key)).values()) for view in (running, saved)]
            names.update(f"{username} ({path})" for username in current - restored)
    return names


async def current_check_outs(view: ReadView, namespace: Namespace, mount: MountEntry) -> set[str] | None:
    """Return the IDs of the check-outs of an LDAP mount, or None for another engine."""
    if mount.type not in _LDAP_TYPES or mount.registered:
        return None
    keys = await list_recursive(view, namespace.prefix + mount.storage_prefix + _LIBRARY_FOLDER)
    return {(await _load(view, key)).get("check_out", "") for key in keys}


async def revoked_entities(running: ReadView, saved: ReadView) -> set[str]:
    """Name the entities of the snapshot that have been deleted or locked out, except those of removed machines."""
    names, yielder = set[str](), CooperativeYield()
    for namespace in (ROOT, *await stored_namespaces(saved)):
        folder, lockouts = f"{namespace.prefix}identity/entity/", namespace.prefix + _LOCKOUTS_FOLDER
        remaining = {*await running.list(folder), *await running.list(f"{namespace.prefix}identity/merged/")}
        deleted = {*await saved.list(folder)} - remaining
        mounts = await stored_mounts(saved, namespace.prefix)
        machine_mounts = {mount.accessor for mount in mounts if mount.type in MACHINE_AUTH_TYPES}
        for id_ in deleted.union(await running.list(lockouts)):
            await yielder.maybe_yield()
            if not (entity := await _load(saved, folder + id_)):
                continue
            if id_ in deleted:
                accessors = {alias["mount_accessor"] for alias in entity.get("aliases", ())}
                is_revoked = not (accessors and accessors <= machine_mounts)
            else:
                is_revoked = await running.get(lockouts + id_) != await saved.get(lockouts + id_)
            if is_revoked:
                names.add(namespace.path + entity["name"])
    return names


async def _mounts_of_type(view: ReadView, types: Collection[str]) -> AsyncIterator[tuple[str, str]]:
    """Yield the full path and the storage prefix of each built-in secrets engine of these types."""
    for namespace in (ROOT, *await stored_namespaces(view)):
        for mount in await stored_mounts(view, namespace.prefix):
            if mount.table != "auth" and mount.type in types and not mount.registered:
                yield namespace.path + mount.point, namespace.prefix + mount.storage_prefix


async def _load(view: ReadView, key: str) -> dict[str, Any]:
    record: dict[str, Any] = jsontext.loads(await view.get(key) or b"{}")
    return record


def _password(record: dict[str, Any]) -> object:
    return record.get("password") or record.get("bindpass") or record.get("details", {}).get("password")
