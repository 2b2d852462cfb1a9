"""The dataclasses that hold the server's configuration."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import field, replace

from ...framework.records import dataclass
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
    STRINGS,
    TEXT,
    choice,
)

HOURS = 3600.0


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageConfig:
    """A storage backend. ``type`` is the name of its entry point. The options may be secret."""

    type: str
    options: Mapping[str, str] = field(default_factory=empty_mapping, repr=False)
    origin: str = field(default="", compare=False)


SHARE_OPERATIONS = ("rekey", "generate-root")
"""What holders of key shares can do without a token, unless ``enable_unauthenticated_access`` leaves it out."""

PEER = "peer"
"""With this seal, unsealed members of a cluster give the root key to a member that has restarted."""


@dataclass(frozen=True, slots=True, kw_only=True)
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


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditConfig:
    """An audit device. Its type and path are the labels of the block, unless the block contains them."""

    type: str = directive(TEXT, "", example='"file"')
    """the type, if it does not stand next to `audit`"""
    path: str = directive(TEXT, "", example='"main"')
    """the path, if it does not stand next to `audit`"""
    description: str = directive(TEXT, "", example='"for the auditors"')
    """a description"""
    local: bool = directive(FLAG, False)
    """shown, but without effect"""
    options: Mapping[str, str] = directive(
        OPTIONS, EMPTY_MAPPING, secret=True, example='{ file_path = "/var/log/caveau/audit.log" }'
    )
    """the [options](audit.md) of the device"""
    origin: str = field(default="", compare=False)


LOCKOUT_TYPES = ("userpass", "ldap", "approle", "okta", "radius")
"""Auth methods that can have their own rules for lockouts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UserLockoutConfig:
    """When a user is locked out after failed logins. See ``ServerConfig.user_lockout``."""

    lockout_threshold: int = directive(NATURAL, 5, example="10")
    """number of failed logins in a row after which a user is locked out"""
    lockout_duration: float = directive(SECONDS, 900.0, example='"1h"')
    """how long a lockout lasts"""
    lockout_counter_reset: float = directive(SECONDS, 900.0, example='"10m"')
    """time without a failed login after which counting starts again"""
    disable_lockout: bool = directive(FLAG, False)
    """never lock out"""
    is_final: bool = False  # whether tuning a mount cannot override ``disable_lockout``


@dataclass(frozen=True, slots=True, kw_only=True)
class TelemetryConfig:
    usage_gauge_period: str = directive(PERIOD, "10m", example='"1h"')
    """how often tokens, entities, and leases by expiry time are counted; `none`: never"""
    maximum_gauge_cardinality: int = directive(NATURAL, 500, example="1000")
    """maximum number of namespaces, and of expiry times of leases, that are counted separately"""
    disable_hostname: bool = directive(FLAG, False)
    """omit the host's name from the names of gauges"""
    enable_hostname_label: bool = directive(FLAG, False)
    """add the host's name to every series, as the label `host`"""
    metrics_prefix: str = directive(TEXT, "vault", example='"caveau"')
    """prefix of every metric's name"""
    lease_metrics_epsilon: float = directive(SECONDS, HOURS, example='"10m"')
    """leases are counted by expiry time, rounded to a multiple of this; 0: not at all"""
    num_lease_metrics_buckets: int = directive(NATURAL, 168, example="24")
    """number of such multiples that are counted; 0: none"""
    add_lease_metrics_namespace_labels: bool = directive(FLAG, False)
    """count these leases separately for each namespace"""
    add_mount_point_rollback_metrics: bool = directive(FLAG, False)
    """*no effect yet*: `rollback.attempt` is always measured by mount"""
    filter_default: bool = directive(FLAG, True)
    """include metrics that no entry of `prefix_filter` matches"""
    prefix_filter: tuple[str, ...] = directive(STRINGS, (), example='["+vault.token", "-vault.expire"]')
    """`+vault.token` includes metrics with this prefix, `-vault.expire` excludes them; the longest prefix
    decides"""
    prometheus_retention_time: float = directive(SECONDS, 24 * HOURS, example="0")
    """0 turns metrics for Prometheus off; any other value has no effect: unused metrics are [kept for a
    day](telemetry.md)"""
    otlp_endpoint: str = directive(COLLECTOR, "", example='"http://127.0.0.1:4318"')
    """URL of an OpenTelemetry collector that receives [traces](telemetry.md)"""


@dataclass(frozen=True, slots=True, kw_only=True)
class RegistrationConfig:
    """The Kubernetes pod that the server labels with its state. Empty values are detected from inside the pod."""

    namespace: str = directive(TEXT, "", example='"vault"')
    """the namespace of the pod; where unset, `VAULT_K8S_NAMESPACE` or that of its service account"""
    pod_name: str = directive(TEXT, "", example='"vault-0"')
    """the name of the pod; where unset, `VAULT_K8S_POD_NAME` or the name of the host"""


