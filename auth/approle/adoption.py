"""Migrates AppRole roles, with their role IDs and secret IDs, from Vault and OpenBao.

The old server stores roles at ``role/<name>``, and secret IDs at ``secret_id/<hash of the role name>/<hash>``. Both
hashes are ``keyed_hash`` with the role's HMAC key.
"""

import hashlib
import uuid
from collections.abc import Mapping
from typing import Any

from ...framework.adoption import NewMount, OldMount, epoch_seconds, seconds, skip_on_error
from ..adoption import report_validation_errors, token_settings
from .roles import Role, Roles
from .secret_ids import SecretId, keyed_hash, secret_id_entries

_LOCAL_SECRET_ID_PREFIX = "secret_id_local/"


async def adopt(engine: Roles, old: OldMount, new: NewMount) -> None:
    """Migrate all roles and their secret IDs."""
    for key in old.keys("role/"):
        with skip_on_error(new, key):
            stored = old.json(key)
            role = _convert_role(key.removeprefix("role/"), stored)
            await report_validation_errors(new, key, role)
            await new.put(key, role.dump())
            await new.put(f"role-id/{engine.hash(role.role_id)}", role.name.encode())
            name = role.name if stored.get("lower_case_role_name") else _original_role_name(old, role)
            await _adopt_secret_ids(old, new, role, f"{stored.get('secret_id_prefix') or 'secret_id/'}", name)


async def _adopt_secret_ids(old: OldMount, new: NewMount, role: Role, prefix: str, name: str) -> None:
    """Migrate the secret IDs of a role, which the old server stores under ``prefix`` and the hash of ``name``."""
    prefix += f"{keyed_hash(role.hmac_key, name)}/"
    for key in old.keys(prefix):
        with skip_on_error(new, f"role/{role.name}/secret-id/{key.removeprefix(prefix)}"):
            secret_id = _convert_secret_id(old.json(key))
            for new_key, value in secret_id_entries(role, key.removeprefix(prefix), secret_id).items():
                await new.put(new_key, value)


def _convert_role(name: str, old: Mapping[str, Any]) -> Role:
    """Convert a role as the old server stored it, including its legacy CIDR fields. The role ID and HMAC key are kept,
    so existing credentials remain valid.
    """
    legacy_cidrs = old.get("bound_cidr_list") or ""  # A comma-separated string in old versions.
    cidrs = (
        old.get("secret_id_bound_cidrs") or old.get("bound_cidr_list_list") or [*filter(None, legacy_cidrs.split(","))]
    )
    return Role(
        name=name,
        role_id=old["role_id"],
        uid=uuid.uuid4().hex,
        settings=token_settings(old),
        bind_secret_id=old["bind_secret_id"],
        secret_id_bound_cidrs=tuple(cidrs) or None,
        secret_id_num_uses=old.get("secret_id_num_uses") or 0,
        secret_id_ttl=seconds(old.get("secret_id_ttl")),
        local_secret_ids=old.get("secret_id_prefix") == _LOCAL_SECRET_ID_PREFIX,
        hmac_key=old["hmac_key"],
    )


def _original_role_name(old: OldMount, role: Role) -> str:
    """Return the role name in the case it was created with. Old versions hashed this form."""
    salted = (old.get("salt") or b"") + role.role_id.encode()
    index = old.json(f"role_id/{hashlib.sha256(salted).hexdigest()}") or {}
    return str(index.get("name") or role.name)


def _convert_secret_id(old: Mapping[str, Any]) -> SecretId:
    """Convert the entry of a secret ID as the old server stored it. If both the current and the legacy use count are
    set, the lower one applies.
    """
    uses = [count for name in ("secret_id_num_uses", "SecretIDNumUses") if (count := old.get(name))]
    return SecretId(
        old["secret_id_accessor"],
        epoch_seconds(old["creation_time"]),
        epoch_seconds(old["last_updated_time"]),
        epoch_seconds(old["expiration_time"]),
        seconds(old.get("secret_id_ttl")),
        min(uses, default=0),
        old.get("metadata") or {},
        tuple(old.get("cidr_list") or ()),
        tuple(old.get("token_cidr_list") or ()),
    )
