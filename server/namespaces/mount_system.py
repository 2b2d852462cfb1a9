"""Creates the engine of a mount, with the context and the services that limit what it can use."""

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import Any
from urllib.parse import quote

from ...common.errors import DamagedEntry, InvalidRequest, NotFound
from ...common.records import record_class
from ...framework import Context, Engine, Intent, Lease, Request, Response, View
from ...framework.external_keys import ExternalKey
from ...framework.messages import Client, WrapInfo
from ...framework.server_files import ServerFiles
from ...framework.storage import ReadView
from ...framework.stored_record import stored_fields
from ...storage.transactions.prefix import PrefixView
from ...storage.transactions.store import Transaction
from ...storage.transactions.transaction import on_commit
from ..access.leases.abandoned import abandon_credential
from ..access.leases.lease import EXTERNAL_TIMEOUT_SECONDS, LOCKDOWN_TIME_KEY
from ..access.policy.templating import render
from ..access.requests.request import CoreRequest
from ..access.tokens.entry import TokenEntry
from ..mounts import plugins
from ..mounts.mounts import Mount, MountEntry
from . import certificate_revocations, listener_names, scheduled_work
from .tenant import Tenant

EngineFactory = Callable[[Tenant, str, Context], Engine | None]
"""Creates an engine that is part of the server, given its type. Returns None for the type of a plugin."""


async def build_mount(create_engine: EngineFactory, tenant: Tenant, entry: MountEntry, view: ReadView) -> Mount:
    """Create the mount for an entry, with an engine that is not set up yet. Raises InvalidRequest."""
    prefix = tenant.namespace.prefix + entry.storage_prefix
    system = MountSystem(tenant, entry.point, prefix, entry.uuid)
    files_directory = tenant.current.config.namespace_files_directory if tenant.namespace.path else "/"
    context = Context(
        entry.point, entry.accessor, entry.uuid, entry.options or {}, tenant.clock, system, tenant.namespace.path,
        tenant.current.config.allows_server_credentials(tenant.namespace.path),
        ServerFiles(files_directory), tenant.active, tenant.store.problems,
    )  # fmt: skip
    if entry.registered:
        return await tenant.namespaces.plugins.mount(entry, context, prefix, view)
    type_ = entry.type.removeprefix("ns_")
    if (engine := create_engine(tenant, type_, context)) is not None:
        version = plugins.BUILTIN_VERSION
    else:
        kind = "auth" if entry.table == "auth" else "secret"
        factory, version = await asyncio.to_thread(_load_plugin, kind, type_)
        engine = factory(context)
    if engine.client_certificates:
        tenant.hooks.request_client_certificates()
    return Mount(entry, engine, prefix, version=version)


def _load_plugin(kind: str, name: str) -> tuple[Callable[[Context], Engine], str]:
    factory: Callable[[Context], Engine] = plugins.load(kind, name)
    point = plugins.find(kind, name)
    assert point is not None  # otherwise load would have failed
    return factory, plugins.version(point)


