"""The dataclasses that hold the server's configuration."""

import math
from collections.abc import Mapping
from dataclasses import field, replace

from ...common.booleans import BOOLEANS
from ...common.records import record_class
from .directives import EMPTY_MAPPING, directive, empty_mapping
from .init_requests import InitRequest
from .listener import ListenerConfig
from .values import (
    ADDRESS,
    ANY_FLAG,
    COLLECTOR,
    FLAG,
    INTEGER,
    LOG_FORMAT,
    LOG_LEVEL,
    MAX_SECONDS,
    NATURAL,
    OCTAL,
    OPTIONS,
    PERIOD,
    POSITIVE_BYTES,
    SECONDS,
    SECRET_URL,
    STRINGS,
    TEXT,
    TEXTS,
    choice,
)

HOURS = 3600.0


@record_class(frozen=True, slots=True, kw_only=True)
class StorageConfig:
    """A storage backend. ``type`` is the name of its entry point. The options may be secret."""

    type: str
    options: Mapping[str, str] = field(default_factory=empty_mapping, repr=False)
    origin: str = field(default="", compare=False)

    @property
    def forms_cluster(self) -> bool:
        """Whether several servers can use this storage as a cluster."""
        is_shared = self.type == "postgresql" and BOOLEANS.get(str(self.options.get("ha_enabled")).lower(), False)
        return is_shared or self.type == "raft"


SHARE_OPERATIONS = ("rekey", "generate-root")
"""What holders of key shares can do without a token, if ``enable_unauthenticated_access`` lists it."""

PEER = "peer"
"""With this seal, unsealed members of a cluster give the root key to a member that has restarted."""


@record_class(frozen=True, slots=True, kw_only=True)
class SealConfig:
    """The seal with the lowest ``priority`` is tried first. Seals without a priority come last, in the order of the
    file."""

    type: str
    name: str = ""
    priority: int = 0
    disabled: bool = False
    options: Mapping[str, str] = field(default_factory=empty_mapping, repr=False)
    origin: str = field(default="", compare=False)

    @property
    def is_auto_unseal(self) -> bool:
        """Whether this seal can unseal the server automatically."""
        return self.type not in ("shamir", PEER)


@record_class(frozen=True, slots=True, kw_only=True)
class AuditConfig:
    """An audit device. Its type and path are the labels of the block, unless the block contains them."""

    type: str = directive(TEXT, "", example='"file"')
    """Type of the audit device, if it is not given as a block label."""
    path: str = directive(TEXT, "", example='"main"')
    """Path of the audit device, if it is not given as a block label."""
    description: str = directive(TEXT, "", example='"for the auditors"')
    """Human-readable description of the audit device."""
    local: bool = directive(FLAG, False)
    """Shown when audit devices are listed, but otherwise ignored."""
    options: Mapping[str, str] = directive(
        OPTIONS, EMPTY_MAPPING, secret=True, example='{ file_path = "/var/log/caveau/audit.log" }'
    )
    """[Options](audit.md) of the audit device."""
    origin: str = field(default="", compare=False)


LOCKOUT_TYPES = ("userpass", "ldap", "approle", "okta", "radius")
"""Auth methods that can have their own rules for lockouts."""


@record_class(frozen=True, slots=True, kw_only=True)
class UserLockoutConfig:
    """When a user is locked out after failed logins. See ``ServerConfig.user_lockout``."""

    lockout_threshold: int = directive(NATURAL, 5, example="10")
    """Number of consecutive failed logins after which a user is locked out."""
    lockout_duration: float = directive(SECONDS, 900.0, example='"1h"')
    """How long a user stays locked out."""
    lockout_counter_reset: float = directive(SECONDS, 900.0, example='"10m"')
    """Time without a failed login after which the failure counter is reset."""
    disable_lockout: bool = directive(FLAG, False)
    """If true, users are never locked out."""
    is_final: bool = False  # whether tuning a mount cannot override ``disable_lockout``


