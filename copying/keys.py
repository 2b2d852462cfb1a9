"""Copies transit keys."""

import hmac
import json
import re
import secrets
from base64 import b64decode, b64encode
from contextlib import suppress
from typing import Any

from ..cli import values
from ..server.apply.api import ApiError
from .servers import Data, Mount, NotCopied, ServerPair

_KEY_SETTINGS = ("min_decryption_version", "min_encryption_version", "deletion_allowed", "auto_rotate_period")
_EXPORT_SETTINGS = ("exportable", "allow_plaintext_backup")
_HMAC_MESSAGE = b"caveau operator copy"
_HMAC_INPUT = b64encode(_HMAC_MESSAGE).decode()
_DIVERGED = "the key has different versions on the new server"
_COMMON_TYPES = re.compile(r"aes(128|256)-gcm96|chacha20-poly1305|ecdsa-p(256|384|521)|ed25519|rsa-(2048|3072|4096)")
"""The key types that have the same number in the backups of all servers."""


async def copy_transit_key(servers: ServerPair, mount: Mount, path: str) -> None:
    """Copy a transit key by backup and restore. The new key is exportable only if the old one was.

    Raises NotCopied if the new server has different versions of the key, or keeps using some that the old one does not.
    """
    name = path.removeprefix(f"{mount.path}/keys/")
    old, new = await servers.read_source(path), await servers.read_target(path)
    if new and not await _may_be_same_key(servers, mount, name, old, new):
        raise NotCopied(_DIVERGED)
    if new.get("soft_deleted") and not old.get("soft_deleted"):
        raise NotCopied("the key is soft-deleted only on the new server")
    oldest = old.get("min_available_version") or 1
    is_trimmed = bool(new) and oldest > (new.get("min_available_version") or 1)
    # Restoring a trimmed key would destroy versions.
    if not new or (new["latest_version"] < old["latest_version"] and not is_trimmed):
        await _restore_key(servers, mount, name, old, new)
        new = await servers.read_target(path)
        if not await _may_be_same_key(servers, mount, name, old, new):
            raise NotCopied("the new server has restored it as a different key. Delete it there")
    if old.get("soft_deleted") and not new.get("soft_deleted"):
        raise NotCopied("the key is soft-deleted only on the old server, and can still be used on the new one")
    if new["latest_version"] < old["latest_version"]:
        raise NotCopied("the key was rotated and trimmed on the old server. Delete it on the new one, and copy again")
    settings = {key: old[key] for key in _KEY_SETTINGS if key in old}
    await servers.write_if_changed(f"{path}/config", settings, shown_at=path)
    if all(key.get(setting) for key in (old, new) for setting in _EXPORT_SETTINGS):
        servers.warnings.append(
            f"{servers.namespace}{path} can be exported from the new server, as from the old one. If only an earlier "
            "copy, such as a rehearsal, has made it exportable, deny access to its export and backup paths."
        )
    if is_trimmed:
        raise NotCopied(f"its versions before {oldest} are trimmed only on the old server. Trim them on the new one")


async def _may_be_same_key(servers: ServerPair, mount: Mount, name: str, old: Data, new: Data) -> bool:
    """Return False if the API shows that the new server's key is not the old one, even before some rotations."""
    versions = new.get("keys", {}).keys() & old.get("keys", {}).keys()  # HMAC keys do not list their versions
    if new["type"] != old["type"] or new["latest_version"] > old["latest_version"]:
        return False
    if any(_version_fingerprint(old, version) != _version_fingerprint(new, version) for version in versions):
        return False
    # Creation times have a precision of seconds, but each version of any key also has a random HMAC key.
    try:
        mac = await _hmac_on_target(servers, mount, name)
        verified = await servers.old.write(f"{mount.path}/verify/{name}", {"input": _HMAC_INPUT, "hmac": mac})
    except ApiError as error:
        was_compared = bool(versions) and error.status != 0
        if error.status != 400 and not was_compared:
            raise
        return True  # The old server no longer accepts that version, or the key is soft-deleted or has no HMAC key.
    return bool(verified["valid"])


async def _hmac_on_target(servers: ServerPair, mount: Mount, name: str) -> str:
    """Return an HMAC-SHA256 that identifies the latest version of the new server's key."""
    return str((await servers.new.write(f"{mount.path}/hmac/{name}", {"input": _HMAC_INPUT}))["hmac"])


