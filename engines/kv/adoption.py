"""Migrates the KV secrets of Vault and OpenBao.

Version 1 stores each secret as JSON at its path. Version 2 stores everything under the prefix ``aware_uuid``, as
protocol buffers: the mount's ``config``, one entry per secret in ``metadata/`` (with an encrypted key), and the data in
``versions/``, keyed by a hash of the secret's path and the version number.
"""

import hashlib
from collections.abc import Iterator

from ...common.clock import exact_rfc3339
from ...framework.adoption import NewMount, OldMount
from ...framework.batches import in_batches, row_size
from ...framework.formats.jsontext import loads
from ...framework.formats.protobuf import Timestamp
from ...framework.storage import View
from ...framework.toolkit.secret_paths import is_secret
from ...framework.wire import whole_seconds
from . import authors, proto, v1
from .authors import Author
from .records import Config, Secret, Version, make_version
from .secrets import CONFIG, metadata_key, version_key
from .v2 import KvV2


async def adopt(engine: v1.KvV1 | KvV2, old: OldMount, new: NewMount) -> None:
    """Migrate the secrets of a KV mount of either version from ``old`` to ``new``."""
    if isinstance(engine, KvV2):
        await _adopt_v2(old, new)
        await new.run(engine.setup)  # Upgrades any version 1 secrets that remain.
    else:
        for path, entry in _version_1_secrets(old, new):
            await new.put(v1.PREFIX + path, entry)
        await new.count("secrets", sum(1 for _ in _version_1_paths(old)), v1.PREFIX)


async def _adopt_v2(old: OldMount, new: NewMount) -> None:
    """Migrate the configuration, metadata and versions of a KV version 2 mount."""
    prefix = f"{old.aware_uuid}/"
    if raw := old.get(f"{prefix}config"):
        await new.put(CONFIG, _convert_config(proto.Configuration.decode(raw)).dump())
    salt = old.get(f"{prefix}salt") or b""
    for key in old.keys(f"{prefix}metadata/"):
        metadata = proto.KeyMetadata.decode(old.get(key) or b"")
        path = metadata.key
        if not is_secret(path):
            new.warn(f"metadata/{path}", "its metadata cannot be read")
            continue
        versions: dict[str, Version] = {}
        created_by, deleted_by = dict[str, Author](), dict[str, Author]()
        for number, version in sorted(metadata.versions.items()):
            destroyed = version.destroyed
            if not destroyed:
                name = hashlib.sha256(salt + f"{path}|{number}".encode()).hexdigest()
                stored = old.get(f"{prefix}versions/{name[:3]}/{name[3:]}")
                if stored is None:
                    new.warn(f"data/{path}?version={number}", "its data was already missing")
                    destroyed = True
                else:
                    await new.put(version_key(path, number), proto.Version.decode(stored).data)
            versions[str(number)] = make_version(
                _format_timestamp(version.created_time), _format_timestamp(version.deletion_time), destroyed
            )
            if version.created_by is not None:
                created_by[str(number)] = _convert_author(version.created_by)
            if version.deleted_by is not None:
                deleted_by[str(number)] = _convert_author(version.deleted_by)
        secret = _convert_metadata(metadata, versions).copy_with(created_by=created_by, deleted_by=deleted_by)
        await new.put(metadata_key(path), secret.encode())
    await new.count("secrets", sum(1 for _ in old.keys(f"{prefix}metadata/")), metadata_key(""))
    if not proto.UpgradeInfo.decode(old.get(f"{prefix}upgrading") or b"").done:
        await _adopt_unconverted(old, new)


async def _adopt_unconverted(old: OldMount, new: NewMount) -> None:
    """Migrate the version 1 secrets that remain because the old server's upgrade to version 2 was interrupted."""
    migrated = set[str]()
    for batch in in_batches(_version_1_secrets(old, new), row_size):

        async def store_batch(storage: View, batch: list[tuple[str, bytes]] = batch) -> None:
            for path, entry in batch:
                if await storage.get(metadata_key(path)) is None:  # Otherwise it was upgraded but not yet deleted.
                    storage.put(v1.PREFIX + path, entry)
                    migrated.add(path)

        await new.run(store_batch)
    await new.count("secrets", len(migrated), v1.PREFIX)


def _version_1_secrets(old: OldMount, new: NewMount) -> Iterator[tuple[str, bytes]]:
    """Yield the path and the new storage entry of each version 1 secret, and report those that are unreadable."""
    for path in _version_1_paths(old):
        text = old.get(path)
        try:
            data = loads(text or b"")
            path.encode()
        except ValueError:
            new.warn(path.encode(errors="replace").decode(), "it is not a readable secret")
            continue
        yield path, v1.encode_entry(data, (text or b"").strip())


def _version_1_paths(old: OldMount) -> Iterator[str]:
    """Return the keys of the old mount that hold version 1 secrets: all outside the version 2 prefix."""
    version_2 = f"{old.aware_uuid}/"
    return (path for path in old.keys("") if not (old.aware_uuid and path.startswith(version_2)))


def _convert_config(stored: proto.Configuration) -> Config:
    """Convert the mount configuration from Vault's protobuf format."""
    return Config(
        cas_required=stored.cas_required,
        delete_version_after=max(whole_seconds(stored.delete_version_after.to_seconds()), -1),
        max_versions=stored.max_versions,
        metadata_cas_required=stored.metadata_cas_required,
    )


def _convert_metadata(stored: proto.KeyMetadata, versions: dict[str, Version]) -> Secret:
    """Convert a secret's metadata from Vault's protobuf format. ``versions`` have already been converted."""
    return Secret(
        cas_required=stored.cas_required,
        created_time=_format_timestamp(stored.created_time),
        current_metadata_version=stored.current_metadata_version,
        current_version=stored.current_version,
        custom_metadata=dict(stored.custom_metadata) or None,
        delete_version_after=whole_seconds(stored.delete_version_after.to_seconds()),
        max_versions=stored.max_versions,
        metadata_cas_required=stored.metadata_cas_required,
        oldest_version=stored.oldest_version,
        updated_time=_format_timestamp(stored.updated_time),
        versions=versions,
        last_updated_by=_convert_author(stored.last_updated_by) if stored.last_updated_by else "",
    )


def _convert_author(stored: proto.Attribution) -> Author:
    """Convert the attribution of a change from Vault's protobuf format."""
    return authors.encode_author(stored.operation, stored.entity_id, stored.client_id, stored.actor)


def _format_timestamp(stored: Timestamp) -> str:
    """Format a time with all nine decimals, as clients of the old server saw it. Return "" if it is not set."""
    return exact_rfc3339(stored.seconds, stored.nanos) if stored.seconds else ""