@record_class(frozen=True, slots=True)
class MountSystem:
    """The server's services for the engine of one mount. Implements the framework's ``System`` protocol."""

    _tenant: Tenant
    point: str
    prefix: str  # of the storage keys
    uuid: str

    def default_ttl(self) -> int:
        return self._tenant.routing.ttls(self.point)[0]

    def max_ttl(self) -> int:
        return self._tenant.routing.ttls(self.point)[1]

    def lease_ttl(self, lease: Lease, increment: int = 0) -> int:
        return self._tenant.leases.lifetime(self.point, lease, increment).ttl

    def keep_deleted_for(self) -> float:
        """Return the number of seconds for which deleted data is retained."""
        return self._tenant.current.config.retention_seconds

    async def require_free_space(self, size: int) -> None:
        await self._tenant.namespaces.disk_space.require(size)

    async def generate_password(self, policy: str) -> str:
        """Generate a password from the named password policy of this namespace. Raises InvalidRequest if the policy
        does not exist.
        """
        try:
            return await self._tenant.passwords.generate(self._tenant.store, policy)
        except NotFound:  # clients would only say that there is nothing at the path of the credentials
            raise InvalidRequest(f"password policy {policy!r} does not exist") from None

    async def follows_password_policy(self, policy: str, password: str) -> bool:
        return await self._tenant.passwords.allows(self._tenant.store, policy, password)

    async def last_lockdown(self) -> str:
        try:
            return (await self._tenant.store.get(LOCKDOWN_TIME_KEY) or b"").decode()
        except DamagedEntry:  # there has been one, and rotations must go on
            return "unknown"

    async def database_plugin(self, name: str, version: str, *, new: bool = False) -> Any:
        """Resolve a database plugin in the catalog for this namespace, or return None if the built-in one is used.
        ``new`` means that a connection is choosing its plugin now.
        """
        tenant = self._tenant
        return await tenant.namespaces.plugins.database(tenant.store, tenant.namespace.path, name, version, new=new)

    async def external_key(self, reference: str) -> ExternalKey:
        return await self._tenant.external_keys.open(self._tenant.store, self.point, reference)

    async def fill_template(self, template: str, client: Client | None, *, wildcards: bool = False) -> str | None:
        """Render an identity template for the client's entity. Return None if it cannot be resolved."""
        entity = client.entity_id if client else ""
        profile = await self._tenant.identity.profile(self._tenant.store, entity) if entity else None
        recorded = client.alias_metadata if isinstance(client, TokenEntry) else None
        return render(template, profile and profile.at_login(recorded), wildcards=wildcards)

    def cluster_id(self) -> str:
        return self._tenant.current.cluster["cluster_id"]

    def public_url(self) -> str:
        base = self._tenant.current.public_address.url
        return base and f"{base}/v1/{quote(self._tenant.namespace.path + self.point)}".rstrip("/")

    def signs_listener(self) -> bool:
        paths = {listener.tls_acme_ca_directory.strip("/") for listener in self._tenant.current.config.listeners}
        return not self._tenant.namespace.path and self.point.rstrip("/") in paths

    async def listener_names(self) -> set[str]:
        current = self._tenant.current
        configured = (name for listener in current.config.listeners for name in listener.tls_acme_domains)
        issued = await listener_names.issued_names(self._tenant.store, self._tenant.clock.time())
        return {*configured, *current.public_address.names, *issued}

    async def is_chain_revoked(self, certificates: Sequence[bytes]) -> bool:
        tenant, authorities = self._tenant, list[certificate_revocations.Authority]()
        for namespace in tenant.routing.tree.ancestors(tenant.namespace):
            router = (await tenant.open_tenant(namespace)).router
            authorities += await certificate_revocations.authorities_of(tenant.store, namespace, router, tenant.clock)
        return await certificate_revocations.is_chain_revoked(authorities, certificates, tenant.clock.time())

    def is_local(self) -> bool:
        mount = self._tenant.router.get(self.point)
        return mount is not None and mount.entry.local

    def allowed_headers(self) -> Collection[str]:
        """Return the headers that the engine may set in responses, from the mount's ``allowed_response_headers``."""
        mount = self._tenant.router.get(self.point)
        return (mount and mount.entry.config.allowed_response_headers) or ()

    async def entity(self, id: str) -> Mapping[str, Any] | None:
        """Return an entity with its aliases and groups as plain data, or None if it does not exist."""
        profile = await self._tenant.identity.profile(self._tenant.store, id)
        if profile is None:
            return None
        entity, types = profile.entity, {mount.entry.accessor: mount.entry.type for mount in self._tenant.router}
        aliases = [
            {**stored_fields(alias), "mount_type": types.get(alias.mount_accessor, "")} for alias in entity.aliases
        ]
        return {**stored_fields(entity), "aliases": aliases, "groups": [*map(stored_fields, profile.groups)]}

    async def wrap(self, data: Mapping[str, Any], ttl: int) -> WrapInfo:
        """Store ``data`` behind a response-wrapping token with the given TTL."""
        path = f"{self.point}wrapped"
        response = await self._tenant.store.run(
            lambda txn: self._tenant.wrapping.wrap(txn, Response(data=data), path, ttl, secrets.token_hex(16))
        )
        assert response.wrap_info is not None
        return response.wrap_info

    async def transact[T](self, work: Callable[[View], Awaitable[T]], *, settles: Intent | None = None) -> T:
        """Run ``work`` in a new transaction on the mount's storage, which also deletes the intent ``settles``."""

        async def run_work(txn: Transaction) -> T:
            result = await work(PrefixView(txn, self.prefix))
            if settles is not None:
                self._tenant.intents.settle(txn, settles)
            return result

        return await self._tenant.store.run(run_work)

    def schedule(self, storage: View, when: float, id: str) -> None:
        """Schedule the engine's job ``id`` for ``when`` (seconds since the epoch), in the transaction of
        ``storage``.
        """
        root_view, kind, entry_id = _root_view(storage), scheduled_work.KIND, scheduled_work.entry_id(self.uuid, id)
        if when > self._tenant.clock.time():
            self._tenant.expiry.add(root_view, scheduled_work.not_before(when), kind, entry_id)
            return
        self._tenant.expiry.add(root_view, when, kind, entry_id)
        on_commit(root_view, self._tenant.expiry.wake)

    def unschedule(self, storage: View, when: float, id: str) -> None:
        """Cancel the work that ``schedule`` registered with the same ``when`` and ``id``, by removing it from the
        expiry index.
        """
        # An engine calls this when it rotates or deletes a credential, which makes up for a missed rotation.
        self._tenant.store.problems.clear("rotation_missed", f"{self._tenant.namespace.path}{self.point}{id}")
        entry_id = scheduled_work.entry_id(self.uuid, id)
        self._tenant.expiry.remove(_root_view(storage), scheduled_work.not_before(when), scheduled_work.KIND, entry_id)

    def is_held(self) -> bool:
        return self._tenant.hooks.is_held()

    def uses(self, engine: Engine) -> bool:
        """Return whether ``engine`` still serves a mount, or the leases of a former one."""
        router = self._tenant.router
        return any(mount.engine is engine for mount in chain(router, router.former()))

    def notify(
        self,
        event_type: str,
        path: str,
        describe: Callable[[], Mapping[str, str]] = dict,
        *,
        storage: View | None = None,
    ) -> None:
        """Publish an event, after the commit of ``storage`` if it is given."""
        tenant, mount = self._tenant, self._tenant.router.get(self.point)
        if mount is None:  # it was removed in the meantime
            return
        publish = partial(tenant.namespaces.events.publish, tenant.namespace.path, mount, path, event_type, describe)
        if storage is None:
            publish()
        else:
            on_commit(_root_view(storage), publish)

    def count_client(self, storage: View, names: Iterable[str]) -> None:
        """Count a certificate with these names as a client, after the commit."""
        if (mount := self._tenant.router.get(self.point)) is not None:
            count = self._tenant.hooks.count_certificate_client
            on_commit(_root_view(storage), partial(count, self._tenant.namespace, mount.entry.accessor, tuple(names)))

    def user_created(self, storage: View, name: str) -> None:
        """Clear the failed logins that were counted for ``name`` before the user existed."""
        if (mount := self._tenant.router.get(self.point)) is not None:
            self._tenant.current.lockout.on_user_created(_root_view(storage), mount, name)

    async def revoke_other_sessions(self, req: Request, name: str) -> list[str]:
        """Revoke the sessions of the user with the alias ``name``, except the caller's, after a password change."""
        from ..identity.credentials.kinds import Event  # loaded on first use

        assert isinstance(req, CoreRequest)
        return await self._tenant.revoker.revoke_for_alias(req, Event.PASSWORD_CHANGED, name)

    async def revoke_refresh_tokens(self, req: Request, name: str) -> None:
        """Report that the user with the alias ``name`` got a different password."""
        from ..identity.credentials.kinds import Event  # loaded on first use

        if isinstance(req, CoreRequest):  # otherwise the server itself calls the engine, as during a migration
            await self._tenant.revoker.revoke_for_alias(req, Event.PASSWORD_OVERWRITTEN, name)

    async def account_deleted(self, req: Request, name: str, *, role_name: str = "") -> list[str]:
        if not isinstance(req, CoreRequest):  # the server itself calls the engine of a disabled mount
            return []
        return await self._tenant.deleted_accounts.revoke(req, name, role_name)

    async def report_unconfirmed(self, path: str, internal: Mapping[str, Any], reason: str) -> None:
        await abandon_credential(self._tenant.store, self._tenant.namespace, path, internal, reason)

    @contextlib.asynccontextmanager
    async def intend(self, kind: str, details: Mapping[str, Any]) -> AsyncIterator[Intent]:
        """Record an intent for external work that the block does under a timeout. Unless settled, it is recovered."""
        mount = self._tenant.router.get(self.point)
        if mount is None:
            raise InvalidRequest(f"the mount at {self.point} is out of service")
        ids: list[str] = []
        try:
            async with asyncio.timeout(EXTERNAL_TIMEOUT_SECONDS):
                yield await self._tenant.intents.record(mount, mount.point, kind, details, ids)
        finally:
            self._tenant.intents.release(mount, ids, failed=True)


def _root_view(storage: View) -> View:
    assert isinstance(storage, PrefixView)
    return storage.parent