def _backup_has_version(backup: str, mac: str) -> bool:
    """Return whether a backup contains the key version that has produced ``mac``."""
    content = json.loads(b64decode(backup))
    versions = [*content["policy"]["keys"].values(), *((content.get("archived_keys") or {}).get("keys") or ())]
    # A key of the type "hmac" uses its main key.
    keys = (b64decode(version[field]) for version in versions for field in ("hmac_key", "key") if version.get(field))
    digest = b64decode(mac.rpartition(":")[2])
    return any(hmac.compare_digest(hmac.digest(key, _HMAC_MESSAGE, "sha256"), digest) for key in keys)


async def _restore_key(servers: ServerPair, mount: Mount, name: str, old: Data, new: Data) -> None:
    """Restore a backup of the ``old`` key on the new server, in place of the ``new`` one if that is not empty.

    If raw storage cannot be used, the key is permanently made exportable on the old server, subject to
    ``servers.may_export``. Raises NotCopied if that is declined, or if the backup would replace an unrelated key.
    """
    path = f"{mount.path}/keys/{name}"
    type_number = {} if _COMMON_TYPES.fullmatch(old["type"]) else {"type": await _type_number(servers, mount, old)}
    if not (backup := await _backup_from_storage(servers, mount, name)):
        if not all(old[setting] for setting in _EXPORT_SETTINGS):
            if servers.may_export is not None and not await servers.may_export(f"{servers.namespace}{path}"):
                raise NotCopied("copying it requires making it exportable on the old server")
            await servers.old.write(f"{path}/config", dict.fromkeys(_EXPORT_SETTINGS, True))
        backup = (await servers.old.read(f"{mount.path}/backup/{name}") or {})["backup"]
    # The old server neither lists nor verifies versions below its min_decryption_version. Only the backup has them.
    was_compared = not new or str(new["latest_version"]) in old.get("keys", {})
    if not was_compared and not _backup_has_version(backup, await _hmac_on_target(servers, mount, name)):
        raise NotCopied(_DIVERGED)
    backup = _patch_backup(backup, **type_number, **{setting: (new or old)[setting] for setting in _EXPORT_SETTINGS})
    await servers.send(f"{mount.path}/restore/{name}", {"backup": backup, "force": bool(new)})


async def _type_number(servers: ServerPair, mount: Mount, key: Data) -> int:
    """Return the number that the type of ``key`` has in the new server's backups. Raises NotCopied if it has none.

    A server restores a backup as whatever type it has under that number. It is therefore asked with a temporary key.
    """
    name = f"operator-copy-{secrets.token_hex(8)}"
    path, size = f"{mount.path}/keys/{name}", {"key_size": key["key_size"]} if key.get("key_size") else {}
    try:
        await servers.new.write(path, {"type": key["type"], **size, **dict.fromkeys(_EXPORT_SETTINGS, True)})
    except ApiError as error:
        if error.status != 400:
            raise
        raise NotCopied(f"the new server does not support the key type {key['type']}") from None
    try:
        backup = (await servers.new.read(f"{mount.path}/backup/{name}") or {})["backup"]
        return int(json.loads(b64decode(backup))["policy"]["type"])
    finally:
        await servers.new.write(f"{path}/config", {"deletion_allowed": True})
        await servers.new.delete(path)


async def _backup_from_storage(servers: ServerPair, mount: Mount, name: str) -> str:
    """Build a transit key backup from the old server's raw storage, so that the key need not be made exportable.

    Returns "" if raw storage is unavailable, or if the old server is Caveau, which stores keys in another format.
    """
    with suppress(NotCopied):
        if policy := await servers.read_raw(f"{mount.storage_prefix}/policy/{name}"):
            archived = await servers.read_raw(f"{mount.storage_prefix}/archive/{name}")
            return b64encode(values.encode_json({"policy": policy, "archived_keys": archived}).encode()).decode()
    return ""


def _patch_backup(backup: str, **settings: Any) -> str:
    """Return a copy of a base64 transit key backup with the given policy fields replaced."""
    key = json.loads(b64decode(backup))
    key["policy"] |= settings
    return b64encode(json.dumps(key).encode()).decode()


def _version_fingerprint(key: Data, version: str) -> Any:
    """Return a value that identifies a key version: its public key, or its creation time."""
    info = key["keys"][version]
    return info.get("public_key") if isinstance(info, dict) else info
