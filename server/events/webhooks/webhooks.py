"""Manages the webhooks of all namespaces, on the active node only.

Events are stored before they are posted. After a restart, all remaining ones are posted, possibly for a second time.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final

from ....common.clock import Clock
from ....common.errors import CaveauError, existing
from ....framework import View
from ....framework.clients.http_client import HttpClient
from ....framework.concurrency import tasks
from ....framework.messages import Advice
from ....framework.problems import Problems
from ....framework.toolkit.folder import Folder
from ....framework.toolkit.intact_reads import IntactView
from ....storage.transactions.transaction import on_commit
from ...access.namespaces.tree import NamespaceTree
from ...access.requests.area import Area
from ...access.requests.request import CoreRequest
from ...identity.credentials.sessions import manageable_webhooks
from ...mounts.layout import ROOT, Namespace
from ...namespaces.events import Event, Events
from .authorization import Owners
from .delivery import EVENTS_PREFIX, MAX_PENDING_EVENTS, Delivery
from .webhook import Webhook

_log = logging.getLogger("caveau.server.webhooks")

_CONFIG_PREFIX: Final = "core/webhooks/config/"
_BATCH_SIZE: Final = 500  # events that are stored in one transaction
_DISABLE_WAIT_SECONDS: Final = 1.0
_FLUSH_TIMEOUT_SECONDS: Final = 5.0  # for storing the last events before the server is sealed


def stored_webhooks(namespace: Namespace) -> Folder[Webhook]:
    """Return the stored webhooks of a namespace. After committing a change, call ``activate`` or ``deactivate``."""
    return Folder(f"{_CONFIG_PREFIX}{namespace.id}/", Webhook)


class Webhooks:
    """Dispatches events to all webhooks. Call ``load`` before the server serves requests, and ``start`` once it
    does.
    """

    def __init__(
        self, area: Area, owners: Owners, tree: NamespaceTree, events: Events, clock: Clock, problems: Problems
    ) -> None:
        self._area, self._owners = area, owners
        self._tree, self._events, self._clock, self._problems = tree, events, clock, problems
        self._deliveries: dict[tuple[str, str], Delivery] = {}  # by the id of the namespace and the name
        self._unstored: deque[tuple[Delivery, Event]] = deque()  # not stored yet
        self._persist_task: asyncio.Task[None] | None = None
        self._started = asyncio.Event()
        self._tasks = tasks.Group()
        self._http = HttpClient()

    async def load(self) -> None:
        """Activate the stored webhooks and queue their pending events. Delete those of deleted namespaces."""
        store, view = self._area.committed, IntactView(self._area.committed)
        for folder in await store.list(_CONFIG_PREFIX):
            namespace = ROOT if folder == f"{ROOT.id}/" else self._tree.live.get(folder[:-1])
            if namespace is None:
                if not self._tree.incomplete:
                    await self._area.delete_prefix(_CONFIG_PREFIX + folder)
                continue
            async for name, webhook in stored_webhooks(namespace).items(view):
                self.activate(namespace, name, webhook)
        ids = {delivery.webhook.id: delivery for delivery in self._deliveries.values()}
        for folder in await store.list(EVENTS_PREFIX):
            if (delivery := ids.get(folder[:-1])) is None:
                if not (view.skipped or self._tree.incomplete):  # otherwise the webhook may be repaired
                    await self._area.delete_prefix(EVENTS_PREFIX + folder)
                continue
            for name in await store.list(EVENTS_PREFIX + folder):
                delivery.add(EVENTS_PREFIX + folder + name)

    def start(self) -> None:
        """Start delivering events. The server must already be able to handle internal requests."""
        self._started.set()

    async def close(self) -> None:
        """Stop, and store the last events."""
        await self._events.wait_until_distributed()
        self._events.subscriptions.discard(self)
        await tasks.cancel_and_wait(*self._tasks)
        with suppress(CaveauError, TimeoutError):  # another node may be active by now
            async with asyncio.timeout(_FLUSH_TIMEOUT_SECONDS):
                await self._persist_events()
        await self._http.close()

    # Settings

    def activate(self, namespace: Namespace, name: str, webhook: Webhook) -> None:
        """Start or reconfigure delivery for a webhook. If its ID has changed, its pending events are discarded."""
        delivery = self._deliveries.get((namespace.id, name))
        if delivery is not None and delivery.webhook.id == webhook.id:
            delivery.configure(webhook)
        else:
            self.deactivate(namespace, name)  # with the events for another URL
            path = f"{namespace.path}sys/events/webhooks/{name}"
            disable = partial(self._disable, namespace, name, webhook.id)
            delivery = Delivery(
                self._area, self._owners, self._tree, self._clock, namespace, path, webhook, self._http, disable
            )
            delivery.task = self._tasks.spawn(self._work(namespace, name, delivery), path)
            self._deliveries[namespace.id, name] = delivery
        self._update_subscription()

    async def _work(self, namespace: Namespace, name: str, delivery: Delivery) -> None:
        """Wait for ``start``, and then run a webhook's delivery loop, restarting it after errors."""
        await self._started.wait()
        if (old := delivery.webhook).has_unknown_origin:
            with suppress(CaveauError):  # reading the webhook warns until the next start has succeeded
                new = await self._owners.with_inferred_login(old)
                await self._change(namespace, name, lambda stored: new if stored == old else stored)
        job = self._problems.job("maintenance", delivery.name)

        async def run() -> None:
            job.clear()  # the loop never returns
            await delivery.run()

        await tasks.retry_until_success(run, f"the webhook {delivery.name} has stopped", 60.0, job=job)

    def failures(self) -> dict[str, str]:
        """Return why webhooks are not receiving their events, by path."""
        return {delivery.name: failure for delivery in self._deliveries.values() if (failure := delivery.failure)}

    def deactivate(self, namespace: Namespace, name: str) -> None:
        """Stop delivery for a webhook, and delete its pending events in the background."""
        if (delivery := self._deliveries.pop((namespace.id, name), None)) is not None:
            delivery.removed = True
            self._update_subscription()
            self._tasks.spawn(self._clear(delivery), f"delete events of webhook {name}")

    async def delete_for_namespace(self, namespace: Namespace) -> None:
        """Delete the webhooks of a namespace that is being deleted, after its last request."""
        for id_, name in list(self._deliveries):
            if id_ == namespace.id:
                self.deactivate(namespace, name)
        await self._area.delete_prefix(f"{_CONFIG_PREFIX}{namespace.id}/")

    async def _clear(self, delivery: Delivery) -> None:
        """Cancel a webhook's delivery task, and delete its undelivered events from storage."""
        await tasks.cancel_and_wait(delivery.task)
        delete = partial(self._area.delete_prefix, f"{EVENTS_PREFIX}{delivery.webhook.id}/")
        job = self._problems.job("cleanup", delivery.name)
        await tasks.retry_until_success(delete, f"failed to delete the events of {delivery.name}", 1.0, 60.0, job=job)

    def delivery(self, namespace: Namespace, name: str) -> Delivery:
        """Return the delivery state of a webhook. Raises NotFound if it does not exist."""
        return existing(self._deliveries.get((namespace.id, name)))

    async def disable_owned_by(self, home: Namespace, entity_ids: set[str]) -> None:
        """Disable the webhooks that these entities of ``home`` own. If that takes long, it ends in the background."""
        owned = {key: delivery.webhook for key, delivery in self._owned_by(home, entity_ids).items()}

        async def disable() -> None:
            for (namespace_id, name), webhook in owned.items():
                if namespace := ROOT if namespace_id == ROOT.id else self._tree.live.get(namespace_id):
                    _log.warning("webhook %ssys/events/webhooks/%s was revoked", namespace.path, name)
                    await self._disable(namespace, name, webhook.id)

        if owned:
            await asyncio.wait([self._tasks.spawn(disable(), "disable webhooks")], timeout=_DISABLE_WAIT_SECONDS)

    def owned_by(self, home: Namespace, entity_ids: set[str]) -> list[str]:
        """Return the full paths of the enabled webhooks that these entities of ``home`` own, in any namespace."""
        return [delivery.name for delivery in self._owned_by(home, entity_ids).values()]

    def role_advice(self, req: CoreRequest) -> list[str]:
        """Return a warning if a write to an auth mount concerns a role or user from which webhooks came.

        Only a login, which needs the owner's credentials, could tell whether the role still admits the owner.
        """
        accessor, name = req.mount.entry.accessor, req.path.rpartition("/")[2].lower()
        paths = [
            delivery.name
            for delivery in self._deliveries.values()
            if (webhook := delivery.webhook).enabled
            and webhook.login[:1] == (accessor,)
            and name in map(str.lower, webhook.login[3:])
        ]
        names = manageable_webhooks(req, paths)
        if hidden := len(paths) - len(names):
            names.append(f"{hidden} that you may not manage")
        advice = f"webhooks from logins with {name} continue even if their owners can no longer log in: "
        return [Advice(advice + ", ".join(names))] if names else []

    def _owned_by(self, home: Namespace, entity_ids: set[str]) -> dict[tuple[str, str], Delivery]:
        owners = {(entity_id, home.token_id) for entity_id in entity_ids}
        return {
            key: delivery
            for key, delivery in self._deliveries.items()
            if delivery.webhook.enabled and not owners.isdisjoint(delivery.webhook.entities + delivery.webhook.logins)
        }

    async def _disable(self, namespace: Namespace, name: str, id_: str) -> None:
        """Store a webhook as disabled, unless its ID has changed in the meantime."""
        await self._change(namespace, name, lambda old: replace(old, enabled=False) if old.id == id_ else old)

    async def _change(self, namespace: Namespace, name: str, change: Callable[[Webhook], Webhook]) -> None:

        async def store(txn: View) -> None:
            webhooks = stored_webhooks(namespace)
            if (old := await webhooks.get(txn, name)) is not None and (new := change(old)) != old:
                webhooks.put(txn, name, new)
                on_commit(txn, lambda: self.activate(namespace, name, new))

        await self._area.run(store)

    def _update_subscription(self) -> None:
        """Subscribe to events only while a webhook is enabled, so that none are created needlessly."""
        subscriptions = self._events.subscriptions
        if any(delivery.webhook.enabled for delivery in self._deliveries.values()):
            subscriptions.add(self)
        else:
            subscriptions.discard(self)

    # Events

    async def offer(self, event: Event) -> None:
        """Queue a new event for each enabled webhook that may select it."""
        for delivery in self._deliveries.values():
            if delivery.webhook.enabled and delivery.selector.is_candidate(event):
                if delivery.unstored >= MAX_PENDING_EVENTS:
                    delivery.overflow()
                else:
                    delivery.unstored += 1
                    self._unstored.append((delivery, event))
        if self._unstored and (self._persist_task is None or self._persist_task.done()):
            work = tasks.retry_until_success(
                self._persist_events,
                "events for webhooks could not be stored",
                1.0,
                60.0,
                job=self._problems.job("maintenance", "webhook queue"),
            )
            self._persist_task = self._tasks.spawn(work, "store events for webhooks")

    def abort(self) -> None:
        """Count a lost event for each webhook, because the event queue overflowed or the server is being sealed."""
        for delivery in self._deliveries.values():
            delivery.lost += 1

    async def _persist_events(self) -> None:
        """Authorize and filter the queued events, store those that remain, and schedule their delivery."""
        while self._unstored:
            batch = list(islice(self._unstored, _BATCH_SIZE))
            names = {event.id: await self._owners.path_names(event) for _, event in batch}
            owners = {delivery: await delivery.owner() for delivery in dict.fromkeys(delivery for delivery, _ in batch)}
            selected = [
                (delivery, event)
                for delivery, event in batch
                if not delivery.removed
                and (owner := owners[delivery]) is not None
                and owner.matching_type(event, names[event.id])
                and delivery.selector.matches(event)
            ]
            room = {delivery: max(0, MAX_PENDING_EVENTS - delivery.pending) for delivery in owners}
            accepted = []
            for delivery, event in selected:
                room[delivery] -= 1
                if room[delivery] >= 0:
                    accepted.append((delivery, delivery.new_event_key(event.id), event.text.rstrip()))
            if accepted:
                await self._area.change({key: text for _, key, text in accepted})
            for delivery, free in room.items():  # only now, because a failed batch is processed again
                if free < 0:
                    delivery.overflow(-free)
            for delivery, _ in batch:
                self._unstored.popleft()
                delivery.unstored -= 1
            for delivery, key, _ in accepted:
                delivery.add(key)
