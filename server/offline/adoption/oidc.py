"""Migrates the identity token and OIDC provider configuration: keys, roles, clients, scopes and assignments."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from ....common.errors import InvalidRequest
from ....framework.adoption import epoch_seconds, seconds
from ....framework.settings import Settings
from ....framework.stored_record import tuples
from ....framework.toolkit.folder import Folder
from ....storage.transactions.prefix import PrefixView
from ....storage.transactions.store import Transaction
from ...identity.oidc import signing
from ...identity.oidc.clients import CONFIDENTIAL, PUBLIC
from ...identity.oidc.records import Assignment, Client, Config, Key, Provider, Role, Scope
from ...identity.oidc.routes import OidcRoutes
from ...identity.oidc.schedule import ROTATION_KIND
from ...mounts.route_groups import route_group
from .old_namespace import OldNamespace


class OidcMigrator:
    """Migrates the OIDC objects of a namespace. ``folder`` is the old identity mount's storage prefix."""

    def __init__(self, old: OldNamespace, folder: str) -> None:
        mount = old.tenant.router["identity/"]
        self._engine = route_group(mount.engine, OidcRoutes)
        self._prefix = mount.prefix
        self._old, self._folder = old, folder

    async def run(self) -> None:
        config = f"{self._folder}oidc_tokens/config"
        # The key ends in a slash, unless the data was once migrated to another storage backend.
        issuer = (self._old.json(f"{config}/") or self._old.json(config) or {}).get("issuer")
        if issuer:
            async with self._old.transaction() as txn:
                self._engine.oidc.settings.put(PrefixView(txn, self._prefix), "issuer", Config(issuer))
        for kind, folder, migrate in (
            ("key", "oidc_tokens/named_keys/", self._migrate_key),
            ("role", "oidc_tokens/roles/", self._migrate_role),
            ("assignment", "oidc_provider/assignment/", self._field_copier(self._engine.oidc.assignments, Assignment)),
            ("scope", "oidc_provider/scope/", self._field_copier(self._engine.oidc.scopes, Scope)),
            ("client", "oidc_provider/client/", self._migrate_client),
            ("provider", "oidc_provider/provider/", self._field_copier(self._engine.oidc.providers, Provider)),
        ):
            await self._old.migrate_each(self._folder + folder, f"identity/oidc/{kind}", migrate)

    async def _migrate_key(self, txn: Transaction, name: str, stored: Mapping[str, Any]) -> None:
        """Migrate a named key with its current, next and unexpired retired key pairs, and schedule its rotation."""
        algorithm = stored["signing_algorithm"]
        if algorithm not in signing.ALGORITHMS:
            raise InvalidRequest(f"unknown signing algorithm {algorithm}")
        verification_ttl = seconds(stored["verification_ttl"])
        pairs = [
            await asyncio.to_thread(signing.from_jwk, jwk) if (jwk := stored.get(field_name)) else None
            for field_name in ("signing_key", "next_signing_key")
        ]
        current, now = {pair.kid for pair in pairs if pair}, self._old.tenant.clock.time()
        retired = list[tuple[float, Mapping[str, str]]]()
        for ring_entry in stored.get("key_ring") or ():
            kid, expire_time = (
                ring_entry["key_id"],
                epoch_seconds(ring_entry.get("expire_at")) or now + verification_ttl,
            )
            jwk = self._old.json(f"{self._folder}oidc_tokens/public_keys/{kid}")
            if kid not in current and jwk is not None and expire_time > now:
                retired.append((expire_time, jwk))
        key = Key(
            algorithm=algorithm,
            rotation_period=seconds(stored["rotation_period"]),
            verification_ttl=verification_ttl,
            allowed_client_ids=tuple(stored.get("allowed_client_ids") or ()),
            next_rotation=epoch_seconds(stored["next_rotation"]) if pairs[0] else 0.0,
            signing=pairs[0],
            following=pairs[1],
            retired=tuple(retired),
        )
        self._engine.oidc.keys.put(PrefixView(txn, self._prefix), name, key)
        if key.next_rotation:
            self._old.tenant.expiry.add(txn, key.next_rotation, ROTATION_KIND, name)

    async def _migrate_role(self, txn: Transaction, name: str, stored: Mapping[str, Any]) -> None:
        """Store an identity token role of the old server, and record that it uses its signing key."""
        view = PrefixView(txn, self._prefix)
        role = Role(stored["key"], stored["client_id"], stored.get("template") or "", seconds(stored["token_ttl"]))
        self._engine.oidc.roles.put(view, name, role)
        self._engine.add_key_reference(view, role.key, "roles", name)

    async def _migrate_client(self, txn: Transaction, name: str, stored: Mapping[str, Any]) -> None:
        """Convert an OIDC client of the old server and store it, keeping its client ID and secret."""
        client = Client(
            client_id=stored["client_id"],
            client_secret=stored.get("client_secret") or "",
            key=stored["key"],
            redirect_uris=tuple(stored.get("redirect_uris") or ()),
            assignments=tuple(stored.get("assignments") or ()),
            client_type=PUBLIC if stored.get("type") else CONFIDENTIAL,
            id_token_ttl=seconds(stored["id_token_ttl"]),
            access_token_ttl=seconds(stored["access_token_ttl"]),
            authorization_code=bool(stored.get("authorization_code", True)),
            client_credentials=bool(stored.get("client_credentials")),
        )
        self._engine.add_client(PrefixView(txn, self._prefix), name, client)

    def _field_copier(
        self, folder: Folder[Any], record: type[Settings]
    ) -> Callable[[Transaction, str, Any], Awaitable[None]]:
        """Return a migration function for a record type whose fields have the same names on the old server."""

        async def migrate(txn: Transaction, name: str, stored: Mapping[str, Any]) -> None:
            values = {field_name: stored[field_name] for field_name in record.specs() if stored.get(field_name)}
            folder.put(PrefixView(txn, self._prefix), name, record(**tuples(values)))

        return migrate
