"""The agent's configuration classes. Each field declares a directive, as in the server's configuration."""

import re
import signal
from typing import TYPE_CHECKING

from ..cli.http.settings import DEFAULT_TIMEOUT_SECONDS
from ..common.formats.hcl import Value
from ..common.records import record_class
from ..server.config import ListenerConfig, ServerConfig, TelemetryConfig
from ..server.config.directives import directive
from ..server.config.values import FLAG, INTEGER, NATURAL, SECONDS, STRINGS, TEXT, Kind, choice, to_plain
from .methods.files import SERVICE_ACCOUNT_TOKEN
from .supervisor import parse_signal

if TYPE_CHECKING:
    from .methods import Method

_STATIC_SECRET_INTERVAL_SECONDS = 300.0
"""The default interval at which static secrets are read again, for templates and in the cache."""


def _parse_mode(raw: Value) -> int:
    """Parse file permissions: a string such as ``"0640"``, or a number, which HCL reads as octal if it starts with 0.

    640 also means 0640, because decimal 640 is mode 01200, which would make the file unusable.
    """
    if isinstance(raw, int) and 0o777 < raw <= 777:
        raw = str(raw)
    if isinstance(raw, str) and re.fullmatch(r"0?o?[0-7]{0,4}", raw):
        return int(raw.lstrip("0o") or "0", 8)
    if isinstance(raw, int) and not isinstance(raw, bool) and 0 <= raw <= 0o7777:
        return raw
    raise ValueError('permissions must be octal digits, such as "0640"')


def _parse_fraction(raw: Value) -> float:
    """Parse a fraction strictly between 0 and 1."""
    fraction = float(raw) if isinstance(raw, int | float | str) else 0.0
    if not 0 < fraction < 1:
        raise ValueError("must be a number between 0 and 1")
    return fraction


def _parse_interval(raw: Value) -> float:
    return SECONDS.parse(raw) or _STATIC_SECRET_INTERVAL_SECONDS  # as in Vault, 0 means the default


def _parse_features(raw: Value) -> frozenset[str]:
    """Parse a list of agent features whose connections are not kept alive."""
    features = frozenset(STRINGS.parse(raw))
    if unknown := features - {"auto-auth", "caching", "proxying", "templating"}:
        raise ValueError(f"{min(unknown)[:32]!r} must be auto-auth, caching, proxying or templating")
    return features


FEATURES = Kind(_parse_features)
MODE = Kind(_parse_mode)
FRACTION = Kind(_parse_fraction)


@record_class(frozen=True, slots=True, kw_only=True)
class VaultConfig:
    """The ``vault`` block: how to reach the server. ``ca_cert_pem`` and ``timeout`` come from the environment."""

    ca_cert_pem: str = ""
    timeout: float = DEFAULT_TIMEOUT_SECONDS
    address: str = directive(TEXT, "")
    namespace: str = directive(TEXT, "")
    ca_cert: str = directive(TEXT, "")
    ca_path: str = directive(TEXT, "")
    client_cert: str = directive(TEXT, "")
    client_key: str = directive(TEXT, "")
    tls_server_name: str = directive(TEXT, "")
    tls_skip_verify: bool = directive(FLAG, False)
    num_retries: int = directive(INTEGER, 0, "retry.num_retries")

    @property
    def attempts(self) -> int:
        """The maximum number of attempts per request. As in Vault, -1 retries disables retrying, and 0 means the
        default.
        """
        return 1 if self.num_retries < 0 else 1 + (self.num_retries or 12)


@record_class(frozen=True, slots=True, kw_only=True)
class MethodConfig:
    """The ``method`` block: how to log in. Durations are in seconds."""

    method: Method
    mount_path: str = directive(TEXT, "")
    namespace: str = directive(TEXT, "")
    wrap_ttl: float = directive(SECONDS, 0.0)
    min_backoff: float = directive(SECONDS, 0.0)
    max_backoff: float = directive(SECONDS, 0.0)
    exit_on_err: bool = directive(FLAG, False)


