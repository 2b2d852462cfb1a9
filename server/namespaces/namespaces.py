"""The namespaces of an unsealed server: loading them, the routing of requests to them, and their deletion.

All namespaces share one store and one token store. Their records are always in memory. The mounts and policies of a
namespace are loaded on first use, so a thousand namespaces start as fast as one.
"""

import asyncio
import re
import secrets
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from ...common.clock import Clock
from ...common.errors import InvalidRequest, NotFound, Sealed, StorageDamaged, Unavailable
from ...framework import Context, Engine, View
from ...framework.concurrency import tasks
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.leniency import vault_would_reject
from ...framework.listing import list_recursive
from ...framework.metrics import Metrics
from ...framework.toolkit.intact_reads import IntactView
from ...storage.encryption.barrier import Barrier
from ...storage.transactions.store import MAX_ATTEMPTS, Store, Transaction
from ...storage.transactions.transaction import on_commit
from ..access.leases.abandoned import abandon_leftovers, report_abandoned
from ..access.leases.lease import namespace_id_of
from ..access.leases.revocations import schedule_token_lease_revocation
from ..access.requests.request import LogicalRequest
from ..access.tokens.entry import WRAPPING_POLICY, TokenEntry, random_id
from ..access.tokens.tokens import TokenStore
from ..access.wrapping.wrapping import CONTROL_POLICY, WRAPPING_TOKEN_PATHS
from ..identity.store.refresh_grants import revoke_session_grants
from ..mounts.layout import (
    NAMESPACES,
    NO_NAMESPACES,
    ROOT,
    TOKEN_SALT_KEY,
    Namespace,
    cubbyholes_prefix,
    path_conflict_key,
    stored_namespaces,
    token_cubbyhole_prefix,
    visited_namespaces_prefix,
)
from ..mounts.mounts import InFlightCounter
from . import deletions
from .mount_system import build_mount
from .reaper import Reaper
from .server import CurrentValues, IntentHolder, ServerHooks
from .shared import SharedServices
from .tenant import Tenant

_ID_LENGTH = 6
_SELF_TOKEN_PATHS = frozenset({"auth/token/lookup-self", "auth/token/renew-self", "auth/token/revoke-self"})
_LEASE_PATH = re.compile(r"sys/(?:leases/lookup|(?:leases/)?(?:renew|revoke)(?:/(?P<id>.+))?)")


