"""Tracks which clients send requests, and stores each of them once a month.

Only the active node stores them. Standbys and worker processes forward each client's first request of the month to the
active node, which counts the client. Every process therefore only needs a cache of the clients it has seen.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from base64 import b64encode
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from ...framework import tasks
from ...framework.errors import CaveauError, NeedsLeader, NotFound, PermissionDenied
from ...storage.store import ATTEMPTS
from ..mounts.layout import ROOT, Namespace
from ..namespaces.namespaces import Namespaces
from ..requests.wrapping import CONTROL_POLICY, WRAPPING_POLICY
from ..tokens.entry import ROOT_POLICY, TokenEntry
from . import ledger
from .config import ClientCounting
from .ledger import Client, Kind, later, month_of, start_of

_log = logging.getLogger(__name__)
_Who = tuple[str | tuple[str, ...], str]

_SAVE_AFTER: Final = 2.0  # a longer delay batches more clients
_FORGET_AFTER: Final = 86_400.0
_FORGET_AGAIN: Final = 60.0  # after a failure
_AT_ONCE: Final = 500  # clients per transaction
_MOST: Final = 100_000
_NOT_CLIENTS: Final = frozenset({ROOT_POLICY, WRAPPING_POLICY, CONTROL_POLICY})


class ClientCounter:
    """Counts distinct clients per month, and deletes counts that are past the retention period."""

    def __init__(self, namespaces: Namespaces, current_config: Callable[[], ClientCounting]) -> None:
        self._namespaces, self._clock, self._current_config = namespaces, namespaces.clock, current_config
        self._seen: set[_Who] = set()
        self._ends = 0.0  # when the month ends, in seconds since the epoch
        # not stored yet; a token is paired with the request time
        self._new: list[Client | tuple[TokenEntry, float]] = []
        self._saving = asyncio.Lock()
        self._tasks = tasks.Group()
        if namespaces.active:
            namespaces.on_close.append(self._close)
            self._tasks.begin(self._forget_regularly(), "forget clients")

    @property
    def enabled(self) -> bool:
        return self._current_config().on

    async def _close(self) -> None:
        await self.save()
        await tasks.end(*self._tasks)

    def note(self, token: TokenEntry, *, here: bool = False) -> None:
        """Count the client of an authorized request.

        On a node that is not active, raises NeedsLeader if the client may be new, unless the request is ``local_only``
        and cannot be forwarded.
        """
        client_key = token.entity_id or token.policies, token.namespace
        if client_key not in self._seen or self._clock.time() >= self._ends:
            self._first(client_key, token, here=here)

    def _first(self, client_key: _Who, token: TokenEntry, *, here: bool) -> None:
        """Handle a client that is not in this month's cache: queue it for storage, or raise NeedsLeader on a
        standby.
        """
        now, active = self._clock.time(), self._namespaces.active
        if now >= self._ends or len(self._seen) >= _MOST:
            self._seen.clear()
            self._ends = start_of(later(month_of(now), 1))
        if here and not active:
            return
        self._seen.add(client_key)
        if not _NOT_CLIENTS.isdisjoint(token.policies):
            return
        if not active:
            raise NeedsLeader
        self._add((token, now))

    def note_certificate(self, namespace: Namespace, accessor: str, names: Iterable[str]) -> None:
        """Count an ACME client, which has no token and is identified by its certificate's names. Call only on the
        active node.
        """
        digest, now = hashlib.sha256("\n".join(sorted(names)).encode()).digest(), self._clock.time()
        client_id = f"pki-acme.{b64encode(digest).decode()}"
        self._add(Client(client_id, "pki-acme", namespace.id, accessor, now, now))

    def _add(self, client: Client | tuple[TokenEntry, float]) -> None:
        """Queue a client for storage, and schedule a save if the queue was empty."""
        self._new.append(client)
        if len(self._new) == 1:
            self._tasks.begin(self._save_soon(), "store clients")

    async def _save_soon(self) -> None:
        await asyncio.sleep(_SAVE_AFTER)
        await self.save()

    async def save(self) -> None:
        """Store the queued clients in batches. If a batch fails, its clients are counted again on their next
        request.
        """
        async with self._saving:
            while self._new:
                batch, self._new = self._new[:_AT_ONCE], self._new[_AT_ONCE:]
                clients = [
                    pending if isinstance(pending, Client) else await _client(self._namespaces, *pending)
                    for pending in batch
                ]
                try:
                    await self._namespaces.store.run(ledger.add, ATTEMPTS, clients)
                except CaveauError as error:  # this node is no longer active, or its disk is full
                    _log.warning("%d clients were not counted; their next requests are: %s", len(clients), error)
                    self._seen.clear()

    async def forget(self) -> None:
        """Delete the client data that is older than the retention period."""
        months = self._current_config().retention_months
        oldest = later(month_of(self._clock.time()), -months if months else 1)
        await ledger.forget(self._namespaces.store, oldest)

    def forget_soon(self) -> None:
        """Start deleting expired client data in the background."""
        self._tasks.begin(self._forget(), "forget clients")

    async def _forget(self) -> None:
        await tasks.until_done(self.forget, "old counts of clients could not be deleted", _FORGET_AGAIN)

    async def _forget_regularly(self) -> None:
        while True:
            await self._forget()
            await asyncio.sleep(_FORGET_AFTER)


async def _client(namespaces: Namespaces, token: TokenEntry, time: float) -> Client:
    """Build the client record for a token, attributed to the auth mount that issued it."""
    accessor = ""
    with suppress(PermissionDenied, NotFound):  # the namespace was deleted in the meantime
        tenant = await namespaces.tenant(namespaces.of_token(token))
        if match := tenant.router.match(token.path):
            accessor = match[0].entry.accessor
    kind: Kind = "entity" if token.entity_id else "non-entity-token"
    return Client(token.client_id, kind, token.namespace or ROOT.id, accessor, token.creation_time, time)