@record_class(frozen=True, slots=True, kw_only=True)
class SinkConfig:
    """A ``sink`` block: a file to which every new token is written."""

    path: str = directive(TEXT, "", "config.path")
    mode: int = directive(MODE, 0o640, "config.mode")
    owner: int = directive(NATURAL, -1, "config.owner")
    group: int = directive(NATURAL, -1, "config.group")
    uid: int = directive(NATURAL, -1, "config.uid")
    gid: int = directive(NATURAL, -1, "config.gid")
    wrap_ttl: float = directive(SECONDS, 0.0)
    dh_type: str = directive(choice("", "curve25519"), "")
    dh_path: str = directive(TEXT, "")
    derive_key: bool = directive(FLAG, False)
    aad: str = directive(TEXT, "", secret=True)
    aad_env_var: str = directive(TEXT, "")


@record_class(frozen=True, slots=True, kw_only=True)
class AutoAuthConfig:
    method: MethodConfig
    sinks: tuple[SinkConfig, ...] = ()
    enable_reauth_on_new_credentials: bool = directive(FLAG, False)


def _parse_argv(raw: Value) -> tuple[str, ...]:
    """Parse a command into an argument list. As in Vault, a single string with spaces is run by the shell."""
    items = [raw] if isinstance(raw, str) else raw
    if not isinstance(items, list) or not all(isinstance(item, str) for item in items):
        raise ValueError('must be a list of strings with the command and its arguments, such as ["touch", "file"]')
    words = tuple(str(item) for item in items)
    if len(words) == 1 and not words[0].strip():  # Generated configurations write this for "no command".
        return ()
    return ("/bin/sh", "-c", words[0]) if len(words) == 1 and len(words[0].split()) > 1 else words


def _parse_wait(raw: Value) -> tuple[float, float]:
    """Parse ``"2s"``, ``"2s:10s"`` or a block with ``min`` and ``max`` into minimum and maximum seconds."""
    value = to_plain(raw)
    raw_min, _, raw_max = value.partition(":") if isinstance(value, str) else (None, "", None)
    if isinstance(value, dict) and value.keys() <= {"min", "max"}:
        raw_min, raw_max = value.get("min", 0), value.get("max", "")
    if raw_min is None:
        raise ValueError('must be a duration or a range, such as "2s" or "2s:10s"')
    min_seconds = SECONDS.parse(raw_min)
    return min_seconds, max(SECONDS.parse(raw_max) if raw_max else 4 * min_seconds, min_seconds)


ARGV = Kind(_parse_argv)
WAIT = Kind(_parse_wait)


@record_class(frozen=True, slots=True, kw_only=True)
class TemplateConfig:
    """A ``template`` block. ``origin`` names it in messages."""

    origin: str = ""
    source: str = directive(TEXT, "")
    contents: str = directive(TEXT, "")
    left_delimiter: str = directive(TEXT, "")
    right_delimiter: str = directive(TEXT, "")
    error_on_missing_key: bool = directive(FLAG, False)
    function_denylist: tuple[str, ...] = directive(STRINGS, (), "function_denylist", "function_blacklist")


@record_class(frozen=True, slots=True, kw_only=True)
class FileTemplateConfig(TemplateConfig):
    """A template that is rendered to a file. ``wait`` is the minimum and maximum time, in seconds, to wait for further
    changes before rendering.
    """

    destination: str = directive(TEXT, "")
    create_dest_dirs: bool = directive(FLAG, True)
    perms: int = directive(MODE, 0)
    user: str = directive(TEXT, "", "user", "uid")
    group: str = directive(TEXT, "", "group", "gid")
    backup: bool = directive(FLAG, False)
    command: tuple[str, ...] = directive(ARGV, (), "command", "exec.command")
    command_timeout: float = directive(SECONDS, 30.0, "command_timeout", "exec.timeout")
    sandbox_path: str = directive(TEXT, "")
    wait: tuple[float, float] = directive(WAIT, (0.0, 0.0))


@record_class(frozen=True, slots=True, kw_only=True)
class EnvTemplateConfig(TemplateConfig):
    """An ``env_template`` block: the value of an environment variable."""

    name: str


@record_class(frozen=True, slots=True, kw_only=True)
class ExecConfig:
    """The ``exec`` block: the child process that receives the environment variables."""

    command: tuple[str, ...] = directive(ARGV, ())
    restart_on_secret_changes: str = directive(choice("always", "never"), "always")
    restart_stop_signal: signal.Signals = directive(Kind(parse_signal), signal.SIGTERM)


