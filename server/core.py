"""The server's core, without HTTP. A node is sealed, active, or a standby that follows the active node."""

import asyncio
import contextlib
import logging
import uuid
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from importlib import import_module
from time import perf_counter
from typing import TYPE_CHECKING, override

from .. import VAULT_VERSION
from ..common.clock import Clock, as_clock
from ..common.errors import (
    NotActive,
    NotFound,
    Sealed,
    StoreError,
    Unavailable,
    UnsupportedOperation,
    UnsupportedPath,
)
from ..framework import Response
from ..framework.concurrency import tasks
from ..framework.storage import LockedStore, Physical
from ..storage.encryption.barrier import Barrier
from ..storage.seals.group import SealGroup, ServerSeal
from ..storage.transactions.store import Store
from .access.logins.lockout import Lockout
from .access.requests.request import LogicalRequest
from .audit import Broker
from .clock.server_clock import ServerClock
from .cluster.role import Role
from .installation import read_cluster_id
from .lockdown.lockdown import finish_lockdown
from .mounts.layout import belongs_to_engine, restricts_access
from .namespaces.server import IntentHolder
from .seal.rotation import maintain_periodically
from .seal.unseal import Hooks, SealCore
from .version_history import BUILD_DATE
from .wiring import gauges
from .wiring.components import AuditFactory, Components
from .wiring.engines import System, create_engine
from .wiring.namespace_hooks import namespace_hooks
from .wiring.problems import derive_problems
from .wiring.role import create_role
from .wiring.sealed_api import SealedApi
from .wiring.webhooks import load_webhooks

if TYPE_CHECKING:
    from ..framework.routes import Route
    from .cluster.cluster import Cluster
    from .cluster.node import ClusterNode
    from .config import ServerConfig
    from .http.http_request import HttpRequest
    from .http.listeners import Listener
    from .namespaces.namespaces import Namespaces
    from .telemetry.tracing import Tracing

_log = logging.getLogger(__name__)

# statuses of errors that occur when sealing closes a connection to another server
_SEAL_INTERRUPTED_STATUSES = (400, 500)
_REQUESTS_PER_AGGREGATION = 500  # number of requests after which the recorded durations are processed


