"""Tracks which clients send requests, and stores each of them once a month.

Only the active node stores them. Standbys and worker processes forward each client's first request of the month to the
active node, which counts the client. Every process therefore only needs a cache of the clients it has seen.
"""

import asyncio
import hashlib
from base64 import b64encode
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from ....common.errors import CaveauError, NeedsLeader, NotFound, PermissionDenied
from ....framework.concurrency import tasks
from ....storage.transactions.store import MAX_ATTEMPTS
from ...access.tokens.entry import ROOT_POLICY, WRAPPING_POLICY, TokenEntry
from ...access.wrapping.wrapping import CONTROL_POLICY
from ...mounts.layout import ROOT, Namespace
from ...namespaces.namespaces import Namespaces
from . import ledger
from .config import ClientCounting
from .ledger import Client, Kind, add_months, month_of, start_of

_ClientKey = tuple[str | tuple[str, ...], str]

_SAVE_DELAY_SECONDS: Final = 2.0  # a longer delay batches more clients
_PRUNE_INTERVAL_SECONDS: Final = 86_400.0
_PRUNE_RETRY_SECONDS: Final = 60.0  # after a failure
_BATCH_SIZE: Final = 500  # clients per transaction
_CACHE_SIZE: Final = 100_000
_EXCLUDED_POLICIES: Final = frozenset({ROOT_POLICY, WRAPPING_POLICY, CONTROL_POLICY})


class ClientCounter:
    """Counts distinct clients per month, and deletes counts that are past the retention period."""

    def __init__(self, namespaces: Namespaces, current_config: Callable[[], ClientCounting]) -> None:
        self._namespaces, self._clock, self._current_config = namespaces, namespaces.clock, current_config
        self._seen: set[_ClientKey] = set()
        self._month_start = self._month_end = 0.0  # when the month ends, in seconds since the epoch
        # not stored yet; a token is paired with the request time
        self._pending: list[Client | tuple[TokenEntry, float]] = []
        self._save_lock = asyncio.Lock()
        self._tasks = tasks.Group()
        if namespaces.active:
            namespaces.on_close.append(self._close)
            self._tasks.spawn(self._prune_periodically(), "forget clients")

    @property
    def enabled(self) -> bool:
        return self._current_config().is_enabled

    async def _close(self) -> None:
        """Save the clients that are not stored yet, and then cancel the background tasks."""
        await self.save()
        await tasks.cancel_and_wait(*self._tasks)

    def count_token(self, token: TokenEntry, *, local_only: bool = False) -> None:
        """Count the client of an authorized request.

        On a node that is not active, raises NeedsLeader if the client may be new, unless the request is ``local_only``
        and cannot be forwarded.
        """
        client_key = token.entity_id or token.policies, token.namespace
        if client_key not in self._seen or not self._month_start <= self._clock.time() < self._month_end:
            self._count_unseen(client_key, token, local_only=local_only)

    def _count_unseen(self, client_key: _ClientKey, token: TokenEntry, *, local_only: bool) -> None:
        """Handle a client that is not in this month's cache: queue it for storage, or raise NeedsLeader on a
        standby.
        """
        now, active = self._clock.time(), self._namespaces.active
        if not self._month_start <= now < self._month_end or len(self._seen) >= _CACHE_SIZE:
            self._seen.clear()
            self._month_start, self._month_end = start_of(month_of(now)), start_of(add_months(month_of(now), 1))
        if local_only and not active:
            return
        self._seen.add(client_key)
        if not _EXCLUDED_POLICIES.isdisjoint(token.policies):
            return
        if not active:
            raise NeedsLeader
        self._enqueue((token, now))

    def count_acme_client(self, namespace: Namespace, accessor: str, names: Iterable[str]) -> None:
        """Count an ACME client, which has no token and is identified by its certificate's names. Call only on the
        active node.
        """
        digest, now = hashlib.sha256("\n".join(sorted(names)).encode()).digest(), self._clock.time()
        client_id = f"pki-acme.{b64encode(digest).decode()}"
        self._enqueue(Client(client_id, "pki-acme", namespace.id, accessor, now, now))

    def _enqueue(self, client: Client | tuple[TokenEntry, float]) -> None:
        """Queue a client for storage, and schedule a save if the queue was empty."""
        self._pending.append(client)
        if len(self._pending) == 1:
            self._tasks.spawn(self._save_soon(), "store clients")

    async def _save_soon(self) -> None:
        """Save the newly seen clients after a delay, so that they are written in one batch."""
        await asyncio.sleep(_SAVE_DELAY_SECONDS)
        await self.save()

    async def save(self) -> None:
        """Store the queued clients in batches. If a batch fails, its clients are counted again on their next
        request.
        """
        job = self._namespaces.store.problems.job("statistics", "client counts")
        async with self._save_lock:
            while self._pending:
                batch, self._pending = self._pending[:_BATCH_SIZE], self._pending[_BATCH_SIZE:]
                clients = [
                    pending if isinstance(pending, Client) else await _client_from_token(self._namespaces, *pending)
                    for pending in batch
                ]
                try:
                    await self._namespaces.store.run(ledger.add, MAX_ATTEMPTS, clients)
                    job.clear()
                except CaveauError as error:  # this node is no longer active, or its disk is full
                    job.fail(
                        f"failed to count {len(clients)} clients; they will be counted on their next request", error
                    )
                    self._seen.clear()

    async def prune(self) -> None:
        """Delete the client data that is older than the retention period."""
        months = self._current_config().retention_months
        oldest = add_months(month_of(self._clock.earliest()), -months if months else 1)
        await ledger.prune(self._namespaces.store, oldest)

    def schedule_prune(self) -> None:
        """Start deleting expired client data in the background."""
        self._tasks.spawn(self._prune_with_retry(), "forget clients")

    async def _prune_with_retry(self) -> None:
        await tasks.retry_until_success(
            self.prune,
            "failed to delete old client counts",
            _PRUNE_RETRY_SECONDS,
            job=self._namespaces.store.problems.job("cleanup", "old client counts"),
        )

    async def _prune_periodically(self) -> None:
        """Delete the counts that are past the retention period, now and then at a fixed interval, until cancelled."""
        while True:
            await self._prune_with_retry()
            await asyncio.sleep(_PRUNE_INTERVAL_SECONDS)


async def _client_from_token(namespaces: Namespaces, token: TokenEntry, time: float) -> Client:
    """Build the client record for a token, attributed to the auth mount that issued it."""
    accessor = ""
    with suppress(PermissionDenied, NotFound):  # the namespace was deleted in the meantime
        tenant = await namespaces.tenant(namespaces.tree.of_token(token))
        if match := tenant.router.match(token.path):
            accessor = match[0].entry.accessor
    kind: Kind = "entity" if token.entity_id else "non-entity-token"
    return Client(token.client_id, kind, token.namespace or ROOT.id, accessor, token.creation_time, time)
