"""Notes which clients send requests, and stores each of them once a month.

The active node stores them. Standbys and worker processes have the active node answer the first request of each client
in a month, which counts the client there. So all processes only remember whom they have seen.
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

_SAVE_AFTER: Final = 2.0  # seconds; the longer, the more clients are stored together
_FORGET_AFTER: Final = 86_400.0
_FORGET_AGAIN: Final = 60.0  # after a failure
_AT_ONCE: Final = 500  # clients in a transaction
_MOST: Final = 100_000  # clients that are remembered
_NOT_CLIENTS: Final = frozenset({ROOT_POLICY, WRAPPING_POLICY, CONTROL_POLICY})


class ClientCounter:
    def __init__(self, namespaces: Namespaces, current_config: Callable[[], ClientCounting]) -> None:
        self._namespaces, self._clock, self._current_config = namespaces, namespaces.clock, current_config
        self._seen: set[_Who] = set()
        self._ends = 0.0  # when the month ends, in seconds since the epoch
        self._new: list[Client | tuple[TokenEntry, float]] = []  # not stored yet; tokens with the time of the request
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
        """Count the client of a permitted request. Unless it has to be answered ``here``, raises NeedsLeader on a node
        that is not active if the client may be new."""
        who = token.entity_id or token.policies, token.namespace
        if who not in self._seen or self._clock.time() >= self._ends:
            self._first(who, token, here=here)

    def _first(self, who: _Who, token: TokenEntry, *, here: bool) -> None:
        now, active = self._clock.time(), self._namespaces.active
        if now >= self._ends or len(self._seen) >= _MOST:
            self._seen.clear()
            self._ends = start_of(later(month_of(now), 1))
        if here and not active:
            return
        self._seen.add(who)
        if not _NOT_CLIENTS.isdisjoint(token.policies):
            return
        if not active:
            raise NeedsLeader
        self._add((token, now))

    def note_certificate(self, namespace: Namespace, accessor: str, names: Iterable[str]) -> None:
        """Count whoever got a certificate for these names over ACME, without a token. Only on the active node."""
        digest, now = hashlib.sha256("\n".join(sorted(names)).encode()).digest(), self._clock.time()
        id_ = f"pki-acme.{b64encode(digest).decode()}"
        self._add(Client(id_, "pki-acme", namespace.id, accessor, now, now))

    def _add(self, client: Client | tuple[TokenEntry, float]) -> None:
        self._new.append(client)
        if len(self._new) == 1:
            self._tasks.begin(self._save_soon(), "store clients")

    async def _save_soon(self) -> None:
        await asyncio.sleep(_SAVE_AFTER)
        await self.save()

    async def save(self) -> None:
        async with self._saving:
            while self._new:
                some, self._new = self._new[:_AT_ONCE], self._new[_AT_ONCE:]
                clients = [
                    each if isinstance(each, Client) else await _client(self._namespaces, *each) for each in some
                ]
                try:
                    await self._namespaces.store.run(ledger.add, ATTEMPTS, clients)
                except CaveauError as error:  # this node is no longer active, or its disk is full
                    _log.warning("%d clients were not counted; their next requests are: %s", len(clients), error)
                    self._seen.clear()

    async def forget(self) -> None:
        """Delete what is older than the configured time."""
        months = self._current_config().retention_months
        oldest = later(month_of(self._clock.time()), -months if months else 1)
        await ledger.forget(self._namespaces.store, oldest)

    def forget_soon(self) -> None:
        self._tasks.begin(self._forget(), "forget clients")

    async def _forget(self) -> None:
        await tasks.until_done(self.forget, "old counts of clients could not be deleted", _FORGET_AGAIN)

    async def _forget_regularly(self) -> None:
        while True:
            await self._forget()
            await asyncio.sleep(_FORGET_AFTER)


async def _client(namespaces: Namespaces, token: TokenEntry, time: float) -> Client:
    accessor = ""
    with suppress(PermissionDenied, NotFound):  # the namespace was deleted in the meantime
        home = await namespaces.tenant(namespaces.of_token(token))
        if found := home.router.match(token.path):
            accessor = found[0].entry.accessor
    kind: Kind = "entity" if token.entity_id else "non-entity-token"
    return Client(token.client_id, kind, token.namespace or ROOT.id, accessor, token.creation_time, time)
