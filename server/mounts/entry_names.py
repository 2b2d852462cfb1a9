"""Translates storage keys into the names and kinds that users know, for reports. See ``layout.py`` for the keys."""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final, Self

from ...common.errors import StorageDamaged
from ...common.text import printable
from ...framework.storage import ReadView
from .layout import NAMESPACES, ROOT, ROOT_NAMESPACE_ID, Namespace
from .mounts import MountEntry

# In these tables, the first matching prefix wins, and {} stands for the rest of the key. The keys of tokens contain a
# hash of the token, which means nothing to users.
_CORE_NAMES: Final = {
    "core/keyring": "the keyring",
    "core/root-handover": "the root key for standbys",
    "core/root": "the root key",
    "core/stored-root": "the sealed root key",
    "core/seal-config": "the seal configuration",
    "core/recovery-key": "the recovery key",
    "core/shamir-key": "the unseal key",
    "core/cluster": "the cluster's name and ID",
    "core/versions": "the version history",
    "core/entity-index": "the record of the token index's migration",
    "core/clock": "the last known time",
    "core/instance/": "the record by which a restored copy recognizes its original",
    "core/lockdown-id": "the ID of the last lockdown",
    "core/address": "the public address",
    "core/cors": "the CORS configuration",
    "core/ui-headers": "the custom headers of the UI",
    "core/audit/device/": "audit device {}",
    "core/audit/headers": "the list of audited request headers",
    "core/namespaces/": "the namespace with ID {}",
    "core/quotas/": "quota {}",
    "core/quotas-config": "the quota configuration",
    "core/plugins/": "plugin registration {}",
    "core/snapshots/carryover": "the list of snapshot files from before a restore",
    "core/snapshots/config/": "snapshot schedule {}",
    "core/snapshots/restore-report": "the report of the last restore",
    "core/snapshots/status/": "the status of snapshot schedule {}",
    "core/webhooks/config/": "webhook {}",
    "core/webhooks/events/": "an undelivered webhook event",
    "core/abandoned/": "the record of an abandoned credential",
    "core/anomalies/": "a baseline of anomaly detection",
    "core/client": "a record of client counting",
    "core/raft/": "Raft cluster record {}",
}
_NAMESPACE_NAMES: Final = {
    "core/mounts/": "the mount table entry of the secrets engine with UUID {}",
    "core/auth/": "the mount table entry of the auth method with UUID {}",
    "sys/policy/": "policy {}",
    "sys/password/": "password policy {}",
    "sys/token/id/": "a token",
    "sys/token/role/": "token role {}",
    "sys/token/batch-generation": "the current generation of batch tokens",
    "sys/token/batch-keys": "the keys of migrated batch tokens",
    "sys/token/batch-expiry/": "the expiry of the batch tokens of the entity with ID {}",
    "sys/token/generation/": "the record of revoked sessions of the entity with ID {}",
    "sys/token/mount-generation/": "the record of revoked batch tokens of the auth method with accessor {}",
    "sys/token/ending/": "the marker of a revoked token whose children remain",
    "sys/token/disabled/": "the marker of a disabled auth method whose tokens remain",
    "sys/token/": "an index entry of the token store",
    "sys/cubbyhole/": "an entry in a token's cubbyhole",
    "sys/lease/id/": "a lease",
    "sys/lease/": "an index entry of a lease",
    "sys/sent-link/": "the record of a one-time link",
    "sys/expire/": "an entry of the expiration index",
    "identity/entity/": "the entity with ID {}",
    "identity/group/": "the group with ID {}",
    "identity/entity-groups/": "the group memberships of the entity with ID {}",
    "identity/": "identity record {}",
}
_IN_NAMESPACE: Final = re.compile(r"namespaces/([^/]+)/(.*)", re.DOTALL)
_IN_MOUNT: Final = re.compile(r"(logical|auth)/([^/]+)/(.*)", re.DOTALL)
_KV_NAMES: Final = [
    (re.compile(pattern, re.DOTALL), name)
    for pattern, name in {
        r"v1/(.+)": "{}",
        r"metadata/(.+)": "{}, metadata",
        r"versions/(.+)/(\d+)": "{}, version {}",
        r"deleted/(.+)": "{} (deleted), metadata",
        r"deleted-earlier/(.+)/\d+": "{} (deleted earlier), metadata",
        r"deleted-versions/(.+)/(?:\d+\.)?(\d+)": "{} (deleted), version {}",
    }.items()
]
_NAMESPACE_KINDS: Final = {
    "core/mounts": "secrets engines",
    "core/auth": "auth methods",
    "logical": "entries of secrets engines",
    "auth": "entries of auth methods",
    "identity/entity": "entities",
    "identity/group": "groups",
    "sys/policy": "policies",
    "sys/password": "password policies",
    "sys/token/id": "tokens",
    "sys/cubbyhole": "entries in cubbyholes",
    "sys/lease/id": "leases, with those of tokens",
}
_CORE_KINDS: Final = {
    "core/namespaces": "namespaces below the root",
    "core/audit/device": "audit devices",
    "core/webhooks/config": "webhooks",
}
_OTHER_KIND: Final = "other entries"
_KINDS: Final = _CORE_KINDS | _NAMESPACE_KINDS
_KIND_PREFIX: Final = re.compile(f"(?:({'|'.join(_CORE_KINDS)})|namespaces/[^/]+/({'|'.join(_NAMESPACE_KINDS)}))/")


