"""Migrates the SSH issuers, roles and one-time passwords of Vault and OpenBao."""

import uuid
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import orjson

from ...framework.adoption import NewMount, OldMount, report_unknown, seconds, skip_on_error
from ...framework.concurrency.offload import run_in_thread
from ...framework.storage import View
from .issuers import Issuer, Issuers
from .keys import parse_private
from .role_fields import RoleFields, validate_role
from .store import OLD_SALT, PASSWORDS, ROLES, ZERO_ADDRESS

if TYPE_CHECKING:
    from .ssh import Ssh

_KNOWN_ROLE_FIELDS = {*RoleFields.specs, "allowed_user_key_types_lengths", "name", "role_version"}


async def adopt(engine: Ssh, old: OldMount, new: NewMount) -> None:
    """Migrate the Vault or OpenBao SSH mount ``old`` to ``new``, and report entries that cannot be converted."""
    issuers = await _convert_issuers(old, new)

    async def save(storage: View) -> None:
        engine.save_issuers(storage, issuers)

    if issuers.all:
        await new.run(save)
    for storage_key in old.keys("roles/"):
        with skip_on_error(new, storage_key):
            stored = old.json(storage_key)
            report_unknown(new, storage_key, stored, _KNOWN_ROLE_FIELDS)
            await new.put(ROLES + storage_key.removeprefix("roles/"), orjson.dumps(_convert_role(stored)))
    if zero_address := old.json("config/zeroaddress"):
        await new.put(ZERO_ADDRESS, orjson.dumps(zero_address["roles"]))
    salt = old.get("salt")
    for storage_key in old.keys(PASSWORDS):
        if (password := old.get(storage_key)) is not None:
            await new.put(storage_key, password)
    if salt:
        await new.put(OLD_SALT, salt)
    await new.run(engine.setup)


async def _convert_issuers(old: OldMount, new: NewMount) -> Issuers:
    """Read the CA keys of the old mount.

    OpenBao has several issuers and Vault has one, whose keys old versions store as plain text instead of JSON.
    """
    issuers: dict[str, Issuer] = {}
    for id_ in old.names("config/issuer/"):
        with skip_on_error(new, f"issuer/{id_}"):
            stored = old.json(f"config/issuer/{id_}")
            key = await run_in_thread(parse_private, stored["private_key"])
            issuers[id_] = Issuer(id_, stored["name"], stored["public_key"], key)
    if issuers:
        default = (old.json("config/issuers") or {}).get("default") or ""
        return Issuers(issuers, default if default in issuers else "")
    with skip_on_error(new, "config/ca"):
        private, public = (
            (old.json(f"config/ca_{name}_key") or {}).get("key") or (old.get(legacy_path) or b"").decode()
            for name, legacy_path in (("private", "config/ca_bundle"), ("public", "public_key"))
        )
        if private:
            issuer = Issuer(str(uuid.uuid4()), "", public, await run_in_thread(parse_private, private))
            return Issuers({issuer.id: issuer}, issuer.id)
    return Issuers()


def _convert_role(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a stored Vault role to role fields. Raises InvalidRequest if it is invalid."""
    values = {name: stored[name] for name in RoleFields.specs if stored.get(name) not in (None, "")}
    values["not_before_duration"] = seconds(stored.get("not_before_duration"))
    if sizes := stored.get("allowed_user_key_types_lengths"):
        values["allowed_user_key_lengths"] = sizes
    return validate_role(RoleFields.load(values, {})[0])
