"""The main program of a worker process."""

from __future__ import annotations

import asyncio
import itertools
import logging
import os
import socket
import traceback
from collections.abc import Callable, Sequence
from dataclasses import fields, replace
from functools import partial
from typing import Any, Final, TypeVar

import orjson

from ...framework import tasks
from ...framework.clock import Clock
from ...framework.errors import NeedsLeader, StoreError
from ...framework.metrics import INTERVAL, Metrics
from ...storage.seals.shamir import ShamirSeal
from ...storage.store import Store
from .. import core
from ..anomalies.tally import Tally
from ..anomalies.watcher import PAUSE
from ..audit import Broker
from ..audit.broker import FAILURES
from ..audit.device import Device
from ..audit.devices import Entry
from ..audit.options import Options
from ..audit.record import Record
from ..cluster.following import Following
from ..cluster.request_forwarder import RequestForwarder
from ..config import ListenerConfig, ServerConfig
from ..config.directives import settings_from_json
from ..core import Core
from ..edge.access_log import handler
from ..edge.edge import ANSWERS, Edge
from ..http.listeners import Listener
from ..identity import engine  # noqa: F401  # once for all workers
from ..logs import log_levels
from ..runtime import memory
from .entries import Entries
from .relay import Relay
from .shared_changes import SharedChanges
from .upstream import Upstream
from .worker_role import WorkerRole

_log = logging.getLogger(__name__)

_TOLD = frozenset({ANSWERS, *FAILURES})
"""Counters that are added to those of the server."""
_DRAIN_SECONDS = 10.0
_LEFT_TO_THE_SERVER: Final = {
    each.name: False for each in fields(ListenerConfig) if each.name.startswith("unauthenticated_")
}
"""Settings of listeners for requests about the server, which a worker would answer about itself."""

P = TypeVar("P", bound=asyncio.BaseProtocol)


def run(
    config: ServerConfig, changes: SharedChanges, number: int, control: socket.socket, entries: socket.socket
) -> None:
    """Run worker ``number`` until the server ends it."""
    from ..runtime.event_loop import loop_factory

    try:
        with asyncio.Runner(loop_factory=loop_factory()) as runner:
            runner.run(_serve(config, changes, number, control, entries))
    except Exception:
        _log.exception("a worker process failed")


async def _serve(
    config: ServerConfig, changes: SharedChanges, number: int, control: socket.socket, stream: socket.socket
) -> None:
    reader, writer = await asyncio.open_unix_connection(sock=stream)
    hello = orjson.loads(await reader.readline())
    entries = Entries(reader, writer)
    upstream = Upstream(control, changes, entries, hello["term"], hello["position"])
    _log_to(upstream)
    log_levels.take_over(hello["log_levels"])
    listeners = [
        Listener(replace(each, **settings_from_json(ListenerConfig, changed) | _LEFT_TO_THE_SERVER))
        for each, changed in zip(config.listeners, hello["listeners"], strict=True)
    ]
    config = replace(config, **settings_from_json(ServerConfig, hello["settings"]))
    forwarders = [
        (each.config, RequestForwarder(_ServerConnector(upstream, place), can_be_cut=False))
        for place, each in enumerate(listeners)
    ]
    tally = None if config.anomaly_detection.disabled else Tally()
    config = replace(
        config,
        anomaly_detection=replace(config.anomaly_detection, disabled=True),  # the server looks for them
        allow_audit_log_prefixing=True,  # the server has checked the options of the devices
    )
    node = Core(
        config,
        entries,
        ShamirSeal(),
        role=lambda core: WorkerRole(core, Following(core, core.seal, core.audit), upstream, forwarders),
        audit=partial(_Relaying, upstream, tally),
        listeners=listeners,
    )
    ending = _Ending(listeners, partial(changes.end_one, number))
    upstream.connected = lambda listener, connection: listeners[listener].take(connection)
    upstream.retired, upstream.ended = ending.retire, ending.begin
    upstream.listen()
    await node.seal.open_with_root(bytes.fromhex(hello["root_key"]))
    for listener in listeners:
        listener.load()
        listener.on_lost = ending.lost
        listener.answer(handler(Edge(node, listener.config), listener.config, config, hello["node"]))
    upstream.tell("ready", os.getpid())
    telling = asyncio.create_task(_tell(node, upstream), name="tell the server")
    answered = None
    if tally is not None:
        answered = asyncio.create_task(_tell_answered(node.clock, upstream, tally), name="tell what was answered")
    await ending.due.wait()
    await tasks.end(telling, answered)
    await asyncio.gather(*(listener.stop(_DRAIN_SECONDS) for listener in listeners))


