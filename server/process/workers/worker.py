"""The entry point of a worker process."""

import asyncio
import itertools
import logging
import os
import socket
import traceback
from collections.abc import Callable, Sequence
from dataclasses import fields, replace
from functools import partial
from typing import Any, Final, override

import orjson

from ....common.clock import Clock
from ....common.errors import NeedsLeader, StoreError
from ....common.logs import log_levels
from ....framework.concurrency import tasks
from ....framework.metrics import INTERVAL, Metrics
from ....storage.seals.shamir import ShamirSeal
from ....storage.transactions.store import Store
from ... import (
    core,
    unsealed,  # noqa: F401  # once for all workers
)
from ...audit import Broker
from ...audit.anomalies.tally import RequestTally
from ...audit.anomalies.watcher import PROCESS_INTERVAL_SECONDS
from ...audit.broker import FAILURE_METRICS
from ...audit.device import Device
from ...audit.devices import Entry
from ...audit.entry import Formatter  # noqa: F401  # once for all workers
from ...audit.options import Options
from ...audit.record import Record
from ...cluster.request_forwarder import RequestForwarder
from ...cluster.standby_reloader import StandbyReloader
from ...config import ListenerConfig, ServerConfig
from ...config.directives import settings_from_json
from ...core import Core
from ...http.edge.access_log import build_handler
from ...http.edge.edge import RESPONSE_STATUS_METRIC, Edge
from ...http.listeners import Listener
from ..memory_upkeep import MemoryUpkeep, protect_from_swap
from .entries import RemoteStorage
from .relay import Relay
from .shared_changes import SharedChanges
from .upstream import Upstream
from .worker_role import WorkerRole

_log = logging.getLogger("caveau.server.workers.worker")

_REPORTED_COUNTERS = frozenset({RESPONSE_STATUS_METRIC, *FAILURE_METRICS})
"""Counters that are added to those of the server."""
_DRAIN_SECONDS = 10.0
_SERVER_ONLY_SETTINGS: Final[dict[str, Any]] = {
    setting.name: False for setting in fields(ListenerConfig) if setting.name.startswith("unauthenticated_")
}
"""Disables the unauthenticated endpoints that describe the server, because a worker would describe itself instead."""


def run(
    config: ServerConfig, changes: SharedChanges, number: int, control: socket.socket, entries: socket.socket
) -> None:
    """Run worker ``number`` until the server stops it."""
    from ....framework.clients.dialing import new_event_loop

    protect_from_swap(config)
    try:
        with asyncio.Runner(loop_factory=new_event_loop) as runner:
            runner.run(_serve(config, changes, number, control, entries))
    except Exception:
        _log.exception("a worker process failed")


async def _serve(
    config: ServerConfig, changes: SharedChanges, number: int, control: socket.socket, stream: socket.socket
) -> None:
    """Receive the initial state from the server, unseal a read-only core, and serve connections until shutdown."""
    reader, writer = await asyncio.open_unix_connection(sock=stream)
    hello = orjson.loads(await reader.readline())
    entries = RemoteStorage(reader, writer)
    upstream = Upstream(control, changes, entries, hello["term"], hello["position"])
    _forward_logs(upstream)
    log_levels.restore(hello["log_levels"])
    listeners = [
        Listener(replace(listener_config, **settings_from_json(ListenerConfig, changed) | _SERVER_ONLY_SETTINGS))
        for listener_config, changed in zip(config.listeners, hello["listeners"], strict=True)
    ]
    config = replace(config, **settings_from_json(ServerConfig, hello["settings"]))
    forwarders = [
        (listener.config, RequestForwarder(_ServerConnector(upstream, index)))
        for index, listener in enumerate(listeners)
    ]
    tally = None if config.anomaly_detection.disabled else RequestTally()
    config = replace(
        config,
        anomaly_detection=replace(config.anomaly_detection, disabled=True),  # the server runs the detection
        allow_audit_log_prefixing=True,  # the server has checked the options of the devices
    )
    node = Core(
        config,
        entries,
        ShamirSeal(),
        role=lambda core: WorkerRole(
            core, StandbyReloader(core, core.settings, core.seal, core.audit), upstream, forwarders
        ),
        audit=partial(_RelayingBroker, upstream, tally),
        listeners=listeners,
    )
    shutdown = _WorkerShutdown(listeners, partial(changes.count_closed_connection, number))
    upstream.on_connection = lambda listener, connection: listeners[listener].add_connection(connection)
    upstream.on_retire, upstream.on_stop = shutdown.retire, shutdown.begin
    upstream.listen()
    node.seal.barrier.handover_key = bytes.fromhex(hello["handover_key"])
    await node.seal.unseal_with_root_key(bytes.fromhex(hello["root_key"]))
    for listener in listeners:
        listener.load_certificates()
        listener.on_lost = shutdown.on_connection_lost
        listener.start_handling(build_handler(Edge(node, listener.config), listener.config, config, hello["node"]))
    upstream.send("ready", os.getpid())
    metrics_task = asyncio.create_task(_report_metrics(node, upstream), name="report metrics")
    requests_task = None
    if tally is not None:
        requests_task = asyncio.create_task(
            _report_requests(node.clock, upstream, tally), name="report completed requests"
        )
    await shutdown.due.wait()
    await tasks.cancel_and_wait(metrics_task, requests_task)
    await asyncio.gather(*(listener.stop(_DRAIN_SECONDS) for listener in listeners))


