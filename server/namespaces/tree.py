"""The tree of namespaces, which is always in memory, and the components that all namespaces share."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, Protocol, Self, TypeVar

from ...framework import View
from ...framework.clock import Clock
from ...framework.errors import InvalidRequest, NotFound, PermissionDenied, Unavailable
from ...framework.metrics import Metrics
from ...storage.barrier import Barrier
from ...storage.store import Store
from ...storage.transaction import on_commit
from ..access.expiry.expiry_index import ExpiryIndex
from ..access.expiry.lease_index import LeaseIndexes
from ..access.leases.leases import LEASE_KIND
from ..access.requests.quotas import LeaseCount
from ..access.requests.request import LogicalRequest
from ..access.tokens.tokens import EXPIRY_KIND, TokenEntry, TokenStore
from ..identity.mfa.enforcer import MfaEnforcer
from ..mounts.layout import (
    ROOT,
    Namespace,
    stored_namespaces,
)
from .deletions import Deletions
from .events import Events
from .registered_plugins import RegisteredPlugins
from .server import CurrentValues, IntentHolder, ServerHooks

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ..access.requests.request import Scope
    from ..identity.mfa.login import LoginMfa

    _Scope_co = TypeVar("_Scope_co", bound=Scope, covariant=True)

    class NamespaceLookup(Protocol[_Scope_co]):
        """Finds namespaces, and returns their tenants as the caller's own scope. See ``NamespaceTree``."""

        live: dict[str, Namespace]

        def by_path(self, path: str) -> Namespace | None: ...
        def ancestors(self, namespace: Namespace) -> list[Namespace]: ...
        def children(self, namespace: Namespace, *, deep: bool = False) -> list[Namespace]: ...
        def of_token(self, token: TokenEntry) -> Namespace: ...
        def find(self, header: str, path: str) -> tuple[Namespace, str]: ...
        def check_lock(self, namespace: Namespace, path: str = "") -> None: ...
        async def stored(self, view: View, namespace: Namespace) -> Namespace: ...
        async def tenant(self, namespace: Namespace) -> _Scope_co: ...
        def tenants(self) -> Sequence[_Scope_co]: ...

    class TreeScope(Scope, Protocol):
        """For using other namespaces in the same way as that of the request."""

        @property
        def namespaces(self) -> NamespaceLookup[Self]: ...


_NAMESPACES_API_PREFIX = "sys/namespaces/"
_UNLOCK_API_PREFIX = "sys/namespaces/api-lock/unlock/"


