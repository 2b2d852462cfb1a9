"""Migrates the configuration, roles and leases from Vault, without calling Azure."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from ...framework.adoption import NewMount, OldMount, epoch_seconds, report_unknown, seconds, skip_on_error
from ...framework.storage import View
from ...framework.stored_record import tuples
from ..stored_roles import ROLE_PREFIX
from .config import Config, ConfigRoutes
from .role import Role
from .static_role import StaticRole, StaticSecret

_DURATION_FIELDS = (
    "explicit_max_ttl", "identity_token_ttl", "max_ttl", "root_password_ttl", "rotation_period", "rotation_window",
    "ttl",
)  # fmt: skip
_KNOWN_ROLE_FIELDS = {
    *Role.specs(), "application_id", "credential_type", "group_membership_ids", "managed_application_object_id",
    "role_assignment_ids", "sp_object_id",
}  # fmt: skip
_KNOWN_STATIC_ROLE_FIELDS = {"application_object_id", "metadata", "ttl"}


async def adopt(engine: ConfigRoutes, old: OldMount, new: NewMount) -> None:
    """Migrate the data of an ``azure`` mount from ``old`` to ``new``, and report what cannot be migrated."""
    with skip_on_error(new, "config"):
        stored = old.json("config")
        if stored is not None:
            config = _convert_config(stored).with_next_rotation(Config(), engine.clock.time())
            await new.run(partial(_store_config, engine=engine, config=config))
            config.check()
    for key in old.keys("roles/"):
        with skip_on_error(new, key):
            stored = old.json(key)
            report_unknown(new, key, stored, _KNOWN_ROLE_FIELDS)
            role = _convert_role(stored)
            await new.put(ROLE_PREFIX + key.removeprefix("roles/"), role.dump())
            role.check()
    for key in old.keys("static-roles/"):
        with skip_on_error(new, key):
            name = key.removeprefix("static-roles/")
            stored = old.json(key)
            report_unknown(new, key, stored, _KNOWN_STATIC_ROLE_FIELDS)
            static = _convert_static_role(stored, old.json(f"static-creds/{name}") or {})
            await new.put(key, static.dump())
            static.check()


async def _store_config(view: View, engine: ConfigRoutes, config: Config) -> None:
    engine.store_config(view, Config(), config)


def adopted_lease(secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
    """Convert a Vault lease to a lease kind and its internal data. See ``Engine.adopted_lease``."""
    if secret_type not in ("service_principal", "static_service_principal"):
        return None
    common = {
        "application": internal["app_object_id"], "role": internal["role"],
        "ends": epoch_seconds(internal.get("key_end_date")),
    }  # fmt: skip
    if secret_type == "static_service_principal":
        return "secret", {**common, "key_id": internal["key_id"]}
    return "service_principal", {**common, **_principal_fields(internal)}


def _principal_fields(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Extract the service principal's object ID, its role assignment IDs and ``permanently_delete`` from a Vault
    record, under this server's field names.
    """
    return {
        "principal": stored.get("sp_object_id") or "",
        "assignments": stored.get("role_assignment_ids") or (),
        "permanently_delete": bool(stored.get("permanently_delete")),
    }


def _convert_config(stored: Mapping[str, Any]) -> Config:
    """Convert Vault's configuration. After an interrupted rotation, use the new secret, since the old one may be
    deleted.
    """
    fields = {name: stored[name] for name in Config.specs() if stored.get(name)}
    fields |= {name: seconds(fields[name]) for name in _DURATION_FIELDS if name in fields}
    if new := stored.get("new_client_secret"):
        fields |= {"client_secret": new, "client_secret_key_id": stored.get("new_client_secret_key_id") or ""}
    else:
        fields["client_secret_key_id"] = stored.get("client_secret_key_id") or ""
        fields["client_secret_ends"] = epoch_seconds(stored.get("root_password_expiration_date"))
    return Config(**fields)


def _convert_role(stored: Mapping[str, Any]) -> Role:
    """Convert a Vault role. With ``persist_app``, Vault stores the managed application's ID twice, and only one is
    kept.
    """
    fields = {name: stored[name] for name in Role.specs() if stored.get(name)}
    fields |= {name: seconds(fields[name]) for name in _DURATION_FIELDS if name in fields}
    role = Role(**tuples(fields), client_id=stored.get("application_id") or "")
    if application := stored.get("managed_application_object_id"):
        persistent = {"name": application, "application": application, **_principal_fields(stored)}
        return replace(role, application_object_id="", persistent=persistent)
    return role


def _convert_static_role(stored: Mapping[str, Any], secret: Mapping[str, Any]) -> StaticRole:
    """Convert a Vault static role. As in Vault, its secret is rotated only on request."""
    application = stored["application_object_id"]
    current: StaticSecret = {
        "application": application, "key_id": secret.get("secret_id"), "text": secret.get("client_secret"),
        "starts": 0.0, "ends": epoch_seconds(secret.get("expiration")),
    }  # fmt: skip
    return StaticRole(
        application_object_id=application,
        rotation_period=seconds(stored.get("ttl")),
        metadata=stored.get("metadata") or {},
        seamless_rotation=False,
        client_id=secret.get("client_id") or "",
        secrets=(current,) if secret else (),
    )