class _WorkerShutdown:
    """Decides when a worker exits. ``due`` is set immediately on a stop, or once each client has had one more response.

    That response tells the client that the connection is closing. Otherwise, a client could send its next request just
    as the connection closes, and would not know whether it was processed.
    """

    def __init__(self, listeners: Sequence[Listener], count: Callable[[], None]) -> None:
        """``count`` is called for each closed connection, until this worker is replaced."""
        self.due = asyncio.Event()
        self._listeners, self._count = listeners, count
        self._replaced = False  # afterwards, the counter belongs to its replacement

    def begin(self) -> None:
        """Start the shutdown immediately."""
        self._replaced = True
        self.due.set()

    def retire(self) -> None:
        """Close each connection after its next response, and shut down when none remain or the drain timeout
        expires.
        """
        self._replaced = True
        for listener in self._listeners:
            listener.disable_keep_alive()
        asyncio.get_running_loop().call_later(_DRAIN_SECONDS, self.due.set)
        self.on_connection_lost()

    def on_connection_lost(self) -> None:
        """Count a closed connection or, if this worker is retiring and it was the last, start the shutdown."""
        if not self._replaced:
            self._count()
        elif not any(listener.connections for listener in self._listeners):
            self.due.set()


class _ServerConnector:
    """Opens the connections over which a worker forwards the requests of one listener to the server."""

    def __init__(self, upstream: Upstream, listener: int) -> None:
        self._upstream, self._listener = upstream, listener

    async def connect_to_leader[P: asyncio.BaseProtocol](
        self, protocol: Callable[[], P]
    ) -> tuple[asyncio.Transport, P]:
        """Open a Unix socket connection to the server process for forwarding requests. Returns its transport, and the
        protocol that the factory ``protocol`` created.
        """
        forwarding_socket = self._upstream.open_connection("way", self._listener)
        return await asyncio.get_running_loop().create_unix_connection(protocol, sock=forwarding_socket)


async def _report_metrics(core: Core, upstream: Upstream) -> None:
    """Send timings and counters to the server every second. Periodically look after the memory."""
    upkeep = MemoryUpkeep(core)
    for second in itertools.count():
        await asyncio.sleep(1)
        if second % INTERVAL == 0:
            protect_from_swap(core.config)  # the main process reports a failure
            upkeep.tidy()
        core.metrics.end_interval(core.clock.time())
        timings = [
            [
                timing.key.name,
                timing.key.labels,
                timing.scale,
                last.count,
                last.total,
                last.low,
                last.high,
                last.recent[-9:],
            ]
            for timing in core.metrics.all_timings()
            if (last := timing.last).count
        ]
        for start in range(0, len(timings), 100):
            upstream.try_send("timings", timings[start : start + 100])
        counts = [
            [*counter.key, counter.last]
            for counter in core.metrics.all_counters()
            if counter.last and counter.key.name in _REPORTED_COUNTERS
        ]
        if counts:
            upstream.try_send("counts", counts)


async def _report_requests(clock: Clock, upstream: Upstream, tally: RequestTally) -> None:
    """Send the request counts to the server periodically, for anomaly detection.

    Pauses between batches leave room for other messages.
    """
    while True:
        await asyncio.sleep(PROCESS_INTERVAL_SECONDS)
        counts = [(tuple(access), count) for access, count in tally.drain(clock.time())]
        for start in range(0, len(counts), 50):
            upstream.try_send("answered", counts[start : start + 50])
            await asyncio.sleep(0.01)


class _RelayingBroker(Broker):
    """A worker's audit broker, which relays entries to the server's audit devices."""

    handoff_errors = NeedsLeader, StoreError

    def __init__(
        self,
        upstream: Upstream,
        tally: RequestTally | None,
        config: ServerConfig,
        clock: Clock,
        metrics: Metrics,
        on_completed: Callable[[Record], None] | None,
    ) -> None:
        super().__init__(config, clock, metrics, on_completed if tally is None else tally.record)
        self._upstream = upstream

    @override
    async def _load_table(self, store: Store, *, active: bool) -> list[Entry]:
        # after a reload, the server's configuration may differ from this one
        return await self._read_stored_entries(store)

    @override
    async def _create_device(self, entry: Entry, options: Options) -> Device:
        """Connect to the server process, and return a relay that sends entries to its audit device for ``entry``."""
        connection = self._upstream.open_connection("audit", entry.path, entry.salt)
        return (await self._loop.create_unix_connection(Relay, sock=connection))[1]


def _forward_logs(upstream: Upstream) -> None:
    """Redirect all logging in this process to the server."""

    class Handler(logging.Handler):
        @override
        def emit(self, record: logging.LogRecord) -> None:
            text = record.getMessage()
            if record.exc_info:
                text += "\n" + "".join(traceback.format_exception(*record.exc_info))
            values: dict[str, Any] = getattr(record, "values", {})
            upstream.try_send("log", record.levelno, record.name, text[:8000], values | {"worker": os.getpid()})

    logging.getLogger().handlers = [Handler()]
    logging.getLogger(core.__name__).setLevel(logging.WARNING)  # the server already logs that it is unsealed
