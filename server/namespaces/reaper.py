"""Expires tokens, leases and all other time-limited objects, in all namespaces."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import partial

from ...common.clock import Clock
from ...common.errors import NotFound, StoreError, Unavailable
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.concurrency.tasks import wait_at_most
from ...storage.transactions.store import Store
from ..access.expiry.expiry_index import ExpiryIndex
from ..access.tokens.tokens import EXPIRY_KIND
from ..mounts.layout import ROOT, Namespace
from .tenant import Tenant

_INTERVAL_SECONDS = 1.0  # seconds
_BATCH_SIZE = 500  # entries expired in one namespace before moving on to the next


class Reaper:
    """The background expiration loop. It runs only on the active node; ``task`` is None on a standby."""

    def __init__(
        self,
        store: Store,
        clock: Clock,
        expiry_index: ExpiryIndex,
        namespaces: Mapping[str, Namespace],
        open_tenant: Callable[[Namespace], Awaitable[Tenant]],
        is_held: Callable[[], bool],
    ) -> None:
        """``namespaces`` is a live view of all namespaces except the root, by ID."""
        self._store, self._clock, self._expiry_index = store, clock, expiry_index
        self._namespaces, self._open_tenant, self._is_held = namespaces, open_tenant, is_held
        self._job = store.problems.job("expiry")
        self._handled_setback = 0.0
        self.task: asyncio.Task[None] | None = None

    async def run(self) -> None:
        """Process due entries of the expiry index periodically and on every wakeup, until cancelled."""
        while True:
            await wait_at_most(_INTERVAL_SECONDS, self._expiry_index.wakeup)
            self._expiry_index.wakeup.clear()
            while not self._is_held() and await self.reap(wait=False):
                pass

    async def reap(self, *, wait: bool = True) -> int:
        """Expire due entries, up to a few hundred per namespace, and return how many were started.

        Without ``wait``, slow ones continue in the background.
        """
        clock, started, yielder = self._clock, 0, CooperativeYield()
        now, setback, has_caught_up = max(clock.time(), clock.set_back_from), clock.set_back_from, True
        due = [
            candidate
            for candidate in self._namespaces.values()
            if self._expiry_index.may_have_due(candidate.prefix, now)
        ]
        for namespace in (ROOT, *due):
            await yielder.maybe_yield()
            try:
                if namespace is not ROOT and not await self._expiry_index.has_due(self._store, namespace.prefix, now):
                    continue
                with self._job.running("the search for expired tokens, leases and due jobs"):
                    tenant = await self._open_tenant(namespace)
                    started += await tenant.expiry.reap(clock.earliest(), _BATCH_SIZE, wait=wait)
                if setback and setback != self._handled_setback:
                    # Tokens that had expired at a setback would be valid again once the new time is trusted.
                    async for entry in self._expiry_index.entries_before(self._store, namespace.prefix, now):
                        if entry.kind == EXPIRY_KIND:
                            await self._store.run(partial(tenant.tokens.expire, key=entry.id))
                has_caught_up &= tenant.expiry.is_idle
            except NotFound:  # deleted in the meantime
                pass
            except Exception as error:
                has_caught_up = False
                self._job.fail(
                    "failed to expire tokens and leases, will retry",
                    error,
                    severe=not isinstance(error, StoreError | Unavailable),
                )
        if has_caught_up:
            self._handled_setback = setback
            self._job.clear()
        return started