@record_class(frozen=True, slots=True, kw_only=True)
class TelemetryConfig:
    usage_gauge_period: str = directive(PERIOD, "10m", example='"1h"')
    """Interval at which the token, entity and lease expiration gauges are collected. `none` disables them."""
    maximum_gauge_cardinality: int = directive(NATURAL, 500, example="1000")
    """Limits the number of series in the usage gauges. The limit applies separately to namespaces, mounts, policies and
    lease expiration buckets."""
    disable_hostname: bool = directive(FLAG, False)
    """If true, gauge names do not include the hostname."""
    enable_hostname_label: bool = directive(FLAG, False)
    """If true, every series has a `host` label with the hostname."""
    metrics_prefix: str = directive(TEXT, "vault", example='"caveau"')
    """Prefix for all metric names."""
    lease_metrics_epsilon: float = directive(SECONDS, HOURS, example='"10m"')
    """Width of the buckets in which leases are counted by expiration time. 0 disables these metrics."""
    num_lease_metrics_buckets: int = directive(NATURAL, 168, example="24")
    """Number of lease expiration buckets. 0 disables these metrics."""
    add_lease_metrics_namespace_labels: bool = directive(FLAG, False)
    """If true, the lease expiration metrics are reported per namespace."""
    add_mount_point_rollback_metrics: bool = directive(FLAG, False)
    """Has *no effect yet*: `rollback.attempt` is always reported per mount."""
    filter_default: bool = directive(FLAG, True)
    """If true, metrics that match no `prefix_filter` rule are included."""
    prefix_filter: tuple[str, ...] = directive(STRINGS, (), example='["+vault.token", "-vault.expire"]')
    """Rules that include (`+vault.token`) or exclude (`-vault.expire`) metrics by prefix. The longest matching prefix
    wins."""
    prometheus_retention_time: float = directive(SECONDS, 24 * HOURS, example="0")
    """0 disables Prometheus metrics. Other values are ignored: unused metrics are always [kept for a
    day](telemetry.md)."""
    otlp_endpoint: str = directive(COLLECTOR, "", example='"http://127.0.0.1:4318"')
    """URL of the OpenTelemetry collector to send [traces](telemetry.md) to."""


@record_class(frozen=True, slots=True, kw_only=True)
class RegistrationConfig:
    """The Kubernetes pod that the server labels with its state. Empty values are detected from inside the pod."""

    namespace: str = directive(TEXT, "", example='"vault"')
    """Kubernetes namespace of the pod. Defaults to `VAULT_K8S_NAMESPACE`, or else the namespace of the pod's service
    account."""
    pod_name: str = directive(TEXT, "", example='"vault-0"')
    """Name of the pod. Defaults to `VAULT_K8S_POD_NAME`, or else the hostname."""


@record_class(frozen=True, slots=True, kw_only=True)
class AnomalyDetectionConfig:
    """The thresholds for anomaly detection. Counts are per five minutes."""

    disabled: bool = directive(FLAG, False)
    """If true, anomaly detection is disabled."""
    learning_period: float = directive(SECONDS, 72 * HOURS, example='"7d"')
    """How long a client is observed before its request rate, paths and networks can be reported as unusual."""
    min_requests: int = directive(NATURAL, 100, example="500")
    """Minimum number of requests in five minutes before a client's request rate can be reported as unusual."""
    min_refusals: int = directive(NATURAL, 20, example="50")
    """Minimum number of denied requests in five minutes before a client's denials can be reported as unusual."""


@record_class(frozen=True, slots=True, kw_only=True)
class NotifyConfig:
    """Where the server reports its problems."""

    urls: tuple[str, ...] = directive(TEXTS, (), secret=True, example='["file:///etc/caveau/notify.urls"]')
    """Apprise URLs, or `file://` and the path of a file with one URL on each line. Overridden by
    `CAVEAU_NOTIFY_URLS`."""
    heartbeat_url: str = directive(SECRET_URL, "", secret=True, example='"https://hc-ping.com/UUID"')
    """URL that is requested every minute while nothing is failing. Overridden by `CAVEAU_HEARTBEAT_URL`."""
    delay: float = directive(SECONDS, 300.0, example='"15m"')
    """How long a problem must last before it is reported, and be absent before its end is reported."""
    server_name: str = directive(TEXT, "", example='"the Raspberry Pi"')
    """What the messages call this server. Defaults to the hostname."""


