"""Collects events, and distributes them to the subscriptions."""

from __future__ import annotations

import asyncio
import socket
import uuid
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol

import orjson

from ...framework.clock import Clock, rfc3339
from ...framework.records import dataclass
from ...framework.slices import Slices
from ..mounts.mounts import Mount, Router

_MOST: Final = 10_000  # events waiting to be distributed
_OF_LEASES: Final = {"issue": "issued", "renew": "renewed", "revoke": "revoked", "expire": "expired"}


@dataclass(frozen=True, slots=True)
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
        return self.type.startswith("anomaly/")

    @classmethod
    def load(cls, text: bytes) -> Event:
        """Parse an event from its JSON ``text``."""
        return _of(orjson.loads(text)["data"], text)


def _of(data: Mapping[str, Any], text: bytes) -> Event:
    """Build an event from the ``data`` object of a CloudEvents message and the serialized message."""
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
    def offer(self, event: Event) -> None:
        """Receive a new event, without blocking."""

    def end(self) -> None:
        """Close the subscription, because events were lost or the server is being sealed."""


class Events:
    """The event bus of an unsealed server. ``node`` is its node ID, if it has one.

    No events are created while ``subscriptions`` is empty.
    """

    def __init__(self, clock: Clock, node: str) -> None:
        self._clock = clock
        self._source = node or socket.gethostname()
        self.subscriptions: set[Subscriber] = set()
        self._new: deque[Event] = deque()
        self._distributing: asyncio.Task[None] | None = None

    def happened(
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
        self._send(type_, namespace, metadata, plugin)

    def lease_changed(self, namespace: str, router: Router, operation: str, lease_id: str) -> None:
        """Publish an event for a committed lease change. ``operation`` is issue, renew, revoke or expire."""
        match = router.match(lease_id) if self.subscriptions else None
        if match is None:  # there are no subscribers, or the mount was removed
            return
        mount, rest = match
        details = {"lease_id": lease_id, "modified": str(operation != "expire").lower(), "operation": operation}
        self.happened(namespace, mount, rest.rpartition("/")[0], f"lease/{_OF_LEASES[operation]}", lambda: details)

    def found(self, kind: str, details: Mapping[str, str]) -> None:
        """Publish an event for an anomalous request."""
        metadata = {name: text for name, text in details.items() if text and name not in ("kind", "time")}
        self._of_server(f"anomaly/{kind}", "", "sys/anomalies", {**metadata, "modified": "false"})

    def applied(self, namespace: str, kind: str, details: Mapping[str, str]) -> None:
        """Publish an event for a difference between a namespace and its declarative configuration."""
        self._of_server(f"applied/{kind}", namespace, "sys/applied/status", details)

    def _of_server(self, type_: str, namespace: str, path: str, details: Mapping[str, str]) -> None:
        """Publish an event that originates in the server itself, not in a mount."""
        if self.subscriptions:
            metadata = {**details, "data_path": path, "operation": type_.rpartition("/")[2], "path": path}
            self._send(type_, namespace, metadata)

    async def distributed(self) -> None:
        """Wait until all pending events have been offered to the subscriptions."""
        if self._distributing is not None:
            await asyncio.wait([self._distributing])

    def end(self) -> None:
        """Close all subscriptions."""
        for subscription in self.subscriptions:
            subscription.end()

    def _send(
        self, type_: str, namespace: str, metadata: Mapping[str, str], plugin: Mapping[str, str] | None = None
    ) -> None:
        """Queue an event in CloudEvents 1.0 format, or close all subscriptions if the queue is full.

        ``metadata`` contains ``data_path``, ``operation`` and other details. ``plugin`` describes the source mount.
        """
        if len(self._new) >= _MOST:
            self._new.clear()
            self.end()  # clients that have to reconnect know that they may have missed events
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
        self._new.append(_of(data, orjson.dumps(event) + b"\n"))
        if self._distributing is None:
            self._distributing = asyncio.create_task(self._distribute(), name="distribute events")

    async def _distribute(self) -> None:
        """Offer pending events to all subscriptions, yielding to other tasks because there may be thousands."""
        yielder = Slices()
        try:
            while self._new:
                event = self._new.popleft()
                for subscription in tuple(self.subscriptions):
                    subscription.offer(event)
                    await yielder.next()
        finally:
            self._distributing = None
