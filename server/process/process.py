"""The server process, from its configuration to its exit code.

The startup order matters. The command binds the TCP addresses before it imports this module, so that early clients
wait. All addresses are bound before storage is opened, so that a wrong address does no harm. Requests are served only
after the core has started.
"""

import asyncio
import contextlib
import logging
import os
import signal
import socket
import sys
from collections.abc import Coroutine
from dataclasses import replace
from typing import TYPE_CHECKING

from ...common.errors import CaveauError, StorageDamaged, StoreUnreachable, Unavailable
from ...common.host import memory
from ...common.host.systemd import notify_systemd
from ...framework.clients import resolver
from ...framework.clients.dialing import new_event_loop
from ...framework.concurrency import tasks
from ...framework.storage import ExclusiveStore, LockedStore, Physical, SharedDatabase
from ...storage.location import location_of
from ...storage.migration_marker import check_no_migration
from ..clock.server_clock import ServerClock
from ..cluster.ha_lock import HaLock
from ..config import ConfigError, ServerConfig
from ..core import Core
from ..sys import usage
from ..telemetry.tracing import Tracing, tracing
from . import parts
from .banner import banner
from .frontend import Frontend
from .machine_watcher import watch_machines
from .memory_upkeep import protect_from_swap
from .os_integration import (
    extending_start_timeout,
    pid_file,
    print_line,
    set_limits,
    set_process_title,
    start_logging,
)
from .signals import SHUTDOWN_SIGNALS, Signals
from .storage_hints import repair_hint, storage_path_hint, with_repair_command
from .supervision import ExitOnFailure, roll_metrics_periodically

if TYPE_CHECKING:
    from ...common.clock import Clock
    from ...storage.seals.group import SealGroup, ServerSeal
    from ..cluster.cluster import Cluster
    from ..cluster.node import ClusterNode
    from .dev.cluster import DevNode
    from .dev.dev import DevOptions
    from .dev.server import DevServer
    from .registration import Registration
    from .workers.pool import WorkerPool

_log = logging.getLogger("caveau.server.process")

DRAIN_SECONDS = 10.0
"""How long in-flight requests get to finish at shutdown."""
_UNSEAL_RETRY_SECONDS = 2.0, 60.0  # initial and maximum backoff
_STORAGE_WAIT_SECONDS = 3.0  # how long a starting server waits for a database or an HA lock before it serves requests
_DATABASE_RETRY_SECONDS = 0.5
_GC_TUNING_DELAY_SECONDS = 1.0  # delays ``memory.tune_gc``, so that the first requests do not wait for it
_COMPATIBILITY_BANNER = (  # Testcontainers and similar tools wait for these lines, and time out without them
    "For tools that wait for the startup message of Vault or OpenBao:\n"
    "==> Vault server started! Log data will stream in below:\n"
    "==> OpenBao server started! Log data will stream in below:"
)
_THREAD_SWITCH_INTERVAL_SECONDS = 0.0005
"""Python's default is 5 ms. The event loop waited that long for a thread that had just finished a disk access. While
leases expired, 99.5 % of echoes took less than 0.6 ms with an interval of 0.2 ms, and less than 6.5 ms with 5 ms."""


def run(
    config: ServerConfig, signals: Signals, early_sockets: dict[str, socket.socket], *, dev: DevOptions | None = None
) -> int:
    """Run a server until SIGTERM or SIGINT. ``signals`` holds the signals that arrived earlier.

    ``early_sockets`` comes from ``bind_early``. Returns the exit code: 0, or 1 after printing the error to standard
    error.
    """
    set_process_title()
    set_limits()
    protect_from_swap(config)  # before any key is read; a failure is reported once the server runs
    resolver.install()
    sys.setswitchinterval(_THREAD_SWITCH_INTERVAL_SECONDS)
    try:
        start_logging(config)
        process = _Process(config, dev, _create_worker_pool(config, dev))
        try:
            process.prepare(early_sockets)
            with pid_file(config), asyncio.Runner(loop_factory=new_event_loop) as runner:
                runner.run(process.serve(signals))
        finally:
            for listener in process.frontend.listeners:
                listener.close()
    except StorageDamaged as error:
        print(f"Error: {with_repair_command(error, config)}", file=sys.stderr)
        return 1
    except (ConfigError, CaveauError) as error:
        print(f"Error: {error}", file=sys.stderr)
        return 1
    return 0


