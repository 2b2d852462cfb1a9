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

_MOST: Final = 10_000  # events that are not distributed yet
_OF_LEASES: Final = {"issue": "issued", "renew": "renewed", "revoke": "revoked", "expire": "expired"}


@dataclass(frozen=True, slots=True)
class Event:
    """Something that has happened in ``namespace`` (a path that ends in a slash, or empty).

    ``path`` is relative to the namespace. Subscribers need permission for it. ``fields`` are the values for filters,
    and ``text`` is the whole event as a line of JSON.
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
        """Return the event with this ``text``."""
        return _of(orjson.loads(text)["data"], text)


def _of(data: Mapping[str, Any], text: bytes) -> Event:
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
        """Called for each new event."""

    def end(self) -> None:
        """Called when events were lost, or the server is being sealed."""


class Events:
    """The events of an unsealed server. ``node`` is its id in the cluster, if it has one. Without ``subscriptions``, no
    events are created."""

    def __init__(self, clock: Clock, node: str) -> None:
        self._clock = clock
        self._source = node or socket.gethostname()
        self.subscriptions: set[Subscriber] = set()
        self._new: deque[Event] = deque()
        self._distributing: asyncio.Task[None] | None = None

    def happened(
        self, namespace: str, mount: Mount, path: str, type_: str, describe: Callable[[], Mapping[str, str]]
    ) -> None:
        """Send an event about ``path`` of a mount: see ``Request.notify`` and ``System.notify``."""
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

    def lease_changed(self, namespace: str, router: Router, operation: str, id_: str) -> None:
        """Send the event of a committed change of a lease. ``operation`` is issue, renew, revoke or expire."""
        found = router.match(id_) if self.subscriptions else None
        if found is None:  # nobody is interested, or its mount was removed
            return
        mount, rest = found
        details = {"lease_id": id_, "modified": str(operation != "expire").lower(), "operation": operation}
        self.happened(namespace, mount, rest.rpartition("/")[0], f"lease/{_OF_LEASES[operation]}", lambda: details)

    def found(self, kind: str, details: Mapping[str, str]) -> None:
        """Send the event of an unusual request."""
        shown = {name: text for name, text in details.items() if text and name not in ("kind", "time")}
        self._of_server(f"anomaly/{kind}", "", "sys/anomalies", {**shown, "modified": "false"})

    def applied(self, namespace: str, kind: str, details: Mapping[str, str]) -> None:
        """Send the event of a difference between a namespace and the files that describe it."""
        self._of_server(f"applied/{kind}", namespace, "sys/applied/status", details)

    def _of_server(self, type_: str, namespace: str, path: str, details: Mapping[str, str]) -> None:
        if self.subscriptions:
            metadata = {**details, "data_path": path, "operation": type_.rpartition("/")[2], "path": path}
            self._send(type_, namespace, metadata)

    async def distributed(self) -> None:
        """Return when all events so far have been offered to the subscriptions."""
        if self._distributing is not None:
            await asyncio.wait([self._distributing])

    def end(self) -> None:
        for subscription in self.subscriptions:
            subscription.end()

    def _send(
        self, type_: str, namespace: str, metadata: Mapping[str, str], plugin: Mapping[str, str] | None = None
    ) -> None:
        """Send an event in the format of CloudEvents 1.0. ``metadata`` has its ``data_path``, ``operation`` and other
        details. ``plugin`` describes the mount that it comes from."""
        if len(self._new) >= _MOST:
            self._new.clear()
            self.end()  # clients that connect again know that they may have missed something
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
            "datacontentype": "application/cloudevents",  # this name is how Vault writes it
            "time": rfc3339(self._clock.time()),
        }
        self._new.append(_of(data, orjson.dumps(event) + b"\n"))
        if self._distributing is None:
            self._distributing = asyncio.create_task(self._distribute(), name="distribute events")

    async def _distribute(self) -> None:
        """Offer new events to all subscriptions. Other tasks can run in between, because there may be thousands."""
        slices = Slices()
        try:
            while self._new:
                new = self._new.popleft()
                for subscription in tuple(self.subscriptions):
                    subscription.offer(new)
                    await slices.next()
        finally:
            self._distributing = None
