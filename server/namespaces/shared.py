"""The components that all namespaces share."""

from collections.abc import AsyncIterator
from functools import cached_property
from typing import TYPE_CHECKING

from ...common.clock import Clock
from ...framework.metrics import Metrics
from ...storage.encryption.barrier import Barrier
from ...storage.transactions.store import Store
from ..access.expiry.expiry_index import DueEntry, ExpiryIndex
from ..access.expiry.lease_index import LeaseIndex, LeaseIndexes
from ..access.leases.leases import LEASE_KIND
from ..access.namespaces.tree import MutableNamespaceTree
from ..access.quotas.quotas import LeaseCount
from ..access.tokens.tokens import EXPIRY_KIND, TokenStore
from ..identity.mfa.enforcer import MfaEnforcer
from ..mounts.layout import (
    ROOT,
    Namespace,
)
from .deletions import Deletions
from .disk_space import DiskSpace
from .events import Events
from .registered_plugins import RegisteredPlugins
from .server import CurrentValues, IntentHolder, ServerHooks

if TYPE_CHECKING:
    from ..identity.mfa.login import MfaState


class SharedServices:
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
        self.tree = MutableNamespaceTree()
        self.leases = LeaseIndexes(store)
        self.expiry_index = ExpiryIndex(clock)
        self.tokens: TokenStore
        self.mfa = MfaEnforcer(self.tree, store)
        self.events = Events(clock, node_id)
        self.deletions = Deletions(store, clock)
        self.disk_space = DiskSpace(store, self.deletions, self.tree)
        self.plugins = RegisteredPlugins(current.config)

    @cached_property
    def mfa_state(self) -> MfaState:
        """The logins that await MFA validation, imported on first use."""
        from ..identity.mfa.login import MfaState

        return MfaState(self.clock)

    async def count_leases(self, quota: LeaseCount, suffix: str) -> int:
        """Return the number of leases and tokens to which a quota applies. The first call scans the stored ones."""
        return sum([await index.watch(quota, quota.mount, suffix or "*", quota.role) for index in self._indexes(quota)])

    def lease_count(self, quota: LeaseCount) -> int:
        """Return the in-memory count of leases and tokens to which a quota applies, in the namespaces in use."""
        if quota.is_watched:
            return sum(index.watched_count(quota) for index in self._indexes(quota))
        return sum(index.count(quota.mount) if quota.mount else index.total for index in self._indexes(quota))

    def _indexes(self, quota: LeaseCount) -> list[LeaseIndex]:
        if (namespace := self.tree.by_path(quota.namespace)) is None:
            return []
        descendants = self.tree.children(namespace, deep=True) if quota.inheritable and not quota.mount else []
        return [self.leases[each.prefix] for each in (namespace, *descendants)]

    async def expirations(self, end: float) -> AsyncIterator[tuple[Namespace, DueEntry]]:
        """Yield the namespace and index entry of each lease and token that expires before ``end``."""
        for namespace in (ROOT, *self.tree.live.values()):
            async for due in self.expiry_index.entries_before(self.store, namespace.prefix, end):
                if due.kind in (LEASE_KIND, EXPIRY_KIND):
                    yield namespace, due