@dataclass(frozen=True, slots=True, kw_only=True)
class AnomalyDetectionConfig:
    """The thresholds for anomaly detection. Counts are per five minutes."""

    disabled: bool = directive(FLAG, False)
    """do not look for unusual requests"""
    learning_period: float = directive(SECONDS, 72 * HOURS, example='"7d"')
    """how long a client must be known before its rate, its paths and its networks can be unusual"""
    min_requests: int = directive(NATURAL, 100, example="500")
    """a client with fewer requests in five minutes has no unusual rate"""
    min_refusals: int = directive(NATURAL, 20, example="50")
    """a client with fewer refused requests in five minutes has no unusual number of them"""


@dataclass(frozen=True, slots=True, kw_only=True)
class ApplyConfig:
    """A directory of declarative configuration that the server applies. ``path`` is the label of the block."""

    path: str
    mode: str = directive(choice("mend", "report"), "mend", example='"report"')
    """`mend` changes the server as the files say, and `report` only shows how it differs"""
    interval: float = directive(SECONDS, 300.0, example='"1m"')
    """time between two comparisons while the files do not change"""
    delete_after: float = directive(SECONDS, HOURS, example='"1d"')
    """how long something with data in it must be [missing](apply.md#what-is-missing-in-the-folder) in the files
    before it is deleted"""
    delete_at_most: int = directive(NATURAL, 10, example="3")
    """while more objects than this are missing, none is deleted"""
    namespace: str = directive(TEXT, "", example='"team"')
    """the [namespace](namespaces.md) that the files describe"""
    variables: Mapping[str, str] = directive(OPTIONS, EMPTY_MAPPING, secret=True, example='{ domain = "example.org" }')
    """values of variables in the files"""
    variable_files: tuple[str, ...] = directive(STRINGS, (), example='["secrets.yaml"]')
    """files with such values, which can be encrypted with SOPS"""
    origin: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerConfig:
    """The whole configuration, from ``-config`` and the environment. Durations are in seconds."""

    sources: tuple[str, ...] = ()  # the -config paths, read again on SIGHUP
    notices: tuple[tuple[str, str], ...] = field(default=(), compare=False)  # (log level, text)

    storage: StorageConfig | None = None
    ha_storage: StorageConfig | None = None
    listeners: tuple[ListenerConfig, ...] = ()
    seals: tuple[SealConfig, ...] = ()
    audits: tuple[AuditConfig, ...] = ()
    applied: tuple[ApplyConfig, ...] = ()
    first_requests: tuple[InitRequest, ...] = ()
    asked_again: tuple[str, ...] = ()  # -initialize-again: the requests that an initialized server runs again
    user_lockouts: Mapping[str, UserLockoutConfig] = field(default_factory=empty_mapping)
    disable_user_lockout: bool | None = None  # from the environment, for all auth methods and mounts
    checks_file_permissions: bool = False  # from the environment
    kms_libraries: Mapping[str, str] = field(default_factory=empty_mapping)  # paths of PKCS #11 libraries by name
    telemetry: TelemetryConfig = TelemetryConfig()
    registration: RegistrationConfig | None = None
    anomaly_detection: AnomalyDetectionConfig = AnomalyDetectionConfig()

    api_addr: str = directive(ADDRESS, "", example='"https://vault.example.org:8200"')
    """URL that the server gives to clients; where unset, that of the first listener"""
    cluster_addr: str = directive(ADDRESS, "", example='"https://10.0.0.1:8201"')
    """URL at which other nodes of a [cluster](cluster.md) reach this one; where unset, the host of `api_addr` with
    the port of `cluster_address`"""
    cluster_name: str = directive(TEXT, "", example='"home"')
    """name of the cluster, set at initialization; random where unset"""
    disable_clustering: bool = directive(FLAG, False)
    """accept no connections from other nodes"""
    disable_standby_reads: bool = directive(ANY_FLAG, False)
    """on a standby of a [cluster](cluster.md#reads-and-writes-on-standbys), forward reads too"""

    default_lease_ttl: float = directive(MAX_SECONDS, 768 * HOURS, example='"24h"')
    """lifetime of tokens and leases that have no setting of their own"""
    max_lease_ttl: float = directive(MAX_SECONDS, 768 * HOURS, example='"90d"')
    """longest lifetime, including renewals"""
    default_max_request_duration: float = directive(MAX_SECONDS, 90.0, example='"45s"')
    """time limit for a request, unless its listener sets one"""
    keep_deleted_for: float = directive(SECONDS, 0.0, example='"30d"')
    """how long disabled mounts and deleted secrets can be [restored](kv.md#restore-a-deleted-secret)"""
    max_total_request_size: int = directive(POSITIVE_BYTES, 0, example='"256MiB"')
    """maximum size of [all request bodies together](limits.md#how-much-memory-request-bodies-may-take), in bytes;
    0: an eighth of the memory, at most 512 MiB"""

    log_level: str = directive(LOG_LEVEL, "", example='"debug"', reloads=True)
    """trace, debug, info (the level where unset), warn or error"""
    log_format: str = directive(LOG_FORMAT, "standard", example='"json"')
    """standard or json"""
    log_file: str = directive(TEXT, "", example='"/var/log/caveau/caveau.log"')
    """file to which the log is written, in addition to standard error"""
    log_rotate_duration: float = directive(SECONDS, 24 * HOURS, example='"7d"')
    """age at which the log file is rotated"""
    log_rotate_bytes: int = directive(POSITIVE_BYTES, 0, example='"10MB"')
    """size at which the log file is rotated; 0: never"""
    log_rotate_max_files: int = directive(INTEGER, 0, example="5")
    """number of rotated files to keep; 0: all, below zero: none"""
    log_requests_level: str = directive(
        choice("off", "trace", "debug", "info", "warn", "error", **{"": "off"}), "off", example='"info"', reloads=True
    )
    """log each completed request at this level: id, method, path, status, time, address"""

    pid_file: str = directive(TEXT, "", example='"/run/caveau/caveau.pid"')
    """file that holds the process id while the server runs"""
    pid_file_mode: int = directive(OCTAL, 0o644, example='"0640"')
    """mode of that file, in octal digits"""
    plugin_directory: str = directive(TEXT, "", example='"/etc/vault/plugins"')
    """folder with [programs made for Vault](vault-plugins.md), which can be registered as plugins"""
    plugin_file_uid: int = directive(NATURAL, 0, example="1001")
    """owner of that folder and its programs, if it is not the server's user; checked with
    `VAULT_ENABLE_FILE_PERMISSIONS_CHECK=true`"""
    plugin_file_permissions: int = directive(OCTAL, 0, example='"0775"')
    """mode of that folder and its programs, if others than their owner may change them; checked with the same
    variable"""
    namespace_files_directory: str = directive(TEXT, "", example='"/etc/caveau/shared"')
    """folder with files of this server, such as CA certificates, that mounts in all
    [namespaces](namespaces.md#files-of-the-server) may use"""

    ui: bool = directive(ANY_FLAG, False)
    """serve the [web page](web.md), and the one on which users log in to [applications](oidc.md); a dev server
    always does"""
    disable_cache: bool = directive(ANY_FLAG, False)
    """decrypt an entry every time it is read"""
    cache_size: int = directive(NATURAL, 131072, example="262144")
    """size of the cache of decrypted entries, in units of 128 bytes (16 MiB by default)"""
    worker_processes: int = directive(NATURAL, 0, example="1")
    """additional processes that answer requests: [Worker processes](server.md#worker-processes)"""
    raw_storage_endpoint: bool = directive(ANY_FLAG, False)
    """serve `sys/raw`, which reads and writes every entry behind the barrier, for repairs; always with `-dev`"""
    introspection_endpoint: bool = directive(ANY_FLAG, False)
    """serve `sys/internal/inspect/router/...`; always with `-dev`"""
    enable_response_header_hostname: bool = directive(ANY_FLAG, False)
    """add the host's name to every answer, in the header `X-Vault-Hostname`"""
    enable_response_header_raft_node_id: bool = directive(ANY_FLAG, False)
    """add the id of the [cluster](cluster.md) node to every answer, in the header `X-Vault-Raft-Node-Id`"""
    # Allowed by default, as in Vault. OpenBao denies it by default.
    unsafe_allow_api_audit_creation: bool = directive(FLAG, True)
    """allow `sys/audit` to enable [audit devices](audit.md); if false, only this file can"""
    allow_audit_log_prefixing: bool = directive(ANY_FLAG, False)
    """allow the option `prefix` for audit devices"""
    unsafe_cross_namespace_identity: bool = directive(ANY_FLAG, False)
    """*no effect yet*: entities and groups stay in their namespace"""
    namespaces_with_server_credentials: tuple[str, ...] = directive(STRINGS, (), example='["team", "ops/eu"]')
    """[namespaces](namespaces.md#credentials-for-clouds) whose mounts may use the server's own credentials for
    clouds, and external plugins, such as `["team"]`; `"*"` for all"""
    plugins_for_all_namespaces: tuple[str, ...] = directive(STRINGS, (), example='["kerberos"]')
    """names of [external plugins](vault-plugins.md#namespaces) that every namespace may use"""
    # Vault 2 requires a token by default. Like older versions, Caveau requires none unless this is set.
    enable_unauthenticated_access: tuple[str, ...] | None = directive(
        STRINGS, None, example='["generate-root"]', reloads=True
    )
    """what [key shares authorize without a token](seal.md#with-or-without-a-token): `"rekey"`, `"generate-root"`,
    both where unset, or nothing: `[]`"""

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
        unauthenticated = self.enable_unauthenticated_access
        return unauthenticated is not None and operation not in unauthenticated

    def allows_server_credentials(self, namespace: str) -> bool:
        """Return whether mounts in a namespace, such as ``team/``, may use the server's own cloud credentials."""
        return not namespace or any(
            name == "*" or namespace.startswith(f"{name.strip('/')}/")
            for name in self.namespaces_with_server_credentials
        )

    def user_lockout(self, method: str) -> UserLockoutConfig:
        """Return the lockout settings for a type of auth method: from its own block, from ``all``, or the defaults."""
        lockout = self.user_lockouts.get(method) or self.user_lockouts.get("all") or UserLockoutConfig()
        if self.disable_user_lockout is None:
            return lockout
        return replace(lockout, disable_lockout=self.disable_user_lockout, is_final=True)
