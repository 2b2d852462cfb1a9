"""Migrates the connections, roles and passwords of a Vault or OpenBao mount, without contacting the databases.

The old server does not store when the next rotations are due, so that is computed from the last ones. Its write-ahead
log (``wal/``) holds the passwords of interrupted rotations, which a database may already have.
"""

from base64 import b64decode
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import orjson

from ...common.clock import parse_rfc3339
from ...framework.adoption import NewMount, OldMount, report_unknown, seconds, skip_on_error
from ...framework.storage import View
from .connection import Connection, merge_details
from .credential_types import CREDENTIAL_TYPES, check_config
from .roles import Role
from .static_roles import StaticRole

if TYPE_CHECKING:
    from .database import Database


_CONNECTION_FIELDS = {
    *Connection.specs(), "connection_details", "root_credentials_rotate_statements", "rotation_policy",
    "verify_connection",
}  # fmt: skip


async def adopt(engine: Database, old: OldMount, new: NewMount) -> None:
    """Migrate the connections, roles, static roles and pending root passwords from ``old`` to ``new``."""
    for key in old.keys("config/"):
        with skip_on_error(new, key):
            stored = old.json(key)
            report_unknown(new, key, stored, _CONNECTION_FIELDS)
            connection = _convert_connection(stored).with_next_rotation(Connection(), engine.clock.time())

            async def store_connection(storage: View, key: str = key, connection: Connection = connection) -> None:
                engine.root.store_and_schedule(storage, key.removeprefix("config/"), Connection(), connection)

            await new.run(store_connection)
            test_connection = connection.with_user("user", "password") if connection.self_managed else connection
            # An error is reported, but the connection is still migrated.
            server = await engine.open_plugin(test_connection)
            await server.close()
    for key in old.keys("role/"):
        name = key.removeprefix("role/")
        with skip_on_error(new, f"roles/{name}"):
            await new.put(key, orjson.dumps(await _convert_role(old.json(key))))
    interrupted = _interrupted_rotations(old, new)
    for key in old.keys("static-role/"):
        name = key.removeprefix("static-role/")
        with skip_on_error(new, f"static-roles/{name}"):
            role = await _convert_static_role(old.json(key))
            await _adopt_static_role(engine, new, name, role, interrupted.get(name))
    for wal_entry in _wal_entries(old, "rotateRootWALKey"):

        async def store_pending(storage: View, wal_entry: Mapping[str, Any] = wal_entry) -> None:
            await engine.root.pending.add(storage, wal_entry["ConnectionName"], wal_entry["NewPassword"])

        if wal_entry.get("NewPassword"):
            await new.run(store_pending)


def _convert_connection(stored: Mapping[str, Any]) -> Connection:
    """Convert a connection from Vault's storage format."""
    return Connection(
        plugin_name=stored["plugin_name"],
        plugin_version=stored.get("plugin_version") or "",
        allowed_roles=tuple(stored.get("allowed_roles") or ()),
        root_rotation_statements=tuple(stored.get("root_credentials_rotate_statements") or ()),
        password_policy=stored.get("password_policy") or "",
        details=merge_details({}, stored.get("connection_details") or {}),
        verify_connection=stored.get("verify_connection", True),
        skip_static_role_import_rotation=bool(stored.get("skip_static_role_import_rotation")),
        rotation_period=seconds(stored.get("rotation_period")),
        rotation_schedule=stored.get("rotation_schedule") or "",
        rotation_window=seconds(stored.get("rotation_window")),
        disable_automated_rotation=bool(stored.get("disable_automated_rotation")),
    )


async def _convert_role(stored: Mapping[str, Any]) -> Role:
    """Convert a dynamic role from Vault's storage format. Raises InvalidRequest if it is invalid."""
    kind, config = await _convert_credential_config(stored)
    return Role(
        db_name=stored["db_name"],
        credential_type=kind,
        credential_config=config,
        creation_statements=_statements(stored, "creation"),
        revocation_statements=_statements(stored, "revocation"),
        rollback_statements=_statements(stored, "rollback"),
        renew_statements=_statements(stored, "renewal"),
        default_ttl=seconds(stored.get("default_ttl")),
        max_ttl=seconds(stored.get("max_ttl")),
    )


async def _convert_static_role(stored: Mapping[str, Any]) -> StaticRole:
    """Convert a static role from Vault's storage format. Raises InvalidRequest if it is invalid."""
    kind, config = await _convert_credential_config(stored)
    account = stored["static_account"]
    schedule = account.get("rotation_schedule") or ""
    return StaticRole(
        db_name=stored["db_name"],
        username=account["username"],
        credential_type=kind,
        credential_config=config,
        rotation_statements=_statements(stored, "rotation"),
        password=account.get("password") or b64decode(account.get("private_key") or b"").decode(),
        rotated=max(parse_rfc3339(account["last_vault_rotation"]), 0.0),
        rotation_period=0 if schedule else seconds(account.get("rotation_period")),
        rotation_schedule=schedule,
        rotation_window=seconds(account.get("rotation_window")) if schedule else 0,
    )


async def _convert_credential_config(stored: Mapping[str, Any]) -> tuple[str, dict[str, Any]]:
    """Return the credential type and ``credential_config`` of a Vault role. Raises InvalidRequest if invalid."""
    kind = CREDENTIAL_TYPES[stored.get("credential_type") or 0]
    config = {name: str(value) for name, value in (stored.get("credential_config") or {}).items()}
    return kind, await check_config(kind, config)


def _statements(stored: Mapping[str, Any], name: str) -> tuple[str, ...]:
    """Return one kind of statements of a Vault role, such as "creation" or "revocation"."""
    return tuple((stored.get("statements") or {}).get(name) or ())


def _wal_entries(old: OldMount, kind: str) -> list[Mapping[str, Any]]:
    """Return the data of the write-ahead log entries of type ``kind``, oldest first."""
    entries = [old.json(key) or {} for key in old.keys("wal/")]
    entries.sort(key=lambda entry: entry.get("created_at") or 0)
    return [entry["data"] for entry in entries if entry.get("type") == kind]


def _interrupted_rotations(old: OldMount, new: NewMount) -> dict[str, tuple[float, str]]:
    """Return the interrupted static role rotations, as role name to (time of the previous rotation, new secret)."""
    rotations = {}
    for wal_entry in _wal_entries(old, "staticRotationKey"):
        name = wal_entry["role_name"]
        with skip_on_error(new, f"static-roles/{name}"):
            secret = wal_entry.get("new_password") or b64decode(wal_entry.get("new_private_key") or b"").decode()
            rotations[name] = parse_rfc3339(wal_entry["last_vault_rotation"]), secret
    return rotations


async def _adopt_static_role(
    engine: Database, new: NewMount, name: str, role: StaticRole, interrupted: tuple[float, str] | None
) -> None:
    """Store a static role and schedule its next rotation, which is due immediately if the last was interrupted."""
    needs_retry = interrupted is not None and interrupted[0] > 0 and interrupted[0] >= role.rotated
    role = replace(role, due=engine.clock.time() if needs_retry else role.due_after(role.rotated))

    async def store_role(storage: View) -> None:
        engine.static.store_and_schedule(storage, name, None, role)
        if interrupted is not None and needs_retry:
            await engine.static.pending.add(storage, name, interrupted[1])

    await new.run(store_role)