class NamespaceTree:
    """``live`` has the namespaces that are not being deleted, by id, without the root."""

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
    ) -> None:
        """``active`` is whether this is the active node. Otherwise it is a standby."""
        self.clock = clock
        self.metrics = metrics
        self.current = current
        self.hooks = hooks
        self.intent_holder = intent_holder
        self.in_service = False
        """Whether the server routes requests here. False while this is loading, and once it is sealed or replaced."""
        self.barrier: Barrier = barrier
        self.store: Store = store
        self.active = active
        self.live: dict[str, Namespace] = {}
        self.leases = LeaseIndexes(store)
        self.expiry_index = ExpiryIndex(clock)
        self.tokens: TokenStore
        self.mfa = MfaEnforcer(self.ancestors, store)
        self.events = Events(clock, node_id)
        self._by_path: dict[str, Namespace] = {}
        self.unused = True
        """Whether no namespace has ever been created. Unlike ``_by_path``, this includes those that were deleted."""
        self.incomplete = False
        """Whether namespaces are missing from ``live`` because their records are damaged."""
        self.deletions = Deletions(store, clock)
        self.plugins = RegisteredPlugins(current.config)

    @cached_property
    def mfa_logins(self) -> LoginMfa:
        """The manager of logins that await MFA validation, imported on first use."""
        from ..identity.mfa.login import LoginMfa

        return LoginMfa(self.mfa, self.clock)

    # Lookups

    def __bool__(self) -> bool:
        """Return whether there are namespaces other than the root."""
        return bool(self._by_path)

    def by_path(self, path: str) -> Namespace | None:
        """Return the namespace with this path (ending in ``/``, empty for the root), even if it is being deleted."""
        return self._by_path.get(path) if path else ROOT

    def ancestors(self, namespace: Namespace) -> list[Namespace]:
        """Return the namespace and its ancestors, ending with the root, even if a repair has renamed one in between."""
        chain, path = [namespace], namespace.path
        while path:
            path = path[: path.rfind("/", 0, -1) + 1]
            if (ancestor := self.by_path(path)) is not None:
                chain.append(ancestor)
        return chain

    def children(self, namespace: Namespace, *, deep: bool = False) -> list[Namespace]:
        """Return the direct children of a namespace, or with ``deep`` all descendants, sorted by path."""
        others = [self._by_path[path] for path in sorted(self._by_path) if path != namespace.path]
        return [other for other in others if (namespace.contains(other) if deep else other.parent == namespace.path)]

    async def find_conflict(self, view: View, namespace: Namespace, point: str) -> Namespace | None:
        """Return the child namespace that would shadow a mount at ``point`` in ``namespace``, if any.

        This reads the list in the caller's transaction, so that one of two conflicting requests is retried.
        """
        path = f"{namespace.path}{point.partition('/')[0]}/"
        return self._by_path.get(path) or (await self._pending_namespaces(view)).get(path)

    async def _pending_namespaces(self, view: View) -> dict[str, Namespace]:
        """Return the namespaces, by path, from commits that are visible to the transaction but not yet durable."""
        loaded_ids = {namespace.id for namespace in self._by_path.values()}
        return {namespace.path: namespace for namespace in await stored_namespaces(view, loaded_ids)}

    def of_token(self, token: TokenEntry) -> Namespace:
        """Return the namespace of a token. Raises PermissionDenied if it no longer exists."""
        namespace = self.live.get(token.namespace) if token.namespace else ROOT
        if namespace is None:
            raise PermissionDenied
        return namespace

    def lease_count(self, quota: LeaseCount) -> int:
        """Return the in-memory count of leases and tokens to which a quota applies, in the namespaces in use."""
        namespace = self.by_path(quota.namespace)
        if namespace is None:
            return 0
        index = self.leases[namespace.prefix]
        if quota.is_watched:
            return index.watched_count(quota)
        if quota.mount:
            return index.count(quota.mount)
        descendants = self.children(namespace, deep=True) if quota.inheritable else []
        return index.total + sum(self.leases[descendant.prefix].total for descendant in descendants)

    async def expirations(self, end: float) -> AsyncIterator[tuple[Namespace, float]]:
        """Yield the namespace and expiry time of each lease and token that expires before ``end``."""
        for namespace in (ROOT, *self.live.values()):
            async for when, kind in self.expiry_index.entries_before(self.store, namespace.prefix, end):
                if kind in (LEASE_KIND, EXPIRY_KIND):
                    yield namespace, when

    def _register(self, namespace: Namespace) -> None:
        """Add or update a namespace in the in-memory indexes."""
        self._by_path[namespace.path] = namespace
        if namespace.tainted:
            self.live.pop(namespace.id, None)
        else:
            self.live[namespace.id] = namespace

    # Requests

    def of_request(self, request: LogicalRequest) -> tuple[Namespace, str]:
        """Return the namespace of a request, and the path within it. Raises NotFound.

        Until a namespace has been created, the header is ignored, as in Vault Community Edition: a leftover
        VAULT_NAMESPACE would otherwise break every client. Only requests to ``sys/namespaces`` are still rejected.
        """
        ignored = self.unused and not f"{request.path}/".startswith(_NAMESPACES_API_PREFIX)
        return self.find("" if ignored else request.namespace, request.path)

    def find(self, header: str, path: str) -> tuple[Namespace, str]:
        """Resolve a namespace header and a path to the innermost namespace and the path within it. Raises NotFound."""
        namespace = self.by_path(header)
        if namespace is None or namespace.tainted:
            raise NotFound("namespace not found")
        while True:
            head, slash, rest = path.partition("/")
            child = self._by_path.get(f"{namespace.path}{head}/") if slash else None
            if child is None or child.tainted:
                return namespace, path
            namespace, path = child, rest

    def check_lock(self, namespace: Namespace, path: str = "") -> None:
        """Raise Unavailable if an API lock on the namespace or an ancestor applies to ``path``."""
        locked = self.locked_ancestor(namespace)
        if locked is not None and not f"{path}/".startswith(_UNLOCK_API_PREFIX):
            raise Unavailable(
                f'API access to this namespace has been locked by an administrator - "{locked.path}" must be '
                "unlocked to gain access."
            )

    def locked_ancestor(self, namespace: Namespace) -> Namespace | None:
        """Return the outermost locked namespace among ``namespace`` and its ancestors, if any."""
        return next((ancestor for ancestor in reversed(self.ancestors(namespace)) if ancestor.unlock_key), None)

    # Changes

    async def stored(self, view: View, namespace: Namespace) -> Namespace:
        """Read a namespace in the caller's transaction, to change it. Raises InvalidRequest if it is being deleted."""
        raw = await view.get(namespace.key)
        now = None if raw is None else Namespace.load(raw)
        if now is None or now.tainted:
            raise InvalidRequest(f'namespace "{namespace.path}" is being deleted')
        return now

    async def update(self, view: View, namespace: Namespace, **changes: Any) -> Namespace:
        """Store a namespace with some fields changed. Raises InvalidRequest if it is being deleted."""
        changed = replace(await self.stored(view, namespace), **changes)
        view.put(changed.key, changed.dump())
        on_commit(view, lambda: self._register(changed))
        return changed
