"""The components of a server, which the rest of this package connects."""

from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any

from ...common.clock import Clock
from ...common.errors import Sealed
from ...framework import Context, Engine
from ...framework.metrics import Metrics
from ...framework.storage import Physical
from ...storage.location import location_of
from ..access.logins.lockout import Lockout
from ..access.quotas.quotas import QUOTA_KEYS, Quotas
from ..access.requests.request import InFlightRequest
from ..audit import Broker
from ..audit.anomalies.detector import Finding
from ..audit.anomalies.watcher import AnomalyWatcher
from ..audit.client_counts.config import CONFIG_KEY, ClientCounting
from ..clock.timekeeper import CLOCK_KEY, Timekeeper
from ..cluster.role import LocalServer, Role
from ..config.public_address import ADDRESS_KEY, PublicAddress
from ..config.settings import Setting
from ..damage.lost_writes import LostWrites
from ..damage.monitor import StorageMonitor
from ..http.body_budget import BodyBudgets
from ..http.cors import CORS_KEY, Cors
from ..http.ui.headers import UI_HEADERS_KEY, load_sent_headers
from ..installation import NO_CLUSTER, load_cluster
from ..lockdown.lockdown import LOCKDOWN_ID_KEY
from ..mounts.layout import CLUSTER_KEY
from ..namespaces.server import CurrentValues
from ..problems.expiry import ExpiryWatcher
from ..problems.problems import ProblemReports
from ..seal.generate_root import GenerateRoot
from ..seal.rekey import Rekey
from ..seal.unseal import SealCore
from ..snapshots.hold import INSTANCE_KEY, OwnInstance, RestoreHold
from ..snapshots.local_copies import LocalCopies
from ..snapshots.schedule import Schedules

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from ...framework import Response
    from ..access.requests.request import LogicalRequest
    from ..apply.status import WatchStatus
    from ..audit.client_counts.counter import ClientCounter
    from ..audit.record import Record
    from ..cluster.cluster import Cluster
    from ..cluster.node import ClusterNode
    from ..config import ServerConfig
    from ..damage.healing import Healer
    from ..events.webhooks.webhooks import Webhooks
    from ..http.http_request import HttpRequest
    from ..http.listeners import Listener
    from ..namespaces.events import Events
    from ..namespaces.namespaces import Namespaces
    from ..namespaces.tenant import Tenant
    from ..pipeline.pipeline import Pipeline
    from ..snapshots.restore import SnapshotRestorer
    from ..snapshots.server_snapshots import ServerSnapshots

AuditFactory = Callable[["ServerConfig", Clock, Metrics, Callable[["Record"], None] | None], Broker]