class Namespaces(SharedServices):
    """All namespaces, with the tenants of those that are in use."""

    def __init__(
        self,
        barrier: Barrier,
        store: Store,
        *,
        active: bool,
        node_id: str,
        clock: Clock,
        metrics: Metrics,
        current: CurrentValues,
        hooks: ServerHooks,
        intent_holder: IntentHolder,
        create_engine: Callable[[Namespaces, Tenant, str, Context], Engine | None],
    ) -> None:
        super().__init__(
            barrier, store, active=active, node_id=node_id, clock=clock, metrics=metrics, current=current, hooks=hooks,
            intent_holder=intent_holder,
        )  # fmt: skip
        build = partial(build_mount, partial(create_engine, self))
        self._new_tenant: Callable[[Namespace], Tenant] = lambda namespace: Tenant(self, namespace, self.tenant, build)
        self.root: Tenant
        self.deletions.delete_grants = self._delete_grants
        self.on_close: list[Callable[[], Awaitable[None]]] = []
        self._open: dict[str, Tenant] = {}
        self._opening: dict[str, asyncio.Task[Tenant]] = {}
        self.in_progress = InFlightCounter()  # requests, by the id of their namespace; without those to the root
        self._initialized = False  # whether there is anything to close
        self.reaper = Reaper(store, clock, self.expiry_index, self.tree.live, self.tenant, hooks.is_held)
        self._revoker: asyncio.Task[None] | None = None
        self._indexer: asyncio.Task[None] | None = None
        self._deleter: asyncio.Task[None] | None = None
        self._deletions = tasks.Group()  # of namespaces

    async def open(self) -> None:
        """Open the root namespace. Raises Unavailable on a standby that has no data yet."""
        salt = await (self.store.run(self._ensure_salt) if self.active else self.store.get(TOKEN_SALT_KEY))
        if salt is None:
            raise Unavailable("this node does not have the cluster's data yet; try again")
        self.tokens = TokenStore(
            salt,
            self.barrier,
            self.clock,
            self.tree.live,
            self.leases,
            self.expiry_index,
            self.metrics,
            on_revoke=[
                lambda view, tokens, _: revoke_session_grants(view, tokens, self.clock),
                lambda view, tokens, is_expiry: schedule_token_lease_revocation(
                    view, tokens, is_expiry, self.expiry_index, self.clock.time()
                ),
                lambda view, tokens, _: self._clear_cubbyholes(view, tokens),
            ],
        )
        self.root = self._new_tenant(ROOT)
        self._initialized = True
        await self._load()
        await self.root.open()
        await self.tokens.trees.open(self.store)
        if not self.active:
            return
        with suppress(StorageDamaged):  # which is reported itself, and must not keep the server sealed
            await report_abandoned(self.store)
        self.reaper.task = tasks.essential(asyncio.create_task(self.reaper.run(), name="expiry"))
        self._revoker = asyncio.create_task(self.tokens.trees.work(self.store), name="revoke token trees")
        self._indexer = asyncio.create_task(self.tokens.by_entity.work(self.store), name="index tokens")
        self._deleter = asyncio.create_task(self.deletions.work(), name="delete data")
        for namespace in [namespace for namespace in self.tree if namespace.tainted]:
            self._begin_deletion(namespace)

    async def close(self, reason: type[Unavailable] = Sealed) -> None:
        """Stop all work. Requests in progress can no longer commit, and get ``reason`` as an exception."""
        self.events.close_subscriptions()
        for end in self.on_close:
            await end()
        await tasks.cancel_and_wait(
            self.reaper.task, self._revoker, self._indexer, self._deleter, *self._deletions, *self._opening.values()
        )
        if self._initialized:
            self.tokens.close(reason)
            for tenant in reversed(self.tenants()):
                await tenant.close()
            await self.plugins.close()
        self.store.close(reason)

    async def _ensure_salt(self, txn: Transaction) -> bytes:
        salt = await txn.get(TOKEN_SALT_KEY)
        if salt is None:
            salt = secrets.token_bytes(32)
            txn.put(TOKEN_SALT_KEY, salt)
            txn.put(NO_NAMESPACES, b"")
        return salt

    async def _load(self) -> list[Namespace]:
        """Load the stored namespaces into memory, and return them.

        A namespace with a damaged record is skipped. So are its descendants, which its lock and its MFA enforcements
        would no longer restrict.
        """
        view = IntactView(self.store)
        namespaces = await stored_namespaces(view)
        self.tree.incomplete = bool(view.skipped)
        if self.tree.incomplete:
            reachable = {""}
            for namespace in sorted(namespaces, key=lambda namespace: namespace.path):
                if namespace.parent in reachable:
                    reachable.add(namespace.path)
            namespaces = [namespace for namespace in namespaces if namespace.path in reachable]
        if namespaces or self.tree.incomplete or await view.get(NO_NAMESPACES) is None:
            self.tree.unused = False
        for namespace in namespaces:
            self.tree.register(namespace)
        return namespaces

    async def sync_from_store(self, keys: Collection[str]) -> None:
        """Update the list of namespaces after the records at ``keys`` have changed, on a standby."""
        changed = await stored_namespaces(IntactView(self.store), [key.removeprefix(NAMESPACES) for key in keys])
        if not self.tree.incomplete and sum(not namespace.tainted for namespace in changed) == len(keys):
            self.tree.unused = False
            for namespace in changed:  # none is deleted or damaged, so the others are not affected
                self.tree.register(namespace)
            return
        stored = {other.id for other in await self._load()}
        for namespace in [other for other in self.tree if other.id not in stored]:
            self.tree.unregister(namespace)
        for tenant in [self._open.pop(id_) for id_ in list(self._open) if id_ not in self.tree.live]:
            self.root.start_task(self._retire(tenant), f"close namespace {tenant.namespace.path}")

    async def sync_mounts(self, id_: str, keys: Collection[str]) -> None:
        """Update the mounts of a namespace in use after the entries at ``keys`` have changed, on a standby."""
        if id_ != ROOT.id and id_ in self._opening:
            await asyncio.wait([self._opening[id_]])
        if (tenant := self.root if id_ == ROOT.id else self._open.get(id_)) is not None:
            await tenant.mounts.sync_from_store(keys)

    # Requests

    async def select(self, request: LogicalRequest) -> tuple[Tenant, LogicalRequest]:
        """Resolve a request's namespace from its header and path prefix, or from the token or lease that it is about.

        Returns the tenant, and the request with a path relative to it. Raises NotFound or Unavailable.
        """
        namespace, path = self.tree.of_request(request.namespace, request.path)
        # Vault's community edition ignores the header, but takes a namespace in the path for a missing mount.
        is_in_path = namespace is not ROOT and path != request.path
        vault_would_reject("the community edition has no namespaces", when=is_in_path)
        if request.token and (path in WRAPPING_TOKEN_PATHS or path in _SELF_TOKEN_PATHS):
            # These requests work for any wrapping token or own token, without knowing its namespace.
            token = await self.tokens.lookup(self.store, request.token)
            if token is not None and (
                path in _SELF_TOKEN_PATHS or token.policies in ((WRAPPING_POLICY,), (CONTROL_POLICY,))
            ):
                namespace = self.tree.of_token(token)
        if lease_route := _LEASE_PATH.fullmatch(path):
            # The request moves to the lease's namespace before it is authorized, so that it needs permissions there.
            lease_id = lease_route["id"] or request.data.get("lease_id")
            owner = self.tree.live.get(namespace_id_of(lease_id)) if isinstance(lease_id, str) else None
            if owner is not None and namespace.contains(owner):
                self.tree.check_lock(namespace, path)
                if self.tree.locked_ancestor(owner):  # The usual error has a path that the caller may not know.
                    raise Unavailable("API access to the namespace of this lease has been locked by an administrator")
                namespace = owner
        if namespace is not ROOT:  # which cannot be locked
            self.tree.check_lock(namespace, path)
        if (namespace.path, path) != (request.namespace, request.path):
            request = replace(request, namespace=namespace.path, path=path)
        return await self.tenant(namespace), request

    async def tenant(self, namespace: Namespace) -> Tenant:
        """Return the tenant of a namespace, loading it on first use. Raises NotFound."""
        if namespace.id == ROOT.id:
            return self.root
        opened = self._open.get(namespace.id)
        if opened is not None:
            return opened
        task = self._opening.get(namespace.id)
        if task is None:
            task = self._opening[namespace.id] = asyncio.create_task(self._build(namespace), name="open namespace")
            task.add_done_callback(lambda _: self._opening.pop(namespace.id, None))
        return await tasks.shield(task)

    async def _delete_grants(self, deletion: deletions.Deletion) -> None:
        """Delete the grants in a purged mount. Those of a deleted namespace go with its other data."""
        for namespace in (ROOT, *self.tree.live.values()):
            if deletion.folder.startswith(namespace.prefix):
                identity = (await self.tenant(namespace)).identity
                await identity.entities.delete_grants(identity.area, deletion.id)
                await identity.groups.delete_grants(identity.area, deletion.id)

    def tenants(self) -> list[Tenant]:
        """Return the tenants of the root namespace and of all namespaces used since the unseal."""
        return [self.root, *self._open.values()]

    async def _build(self, namespace: Namespace) -> Tenant:
        """Create, open and cache the tenant of a namespace. Raises NotFound if it has been deleted."""
        if namespace.id not in self.tree.live:
            raise NotFound("namespace not found")
        tenant = self._new_tenant(namespace)
        try:
            await tenant.open()
            if namespace.id not in self.tree.live:  # deleted in the meantime
                raise NotFound("namespace not found")
        except BaseException:  # also if the server is being sealed
            await tenant.close()
            raise
        self._open[namespace.id] = tenant
        return tenant

    # Changes

    async def create(self, view: View, parent: Tenant, name: str, metadata: dict[str, str],
                     uuid: str, id_: str = "") -> Namespace:  # fmt: skip
        """Create a namespace, or return the one that a concurrent request has just created.

        ``id_`` defaults to a new random ID. Raises InvalidRequest if the name conflicts with a mount.
        """
        path = f"{parent.namespace.path}{name}/"
        self.tree.unused = False  # before the commit, after which requests can name it
        view.delete(NO_NAMESPACES)
        if (existing := await self.tree.find_conflict(view, parent.namespace, f"{name}/")) is not None:
            return existing
        if (mount := await parent.mounts.find_conflict(view, f"{name}/")) is not None:
            raise InvalidRequest(f"new namespace conflicts with existing mount: {mount.point}")
        view.delete(path_conflict_key(parent.namespace, f"{name}/"))
        taken = {other.id.lower() for other in (await self.tree.pending(view)).values()}
        taken.update(map(str.lower, await view.list(deletions.FOLDER)))
        while not id_ or id_.lower() in taken or self.tree.has_id(id_):
            id_ = random_id(_ID_LENGTH)
        namespace = Namespace(id_, path, uuid, metadata)
        if parent.namespace is not ROOT:  # this write causes a conflict with the parent's deletion
            await self.tree.update(view, parent.namespace)
        view.put(namespace.key, namespace.dump(), new=True)
        await self._new_tenant(namespace).ensure_defaults(view)
        on_commit(view, lambda: self.tree.register(namespace))
        return namespace

    async def delete(self, view: View, namespace: Namespace) -> None:
        """Disable a namespace when the transaction commits, and delete its data in the background. If that fails, it is
        tried again when the namespace is deleted again, and after the next unseal. Raises InvalidRequest."""
        if namespace.tainted:
            self._begin_deletion(namespace)
            return
        if self.hooks.is_held():
            await (await self.tenant(namespace)).revocations.check_hold_for_all_leases()
        tainted = await self.tree.update(view, namespace, tainted=True)  # first, to conflict with any later child
        pending = await self.tree.pending(view)
        if any(map(namespace.contains, pending.values())) or self.tree.children(namespace, deep=True):
            raise InvalidRequest("unable to delete namespace containing child namespaces")
        await self.current.quotas.delete_for_namespace(view, namespace.path)
        on_commit(view, lambda: self._begin_deletion(tainted))

    def _begin_deletion(self, namespace: Namespace) -> None:
        """Start deleting a namespace in a background task, unless one is already running for it."""
        name = f"delete namespace {namespace.path}"
        if any(task.get_name() == name for task in self._deletions):
            return
        self._deletions.spawn(self._delete(namespace), name)

    async def _delete(self, namespace: Namespace) -> None:
        """Revoke the leases of a tainted namespace, close it, and delete its data."""
        problems = self.store.problems
        failure = f"deleting namespace {namespace.path} failed; it will be retried after the next unseal"
        with problems.job("cleanup", namespace.path).attempt(failure):
            await asyncio.gather(*filter(None, [self._opening.get(namespace.id)]), return_exceptions=True)
            opened = self._open.pop(namespace.id, None)
            tenant = opened or self._new_tenant(namespace)
            try:
                await (tenant.open() if opened is None else self.in_progress.wait_until_idle(namespace.id))
                # Its tokens are already rejected, and are deleted with the rest of its data.
                await tenant.revocations.revoke_or_abandon("", "its namespace was deleted")
                for mount in tenant.router:
                    await tenant.mounts.retire_plugin(mount, "its namespace was deleted")
                await tenant.intents.discard_for_mount()
                await abandon_leftovers(self.store, namespace, "", "their namespace was deleted")
            finally:  # also if the server is being sealed
                await tenant.close()
            self.leases.pop(namespace.prefix, None)
            self.expiry_index.invalidate(namespace.prefix)
            self.mfa.evict(namespace)
            self.current.lockout.drop_namespace(tenant.lockout_site)
            await self.hooks.delete_webhooks(namespace)
            await self.store.run(self._remove, MAX_ATTEMPTS, namespace)
            await self.deletions.begin(namespace.id)
            problems.clear_under(namespace.path)
            problems.clear_under(namespace.prefix)

    async def _remove(self, txn: Transaction, namespace: Namespace) -> None:
        """Delete a namespace's record, and schedule the deletion of its data."""
        txn.delete(namespace.key)
        self.tokens.disabled.drop_namespace(txn, namespace)
        # those of disabled mounts, whose data is under the namespace's prefix
        for deletion in await self.deletions.all(txn):
            if deletion.folder.startswith(namespace.prefix):
                self.deletions.delete(txn, deletion.id)
        self.deletions.add(txn, namespace.id, namespace.prefix, namespace.path, "namespace")
        txn.on_commit(lambda: self.tree.unregister(namespace))

    async def _retire(self, tenant: Tenant) -> None:
        """Close a namespace that the active node has deleted, after its last request."""
        try:
            await self.in_progress.wait_until_idle(tenant.namespace.id)
        finally:
            await tenant.close()

    async def _clear_cubbyholes(self, view: View, tokens: Sequence[TokenEntry]) -> None:
        """Delete the cubbyholes of revoked tokens in all namespaces."""
        folders = [token_cubbyhole_prefix(token.key) for token in tokens]
        if self.tree:
            for token in tokens:
                visited = visited_namespaces_prefix(token.key)
                ids = await view.list(visited)
                folders += [
                    visited,
                    *(f"{cubbyholes_prefix(self.tree.live[id_])}{token.key}/" for id_ in ids if id_ in self.tree.live),
                ]
        keys, yielder = list[str](), CooperativeYield()
        for folder in folders:
            keys += await list_recursive(view, folder, 0)
            await yielder.maybe_yield()
        for key in keys:
            view.delete(key)