@record_class(frozen=True, slots=True, kw_only=True)
class ApplyConfig:
    """A directory of declarative configuration that the server applies. ``path`` is the label of the block."""

    path: str
    mode: str = directive(choice("mend", "report"), "mend", example='"report"')
    """`mend` reconciles the server with the files. `report` only reports drift."""
    interval: float = directive(SECONDS, 300.0, example='"1m"')
    """Interval between drift checks while the files are unchanged."""
    delete_after: float = directive(SECONDS, HOURS, example='"1d"')
    """How long an object that holds data must be [missing](apply.md#deletion-safeguards) from the files
    before it is deleted."""
    delete_at_most: int = directive(NATURAL, 10, example="3")
    """Maximum number of objects to delete automatically. If more objects are missing from the files, none are
    deleted."""
    namespace: str = directive(TEXT, "", example='"team"')
    """[Namespace](namespaces.md) that the files are applied to."""
    variables: Mapping[str, str] = directive(OPTIONS, EMPTY_MAPPING, secret=True, example='{ domain = "example.org" }')
    """Values for the variables in the files."""
    variable_files: tuple[str, ...] = directive(STRINGS, (), example='["secrets.yaml"]')
    """Files that contain variable values. They can be encrypted with SOPS."""
    origin: str = field(default="", compare=False)