class Components(LocalServer):
    """The base class of ``Core``, which adds the dispatch of requests and the changes of state."""

    role: Role

    def __init__(
        self,
        config: ServerConfig,
        physical: Physical,
        seal: SealCore,
        ha: ClusterNode | None,
        raft: Cluster | None,
        audit: AuditFactory,
        listeners: Sequence[Listener],
        *,
        is_worker: bool,
    ) -> None:
        self.physical = physical
        self.seal = seal
        self.ha = ha
        self.raft = raft
        self.healer: Healer | None = None  # with Raft
        self.failover: Callable[[HttpRequest, LogicalRequest], Awaitable[Response]] | None = None  # likewise
        self.clock = self.seal.clock
        self.timekeeper = Timekeeper(self.clock)
        self.cors = Setting.of(Cors, CORS_KEY)
        self.public_address = Setting.of(PublicAddress, ADDRESS_KEY)
        self.client_counting = Setting.of(ClientCounting, CONFIG_KEY)
        self.ui_headers = Setting[Mapping[str, str]](dict, load_sent_headers, UI_HEADERS_KEY)
        self._cluster = Setting(lambda: NO_CLUSTER, load_cluster, CLUSTER_KEY, known_while_sealed=True)
        self._quotas = Setting(Quotas, Quotas.load, *QUOTA_KEYS)
        self._time = Setting(lambda: self.timekeeper, lambda view, keeper: keeper.follow(view), CLOCK_KEY)
        self.instance = Setting.of(OwnInstance, INSTANCE_KEY)
        self.local_copies = None if is_worker or config.is_dev else LocalCopies(seal, lambda: self.snapshots.scratch)
        if copies := self.local_copies:
            self._last_lockdown = Setting(lambda: copies, lambda view, _: copies.follow(view), LOCKDOWN_ID_KEY)
        self.settings = [value for value in vars(self).values() if isinstance(value, Setting)]
        lockout = Lockout(config.user_lockout, self.clock)
        self.current = CurrentValues(config, lockout, self._cluster, self.public_address, self._quotas)
        self.storage_health = self.seal.barrier.health
        self.problems = self.storage_health.problems
        self.lost_writes = LostWrites(location_of(physical), self.storage_health)
        self.metrics = Metrics()
        self.tenant: Tenant | None = None  # of the root namespace
        self.namespaces: Namespaces | None = None
        self.pipeline: Pipeline | None = None  # while the server is unsealed
        self.webhooks: Webhooks | None = None  # on the active node, once there are any
        self.bodies = BodyBudgets(config)
        self.anomalies: AnomalyWatcher | None = None
        if not config.anomaly_detection.disabled:
            self.anomalies = AnomalyWatcher(config.anomaly_detection, self.clock, self.metrics, self._publish_anomaly)
        self.audit: Broker = audit(
            config, self.clock, self.metrics, self.anomalies.tally.record if self.anomalies is not None else None
        )
        self.rekey = Rekey(self.seal, "barrier")
        self.rekey_recovery = Rekey(self.seal, "recovery")
        self.generate_root = GenerateRoot(self.seal)
        self.stopping = False  # whether streaming responses must close now
        self.watched_directories: list[WatchStatus] = []  # directories with declarative configuration
        self.listeners = listeners
        self.core_engines: dict[str, Callable[[Context], Engine]] = {}  # additional types, for tests
        self.on_public_address: Callable[[], None] = lambda: None  # called after it was loaded or changed
        self.unstored_abandoned: dict[str, bytes] = {}  # the credentials that a restore could not list in its data
        self.restore_hold = RestoreHold(
            self.instance, self.current, self.clock, self.problems, physical, self._raft_addresses
        )
        self.schedules = Schedules(lambda: self.snapshots, self.seal, self.metrics, self.restore_hold)
        self.storage_monitor = StorageMonitor(
            self.seal, self.lost_writes, self.metrics, self.current, lambda: self.role, lambda: self.namespaces,
            scheduled=not is_worker,
        )  # fmt: skip
        self.problem_reports = ProblemReports(
            self.problems, self.clock, self.metrics, self._events, self.storage_monitor.entry_name
        )
        self.expiry_watcher = ExpiryWatcher(self.problems, lambda: self.namespaces)

    @property
    def config(self) -> ServerConfig:
        return self.current.config

    @config.setter
    def config(self, config: ServerConfig) -> None:
        self.current.config = config

    @cached_property
    def snapshots(self) -> ServerSnapshots:
        from ..snapshots.server_snapshots import ServerSnapshots

        return ServerSnapshots(self.seal, lambda: self.sealed)

    @cached_property
    def restorer(self) -> SnapshotRestorer:
        from ..snapshots.restore import SnapshotRestorer

        def kept_entries(meta: Mapping[str, Any]) -> dict[str, bytes]:
            return self.schedules.entries_for_restore(meta) | self.restore_hold.entries_for_restore()

        return SnapshotRestorer(
            self.snapshots, self.seal, lambda: self.sealed, lambda: self.role.is_leader, self.suspend, self.resume,
            on_data_replaced=self.storage_monitor.seal_check.forget, on_restored=self.lost_writes.note_restore,
            report=self.schedules.restore_report, ledger_lock=self.schedules.retention.restore_lock,
            kept_entries=kept_entries, unstored_abandoned=self.unstored_abandoned, copies=self.local_copies,
        )  # fmt: skip

    @property
    def sealed(self) -> bool:
        return self.tenant is None

    def unsealed(self) -> Tenant:
        """Return the tenant of the root namespace. Raises Sealed if the server is sealed."""
        if self.tenant is None:
            raise Sealed
        return self.tenant

    @property
    def client_counter(self) -> ClientCounter | None:
        return None if self.pipeline is None else self.pipeline.clients

    def _raft_addresses(self) -> list[str]:
        servers = self.raft.store.driver.status.configuration.servers if self.raft else ()
        return [server.address for server in servers]

    def _events(self) -> Events | None:
        return None if self.namespaces is None else self.namespaces.events

    def _publish_anomaly(self, finding: Finding) -> None:
        if self.namespaces is not None:
            self.namespaces.events.publish_anomaly(finding.kind, finding.to_dict())

    def in_flight_requests(self) -> list[InFlightRequest]:
        return [request for listener in self.listeners for request in listener.in_flight_requests(self.clock.time())]

    async def resume(self) -> None:
        """Load the stored state and start serving in this node's role. The caller must hold the seal lock."""
        await self.role.serve()

    @abstractmethod
    async def suspend(self) -> None: ...
