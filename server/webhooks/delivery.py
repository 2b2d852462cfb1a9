"""Posts the events of one webhook, one after the other. Those that fail are posted again later."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from heapq import heapify, heappop, heappush
from secrets import randbelow
from typing import Any, Final
from urllib.parse import urlsplit

from ...framework.clock import moment
from ...framework.errors import CaveauError, NotActive, Sealed
from ...framework.http_client import HttpClient, TransportError
from ...framework.tasks import wait_at_most
from ..events.events import Event
from ..events.subscription import Selection, path_names
from ..mounts.layout import ROOT, Namespace
from ..namespaces.namespaces import Namespaces
from .gate import Owner
from .webhook import Webhook

_log = logging.getLogger(__name__)

EVENTS: Final = "core/webhooks/events/"
"""The folder with the events to post: one folder for each webhook, named by its id."""
MOST: Final = 10_000  # events that wait; further ones are lost
_PAUSES: Final = (5, 60, 300, 1800, 7200, 18_000, 28_800)  # seconds before an event is posted again
_DAY: Final = 86_400  # seconds after which an event is given up
_ANSWER_SECONDS: Final = 20.0
_LOOK_SECONDS: Final = 60.0  # between looks at the clock, which may be changed
_TOKEN_SECONDS: Final = 60
_GONE: Final = 410


class Delivery:
    """Posts the stored events of a webhook. ``name`` is its full path. ``disable`` is called when the receiver wants no
    more of them."""

    def __init__(
        self,
        namespaces: Namespaces,
        namespace: Namespace,
        name: str,
        webhook: Webhook,
        http: HttpClient,
        disable: Callable[[], Awaitable[None]],
    ) -> None:
        self.name = name
        self.coming = 0  # events that are not stored yet
        self.lost = 0
        self.ended = False  # whether the webhook was deleted since, or has got another URL
        self.task: asyncio.Task[None] | None = None
        self._namespaces, self._namespace, self._disable = namespaces, namespace, disable
        self._store, self._clock, self._http = namespaces.store, namespaces.clock, http
        self._folder = f"{EVENTS}{webhook.id}/"
        self._waiting: list[tuple[float, int, str]] = []  # a heap: when to post, earlier attempts, and the key
        self._posting = False
        self._number = 0
        self._news = asyncio.Event()
        self._good = self._bad = 0.0  # when an event was last posted, and when this last failed
        self._error = ""  # of the last attempt
        self.use(webhook)

    def key(self, id_: str) -> str:
        """The key of a new event: when it was accepted, a number that keeps the order, and its id."""
        self._number = (self._number + 1) % 1_000_000
        return f"{self._folder}{int(self._clock.time() * 1000):013d}.{self._number:06d}.{id_}"

    def use(self, webhook: Webhook) -> None:
        """Go on with these settings. All events are posted at once, since new ones may be what they waited for."""
        self.webhook = webhook
        self.selection = Selection(self._namespace.path, webhook.event_types, webhook.namespaces, webhook.filter)
        self._recorded: dict[str, str] = {}  # by the types of subscriptions in the audit log: the failure before
        self._waiting = [(0.0, 0, key) for _, _, key in self._waiting]
        heapify(self._waiting)
        self._news.set()

    def add(self, key: str) -> None:
        """Post an event, which is stored."""
        heappush(self._waiting, (0.0, 0, key))
        self._news.set()

    def overflow(self) -> None:
        """Leave out a new event, because too many wait already."""
        if not self.lost:
            _log.error("the webhook %s loses events, because too many are pending", self.name)
        self.lost += 1

    @property
    def pending(self) -> int:
        """The number of stored events."""
        return len(self._waiting) + self._posting

    def describe(self) -> dict[str, Any]:
        due = self._waiting[0][0] if self._waiting and self.webhook.enabled else 0.0
        return {
            "pending": self.pending,
            "lost": self.lost,
            "last_success": moment(self._good),
            "last_failure": moment(self._bad),
            "last_error": self._error,
            "next_attempt": moment(due),
        }

    async def run(self) -> None:
        """Post events until this is cancelled."""
        while True:
            self._news.clear()
            pause = _LOOK_SECONDS
            while self.webhook.enabled and self._waiting:
                wait = self._waiting[0][0] - self._clock.time()
                if wait > 0:
                    pause = min(pause, wait)
                    break
                self._posting = True
                try:
                    await self._post(*heappop(self._waiting)[1:])
                finally:
                    self._posting = False
            await wait_at_most(pause, self._news)

    async def _post(self, attempts: int, key: str) -> None:
        now, webhook = self._clock.time(), self.webhook
        accepted, _, id_ = key.removeprefix(self._folder).split(".")
        end = int(accepted) / 1000 + _DAY
        try:
            error = await self._ask(id_, key) if now < end else "this has failed for a day"
            if not error:
                await self._store.remove(key)
        except (Sealed, NotActive):  # the event stays stored for the next active server
            return
        except CaveauError as failure:  # of the store, so the event may be posted twice
            error = str(failure)
        if error is None:
            return
        if not error:
            if self._error:
                _log.info("the webhook %s works again", self.name)
            self._good, self._error = now, ""
        elif now < end:
            if not self._error and self.webhook.enabled:
                _log.warning("the webhook %s has failed; its events will be posted again: %s", self.name, error)
            self._bad, self._error = now, error
            pause = _PAUSES[min(attempts, len(_PAUSES) - 1)] * (1 + randbelow(100) / 1000)  # not all at the same time
            due = min(now + pause, end) if self.webhook is webhook else 0.0
            heappush(self._waiting, (due, attempts + 1, key))
        else:
            self.lost += 1
            _log.error("the webhook %s has lost an event: %s", self.name, error)
            with suppress(CaveauError):
                await self._store.remove(key)

    async def _ask(self, id_: str, key: str) -> str | None:
        """Post an event, unless the webhook no longer gets it (None). Returns why this has failed; empty if it has
        not."""
        body = await self._store.get(key)
        if body is None or not await self._admits(Event.load(body)):
            return None
        webhook = self.webhook  # no ``await`` from the last look at the settings to the request
        if not webhook.enabled:
            return "it was disabled"
        headers = webhook.headers(id_, int(self._clock.time()), body)
        try:
            response = await self._http.request(
                "POST", webhook.url, headers=headers, body=body, timeout=_ANSWER_SECONDS
            )
        except TransportError as error:
            return f"no answer: {error}"
        if response.status == _GONE:
            _log.warning("the webhook %s is disabled, because its receiver answered that it is gone", self.name)
            await self._disable()
        return "" if 200 <= response.status < 300 else f"the receiver answered {response.status}"

    # Which events the webhook gets

    async def owner(self) -> Owner | None:
        """The owner. None if the owner is disabled, or the owner or the namespace of the webhook no longer exists."""
        while self._namespace is ROOT or self._namespace.id in self._namespaces.live:
            webhook = self.webhook
            owner = await Owner.of(await self._namespaces.tenant(self._namespace), webhook)
            if webhook is self.webhook:  # otherwise it was changed in the meantime
                return owner
        return None

    async def _admits(self, event: Event) -> bool:
        """Whether the webhook gets an event now.

        Before the first event, and after each change of the last error, the server sends the request for a live
        subscription as the owner. So it takes all steps of such a request, and the audit log has it. Raises CaveauError
        if it is refused.
        """
        names = await path_names(self._namespaces.root, event)
        while True:
            owner = await self.owner()
            type_ = owner.type_for(event, names) if owner is not None and self.selection.fits(event) else ""
            if not type_ or self._recorded.get(type_) == self._error:
                return bool(type_)
            recorded = self._recorded
            await self._subscribe(type_)
            recorded[type_] = self._error

    async def _subscribe(self, type_: str) -> None:
        webhook, root, now = self.webhook, self._namespaces.root, self._clock.time()
        url = urlsplit(webhook.url)
        receiver = f"{url.scheme}://{url.netloc.rpartition('@')[2]}"  # the part that contains no secrets
        about = {"webhook": self.name, "receiver": receiver} | ({"failure": self._error} if self._error else {})
        token = webhook.owner()._replace(
            type="batch", display_name="webhook", meta=about, creation_time=now, expire_time=now + _TOKEN_SECONDS
        )
        text = await root.text_of(token)
        request = replace(webhook.subscription(type_), token=text, namespace=self._namespace.path)
        await self._namespaces.hooks.handle(request)