class Core(Components):
    """The server core: seal state, cluster role and request dispatch. The caller opens and closes the physical
    store.
    """

    def __init__(
        self,
        config: ServerConfig,
        physical: Physical,
        seal: ServerSeal,
        *,
        leaving: SealGroup | None = None,
        clock: Clock | None = None,
        ha: ClusterNode | None = None,
        raft: Cluster | None = None,
        role: Callable[[Core], Role] = create_role,
        audit: AuditFactory = Broker,
        listeners: Sequence[Listener] = (),
        tracing: Tracing | None = None,
        on_role: Callable[[Namespaces | None], None] = lambda namespaces: None,
    ) -> None:
        """Assemble a sealed server.

        ``leaving`` holds the old seals during a migration to ``seal``. ``ha`` connects this server to its cluster, if
        it has one. With Raft storage, pass ``raft`` instead, which also manages the membership. The ``role`` and
        ``audit`` factories are overridden in worker processes.
        """
        ha = ha or raft
        hooks = Hooks(
            on_unseal=self._post_unseal,
            on_seal=self._pre_seal,
            create_root_token=lambda: self.unsealed().create_root_token(),
            revoke_root_token=self.revoke_root_token,
            cluster=lambda: self.current.cluster,
            on_initialize=None if ha is None else ha.bootstrap,
        )
        seal_core = SealCore(
            physical,
            seal,
            hooks,
            clock=as_clock(clock or ServerClock()),
            version=VAULT_VERSION,
            build_date=BUILD_DATE,
            storage_type=config.storage.type if config.storage else "inmem",
            disabled_seals=leaving,
        )
        super().__init__(config, physical, seal_core, ha, raft, audit, listeners, is_worker=role is not create_role)
        self.tracing = tracing
        self.on_role = on_role
        """Called with the namespaces when this server becomes active or a standby; with None before it is sealed."""
        self._requests = self.metrics.timing("core.handle_request")
        self._logins = self.metrics.timing("core.handle_login_request")
        self._observed = 0  # requests since the metrics were last aggregated
        self.sealed_api = SealedApi(self)
        self._maintenance: asyncio.Task[None] | None = None
        self._copy_cleanup: asyncio.Task[None] | None = None
        self.role = role(self)
        holder_id = self.role.node or (str(uuid.uuid4()) if isinstance(physical, LockedStore) else "")
        self._intent_holder = IntentHolder(holder_id, set())
        gauges.register(self)
        derive_problems(self.problems, self)

    async def start(self) -> None:
        """Start the cluster node and try to auto-unseal. If the server remains sealed, start unsealing from peers if
        that is configured.
        """
        if self.ha is not None:
            await self.ha.start()
        try:
            await self.seal.auto_unseal()
        finally:
            if self.seal.sealed and self.raft is not None and self.raft.peer_unseal is not None:
                await self.raft.peer_unseal.start()

    def close_streams(self) -> None:
        """Close all streaming responses, such as event subscriptions."""
        self.stopping = True
        if self.namespaces is not None:
            self.namespaces.events.close_subscriptions()

    async def stop(self) -> None:
        """Leave the cluster role and seal the server. In-flight requests must have finished, except forwarded ones."""
        await self.role.shut_down()
        await self.seal.seal()

    def check_available(self, op: str, path: str) -> None:
        """Check that ``path`` can be served in the current seal state.

        Raises Sealed or Unavailable if it cannot. On a path that is available while sealed, any other operation raises
        UnsupportedOperation for every caller, because no policy is checked there.
        """
        ops = self.sealed_api.operations.get(path.rstrip("/") if op in ("list", "scan") else path)
        if ops is not None and op not in ops and op != "help":
            raise UnsupportedOperation("", ops)
        # A server that waits for an HA lock is a sealed standby. Its role redirects the request.
        if self.tenant is None and (ops is None or op == "help") and not self.role.is_standby:
            raise Unavailable(self.role.failure) if self.role.failure else Sealed

    def dispatch(self, request: HttpRequest, logical_request: LogicalRequest) -> Awaitable[Response]:
        """Handle a client's request here or on the active node, as the role decides."""
        return (self.failover or self.role.handle)(request, logical_request)

    async def is_oidc_client_origin(self, path: str, origin: str) -> bool:
        """Return whether the path is an endpoint of an OIDC provider that has a client with this origin."""
        from .wiring.oidc_origins import is_client_origin

        return self.namespaces is not None and await is_client_origin(self.namespaces, path, origin)

    @override
    async def handle(self, request: LogicalRequest) -> Response:
        """Handle a request in this process, without forwarding it. Raises CaveauError."""
        if self.tracing is not None and request.outcome.span is None:
            return await self._handle_traced(self.tracing, request)
        if self.pipeline is None or (request.path in self.sealed_api.operations and self._bypasses_pipeline(request)):
            self.check_available(request.op, request.path)
            return await self.sealed_api.handle(request)
        began = perf_counter()
        try:
            return await self.pipeline.handle(request)
        except (Exception, asyncio.CancelledError) as error:
            task = asyncio.current_task()
            cancelled = task is not None and task.cancelling()
            if self.tenant is not None or cancelled or getattr(error, "status", 500) not in _SEAL_INTERRUPTED_STATUSES:
                raise
            raise Sealed from error  # sealing closed a resource that this request needed
        finally:
            self.record_duration(perf_counter() - began, login=request.outcome.timed_as_login)

    def _bypasses_pipeline(self, request: LogicalRequest) -> bool:
        """Return whether an unsealed server handles a request as a sealed one does, because the pipeline could not read
        what it needs. Health checks must keep working then.
        """
        return self._lacks_system_mount or (self.seal.is_disconnected and self.is_public_status(request))

    @property
    def _lacks_system_mount(self) -> bool:
        """Whether this node is unsealed without the cluster's data, because it is waiting for its peers to repair it.
        It then reports its status as a sealed server does."""
        return self.tenant is not None and self.tenant.router.match("sys/") is None

    def record_duration(self, seconds: float, *, login: bool = False) -> None:
        (self._logins if login else self._requests).observe(seconds)
        self._observed += 1
        if self._observed == _REQUESTS_PER_AGGREGATION:
            self._observed = 0
            self.metrics.flush()

    async def _handle_traced(self, tracing: Tracing, request: LogicalRequest) -> Response:
        span = request.outcome.span = tracing.begin(request.id, request.op, request.headers)
        failure: BaseException | None = None
        try:
            return await self.handle(request)
        except BaseException as error:
            failure = error
            raise
        finally:
            span.end(failure)

    @override
    def is_public_status(self, request: LogicalRequest) -> bool:
        """Return whether the request reads a public path that is available while sealed, as monitoring does
        constantly.
        """
        return request.op == "read" and self.sealed_api.is_public(request.path)

    def normalized_path(self, request: LogicalRequest) -> str:
        """Return the request path, without the namespace prefix if it is a ``sys/`` path.

        Trailing slashes are removed too, except for a list, because ``sys/`` can be tuned to ignore them.
        """
        path = request.path
        if "/sys/" in path and self.namespaces is not None:
            with contextlib.suppress(NotFound):
                path = self.namespaces.tree.of_request(request.namespace, request.path)[1]
        return path if request.op in ("list", "scan") else path.rstrip("/")

    @override
    def node_local_route(self, request: LogicalRequest) -> Route | None:
        """Return the request's route if the receiving node must handle it, regardless of its role in the cluster."""
        path = self.normalized_path(request)
        if not path.startswith("sys/"):
            return None
        try:
            route, _ = System.match(request.op, path[4:])
        except UnsupportedPath, UnsupportedOperation:
            return None
        return route if route.node == "this" else None

    # Seal hooks

    async def _post_unseal(self, barrier: Barrier) -> None:
        began = perf_counter()
        if self.ha is not None:
            await self.ha.post_unseal(barrier)
        await self.storage_monitor.start()
        await (self.resume() if self.healer is None else self.healer.load_or_wait(self.resume))
        self.metrics.observe("core.post_unseal", perf_counter() - began)
        _log.info("unsealed; cluster %s", self.current.cluster["cluster_name"])

    @override
    async def serve(self, *, active: bool) -> None:
        """Load the stored state, and switch request handling over to it.

        ``active`` is true on the node that writes. The caller must hold the seal lock.
        """
        await asyncio.to_thread(import_module, ".unsealed", __package__)  # the import is slow
        from . import unsealed

        cache = 0 if self.config.disable_cache else self.config.cache_size * 128  # 16 MiB by default
        store = Store(self.physical, self.seal.barrier, cache, self.metrics, follows=not active)
        store.restricts_access, store.belongs_to_engine = restricts_access, belongs_to_engine
        namespaces = unsealed.Namespaces(
            self.seal.barrier,
            store,
            active=active,
            node_id=self.role.node,
            clock=self.clock,
            metrics=self.metrics,
            current=self.current,
            hooks=namespace_hooks(self),
            intent_holder=self._intent_holder,
            create_engine=partial(create_engine, self),
        )
        self.role.track_store(store)
        if self.role.can_forward:
            await self.seal.barrier.reload()  # changes since the last read are not reported again
        self.current.lockout = Lockout(self.config.user_lockout, self.clock)
        self.problems.forget_role()
        try:
            await self.timekeeper.open(store, active=active)
            await self.storage_monitor.report_replaced_files()
            await self.lost_writes.note_time_of_data(self.timekeeper.stored_time)
            if self.lost_writes.needs_comparison:
                from .damage.rollback import compare_with_snapshots

                await compare_with_snapshots(
                    self.physical, partial(read_cluster_id, store), self.lost_writes, self.timekeeper.stored_time,
                    self.clock.time(),
                )  # fmt: skip
            if active:
                await unsealed.store_abandoned(store, self.unstored_abandoned)
                await self.restore_hold.open(store)
            await namespaces.open()
            if active:
                await unsealed.upgrade_installation(namespaces, self.config.cluster_name)
                await self.lost_writes.revoke_tokens_if_requested(namespaces)
                await finish_lockdown(namespaces)
            for setting in self.settings:
                await setting.load(store)
            self.current.quotas.on_remove = namespaces.leases.unwatch
            await (self.audit.open if self.namespaces is None else self.audit.sync)(store, active=active)
            await self._stop_background()
            if active:
                await self.schedules.load(store)
            webhooks = await load_webhooks(namespaces) if active else None
        except BaseException:
            await namespaces.close()
            if self.namespaces is None:
                await self.restore_hold.close()
                await self.audit.close()
            raise
        # Do not ``await`` until the switch is complete: a request could change data that is loaded but not yet in use.
        old, self.namespaces = self.namespaces, namespaces
        namespaces.in_service = True
        if old is not None:
            old.in_service = False
        clients = unsealed.ClientCounter(namespaces, lambda: self.client_counting.value)
        self.pipeline = unsealed.Pipeline(
            namespaces, self.audit, clients, self.is_public_status, unsealed.execute_despite_damage
        )
        self.tenant = namespaces.root
        self.on_role(namespaces)
        self.on_public_address()
        self.webhooks = webhooks
        if webhooks is not None:
            webhooks.start()
        if active:
            self.problem_reports.announce_all()
            self.restore_hold.start()
            self.schedules.start()
            self.timekeeper.start(store)
        elif self.ha is not None:
            self.timekeeper.start_on_standby(self.ha.fetch_leader_time)
        self._maintenance = asyncio.create_task(
            maintain_periodically(self.seal, active=active), name="barrier maintenance"
        )
        if self.local_copies is not None:
            self._copy_cleanup = asyncio.create_task(self.local_copies.maintain(), name="delete local copies")
        if self.anomalies is not None:
            self.anomalies.start(store, active=active)
        if old is not None:
            await old.close(NotActive)
        if not active:
            await self.restore_hold.close()  # only now that the old jobs have stopped
            self.problems.forget_role()  # what the old jobs reported while they were stopping

    async def _pre_seal(self) -> None:
        """Release the unsealed state before the barrier is sealed."""
        was_open = self.namespaces is not None
        await self.storage_monitor.stop()
        await self.suspend()
        if was_open:
            _log.info("sealed")
        if self.ha is not None:
            await self.ha.pre_seal()

    @override
    async def suspend(self) -> None:
        """Stop serving requests, as if sealed, and release all loaded state. The caller must hold the seal lock."""
        self.on_role(None)
        namespaces, self.tenant, self.namespaces, self.pipeline = self.namespaces, None, None, None
        self.webhooks = None
        if namespaces is not None:
            namespaces.in_service = False
        for setting in self.settings:
            setting.discard()
        self.problems.keep_dates()
        await self._stop_background()
        if namespaces is not None:
            began = perf_counter()
            await namespaces.close()
            await self.restore_hold.close()
            self.problems.forget_role()
            await self.audit.close()
            if namespaces.active:
                with contextlib.suppress(Unavailable, StoreError):
                    await self.seal.barrier.store_encryptions()
            self.metrics.observe("core.pre_seal", perf_counter() - began)

    async def _stop_background(self) -> None:
        await self.schedules.close()
        await self.timekeeper.stop()
        await tasks.cancel_and_wait(self._maintenance, self._copy_cleanup)
        self._maintenance = self._copy_cleanup = None
        if self.anomalies is not None:
            await self.anomalies.stop()

    async def revoke_root_token(self, token: str) -> None:
        """Revoke ``token`` and its child tokens in a new transaction. The server must be unsealed."""
        tenant = self.unsealed()
        await tenant.store.run(lambda txn: tenant.tokens.trees.revoke(txn, tenant.tokens.hash(token)))
