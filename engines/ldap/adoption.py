"""Migrates the configuration, roles, passwords and library sets of Vault and OpenBao, without contacting LDAP.

The old server's write-ahead log (``wal/``) holds the passwords of interrupted rotations, which the directory may
already have.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import fields, replace
from typing import TYPE_CHECKING, Any

from ...framework.adoption import NewMount, OldMount, epoch_seconds, report_unknown, seconds, skip_on_error
from ...framework.storage import View
from .config import KEY, Config
from .library import LibrarySet
from .library_accounts import MIGRATED_CHECK_OUT_ID, LibraryAccount, account_key
from .managed import claim
from .roles import Role
from .static_accounts import StaticRole

if TYPE_CHECKING:
    from .ldap import Ldap

_RENAMED_FIELDS = {"ClientTLSCert": "client_tls_cert", "ClientTLSKey": "client_tls_key"}
_STATIC_ACCOUNT_FIELDS = {
    "dn", "last_password", "last_vault_rotation", "next_vault_rotation", "password", "rotation_period",
    "rotation_schedule", "rotation_window", "username",
}  # fmt: skip
_CREDENTIAL_TYPES = ("", "password", "phrase")  # Indexed by Vault's enum values.


async def adopt(engine: Ldap, old: OldMount, new: NewMount) -> None:
    """Migrate the configuration, dynamic roles, static roles and library sets from ``old`` to ``new``."""
    now = engine.clock.time()
    if stored := old.json("config"):
        with skip_on_error(new, "config"):
            config = _convert_config(stored)
            await asyncio.to_thread(config.check)  # reads certificates from files
            config = config.with_next_rotation(Config(), now)

            async def store_config(storage: View) -> None:
                engine.root.store_and_schedule(storage, KEY, None, config)

            await new.run(store_config)
    for key in old.keys("role/"):
        with skip_on_error(new, key):
            stored = old.json(key)
            report_unknown(new, key, stored, {*Role.specs(), "name"})
            role = _convert_role(stored)
            role.check()
            await new.put(key, role.dump())
    interrupted = _interrupted_rotations(old)
    for key in old.keys("static-role/"):
        name = key.removeprefix("static-role/")
        with skip_on_error(new, key):
            account = old.json(key)["static_account"]
            report_unknown(new, key, account, _STATIC_ACCOUNT_FIELDS)
            await _adopt_static_role(engine, new, name, account, interrupted.get(name))
    for key in old.keys("library/"):
        with skip_on_error(new, key):
            await _adopt_set(engine, old, new, key.removeprefix("library/"))


def _convert_config(stored: Mapping[str, Any]) -> Config:
    """Convert the configuration from Vault's storage format."""
    ldap = stored["LDAP"]
    field_names = {config_field.name for config_field in fields(Config)} - {"due", "rotated"}
    settings = {
        _RENAMED_FIELDS.get(name, name): value for name, value in (stored | ldap).items() if value not in (None, "")
    }
    settings = {name: value for name, value in settings.items() if name in field_names}
    for name in ("rotation_period", "rotation_window"):
        settings[name] = seconds(settings.get(name))
    settings["credential_type"] = _CREDENTIAL_TYPES[int(ldap.get("credential_type") or 0)] or "password"
    return Config(
        **settings, last_bindpass=ldap.get("last_bind_password") or "",
        rotated=epoch_seconds(ldap.get("last_bind_password_rotation")),
    )  # fmt: skip


def _convert_role(stored: Mapping[str, Any]) -> Role:
    """Convert a dynamic role from Vault's storage format."""
    string_fields = ("creation_ldif", "deletion_ldif", "rollback_ldif", "username_template", "password_policy")
    return Role(
        **{name: stored.get(name) or "" for name in string_fields},
        default_ttl=seconds(stored.get("default_ttl")), max_ttl=seconds(stored.get("max_ttl")),
    )  # fmt: skip


def _interrupted_rotations(old: OldMount) -> dict[str, Mapping[str, Any]]:
    """Return the write-ahead log entry of the last interrupted rotation of each static role, by role name."""
    entries = [old.json(key) or {} for key in old.keys("wal/")]
    entries.sort(key=lambda entry: entry.get("created_at") or 0)
    changes = [entry["data"] for entry in entries if entry.get("type") == "staticRotationKey"]
    return {change["role_name"]: change for change in changes if change.get("new_password")}


async def _adopt_static_role(
    engine: Ldap, new: NewMount, name: str, account: Mapping[str, Any], interrupted: Mapping[str, Any] | None
) -> None:
    """Store a static role and schedule its next rotation, which is due immediately if the last was interrupted."""
    now = engine.clock.time()
    role = StaticRole(
        username=account["username"],
        dn=account.get("dn") or "",
        password=account.get("password") or "",
        last_password=account.get("last_password") or "",
        rotated=epoch_seconds(account.get("last_vault_rotation")),
        rotation_period=seconds(account.get("rotation_period")),
        rotation_schedule=account.get("rotation_schedule") or "",
        rotation_window=seconds(account.get("rotation_window")),
    )
    role.check()
    needs_retry = interrupted is not None and epoch_seconds(interrupted.get("last_vault_rotation")) >= role.rotated
    role = replace(role, due=now if needs_retry else role.due_after(role.rotated or now))

    async def store_role(storage: View) -> None:
        engine.static.store_and_schedule(storage, name, None, role)
        if interrupted is not None and needs_retry:
            await engine.static.pending.add(storage, name, interrupted["new_password"])

    await new.run(store_role)


async def _adopt_set(engine: Ldap, old: OldMount, new: NewMount, name: str) -> None:
    """Migrate a library set and its accounts. Checked-out accounts stay checked out until their leases expire."""
    stored = old.json(f"library/{name}")
    report_unknown(new, f"library/{name}", stored, LibrarySet.specs())
    library_set = LibrarySet(
        service_account_names=tuple(stored["service_account_names"]),
        ttl=seconds(stored.get("ttl")),
        max_ttl=seconds(stored.get("max_ttl")),
        disable_check_in_enforcement=bool(stored.get("disable_check_in_enforcement")),
    )
    library_set.check()
    accounts = []
    for username in library_set.service_account_names:
        password, check_out = old.json(f"password/{username}") or "", old.json(f"checkout/{username}") or {}
        account = LibraryAccount(username=username, set_name=name, password=password, ready=bool(password))
        if check_out.get("is_available") is False:
            account = replace(
                account, check_out=MIGRATED_CHECK_OUT_ID, entity=check_out.get("borrower_entity_id") or ""
            )
        accounts.append(account if account.ready else replace(account, due=engine.clock.time()))

    async def store_set(storage: View) -> None:
        storage.put(f"library/{name}", library_set.dump())
        for account in accounts:
            engine.library_accounts.store_and_schedule(storage, account_key(account.username), None, account)
            claim(storage, account.username, f"library/{name}")

    await new.run(store_set)