@record_class(frozen=True, slots=True, kw_only=True)
class ServerConfig:
    """The whole configuration, from ``-config`` and the environment. Durations are in seconds."""

    sources: tuple[str, ...] = ()  # the -config paths, read again on SIGHUP
    notices: tuple[tuple[str, str], ...] = field(default=(), compare=False)  # (log level, text)
    from_files: ServerConfig | None = field(default=None, compare=False, repr=False)  # without flags and environment

    is_dev: bool = False  # -dev

    storage: StorageConfig | None = None
    ha_storage: StorageConfig | None = None
    listeners: tuple[ListenerConfig, ...] = ()
    seals: tuple[SealConfig, ...] = ()
    audits: tuple[AuditConfig, ...] = ()
    applied: tuple[ApplyConfig, ...] = ()
    first_requests: tuple[InitRequest, ...] = ()
    initialize_again: tuple[str, ...] = ()  # -initialize-again: the requests that an initialized server runs again
    chart_keys: str = ""  # -chart-setup: the directory with the Secret of a new server
    user_lockouts: Mapping[str, UserLockoutConfig] = field(default_factory=empty_mapping)
    disable_user_lockout: bool | None = None  # from the environment, for all auth methods and mounts
    checks_file_permissions: bool = False  # from the environment
    kms_libraries: Mapping[str, str] = field(default_factory=empty_mapping)  # paths of PKCS #11 libraries by name
    telemetry: TelemetryConfig = TelemetryConfig()
    registration: RegistrationConfig | None = None
    anomaly_detection: AnomalyDetectionConfig = AnomalyDetectionConfig()
    notify: NotifyConfig = NotifyConfig()

    api_addr: str = directive(ADDRESS, "", example='"https://vault.example.org:8200"')
    """URL that the server advertises to clients. Defaults to the URL of the first listener."""
    cluster_addr: str = directive(ADDRESS, "", example='"https://10.0.0.1:8201"')
    """URL that the server advertises to the other nodes of a [cluster](cluster.md). Defaults to the host of `api_addr`
    with the port of `cluster_address`."""
    cluster_name: str = directive(TEXT, "", example='"home"')
    """Name of the cluster, which is set at initialization. Defaults to a random name."""
    disable_clustering: bool = directive(FLAG, False)
    """If true, the server accepts no connections from other nodes."""
    disable_standby_reads: bool = directive(ANY_FLAG, False)
    """If true, a [standby node](cluster.md#performance-standbys-request-forwarding-and-consistency) forwards reads to
    the active node, as it does writes."""

    default_lease_ttl: float = directive(MAX_SECONDS, 768 * HOURS, example='"24h"')
    """Default TTL of tokens and leases."""
    max_lease_ttl: float = directive(MAX_SECONDS, 768 * HOURS, example='"90d"')
    """Maximum TTL of tokens and leases, including renewals."""
    default_max_request_duration: float = directive(MAX_SECONDS, 90.0, example='"45s"')
    """Request timeout for listeners that do not set `max_request_duration`."""
    keep_deleted_for: float | None = directive(SECONDS, None, example='"30d"')
    """How long disabled mounts and deleted secrets can be [restored](kv.md#restore-a-deleted-secret). With 0, a
    deletion is permanent. Defaults to 30 days, or 0 on a dev server."""
    storage_scrub_interval: float = directive(SECONDS, 86400.0, example='"7d"')
    """Time between [background checks of the storage](details/repair.md#background-scrub). 0 disables them."""
    max_total_request_size: int = directive(POSITIVE_BYTES, 0, example='"256MiB"')
    """Maximum [combined size of requests and responses](limits.md#memory-limits) in memory, in bytes. 0
    means one eighth of the machine's or container's memory, up to 512 MiB."""

    log_level: str = directive(LOG_LEVEL, "", example='"debug"', reloads=True)
    """Log level: `trace`, `debug`, `info`, `warn` or `error`. Defaults to `info`."""
    log_format: str = directive(LOG_FORMAT, "standard", example='"json"')
    """Log format: `standard` or `json`."""
    log_file: str = directive(TEXT, "", example='"/var/log/caveau/caveau.log"')
    """File to write the log to, in addition to standard error."""
    log_rotate_duration: float = directive(SECONDS, 24 * HOURS, example='"7d"')
    """Age at which the log file is rotated."""
    log_rotate_bytes: int = directive(POSITIVE_BYTES, 0, example='"10MB"')
    """Size at which the log file is rotated. 0 disables rotation by size."""
    log_rotate_max_files: int = directive(INTEGER, 0, example="5")
    """Number of rotated log files to keep. 0 keeps all of them, and a negative value keeps none."""
    log_requests_level: str = directive(
        choice("off", "trace", "debug", "info", "warn", "error", **{"": "off"}), "off", example='"info"', reloads=True
    )
    """Level at which each completed request is logged, with its ID, method, path, status, duration and client
    address."""

    pid_file: str = directive(TEXT, "", example='"/var/lib/caveau/caveau.pid"')
    """File that holds the process ID (PID) while the server is running."""
    pid_file_mode: int = directive(OCTAL, 0o644, example='"0640"')
    """Permissions of the PID file, in octal."""
    plugin_directory: str = directive(TEXT, "", example='"/etc/vault/plugins"')
    """Directory from which [external plugins](vault-plugins.md) can be registered."""
    plugin_file_uid: int = directive(NATURAL, 0, example="1001")
    """UID that owns the plugin directory and binaries, if it is not the server's user. Checked only if
    `VAULT_ENABLE_FILE_PERMISSIONS_CHECK=true`."""
    plugin_file_permissions: int = directive(OCTAL, 0, example='"0775"')
    """Exact permissions that the plugin directory and binaries must have. If unset, the directory and binaries must
    be writable only by their owner. Checked only if `VAULT_ENABLE_FILE_PERMISSIONS_CHECK=true`."""
    namespace_files_directory: str = directive(TEXT, "", example='"/etc/caveau/shared"')
    """Directory of server files, such as CA certificates, that mounts in any
    [namespace](namespaces.md#files-on-the-server) may use."""

    ui: bool = directive(ANY_FLAG, False)
    """If true, the server serves the [web UI](web.md) and the login page of the [OIDC provider](oidc.md). Always
    enabled in dev mode."""
    disable_cache: bool = directive(ANY_FLAG, False)
    """If true, the read cache is disabled, and entries are decrypted on every read."""
    cache_size: int = directive(NATURAL, 131072, example="262144")
    """Memory for the cache of decrypted entries, in units of 128 bytes, so the default is 16 MiB. Large listings
    take up to an eighth more, and remembering which entries do not exist a sixteenth."""
    worker_processes: int = directive(NATURAL, 0, example="1")
    """Number of additional [worker processes](details/server.md#worker-processes) that handle requests."""
    raw_storage_endpoint: bool = directive(ANY_FLAG, False)
    """If true, enables `sys/raw`, with which a token that has `sudo` there can read and write any stored entry,
    including every secret. A dev server and the requests in `initialize` blocks can always use it."""
    introspection_endpoint: bool = directive(ANY_FLAG, False)
    """If true, enables `sys/internal/inspect/router/...`. Always enabled in dev mode."""
    enable_response_header_hostname: bool = directive(ANY_FLAG, False)
    """If true, every response includes the hostname in the `X-Vault-Hostname` header."""
    enable_response_header_raft_node_id: bool = directive(ANY_FLAG, False)
    """If true, every response includes the [Raft](cluster.md) node ID in the `X-Vault-Raft-Node-Id` header."""
    # Allowed by default, as in Vault. OpenBao denies it by default.
    unsafe_allow_api_audit_creation: bool = directive(FLAG, True)
    """If true, [audit devices](audit.md) can be enabled through `sys/audit`, so a token with `sudo` there can make the
    server write to files and sockets. If false, only the configuration can declare them."""
    initial_recovery_key_file: str = directive(TEXT, "", example='"/etc/caveau/recovery.key"')
    """File with 32 bytes in base64, which become the recovery key when the server
    [initializes itself](server.md#automatic-initialization). It is not read afterwards."""
    disable_mlock: bool = directive(ANY_FLAG, False)
    """If true, the server does not [lock its memory](details/server.md#keys-can-be-written-to-swap), and reports no
    problem about swap."""
    allow_audit_log_prefixing: bool = directive(ANY_FLAG, False)
    """If true, audit devices may use the `prefix` option."""
    unsafe_cross_namespace_identity: bool = directive(ANY_FLAG, False)
    """Has *no effect yet*: entities and groups are always restricted to their namespace."""
    namespaces_with_server_credentials: tuple[str, ...] = directive(STRINGS, (), example='["team", "ops/eu"]')
    """[Namespaces](namespaces.md#cloud-credentials) whose mounts may use external plugins and the server's own
    cloud credentials. `"*"` allows all namespaces."""
    plugins_for_all_namespaces: tuple[str, ...] = directive(STRINGS, (), example='["kerberos"]')
    """Names of the [external plugins](vault-plugins.md#namespaces) that every namespace may use."""
    enable_unauthenticated_access: tuple[str, ...] = directive(STRINGS, (), example='["generate-root"]', reloads=True)
    """Operations that [require only key shares and no token](seal.md#rekey-or-generate-root-without-a-token):
    `"rekey"` and `"generate-root"`."""

    @property
    def active_seals(self) -> tuple[SealConfig, ...]:
        """The enabled seals, in the order in which they are tried."""
        active = (seal for seal in self.seals if not seal.disabled and seal.type != PEER)
        return tuple(sorted(active, key=lambda seal: seal.priority or math.inf))

    @property
    def has_peer_unseal(self) -> bool:
        """Whether ``seal "peer"`` is enabled."""
        return any(seal.type == PEER and not seal.disabled for seal in self.seals)

    def needs_token(self, operation: str) -> bool:
        """Return whether holders of key shares need a token for one of ``SHARE_OPERATIONS``."""
        return operation not in self.enable_unauthenticated_access

    def allows_server_credentials(self, namespace: str) -> bool:
        """Return whether mounts in a namespace, such as ``team/``, may use the server's own cloud credentials."""
        return not namespace or any(
            name == "*" or namespace.startswith(f"{name.strip('/')}/")
            for name in self.namespaces_with_server_credentials
        )

    @property
    def retention_seconds(self) -> float:
        """The effective ``keep_deleted_for``. A dev server deletes as Vault does, because test suites expect that."""
        if self.keep_deleted_for is None:
            return 0.0 if self.is_dev else 30 * 24 * HOURS
        return self.keep_deleted_for

    def user_lockout(self, method: str) -> UserLockoutConfig:
        """Return the lockout settings for a type of auth method: from its own block, from ``all``, or the defaults."""
        lockout = self.user_lockouts.get(method) or self.user_lockouts.get("all") or UserLockoutConfig()
        if self.disable_user_lockout is None:
            return lockout
        return replace(lockout, disable_lockout=self.disable_user_lockout, is_final=True)
