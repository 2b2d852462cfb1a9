"""Delivers the events of one webhook sequentially, and retries failed ones with backoff."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from heapq import heapify, heappop, heappush
from typing import Any, Final
from urllib.parse import urlsplit

from ....common.backoff import Backoff
from ....common.clock import Clock, optional_rfc3339
from ....common.errors import CaveauError, NotActive, Sealed
from ....framework.clients.http_client import HttpClient, TransportError
from ....framework.concurrency.tasks import wait_at_most
from ....framework.toolkit.intact_reads import get_intact
from ...access.namespaces.tree import NamespaceTree
from ...access.requests.area import Area
from ...mounts.layout import ROOT, Namespace
from ...namespaces.events import Event
from ..subscription import EventSelector
from .authorization import Owner, Owners, OwnerUnavailable
from .webhook import Webhook

_log = logging.getLogger("caveau.server.webhooks.delivery")

EVENTS_PREFIX: Final = "core/webhooks/events/"
"""The folder with the events to post: one folder for each webhook, named by its id."""
MAX_PENDING_EVENTS: Final = 10_000  # further events are dropped
_BACKOFF: Final = Backoff(5.0, 8 * 3600.0, factor=6)
_MAX_EVENT_AGE_SECONDS: Final = 86_400  # after this time, an undelivered event is dropped
_RESPONSE_TIMEOUT_SECONDS: Final = 20.0
_POLL_INTERVAL_SECONDS: Final = 60.0  # the wall clock may be changed, so it is checked regularly
_GONE: Final = 410


class Delivery:
    """Posts the stored events of the webhook with the full path ``name``. ``disable`` is called on a 410 response."""

    def __init__(
        self,
        area: Area,
        owners: Owners,
        tree: NamespaceTree,
        clock: Clock,
        namespace: Namespace,
        name: str,
        webhook: Webhook,
        http: HttpClient,
        disable: Callable[[], Awaitable[None]],
    ) -> None:
        self.name = name
        self.unstored = 0  # events that are queued but not stored yet
        self.lost = 0
        self.removed = False  # whether the webhook has been deleted or its URL has changed
        self.task: asyncio.Task[None] | None = None
        self._owners, self._tree, self._namespace, self._disable = owners, tree, namespace, disable
        self._area, self._clock, self._http = area, clock, http
        self._folder = f"{EVENTS_PREFIX}{webhook.id}/"
        self._queue: list[tuple[float, int, str]] = []  # a heap of (monotonic due time, previous attempts, key)
        self._posting = self._is_overflowing = False
        self._sequence = 0
        self._wakeup = asyncio.Event()
        self._last_success = self._last_failure = 0.0  # times of the last success and the last failure
        self._error = self._retry_after = ""  # of the last attempt
        self.configure(webhook)

    def new_event_key(self, id_: str) -> str:
        """Return the storage key for a new event, made of the current time, a sequence number and its ID."""
        self._sequence = (self._sequence + 1) % 1_000_000
        return f"{self._folder}{int(self._clock.time() * 1000):013d}.{self._sequence:06d}.{id_}"

    def configure(self, webhook: Webhook) -> None:
        """Apply new webhook settings. All pending events become due, since the change may have fixed their failure."""
        self.webhook = webhook
        self._is_gone = False
        self.selector = EventSelector(self._namespace.path, webhook.event_types, webhook.namespaces, webhook.filter)
        self._audited: dict[str, str] = {}  # by audited subscription type: the last error at that time
        self._queue = [(0.0, 0, key) for _, _, key in self._queue]
        heapify(self._queue)
        self._wakeup.set()

    def add(self, key: str) -> None:
        heappush(self._queue, (0.0, 0, key))
        self._wakeup.set()

    def overflow(self, count: int = 1) -> None:
        """Count events that are dropped because too many are pending."""
        if not self.lost:
            _log.error("webhook %s is dropping events, because too many are pending", self.name)
        self._is_overflowing = True
        self.lost += count

    @property
    def pending(self) -> int:
        """The number of events that are not delivered yet, including any that is being posted."""
        return len(self._queue) + self._posting

    @property
    def failure(self) -> str:
        """Why events are not arriving. It is empty if they are, or if the webhook was disabled on purpose."""
        if not self.webhook.enabled:
            return "it was disabled, because its receiver returned 410 Gone" if self._is_gone else ""
        return self._error or (
            "events are dropped, because too many are pending" if self._is_overflowing and self.pending else ""
        )

    def describe(self) -> dict[str, Any]:
        due = self._queue[0][0] if self._queue and self.webhook.enabled else 0.0
        return {
            "pending": self.pending,
            "lost": self.lost,
            "last_success": optional_rfc3339(self._last_success),
            "last_failure": optional_rfc3339(self._last_failure),
            "last_error": self._error,
            "next_attempt": optional_rfc3339(due and self._clock.time_at(due)),
        }

    async def run(self) -> None:
        """Post events until this is cancelled."""
        while True:
            self._wakeup.clear()
            pause = _POLL_INTERVAL_SECONDS
            while self.webhook.enabled and self._queue:
                wait = self._queue[0][0] - self._clock.monotonic()
                if wait > 0:
                    pause = min(pause, wait)
                    break
                self._posting = True
                try:
                    await self._deliver(*heappop(self._queue)[1:])
                finally:
                    self._posting = False
            self._is_overflowing &= bool(self._queue)
            await wait_at_most(pause, self._wakeup)

    async def _deliver(self, attempts: int, key: str) -> None:
        """Try to deliver one event. Delete it on success, and otherwise schedule a retry or drop it after a day."""
        now, webhook = self._clock.time(), self.webhook
        accepted, _, id_ = key.removeprefix(self._folder).split(".")
        remaining = int(accepted) / 1000 + _MAX_EVENT_AGE_SECONDS - self._clock.earliest()
        began, self._retry_after = self._clock.monotonic(), ""
        try:
            error = await self._send(id_, key) if remaining > 0 else "delivery has been failing for a day"
            if not error:
                await self._area.change({key: None})
        except Sealed, NotActive:  # the event stays stored for the next active server
            return
        except CaveauError as failure:  # a storage error, so the event may be posted twice
            error = str(failure)
        if error is None:
            return
        if not error:
            if self._error:
                _log.info("webhook %s has recovered", self.name)
            self._last_success, self._error = now, ""
        elif remaining > 0:
            if not self._error and self.webhook.enabled:
                _log.warning("delivery to webhook %s failed and will be retried: %s", self.name, error)
            self._last_failure, self._error = now, error
            pause = _BACKOFF.capped_delay(attempts + 1, self._retry_after)
            due = began + min(pause, remaining) if self.webhook is webhook else 0.0
            heappush(self._queue, (due, attempts + 1, key))
        else:
            self.lost += 1
            _log.error("webhook %s dropped an event: %s", self.name, error)
            with suppress(CaveauError):
                await self._area.change({key: None})

    async def _send(self, id_: str, key: str) -> str | None:
        """Post an event. Return the error message, an empty string on success, or None if it is no longer to be
        sent.
        """
        body = await get_intact(self._area.committed, key)
        if body is None or not await self._is_authorized(Event.load(body)):
            return None
        webhook = self.webhook  # no ``await`` between this last read of the settings and the request
        if not webhook.enabled:
            return "it was disabled"
        headers = webhook.headers(id_, int(self._clock.time()), body)
        try:
            response = await self._http.request(
                "POST", webhook.url, headers=headers, body=body, timeout=_RESPONSE_TIMEOUT_SECONDS, retries=None
            )
        except TransportError as error:
            return f"no response: {error}"
        self._retry_after = response.headers.get("Retry-After", "")
        if response.status == _GONE:
            _log.warning("webhook %s was disabled, because its receiver returned 410 Gone", self.name)
            await self._disable()
            self._is_gone = True
        return "" if 200 <= response.status < 300 else f"the receiver returned status {response.status}"

    # Authorization

    async def owner(self) -> Owner | None:
        """Return the webhook's owner, or None if the owner has lost access or the namespace no longer exists."""
        while self._namespace is ROOT or self._namespace.id in self._tree.live:
            webhook = self.webhook
            try:
                owner = await self._owners.load(self._namespace, webhook)
            except OwnerUnavailable:
                owner = None
            if webhook is self.webhook:  # otherwise it was changed in the meantime
                return owner
        return None

    async def _is_authorized(self, event: Event) -> bool:
        """Return whether the webhook may receive an event now.

        Before the first event, and after each change of the last error, the server makes a subscription request as the
        owner, which goes through the whole pipeline and is audited. Raises CaveauError if that request is denied.
        """
        names = await self._owners.path_names(event)
        while True:
            owner = await self.owner()
            if owner is None or not (type_ := owner.matching_type(event, names)) or not self.selector.matches(event):
                return False
            if self._audited.get(type_) == self._error:
                return True
            recorded = self._audited
            await self._subscribe(type_)
            recorded[type_] = self._error

    async def _subscribe(self, type_: str) -> None:
        url = urlsplit(self.webhook.url)
        receiver = f"{url.scheme}://{url.netloc.rpartition('@')[2]}"  # the part that contains no secrets
        metadata = {"webhook": self.name, "receiver": receiver} | ({"failure": self._error} if self._error else {})
        await self._owners.subscribe(self._namespace, self.webhook, type_, metadata)
