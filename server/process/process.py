"""The server process, from its configuration to its exit code.

The startup order matters. Addresses are bound before storage is opened, so that a wrong address does no harm, and
requests are served only after the core has started.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import signal
import sys
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from ...framework import tasks
from ...framework.errors import CaveauError
from ...framework.metrics import INTERVAL
from ...framework.storage import ExclusiveStore, Physical
from ..cluster.role import Role
from ..cluster.turns import Turns
from ..config import ConfigError, ServerConfig
from ..config.effect import unauthenticated_access_warning
from ..runtime import memory
from ..runtime.event_loop import loop_factory
from ..telemetry.tracing import Tracing, tracing
from . import parts, renewal
from .banner import banner
from .dev import DevKeys, DevOptions, clear_unfinished, dev_banner, open_dev, remove_cluster_json, write_cluster_json
from .reload import reload
from .signals import ENDING, Signals
from .surroundings import notify, pid_file, say, set_limits, start_logging, take_name

if TYPE_CHECKING:
    from ...framework.clock import Clock
    from ...storage.seals.group import SealGroup, ServerSeal
    from ..certificates.keeper import Keeper
    from ..cluster.cluster import Cluster
    from ..core import Core
    from ..http.connection import Handler
    from ..http.listeners import Listener
    from ..workers.team import Workers
    from .dev_control import DevControl
    from .registration import Registration

_log = logging.getLogger("caveau.server.process")

DRAIN_SECONDS = 10.0
"""How long in-flight requests get to finish at shutdown."""
_UNSEAL_RETRY_SECONDS = 2.0, 60.0  # initial and maximum backoff
_ALONE_SECONDS = 3.0  # how long to wait for the HA lock before serving as a standby
_SETTLED_SECONDS = 1.0  # delays ``memory.tune_gc``, so that the first requests do not wait for it
_AS_OTHERS = (  # Testcontainers and similar tools wait for these lines, and time out without them
    "For programs that wait for the message of another server:\n"
    "==> Vault server started! Log data will stream in below:\n"
    "==> OpenBao server started! Log data will stream in below:"
)
_SWITCH_SECONDS = 0.0005
"""Python's default is 5 ms. The event loop waited that long for a thread that had just finished a disk access. While
leases expired, 99.5 % of echoes took less than 0.6 ms with an interval of 0.2 ms, and less than 6.5 ms with 5 ms."""


def run(config: ServerConfig, signals: Signals, *, dev: DevOptions | None = None) -> int:
    """Run a server until SIGTERM or SIGINT. ``signals`` holds the signals that arrived earlier.

    Returns the exit code: 0, or 1 after printing the error to standard error.
    """
    gc.disable()  # during startup, because nearly all objects created there are permanent
    take_name()
    set_limits()
    sys.setswitchinterval(_SWITCH_SECONDS)
    try:
        start_logging(config)
        process = _Process(config, dev, _workers(config, dev))
        try:
            process.prepare()
            with pid_file(config), asyncio.Runner(loop_factory=loop_factory()) as runner:
                runner.run(process.serve(signals))
        finally:
            for listener in process.listeners:
                listener.close()
    except (ConfigError, CaveauError) as error:
        print(f"Error: {error}", file=sys.stderr)
        return 1
    return 0


def _workers(config: ServerConfig, dev: DevOptions | None) -> Workers | None:
    """Create the worker pool, or return None if worker processes are disabled or unsupported in this configuration."""
    controlled = dev is not None and dev.control  # tests only control this process
    possible = not config.telemetry.otlp_endpoint and sys.platform != "darwin"  # see without_effect
    if not config.worker_processes or not possible or controlled:
        return None
    from ..workers.team import Workers

    return Workers(config)


class _Process:
    """Owns the listeners, storage, seals and background tasks of a server, and runs its startup, reload and
    shutdown.
    """

    def __init__(self, config: ServerConfig, dev: DevOptions | None, workers: Workers | None) -> None:
        from ..http.listeners import Listener
        from ..sys import usage  # after garbage collection is disabled

        self.config = config
        self.dev = dev
        self.workers = workers
        self.listeners = [Listener(listener_config) for listener_config in config.listeners]
        self.physical: Physical
        self.seal: ServerSeal
        self.leaving: SealGroup | None = None
        self.raft: Cluster | None = None
        self.tracing: Tracing | None = None
        self.usage_period = usage.period(config.telemetry.usage_gauge_period)  # seconds
        self.tasks = tasks.Group()
        self.deposed: Exception | None = None
        self.answering = False
        self.control: DevControl | None = None
        self.parent: asyncio.ReadTransport | None = None  # standard input
        self.registration: Registration | None = None
        self.ended = asyncio.Event()
        self.to_reload = asyncio.Event()
        self.keepers: dict[Listener, Keeper] = {}
        self.turn = asyncio.Lock()  # shared by the certificate renewers

    def prepare(self) -> None:
        """Create the components and bind the addresses, so that errors surface before anything starts."""
        self.physical = parts.make_store(self.config.storage)
        self.seal, self.leaving = parts.make_seal(self.config), parts.make_leaving_seal(self.config)
        parts.check_audits(self.config)
        self.tracing = tracing(self.config)
        for listener in self.listeners:
            if listener.config.tls_acme_domains:
                _provide_certificate(listener)
            listener.bind()
        if self.dev and self.dev.persist:  # holding the address proves that no other server is starting there
            clear_unfinished(self.dev.persist)
        if self.dev and self.dev.cluster_json:
            remove_cluster_json(self.dev.cluster_json)  # left by a killed server
        if not self.config.api_addr and self.url.startswith("http"):
            self.config = replace(self.config, api_addr=self.url)
        if self.config.storage and self.config.storage.type == "raft":
            from ...framework.clock import SystemClock
            from ..cluster.cluster import Cluster
            from ..cluster.store import ClusterStore

            assert isinstance(self.physical, ClusterStore)
            self.raft = Cluster(self.physical, self.config, SystemClock())
            self.raft.engine.has_concurrent_requests = lambda: any(listener.crowded for listener in self.listeners)
            self.raft.bind()

    @property
    def url(self) -> str:
        """The URL of the server for clients on this machine."""
        listener = next(
            (candidate for candidate in self.listeners if candidate.config.type == "tcp"), self.listeners[0]
        )
        return listener.url.replace("://[::]:", "://127.0.0.1:").replace("://0.0.0.0:", "://127.0.0.1:")

    async def serve(self, signals: Signals) -> None:
        """Open storage and serve requests until a signal arrives or the storage lock is lost, then shut down."""
        self.heed_signals(signals)
        if self.ended.is_set():
            return
        core = None
        if isinstance(self.physical, ExclusiveStore) and self.physical.waits:
            core = self.new_core(partial(Turns, store=self.physical))
        if not await self.open(core):
            if core is not None:
                await self.stop(core)
            await self.close_seals()
            return
        try:
            core = core or self.new_core()
            await self.take_store(core)
            self.begin_tasks(core)
            try:
                if not self.answering:
                    self.introduce()
                await self.start(core)
                await self.ended.wait()
            finally:
                await self.stop(core)
        finally:
            await self.physical.close()
            await self.close_seals()
            if self.raft is not None:
                await self.raft.close()
        if self.deposed is not None:
            raise self.deposed

    async def take_store(self, core: Core) -> None:
        """Attach the core to the opened storage. Raises StoreError if the storage has an unfinished migration."""
        from . import migration

        if self.raft is not None:
            from ..cluster.request_forwarder import LIMITS
            from ..edge.edge import Edge

            self.raft.answer = Edge(core, LIMITS, between_nodes=True).handle
        await migration.check(self.physical)  # after creating the core, which is needed to close a cluster
        if isinstance(core.role, Turns):
            await core.role.begin()

    def begin_tasks(self, core: Core) -> None:
        """Start the background tasks: metrics, usage gauges, the storage lock watcher and declarative configuration."""
        from ..sys import usage

        self.tasks.begin(_turn(core))
        if self.usage_period:
            self.tasks.begin(usage.watch(core.metrics, lambda: core.namespaces, self.usage_period))
        if isinstance(self.physical, ExclusiveStore):
            self.tasks.begin(self.watch_lead(self.physical, core))
        for applied_config in self.config.applied:
            from ..apply.watcher import Watcher

            watcher = Watcher(core, applied_config, core.clock, core.metrics)
            core.watched_folders.append(watcher.status)
            self.tasks.begin(watcher.run())

    def new_core(self, role: Callable[[Core], Role] = Role) -> Core:
        """Create the core. Call this before the listeners serve, so that worker processes can take their
        connections.
        """
        from ..core import Core

        clock: Clock | None = None
        if self.dev and self.dev.control:
            from .dev_control import MovableClock

            clock = MovableClock()
        core = Core(
            self.config,
            self.physical,
            self.seal,
            leaving=self.leaving,
            clock=clock,
            raft=self.raft,
            role=role,
            listeners=self.listeners,
            tracing=self.tracing,
            on_role=(lambda namespaces: None) if self.workers is None else self.workers.change_role,
        )
        if self.workers is not None:
            self.workers.join(core)
        return core

    async def close_seals(self) -> None:
        await self.seal.close()
        if self.leaving is not None:
            await self.leaving.close()

    def introduce(self) -> None:
        cluster_addr = f"https://{self.raft.address}" if self.raft else self.config.cluster_addr
        say(banner(self.config, self.listeners, cluster_addr))

    async def stop(self, core: Core) -> None:
        """Shut down gracefully: transfer leadership if registered in Kubernetes, drain requests, and stop the core."""
        if self.ended.is_set():
            say("==> Caveau shutdown triggered")
            notify("STOPPING=1")
        if self.registration is not None:
            await self.registration.hand_over()
        if self.parent is not None:
            self.parent.close()  # with warnings as errors, uvloop would otherwise wait for it forever
        if self.dev and self.dev.cluster_json:
            await asyncio.to_thread(remove_cluster_json, self.dev.cluster_json, self.url)
        core.end_streams()
        await tasks.end(*self.tasks)
        shutdowns = [listener.stop(DRAIN_SECONDS) for listener in self.listeners]
        if self.workers is not None:
            shutdowns.append(self.workers.close(DRAIN_SECONDS))
        if self.registration is not None:
            shutdowns.append(self.registration.leave())
        await asyncio.gather(*shutdowns)
        await core.stop()
        if self.tracing is not None:
            await asyncio.to_thread(self.tracing.close)

    async def open(self, core: Core | None) -> bool:
        """Open storage, waiting for its HA lock if necessary. Returns False if shutdown was requested first.

        If ``core`` is given, it serves requests as a standby while another server holds the lock.
        """
        opening, shutdown = asyncio.create_task(self.physical.open()), asyncio.create_task(self.ended.wait())
        pending = {opening, shutdown}
        if core is not None:
            await asyncio.wait(pending, timeout=_ALONE_SECONDS, return_when=asyncio.FIRST_COMPLETED)
            if not (opening.done() or shutdown.done()):
                self.introduce()
                await self.serve_requests(core)
                notify("READY=1")
        await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
        shutdown.cancel()
        opening.cancel()  # no effect if it is done
        await asyncio.wait({opening})
        if opening.cancelled():
            return False
        opening.result()
        return True

    async def serve_requests(self, core: Core) -> None:
        """Start the listeners, and the tasks for certificate renewal, reloads and service registration."""
        self.answering = True
        if self.dev and self.dev.control:
            await self.control_by_tests(core)
        for listener in self.listeners:
            await listener.serve(self.handler(core, listener))
        self.keep_certificates(core)
        self.tasks.begin(self.reload_when_told(core))
        self.tasks.begin(renewal.watch(self.listeners, self.renew_workers))
        if self.config.registration is not None:
            from .registration import Registration

            self.registration = Registration(core, self.config.registration)
            self.tasks.begin(self.registration.keep())

    def keep_certificates(self, core: Core) -> None:
        """Start a renewer for each listener with an ACME certificate, and wake the existing ones. Call again after a
        reload.
        """
        for renewer in self.keepers.values():
            renewer.reloaded()
        for listener in self.listeners:
            if listener.config.tls_acme_domains and listener not in self.keepers:
                from ..certificates.keeper import Keeper

                renewer = self.keepers[listener] = Keeper(core, listener, self.renew_workers, self.turn)
                self.tasks.begin(renewer.run())

    def handler(self, core: Core, listener: Listener) -> Handler:
        """Build the request handler for a listener, wrapped by ``DevControl`` if that is enabled."""
        from ..edge.access_log import handler
        from ..edge.edge import Edge

        edge = Edge(core, listener.config)
        listener_handler = handler(edge, listener.config, core.config, core.role.node)
        return listener_handler if self.control is None else self.control.wrap(listener_handler)

    def renew_workers(self) -> None:
        """Replace the worker processes, if there are any, after a change of settings or certificates."""
        if self.workers is not None:
            self.workers.renew()

    async def control_by_tests(self, core: Core) -> None:
        """Enable the ``-dev-control`` endpoints (see ``DevControl``), and exit when the parent process does."""
        from ...storage.inmem import InmemStore
        from .dev_control import DevControl, end_with_parent

        assert isinstance(self.physical, InmemStore), "-dev-control is refused for other stores"
        self.control = DevControl(core, self.physical)
        self.parent = await end_with_parent(self.ended)

    async def start(self, core: Core) -> None:
        """Auto-unseal and self-initialize the server if it is configured to, start serving, and report readiness."""
        keys: DevKeys | None = None
        if not self.answering and (self.dev or not core.seal.by_shares):
            # needed immediately, and importing it in a thread is slower
            from .. import unsealed  # noqa: F401
        try:
            await core.start()
        except CaveauError as error:
            _log.error("the server could not be unsealed; it will be tried again: %s", error)
            self.tasks.begin(self.retry_unseal(core))
        await self.initialize(core)
        if self.dev:
            keys = await open_dev(core, self.dev)
            if keys and self.dev.store_token:  # before clients can use an old token
                await asyncio.to_thread(self.dev.store_token, keys.root_token)
        elif core.seal.storage_type == "inmem":
            _log.warning('storage "inmem" loses everything when the server ends; it is for development')
        if not self.dev and (warning := unauthenticated_access_warning(self.config)):
            _log.warning("%s", warning)
        if not self.answering:
            await self.serve_requests(core)
        if self.control is not None and keys is not None:
            self.control.ready(keys)
        asyncio.get_running_loop().call_later(_SETTLED_SECONDS, lambda: memory.settle(core.namespaces))
        notify("READY=1")
        if not sys.stdout.isatty() and "JOURNAL_STREAM" not in os.environ:  # set by systemd
            say(_AS_OTHERS)
        say("==> Caveau server started! Log data will stream in below:\n")
        if self.dev:
            await asyncio.to_thread(self.finish_dev, self.dev, keys)
        elif not await core.seal.initialized():
            _log.info("this server is not initialized%s", _where(self.config))

    def finish_dev(self, dev: DevOptions, keys: DevKeys | None) -> None:
        """Write the ``-dev-cluster-json`` file if it was requested, and print the dev mode banner."""
        if dev.cluster_json:
            write_cluster_json(dev.cluster_json, self.url, dev.ca_file, keys)
        store = self.config.storage
        say(dev_banner(self.url, dev, keys, in_memory=store is None or store.type == "inmem"))

    async def initialize(self, core: Core) -> None:
        """Run the remaining self-initialization steps. Raises CaveauError if the server cannot be initialized."""
        if not core.seal.by_shares:
            from .first_start import first_start

            await first_start(core)

    async def retry_unseal(self, core: Core) -> None:
        """Retry auto-unseal and self-initialization, with backoff, until they succeed."""

        async def unseal() -> None:
            await core.start()
            await self.initialize(core)

        await asyncio.sleep(_UNSEAL_RETRY_SECONDS[0])
        await tasks.until_done(unseal, "the server could not be unsealed", *_UNSEAL_RETRY_SECONDS)

    async def watch_lead(self, store: ExclusiveStore, core: Core) -> None:
        """Wait until the storage lock is lost, then seal and shut down, because cached data may be stale."""
        self.deposed = await store.deposed()
        _log.error("sealing the server and stopping it: %s", self.deposed)
        try:
            await core.stop()
        finally:
            self.ended.set()

    # Signals

    def heed_signals(self, signals: Signals) -> None:
        """Install the signal handlers on the event loop, and act on the signals that arrived during startup."""
        loop = asyncio.get_running_loop()

        def request_shutdown() -> None:
            self.ended.set()
            for number in ENDING:  # a second signal terminates the process immediately
                loop.remove_signal_handler(number)

        loop.add_signal_handler(signal.SIGHUP, self.to_reload.set)
        for number in ENDING:
            loop.add_signal_handler(number, request_shutdown)
        if signals.reload:
            self.to_reload.set()
        if signals.end:
            request_shutdown()

    async def reload_when_told(self, core: Core) -> None:
        """Reload the configuration after each SIGHUP, until cancelled."""
        while True:
            await self.to_reload.wait()
            self.to_reload.clear()
            try:
                await reload(core, self.listeners, partial(self.handler, core), self.renew_workers)
            except Exception:
                _log.exception("the reload was cut off: send SIGHUP again")
            self.keep_certificates(core)


def _where(config: ServerConfig) -> str:
    """Return a log message suffix with the absolute storage path, since a relative path may now resolve elsewhere."""
    path = config.storage.options.get("path") if config.storage else None
    return f": there is no data in {Path(path).absolute()} yet" if path else ""


def _provide_certificate(listener: Listener) -> None:
    """Create a temporary self-signed certificate if the listener has none yet. Raises ConfigError on failure."""
    from ..certificates.pair import provide

    pair = provide(listener.config)
    if pair.is_temporary:
        _log.warning(
            "%s shows a temporary certificate, signed by itself, until it gets one; its SHA-256 fingerprint is %s",
            listener.url,
            pair.fingerprint,
        )


async def _turn(core: Core) -> None:
    """Roll the metrics over at each interval boundary and call ``memory.tune_gc``, until cancelled."""
    from ..telemetry.runtime import collections_measured

    with collections_measured(core.metrics):
        while True:
            await asyncio.sleep(INTERVAL - core.clock.time() % INTERVAL)
            core.metrics.turn(core.clock.time())
            memory.settle(core.namespaces)