class EntryNames:
    """Names storage entries. ``EntryNames()`` needs no keys, and shows IDs in place of mount and namespace paths."""

    def __init__(self, namespaces: Iterable[Namespace] = (), mounts: Iterable[MountEntry] = ()) -> None:
        self._namespace_paths = {namespace.id: namespace.path for namespace in namespaces}
        self._mounts = {entry.uuid: entry for entry in mounts}

    @classmethod
    async def load(cls, view: ReadView) -> Self:
        """Read the namespaces and mount tables from a view of the whole decrypted store, skipping what is damaged."""
        namespaces = [ROOT, *map(Namespace.load, await _intact_values(view, NAMESPACES))]
        mounts = [
            MountEntry.load(raw)
            for namespace in namespaces
            for table in ("mounts", "auth")
            for raw in await _intact_values(view, f"{namespace.prefix}core/{table}/")
        ]
        return cls(namespaces, mounts)

    def describe(self, key: str) -> str:
        """Return the name of the entry at ``key``, such as ``secret/family/wifi, version 3``.

        The result is printable text, even if the key itself is damaged.
        """
        if match := _IN_NAMESPACE.fullmatch(key):
            namespace_id, rest = match.groups()
            name = self._name_in_mount(rest) or _look_up(_NAMESPACE_NAMES, rest)
            if name and namespace_id != ROOT_NAMESPACE_ID:
                name += f", in namespace {self._namespace_paths.get(namespace_id) or f'with ID {namespace_id}'}"
        else:
            name = _look_up(_CORE_NAMES, key)
        return printable(name or f"storage entry {key}")

    def _name_in_mount(self, key: str) -> str:
        """Return the name of an entry of a secrets engine or auth method, or an empty string for any other key."""
        if (match := _IN_MOUNT.fullmatch(key)) is None:
            return ""
        table, uuid, rest = match.groups()
        mount = self._mounts.get(uuid)
        if mount is not None:
            secret = _kv_name(rest) if mount.type == "kv" else ""
            return mount.point + secret if secret else f"{rest} in {mount.point}"
        if table == "auth":
            return f"{rest} in the auth method with UUID {uuid}"
        return f"{_kv_name(rest) or rest}, in the secrets engine with UUID {uuid}"


def _kv_name(key: str) -> str:
    """Return the secret and version that a key of the KV engine belongs to, or an empty string."""
    return next((name.format(*match.groups()) for pattern, name in _KV_NAMES if (match := pattern.fullmatch(key))), "")


def _look_up(names: dict[str, str], key: str) -> str:
    """Return the name for the first prefix in ``names`` that ``key`` starts with, or an empty string."""
    return next((name.format(key[len(prefix) :]) for prefix, name in names.items() if key.startswith(prefix)), "")


async def _intact_values(view: ReadView, prefix: str) -> list[bytes]:
    values = []
    with suppress(StorageDamaged):
        for name in await view.list(prefix):
            with suppress(StorageDamaged):
                values.append(await view.get(prefix + name))
    return [value for value in values if value is not None]


def kind_of(key: str) -> str:
    """Return the category of the storage entry with this key, such as ``policies``."""
    match = _KIND_PREFIX.match(key)
    return _KINDS[match[1] or match[2]] if match else _OTHER_KIND


def ordered(counts: Mapping[str, int]) -> Iterable[tuple[str, int]]:
    """Return the nonzero counts by category, in a fixed order."""
    return [(kind, counts[kind]) for kind in (*_KINDS.values(), _OTHER_KIND) if counts.get(kind)]