class _Ending:
    """The end of a worker, which is ``due`` at once, or after each client had another answer.

    Clients learn from this answer that the connection is closed. Otherwise a client could send its next request at the
    moment when the connection is closed, and would not know whether it was carried out.
    """

    def __init__(self, listeners: Sequence[Listener], count: Callable[[], None]) -> None:
        """``count`` counts a connection that has ended."""
        self.due = asyncio.Event()
        self._listeners, self._count = listeners, count
        self._replaced = False  # afterwards, the counter belongs to its replacement

    def begin(self) -> None:
        self._replaced = True
        self.due.set()

    def retire(self) -> None:
        self._replaced = True
        for listener in self._listeners:
            listener.retire()
        asyncio.get_running_loop().call_later(_DRAIN_SECONDS, self.due.set)
        self.lost()

    def lost(self) -> None:
        """A connection has ended."""
        if not self._replaced:
            self._count()
        elif not any(listener.connections for listener in self._listeners):
            self.due.set()


class _ServerConnector:
    """Connects to the server for requests to one of its listeners."""

    def __init__(self, upstream: Upstream, listener: int) -> None:
        self._upstream, self._listener = upstream, listener

    async def connect_to_leader(self, protocol: Callable[[], P]) -> tuple[asyncio.Transport, P]:
        way = self._upstream.connection("way", self._listener)
        return await asyncio.get_running_loop().create_unix_connection(protocol, sock=way)


async def _tell(core: Core, upstream: Upstream) -> None:
    """Send timings to the server, and free memory regularly."""
    for second in itertools.count():
        await asyncio.sleep(1)
        if second % INTERVAL == 0:
            memory.settle(core.namespaces)
        core.metrics.turn(core.clock.time())
        timings = [
            [each.key.name, each.key.labels, each.scale, last.count, last.total, last.low, last.high, last.recent[-9:]]
            for each in core.metrics.all_timings()
            if (last := each.last).count
        ]
        for start in range(0, len(timings), 100):
            upstream.mention("timings", timings[start : start + 100])
        counts = [
            [*each.key, each.last] for each in core.metrics.all_counters() if each.last and each.key.name in _TOLD
        ]
        if counts:
            upstream.mention("counts", counts)


async def _tell_answered(clock: Clock, upstream: Upstream, tally: Tally) -> None:
    """Send what was answered to the server, which looks for unusual requests. Pauses leave room for other messages."""
    while True:
        await asyncio.sleep(PAUSE)
        answered = [(tuple(access), count) for access, count in tally.take(clock.time())]
        for start in range(0, len(answered), 50):
            upstream.mention("answered", answered[start : start + 50])
            await asyncio.sleep(0.01)


class _Relaying(Broker):
    """Records entries with the server's audit devices."""

    elsewhere = NeedsLeader, StoreError

    def __init__(
        self,
        upstream: Upstream,
        tally: Tally | None,
        config: ServerConfig,
        clock: Clock,
        metrics: Metrics,
        on_answered: Callable[[Record], None] | None,
    ) -> None:
        super().__init__(config, clock, metrics, on_answered if tally is None else tally.note)
        self._upstream = upstream

    async def _table(self, store: Store, *, active: bool) -> list[Entry]:
        return await self._stored(store)  # the server may have another configuration since a reload

    async def _device(self, entry: Entry, options: Options) -> Device:
        connection = self._upstream.connection("audit", entry.path, entry.salt)
        return (await self._loop.create_unix_connection(Relay, sock=connection))[1]


def _log_to(upstream: Upstream) -> None:
    class Handler(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            text = record.getMessage()
            if record.exc_info:
                text += "\n" + "".join(traceback.format_exception(*record.exc_info))
            values: dict[str, Any] = getattr(record, "values", {})
            upstream.mention("log", record.levelno, record.name, text[:8000], values | {"worker": os.getpid()})

    logging.getLogger().handlers = [Handler()]
    logging.getLogger(core.__name__).setLevel(logging.WARNING)  # the server already logs that it is unsealed
