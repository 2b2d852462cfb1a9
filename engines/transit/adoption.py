"""Migrates the transit keys of Vault and OpenBao.

``policy/<name>`` has the settings of a key and the versions that can decrypt, and ``archive/<name>`` has all versions.
A backup consists of the same two parts, so ``backup_format`` parses them.
"""

import secrets
from typing import Any

import orjson
from pybase64 import b64encode_as_string

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...framework.adoption import NewMount, OldMount, skip_on_error
from ...framework.storage import View
from . import backup_format
from .imports import WRAPPING_KEY
from .named_key import CONVERGENT, Key
from .store import CACHE, POLICIES, SETTINGS, KeyStore

_OLD_WRAPPING_KEY = "import/wrapping-key"
_EXTERNAL = 10_000
_VAULT_MANAGED, _VAULT_HMAC = 10, 11
_HMAC_SIZE = 32
_LEGACY_CONVERGENT_VERSION = 2  # Its ciphertexts decrypt in the same way as those of version 3.


async def adopt(engine: KeyStore, old: OldMount, new: NewMount) -> None:
    """Migrate the Vault or OpenBao transit mount ``old`` to ``new``, and report keys that cannot be converted."""
    for entry in (SETTINGS, CACHE):
        if (stored := old.json(entry)) is not None:
            await new.put(entry, orjson.dumps(stored["size"] if entry == CACHE else stored))
    for storage_key in old.keys(POLICIES):
        name = storage_key.removeprefix(POLICIES)
        with skip_on_error(new, f"keys/{name}"):
            key = await _convert_key(old, new, name, old.json(storage_key))
            if name == _OLD_WRAPPING_KEY:
                await new.put(WRAPPING_KEY, key.latest.material)
                continue

            async def save(storage: View, key: Key = key) -> None:
                engine.save(storage, key)

            await new.run(save)
    names = (storage_key.removeprefix(POLICIES) for storage_key in old.keys(POLICIES))
    await new.count("keys of transit", sum(name != _OLD_WRAPPING_KEY for name in names), POLICIES)
    await new.run(engine.setup)


async def _convert_key(old: OldMount, new: NewMount, name: str, policy: dict[str, Any]) -> Key:
    """Convert a stored Vault key (``policy``) and its archive. Raises InvalidRequest if it cannot be migrated."""
    kind = policy.get("type") or 0
    if kind == _EXTERNAL or (old.is_vault and kind == _VAULT_MANAGED):
        raise InvalidRequest(
            "it is an external key, whose key material cannot be migrated: create it again with the same external key"
        )
    if old.is_vault and kind == _VAULT_HMAC:
        policy["key_size"] = policy.get("key_size") or _HMAC_SIZE
    if policy.get("key"):  # Legacy format from before keys had versions.
        policy["keys"] = {"1": {"key": policy["key"]}}
    policy["latest_version"] = policy.get("latest_version") or 1
    archived = (old.json(f"archive/{name}") or {}).get("keys") or []
    entries = [*policy["keys"].values(), *archived]
    for entry in entries:
        _fill_legacy_fields(entry)
    if policy.get("convergent_encryption"):
        if policy.get("convergent_version") != -1:
            for entry in entries:
                entry["convergent_version"] = policy["convergent_version"]
            policy["convergent_version"] = -1
        outdated = [entry for entry in entries if entry.get("convergent_version") == _LEGACY_CONVERGENT_VERSION]
        for entry in outdated:
            entry["convergent_version"] = CONVERGENT
        if outdated:
            new.warn(
                f"keys/{name}",
                "new ciphertexts will differ from those of the old server; old ciphertexts can still be decrypted",
            )
    key = await backup_format.parse(policy, archived)
    return key.changed(name=name, restore_info=backup_format.parse_info(policy.get("restore_info")))


def _fill_legacy_fields(entry: dict[str, Any]) -> None:
    """Add the creation time and the HMAC key to a key version from an old Vault release, if they are missing."""
    if not any(entry.get(name) for name in ("key", "ec_x", "rsa_key", "rsa_public_key", "public_key")):
        return  # A placeholder for a version that does not exist.
    if entry.get("time") in (None, backup_format.ZERO_TIME):
        entry["time"] = rfc3339(entry.get("creation_time") or 0)
    entry["hmac_key"] = entry.get("hmac_key") or b64encode_as_string(secrets.token_bytes(_HMAC_SIZE))
