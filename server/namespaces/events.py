"""Collects events, and distributes them to the subscriptions."""

import asyncio
import socket
import uuid
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol

import orjson

from ...common.clock import Clock, rfc3339
from ...common.records import record_class
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ..mounts.mounts import Mount, Router

_MAX_PENDING_EVENTS: Final = 10_000  # events waiting to be distributed
_LEASE_EVENT_NAMES: Final = {"issue": "issued", "renew": "renewed", "revoke": "revoked", "expire": "expired"}


@record_class(frozen=True, slots=True)
class Event:
    """An event in ``namespace`` (a path that ends in a slash, or empty for the root).

    ``path`` is relative to the namespace, and subscribers need permission for it. ``fields`` holds the values that
    filters can select, and ``text`` is the whole event as a line of JSON.
    """

    id: str
    type: str
    namespace: str
    path: str
    fields: Mapping[str, str]
    text: bytes

    @property
    def sudo(self) -> bool:
        """Whether subscribers need ``sudo`` for the path."""
        return self.type.startswith(("anomaly/", "storage/")) or self.path == "sys/problems"

    @classmethod
    def load(cls, text: bytes) -> Event:
        return _build_event(orjson.loads(text)["data"], text)


def _build_event(data: Mapping[str, Any], text: bytes) -> Event:
    event, type_, namespace = data["event"], data["event_type"], data.get("namespace", "")
    path = event["metadata"]["data_path"]
    fields = {
        "data_path": path,
        "event_type": type_,
        "namespace": namespace,
        "operation": event["metadata"]["operation"],
        "source_plugin_mount": data.get("plugin_info", {}).get("mount_path", ""),
    }
    return Event(event["id"], type_, namespace, path, fields, text)


class Subscriber(Protocol):
    async def offer(self, event: Event) -> None:
        """Receive a new event. Other subscribers wait for this, so it must not wait for a client."""

    def abort(self) -> None:
        """Close the subscription, because events were lost or the server is being sealed."""


class Events:
    """The event bus of an unsealed server. ``node`` is its node ID, if it has one.

    No events are created while ``subscriptions`` is empty.
    """

    def __init__(self, clock: Clock, node: str) -> None:
        self._clock = clock
        self._source = node or socket.gethostname()
        self.subscriptions: set[Subscriber] = set()
        self._pending: deque[Event] = deque()
        self._distributing: asyncio.Task[None] | None = None

    def publish(
        self, namespace: str, mount: Mount, path: str, type_: str, describe: Callable[[], Mapping[str, str]]
    ) -> None:
        """Publish an event for ``path`` in a mount. ``describe`` is called for the metadata only if there are
        subscribers.

        See ``Request.notify`` and ``System.notify``.
        """
        if not self.subscriptions:
            return
        details = dict(describe())
        metadata = {
            **details,
            "data_path": mount.point + details.get("data_path", path),
            "modified": details.get("modified", "true"),
            "operation": details.get("operation", type_.rpartition("/")[2]),
            "path": mount.point + path,
        }
        plugin = {
            "mount_class": "auth" if mount.entry.table == "auth" else "secret",
            "mount_accessor": mount.entry.accessor,
            "mount_path": mount.point,
            "plugin": mount.entry.type,
        }
        self._enqueue(type_, namespace, metadata, plugin)

    def publish_lease_change(self, namespace: str, router: Router, operation: str, lease_id: str) -> None:
        """Publish an event for a committed lease change. ``operation`` is issue, renew, revoke or expire."""
        match = router.match(lease_id) if self.subscriptions else None
        if match is None:  # there are no subscribers, or the mount was removed
            return
        mount, rest = match
        details = {"lease_id": lease_id, "modified": str(operation != "expire").lower(), "operation": operation}
        self.publish(
            namespace, mount, rest.rpartition("/")[0], f"lease/{_LEASE_EVENT_NAMES[operation]}", lambda: details
        )

    def publish_anomaly(self, kind: str, details: Mapping[str, str]) -> None:
        metadata = {name: text for name, text in details.items() if text and name not in ("kind", "time")}
        self._publish_server_event(f"anomaly/{kind}", "", "sys/anomalies", {**metadata, "modified": "false"})

    def publish_apply_status(self, namespace: str, kind: str, details: Mapping[str, str]) -> None:
        """Publish an event for a difference between a namespace and its declarative configuration."""
        self._publish_server_event(f"applied/{kind}", namespace, "sys/applied/status", details)

    def publish_storage_health(self, change: str, details: Mapping[str, str]) -> None:
        """Publish an event for a storage problem of this node. ``change`` is problem or resolved."""
        self._publish_server_event(f"storage/{change}", "", "sys/storage/verify", {**details, "modified": "false"})

    def publish_problem(self, change: str, details: Mapping[str, str]) -> None:
        """Publish an event for a change in this node's list of problems. ``change`` is problem or resolved."""
        self._publish_server_event(f"server/{change}", "", "sys/problems", {**details, "modified": "false"})

    def _publish_server_event(self, type_: str, namespace: str, path: str, details: Mapping[str, str]) -> None:
        if self.subscriptions:
            metadata = {**details, "data_path": path, "operation": type_.rpartition("/")[2], "path": path}
            self._enqueue(type_, namespace, metadata)

    async def wait_until_distributed(self) -> None:
        if self._distributing is not None:
            await asyncio.wait([self._distributing])

    def close_subscriptions(self) -> None:
        for subscription in self.subscriptions:
            subscription.abort()

    def _enqueue(
        self, type_: str, namespace: str, metadata: Mapping[str, str], plugin: Mapping[str, str] | None = None
    ) -> None:
        """Queue an event in CloudEvents 1.0 format, or close all subscriptions if the queue is full.

        ``metadata`` contains ``data_path``, ``operation`` and other details. ``plugin`` describes the source mount.
        """
        if len(self._pending) >= _MAX_PENDING_EVENTS:
            self._pending.clear()
            self.close_subscriptions()  # clients that have to reconnect know that they may have missed events
            return
        id_ = str(uuid.uuid4())
        data: dict[str, Any] = {"event": {"id": id_, "metadata": metadata}, "event_type": type_}
        if plugin:
            data["plugin_info"] = plugin
        if namespace:
            data["namespace"] = namespace
        event = {
            "id": id_,
            "source": f"vault://{self._source}",
            "specversion": "1.0",
            "type": "*",
            "data": data,
            "datacontentype": "application/cloudevents",  # matches Vault's spelling
            "time": rfc3339(self._clock.time()),
        }
        self._pending.append(_build_event(data, orjson.dumps(event) + b"\n"))
        if self._distributing is None:
            self._distributing = asyncio.create_task(self._distribute(), name="distribute events")

    async def _distribute(self) -> None:
        """Offer pending events to all subscriptions, yielding to other tasks because there may be thousands."""
        yielder = CooperativeYield()
        try:
            while self._pending:
                event = self._pending.popleft()
                for subscription in tuple(self.subscriptions):
                    await subscription.offer(event)
                    await yielder.maybe_yield()
        finally:
            self._distributing = None
