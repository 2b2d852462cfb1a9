"""Takes over the issuers, roles and one-time passwords of Vault and OpenBao."""

from __future__ import annotations

import uuid
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import orjson

from ...framework.adoption import NewMount, OldMount, report_unknown, reported, seconds
from ...framework.offload import run_in_thread
from ...framework.storage import View
from .issuers import Issuer, Issuers
from .keys import parse_private
from .role import RoleFields, checked
from .store import OLD_SALT, PASSWORDS, ROLES, ZERO_ADDRESS

if TYPE_CHECKING:
    from .ssh import Ssh

_KNOWN = {*RoleFields.specs, "allowed_user_key_types_lengths", "name", "role_version"}


async def adopt(engine: Ssh, old: OldMount, new: NewMount) -> None:
    issuers = await _issuers(old, new)

    async def save(storage: View) -> None:
        engine.save_issuers(storage, issuers)

    if issuers.all:
        await new.run(save)
    for place in old.keys("roles/"):
        with reported(new, place):
            stored = old.json(place)
            report_unknown(new, place, stored, _KNOWN)
            await new.put(ROLES + place.removeprefix("roles/"), orjson.dumps(_role(stored)))
    if anywhere := old.json("config/zeroaddress"):
        await new.put(ZERO_ADDRESS, orjson.dumps(anywhere["roles"]))
    salt = old.get("salt")
    for place in old.keys(PASSWORDS):
        if (password := old.get(place)) is not None:
            await new.put(place, password)
    if salt:
        await new.put(OLD_SALT, salt)
    await new.run(engine.setup)


async def _issuers(old: OldMount, new: NewMount) -> Issuers:
    """OpenBao has several issuers, and Vault one. Old versions have its keys as texts."""
    found: dict[str, Issuer] = {}
    for id_ in old.names("config/issuer/"):
        with reported(new, f"issuer/{id_}"):
            stored = old.json(f"config/issuer/{id_}")
            key = await run_in_thread(parse_private, stored["private_key"])
            found[id_] = Issuer(id_, stored["name"], stored["public_key"], key)
    if found:
        default = (old.json("config/issuers") or {}).get("default") or ""
        return Issuers(found, default if default in found else "")
    with reported(new, "config/ca"):
        private, public = (
            (old.json(f"config/ca_{name}_key") or {}).get("key") or (old.get(older) or b"").decode()
            for name, older in (("private", "config/ca_bundle"), ("public", "public_key"))
        )
        if private:
            only = Issuer(str(uuid.uuid4()), "", public, await run_in_thread(parse_private, private))
            return Issuers({only.id: only}, only.id)
    return Issuers()


def _role(stored: Mapping[str, Any]) -> dict[str, Any]:
    """The fields of a role. Raises InvalidRequest."""
    given = {name: stored[name] for name in RoleFields.specs if stored.get(name) not in (None, "")}
    given["not_before_duration"] = seconds(stored.get("not_before_duration"))
    if sizes := stored.get("allowed_user_key_types_lengths"):
        given["allowed_user_key_lengths"] = sizes
    return checked(RoleFields.load(given, {})[0])