@record_class(frozen=True, slots=True, kw_only=True)
class TemplatesConfig:
    """The ``template_config`` block."""

    exit_on_retry_failure: bool = directive(FLAG, False)
    static_secret_render_interval: float = directive(Kind(_parse_interval), _STATIC_SECRET_INTERVAL_SECONDS)
    lease_renewal_threshold: float = directive(FRACTION, 0.8)


def _parse_token_use(raw: Value) -> str:
    """Parse ``use_auto_auth_token`` into ``"force"``, ``"default"``, or ``""`` if it is disabled."""
    return "force" if isinstance(raw, str) and raw.lower() == "force" else "default" if FLAG.parse(raw) else ""


@record_class(frozen=True, slots=True, kw_only=True)
class ProxyConfig:
    """An ``api_proxy`` block, or what a ``cache`` block has in common with it. The agent's own token is used for
    requests without one (``default``), for all (``force``), or for none. With ``prepend_configured_namespace``,
    requests stay in the agent's namespace."""

    use_auto_auth_token: str = directive(Kind(_parse_token_use), "")
    prepend_configured_namespace: bool = directive(FLAG, False)


@record_class(frozen=True, slots=True, kw_only=True)
class CacheConfig(ProxyConfig):
    """A ``cache`` block. Static secrets are refreshed every ``static_secret_interval`` seconds. If the server is down
    at that time, they stay cached only if ``static_secret_behavior`` is ``optimistic``.
    """

    cache_static_secrets: bool = directive(FLAG, False)
    disable_caching_dynamic_secrets: bool = directive(FLAG, False)
    static_secret_interval: float = directive(
        Kind(_parse_interval), _STATIC_SECRET_INTERVAL_SECONDS, "static_secret_token_capability_refresh_interval"
    )
    static_secret_behavior: str = directive(
        choice("optimistic", "pessimistic"), "optimistic", "static_secret_token_capability_refresh_behavior"
    )


@record_class(frozen=True, slots=True, kw_only=True)
class PersistConfig:
    """A ``persist`` block: the directory in which tokens and leases are stored for the next agent in the same pod."""

    path: str = directive(TEXT, "")
    keep_after_import: bool = directive(FLAG, False)
    exit_on_err: bool = directive(FLAG, False)
    service_account_token_file: str = directive(TEXT, SERVICE_ACCOUNT_TOKEN)


@record_class(frozen=True, slots=True, kw_only=True)
class AgentApiConfig:
    """The ``agent_api`` or ``proxy_api`` block of a listener."""

    enable_quit: bool = directive(FLAG, False)


@record_class(frozen=True, slots=True, kw_only=True)
class AgentListenerConfig:
    listener: ListenerConfig
    api: AgentApiConfig = AgentApiConfig()


@record_class(frozen=True, slots=True, kw_only=True)
class AgentConfig:
    """The agent's whole configuration. ``process`` has the log and PID file directives that it shares with a server."""

    process: ServerConfig = ServerConfig()
    vault: VaultConfig = VaultConfig()
    auto_auth: AutoAuthConfig | None = None
    listeners: tuple[AgentListenerConfig, ...] = ()
    cache: CacheConfig | None = None
    persist: PersistConfig | None = None
    api_proxy: ProxyConfig | None = None
    exec: ExecConfig | None = None
    env_templates: tuple[EnvTemplateConfig, ...] = ()
    templates: tuple[FileTemplateConfig, ...] = ()
    template_config: TemplatesConfig = TemplatesConfig()
    telemetry: TelemetryConfig = TelemetryConfig()
    exit_after_auth: bool = directive(FLAG, False)
    disable_idle_connections: frozenset[str] = directive(FEATURES, frozenset())
    disable_keep_alives: frozenset[str] = directive(FEATURES, frozenset())

    @property
    def token_use(self) -> str:
        """The effective ``use_auto_auth_token``: ``"force"``, ``"default"`` or ``""``. See ``ProxyConfig``."""
        blocks = (self.api_proxy, self.cache)
        return next((block.use_auto_auth_token for block in blocks if block and block.use_auto_auth_token), "")

    @property
    def keeps_connections(self) -> bool:
        """Whether listeners keep connections to the server open. All other parts close them after each request."""
        return not {"caching", "proxying"} & (self.disable_idle_connections | self.disable_keep_alives)