def _create_worker_pool(config: ServerConfig, dev: DevOptions | None) -> WorkerPool | None:
    """Create the worker pool, or return None if worker processes are disabled or unsupported in this configuration."""
    possible = not config.telemetry.otlp_endpoint and sys.platform != "darwin"  # see without_effect
    if not config.worker_processes or not possible or (dev is not None and not dev.supports_workers):
        return None
    from .workers.pool import WorkerPool

    return WorkerPool(config)


class _Process:
    """Owns the frontend, storage, seals and background tasks of a server, and runs its startup and shutdown."""

    def __init__(self, config: ServerConfig, dev: DevOptions | None, workers: WorkerPool | None) -> None:
        self.config = config
        self.workers = workers
        self.clock = ServerClock()
        self.tasks = tasks.Group()
        self.frontend = Frontend(config.listeners, workers, self.tasks)
        self.physical: Physical
        self.seal: ServerSeal
        self.disabled_seals: SealGroup | None = None
        self.ha: ClusterNode | None = None
        self.raft: Cluster | None = None  # the same object, with Raft storage
        self.tracing: Tracing | None = None
        self.usage_period = usage.parse_period(config.telemetry.usage_gauge_period)  # seconds
        self.deposed: Exception | None = None
        self.registration: Registration | None = None
        self.shutdown_requested = asyncio.Event()
        self.dev: DevServer | None = None
        if dev is not None:
            from .dev.server import DevServer

            self.dev = DevServer(dev, self.frontend, self.shutdown_requested)

    def prepare(self, early_sockets: dict[str, socket.socket]) -> None:
        """Create the components and bind the addresses, so that errors surface before anything starts."""
        self.physical = parts.make_store(self.config.storage)
        self.seal, self.disabled_seals = parts.make_seal(self.config), parts.make_disabled_seals(self.config)
        parts.check_audits(self.config)
        self.tracing = tracing(self.config)
        self.frontend.bind(early_sockets)
        if self.dev:
            self.dev.remove_leftovers()
        if not self.config.api_addr and self.frontend.url.startswith("http"):
            self.config = replace(self.config, api_addr=self.frontend.url)
        if self.config.storage and self.config.storage.type == "raft":
            from ..cluster.cluster import Cluster
            from ..cluster.store import ClusterStore

            assert isinstance(self.physical, ClusterStore)
            self.ha = self.raft = Cluster(self.physical, self.config, self.clock)
        elif isinstance(self.physical, SharedDatabase):
            from ...storage.postgresql.shared_store import SharedStore
            from ..cluster.postgresql_node import PostgresqlNode

            assert isinstance(self.physical, SharedStore)
            self.ha = PostgresqlNode(self.physical.engine, self.config, self.clock)
        if self.ha is not None:
            self.ha.bind()

    @property
    def serves_while_waiting(self) -> bool:
        """Whether the server responds to requests while it waits for a shared database or for a store's HA lock."""
        store = self.physical
        return isinstance(store, SharedDatabase) or (isinstance(store, ExclusiveStore) and store.waits)

    async def serve(self, signals: Signals) -> None:
        """Open storage and serve requests until a signal arrives or the storage lock is lost, then shut down."""
        self.install_signal_handlers(signals)
        failures = ExitOnFailure(self.shutdown_requested)
        if self.shutdown_requested.is_set():
            return
        core = self.new_core() if self.serves_while_waiting else None
        if core is not None:
            self.start_notifier(core)
        with extending_start_timeout():
            is_open = await self.wait_for_storage(self.physical.open(), core)
        if not is_open:
            if core is not None:
                await self.stop(core)
            await self.close_seals()
            return
        try:
            if core is None:
                core = self.new_core()
                self.start_notifier(core)
                await self.attach_storage(core)
            elif not await self.wait_for_storage(self.attach_storage(core), core):
                await self.stop(core)
                return
            self.start_background_tasks(core)
            try:
                if not self.frontend.is_serving:
                    self.print_banner()
                await self.start(core)
                await self.shutdown_requested.wait()
            finally:
                await self.stop(core)
        finally:
            await self.physical.close()
            await self.close_seals()
            if self.ha is not None:
                await self.ha.close()
        if (error := self.deposed or failures.error) is not None:
            raise error

    async def attach_storage(self, core: Core) -> None:
        """Attach the core to the opened storage. Raises StoreError if the storage has an unfinished migration."""
        if self.ha is not None:
            from ..cluster.request_forwarder import FORWARDED_LISTENER
            from ..http.edge.access_log import with_dev_checks
            from ..http.edge.edge import Edge

            edge = Edge(core, FORWARDED_LISTENER, between_nodes=True)
            self.ha.handle_forwarded = with_dev_checks(edge.handle, self.config, is_forwarded=True)
        async with core.seal.lock:  # a server that is already serving must not be unsealed before this check
            await self.check_migration()  # after creating the core, which is needed to close a cluster
        if location := location_of(self.physical):
            from ..damage.seal_entries import check_seal_entries

            await check_seal_entries(self.physical, location)
            if not location.is_raft:
                from ..snapshots.own_sqlite import keep_own_snapshot

                keep_own_snapshot(core.schedules, core.seal, core.storage_monitor)
        core.seal.repair_advice = repair_hint(self.config)
        await core.lost_writes.load()
        if isinstance(core.role, HaLock):
            await core.role.become_active()

    async def check_migration(self) -> None:
        """Raise StoreError if the storage has an unfinished migration. Waits for an unreachable shared database."""
        while True:
            try:
                return await check_no_migration(self.physical)
            except StoreUnreachable:  # the store logs the outage
                if not isinstance(self.physical, SharedDatabase):
                    raise
            await asyncio.sleep(_DATABASE_RETRY_SECONDS)

    def start_background_tasks(self, core: Core) -> None:
        """Start the background tasks: metrics, usage gauges, the storage lock watcher and declarative configuration."""
        tasks.essential(self.tasks.spawn(roll_metrics_periodically(core)))
        self.tasks.spawn(core.problem_reports.refresh_periodically())
        self.tasks.spawn(core.lost_writes.remind())
        self.tasks.spawn(watch_machines(core))
        if self.usage_period:
            self.tasks.spawn(usage.watch(core.metrics, lambda: core.namespaces, self.usage_period))
        if isinstance(self.physical, LockedStore):
            tasks.essential(self.tasks.spawn(self.watch_storage_lock(self.physical, core)))
        for applied_config in self.config.applied:
            from ..apply.watcher import Watcher

            watcher = Watcher(
                applied_config, core.clock, core.metrics, lambda: core.namespaces, core.unsealed, core.handle
            )
            core.watched_directories.append(watcher.status)
            self.tasks.spawn(watcher.run())

    def start_notifier(self, core: Core) -> None:
        """Start it before the other tasks, because a server that keeps waiting for its database is a problem too."""
        if not self.dev and (self.config.notify.urls or self.config.notify.heartbeat_url):
            from ..notifications.notifier import Notifier

            notifier = Notifier(core)
            self.tasks.spawn(notifier.run())

    def new_core(self) -> Core:
        """Create the core. Call this before the listeners serve, so that worker processes can take their
        connections.
        """
        clock: Clock = self.clock
        if self.dev and self.dev.options.control:
            from .dev.control import MovableClock

            clock = MovableClock()
        core = Core(
            self.config,
            self.physical,
            self.seal,
            leaving=self.disabled_seals,
            clock=clock,
            ha=self.ha,
            raft=self.raft,
            listeners=self.frontend.listeners,
            tracing=self.tracing,
            on_role=(lambda namespaces: None) if self.workers is None else self.workers.change_role,
        )
        # A server that waits for its storage serves requests before it has initialized itself. When the wait ends, any
        # client could otherwise initialize the server first, and receive a root token.
        core.seal.initializes_itself = bool(self.config.first_requests) and self.serves_while_waiting
        if self.dev:
            self.dev.add_engines(core)
        if self.workers is not None:
            self.workers.attach(core)
        return core

    async def close_seals(self) -> None:
        """Close the active seal, and any disabled seals that are configured for a seal migration."""
        await self.seal.close()
        if self.disabled_seals is not None:
            await self.disabled_seals.close()

    def print_banner(self) -> None:
        cluster_addr = f"https://{self.ha.address}" if self.ha and self.ha.address else self.config.cluster_addr
        print_line(banner(self.config, self.frontend.listeners, cluster_addr))

    async def stop(self, core: Core) -> None:
        """Shut down gracefully: transfer leadership if registered in Kubernetes, drain requests, and stop the core."""
        if self.shutdown_requested.is_set():
            print_line("==> Caveau shutdown triggered")
            notify_systemd("STOPPING=1")
        if self.registration is not None:
            await self.registration.transfer_leadership()
        if self.dev:
            await self.dev.stop()
        core.close_streams()
        await tasks.cancel_and_wait(*self.tasks)
        shutdowns = [listener.stop(DRAIN_SECONDS) for listener in self.frontend.listeners]
        if self.workers is not None:
            shutdowns.append(self.workers.close(DRAIN_SECONDS))
        if self.registration is not None:
            shutdowns.append(self.registration.deregister())
        await asyncio.gather(*shutdowns)
        await core.stop()
        if self.tracing is not None:
            await asyncio.to_thread(self.tracing.close)

    async def wait_for_storage(self, step: Coroutine[object, None, None], core: Core | None) -> bool:
        """Run a startup ``step``, which may wait for storage. Returns False if shutdown was requested first.

        If ``core`` is given and the wait is long, it serves requests meanwhile. Otherwise, clients would hang, and
        systemd or Kubernetes would stop the server during a database outage or while another server has the HA lock.
        """
        running, shutdown = asyncio.create_task(step), asyncio.create_task(self.shutdown_requested.wait())
        pending = {running, shutdown}
        if core is not None and not self.frontend.is_serving:
            done, _ = await asyncio.wait(pending, timeout=_STORAGE_WAIT_SECONDS, return_when=asyncio.FIRST_COMPLETED)
            if not done:
                self.print_banner()
                await self.serve_requests(core)
                notify_systemd("READY=1")
        await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
        shutdown.cancel()
        running.cancel()  # no effect if it is done
        await asyncio.wait({running})
        if running.cancelled():
            return False
        running.result()
        return True

    async def serve_requests(self, core: Core) -> None:
        """Start the frontend and the service registration."""
        await self.frontend.serve(core)
        if self.config.registration is not None:
            from .registration import Registration

            self.registration = Registration(core, self.config.registration)
            self.tasks.spawn(self.registration.run())

    async def start_dev_peer(self, config: ServerConfig, cleanup: contextlib.AsyncExitStack) -> DevNode:
        """Start an uninitialized node that shares this dev server's process. ``cleanup`` stops the node."""
        from .dev.cluster import DevNode

        peer = _Process(config, None, None)
        peer.frontend.middleware = self.frontend.middleware
        peer.prepare({})
        assert peer.ha is not None
        assert self.dev is not None
        cleanup.push_async_callback(peer.ha.close)
        await peer.physical.open()
        cleanup.push_async_callback(peer.physical.close)
        core = peer.new_core()
        self.dev.add_engines(core)
        await peer.attach_storage(core)
        peer.start_background_tasks(core)
        cleanup.push_async_callback(peer.stop, core)
        await core.start()
        await peer.serve_requests(core)
        return DevNode(peer.frontend.url, core)

    async def start(self, core: Core) -> None:
        """Auto-unseal and self-initialize the server if it is configured to, start serving, and report readiness."""
        if not self.frontend.is_serving and (self.dev or not core.seal.uses_shamir):
            # needed immediately, and importing it in a thread is slower
            from .. import unsealed  # noqa: F401
        with extending_start_timeout():  # unsealing verifies the data, and may heal it
            await self.unseal_and_initialize(core)
            await self.start_chart_tasks(core)
        if self.dev:
            await self.dev.open(core)
        elif core.seal.storage_type == "inmem":
            _log.warning('storage "inmem" loses all data when the server stops; use it only for development')
        if self.dev:
            await self.dev.complete_setup(core, self.start_dev_peer)
        if not self.frontend.is_serving:
            await self.serve_requests(core)
        asyncio.get_running_loop().call_later(_GC_TUNING_DELAY_SECONDS, lambda: memory.tune_gc(core.namespaces))
        notify_systemd("READY=1")
        if not sys.stdout.isatty() and "JOURNAL_STREAM" not in os.environ:  # set by systemd
            print_line(_COMPATIBILITY_BANNER)
        print_line("==> Caveau server started! Log data will stream in below:\n")
        if self.dev:
            await asyncio.to_thread(self.dev.announce, self.config, auto_unseal=not core.seal.uses_shamir)
            return
        with contextlib.suppress(StoreUnreachable):
            if not await core.seal.initialized():
                _log.info("this server is not initialized%s", storage_path_hint(self.config))
                if location := location_of(self.physical):
                    from ..damage.rollback import warn_of_missing_data

                    await warn_of_missing_data(location)

    async def start_chart_tasks(self, core: Core) -> None:
        """In a pod of the Helm chart, keep the record of the initialization, and run the chart's setup."""
        if self.dev or not (name := os.environ.get("CAVEAU_CHART_RECORD")):
            return
        from .kubernetes.chart_setup import ChartSetup
        from .kubernetes.record import InitializationRecord

        record = InitializationRecord(core, name)
        if self.config.chart_keys:
            setup = ChartSetup(core, record.config_map)
            await setup.start()
            self.tasks.spawn(setup.run())
        self.tasks.spawn(record.run())

    async def unseal_and_initialize(self, core: Core) -> None:
        """Auto-unseal and self-initialize the server. If the seal or a shared database is unavailable, retry in the
        background. Raises CaveauError if the initialization fails for another reason.
        """
        failure: CaveauError | None = None
        try:
            await core.start()
        except CaveauError as error:
            failure = error
        try:
            await self.initialize(core)
        except CaveauError as error:
            if error.status != Unavailable.status or not isinstance(self.physical, SharedDatabase):
                raise
            failure = failure or error
        if failure is not None:
            core.problems.job("unseal").fail(f"the server could not be unsealed; retrying: {failure}", severe=True)
            self.tasks.spawn(self.retry_unseal(core))

    async def initialize(self, core: Core) -> None:
        """Run the remaining self-initialization steps. Raises CaveauError if the server cannot be initialized."""
        # A dev server initializes itself later, with a root token, and then runs the requests.
        if not (core.seal.uses_shamir or self.config.chart_keys or (self.dev and self.dev.options.initialize)):
            from .first_start import first_start

            await first_start(core)

    async def retry_unseal(self, core: Core) -> None:
        """Retry auto-unseal and self-initialization, with backoff, until they succeed."""

        async def unseal() -> None:
            await core.start()
            await self.initialize(core)

        await asyncio.sleep(_UNSEAL_RETRY_SECONDS[0])
        await tasks.retry_until_success(
            unseal, "the server could not be unsealed", *_UNSEAL_RETRY_SECONDS, job=core.problems.job("unseal")
        )

    async def watch_storage_lock(self, store: LockedStore, core: Core) -> None:
        """Wait until the storage lock is lost, then seal and shut down, because cached data may be stale."""
        self.deposed = await store.deposed()
        _log.error("sealing the server and shutting down: %s", self.deposed)
        try:
            await core.stop()
        finally:
            self.shutdown_requested.set()

    # Signals

    def install_signal_handlers(self, signals: Signals) -> None:
        """Install the signal handlers on the event loop, and act on the signals that arrived during startup."""
        loop = asyncio.get_running_loop()

        def request_shutdown() -> None:
            self.shutdown_requested.set()
            for number in SHUTDOWN_SIGNALS:  # a second signal terminates the process immediately
                loop.remove_signal_handler(number)

        loop.add_signal_handler(signal.SIGHUP, self.frontend.reload_requested.set)
        for number in SHUTDOWN_SIGNALS:
            loop.add_signal_handler(number, request_shutdown)
        if signals.reload:
            self.frontend.reload_requested.set()
        if signals.shutdown:
            request_shutdown()
