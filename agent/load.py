"""Loads Vault Agent configuration files in HCL or JSON, including those that the agent injector writes."""

from collections.abc import Iterable, Iterator
from typing import Any

from ..common.formats.hcl import Block, HclError, parse
from ..server.config import ConfigError, ListenerConfig, ServerConfig, TelemetryConfig, ignored_directives
from ..server.config.blocks import BlockReader, with_location, with_lower_names
from ..server.config.ignored_directives import IgnoredDirectives
from ..server.config.load import decode_each, listener_problems, with_listener_defaults
from .config import (
    AgentApiConfig,
    AgentConfig,
    AgentListenerConfig,
    AutoAuthConfig,
    CacheConfig,
    EnvTemplateConfig,
    ExecConfig,
    FileTemplateConfig,
    MethodConfig,
    PersistConfig,
    ProxyConfig,
    SinkConfig,
    TemplatesConfig,
    VaultConfig,
)
from .methods import METHODS, UNSUPPORTED_METHODS

_PROCESS_DIRECTIVES = (
    "log_file",
    "log_format",
    "log_level",
    "log_rotate_bytes",
    "log_rotate_duration",
    "log_rotate_max_files",
    "pid_file",
)
"""Directives that an agent shares with a server."""
_BLOCKS = ("vault", "auto_auth", "template", "template_config", "env_template", "exec", "listener", "cache",
           "api_proxy", "telemetry")  # fmt: skip
_LIST_FIELDS = ("templates", "env_templates", "listeners")
"""Fields whose values are concatenated across files instead of replaced."""
_IGNORED_IN_PROXIES: IgnoredDirectives = dict.fromkeys(
    ("enforce_consistency", "when_inconsistent"), ("debug", "the server handles read consistency")
)
_IGNORED_IN_TEMPLATES: IgnoredDirectives = {
    "error_fatal": ("warn", "use exit_on_retry_failure in template_config"),
}
_IGNORED: IgnoredDirectives = {
    "disable_mlock": ("debug", "memory is not locked; encrypt or disable swap"),
}
_IGNORED_IN_TEMPLATE_CONFIG: IgnoredDirectives = {
    "max_connections_per_host": ("debug", "all templates share a single connection"),
}
_SERVER_ONLY_TELEMETRY: IgnoredDirectives = dict.fromkeys(
    ("usage_gauge_period", "maximum_gauge_cardinality", "lease_metrics_epsilon", "num_lease_metrics_buckets",
     "add_lease_metrics_namespace_labels", "add_mount_point_rollback_metrics", "otlp_endpoint"),
    ("debug", "these metrics and traces are only available on servers"),
)  # fmt: skip


def load(paths: Iterable[str]) -> AgentConfig:
    """Read and merge all files. Raises ConfigError with all problems."""
    paths = tuple(paths)
    merged: dict[str, Any] = {}
    lists: dict[str, Any] = dict.fromkeys(_LIST_FIELDS, ())
    notices: list[tuple[str, str]] = []
    for file_values, file_notices in decode_each(paths, _decode):
        for name in _LIST_FIELDS:
            lists[name] += file_values.pop(name)
        merged |= file_values
        notices += file_notices
    shared = {name: merged.pop(name) for name in _PROCESS_DIRECTIVES if name in merged}
    config = AgentConfig(
        process=ServerConfig(sources=paths, notices=tuple(notices), **shared),
        **lists,
        **merged,
    )
    _validate(config, ", ".join(paths))
    return config


def _decode(text: str, source: str) -> tuple[dict[str, Any], list[tuple[str, str]]]:
    """Parse one configuration file, and return its values and notices. Raises ConfigError if it is invalid."""
    reader = _Reader(source)
    try:
        values = reader.read_document(with_lower_names(parse(text)))
    except HclError as error:
        raise ConfigError(with_location(source, error.line, error.message)) from None
    if reader.problems:
        raise ConfigError(*reader.problems)
    return values, reader.notices


class _Reader(BlockReader):
    """Converts the blocks of one file to configuration objects, and collects problems and notices."""

    def read_document(self, root: Block) -> dict[str, Any]:
        """Return the ``AgentConfig`` fields and process directives that a file sets."""
        shared = Block(tuple(item for item in root.items if item.key in _PROCESS_DIRECTIVES), root.line)
        rest = Block(tuple(item for item in root.items if item.key not in _PROCESS_DIRECTIVES), root.line)
        values = self.read_fields(ServerConfig, shared, "", {}) | self.read_fields(
            AgentConfig, rest, "", _IGNORED, _BLOCKS
        )
        if vault := self.single_block(root, "vault"):
            values["vault"] = VaultConfig(**self.read_fields(VaultConfig, vault, "vault", {}))
        if auto_auth := self.single_block(root, "auto_auth"):
            values["auto_auth"] = self.read_auto_auth(auto_auth)
        if settings := self.single_block(root, "template_config"):
            values["template_config"] = TemplatesConfig(
                **self.read_fields(TemplatesConfig, settings, "template_config", _IGNORED_IN_TEMPLATE_CONFIG)
            )
        if telemetry := self.single_block(root, "telemetry"):
            values["telemetry"] = self.read_telemetry(telemetry)
        for name, cls in (("cache", CacheConfig), ("api_proxy", ProxyConfig)):
            if block := self.single_block(root, name):
                values[name] = cls(**self.read_fields(cls, block, name, _IGNORED_IN_PROXIES, ("persist",)))
                for persist in self.typed_blocks(block, "persist"):
                    values["persist"] = self.read_persist(*persist)
        values["listeners"] = tuple(
            self.read_listener(*typed_block) for typed_block in self.typed_blocks(root, "listener")
        )
        values["templates"] = tuple(self.read_template(block, line) for _, block, line in root.blocks("template"))
        self.unknown_names = "error"  # as in Vault
        variables = root.blocks("env_template", 1)
        values["env_templates"] = tuple(self.read_env_template(name, block, line) for (name,), block, line in variables)
        if exec_block := self.single_block(root, "exec"):
            values["exec"] = ExecConfig(**self.read_fields(ExecConfig, exec_block, "exec", {}))
            if not values["exec"].command:
                self.add_problem(exec_block.line, "exec requires a command")
        return values

    def read_telemetry(self, block: Block) -> TelemetryConfig:
        """Parse a ``telemetry`` block. Directives that apply only to servers are reported and left out."""
        for item in block.items:
            if item.key in _SERVER_ONLY_TELEMETRY:
                self.report_unknown(item, "telemetry", _SERVER_ONLY_TELEMETRY, [])
        agent_block = Block(tuple(item for item in block.items if item.key not in _SERVER_ONLY_TELEMETRY), block.line)
        return TelemetryConfig(
            **self.read_fields(TelemetryConfig, agent_block, "telemetry", ignored_directives.TELEMETRY)
        )

    def read_persist(self, type_: str, block: Block, line: int) -> PersistConfig:
        """Parse a ``persist`` block, and record a problem if its type is not ``kubernetes`` or it has no path."""
        if type_ != "kubernetes":
            self.add_problem(line, f'persist "{type_[:32]}": must be "kubernetes"')
        persist = PersistConfig(**self.read_fields(PersistConfig, block, "persist", {}, ("type",)))
        if not persist.path:
            self.add_problem(line, "persist needs a path")
        return persist

    def read_env_template(self, name: str, block: Block, line: int) -> EnvTemplateConfig:
        """Parse the ``env_template`` block for the environment variable ``name``. Record a problem if the name is
        invalid, or unless exactly one of ``source`` and ``contents`` is set.
        """
        values = self.read_fields(EnvTemplateConfig, block, "env_template", _IGNORED_IN_TEMPLATES)
        template = EnvTemplateConfig(
            name=name, origin=with_location(self.source, line, f"env_template {name}"), **values
        )
        if bool(template.source) == bool(template.contents):
            self.add_problem(line, "an env_template needs either source or contents")
        if not name or "=" in name or "\0" in name:
            self.add_problem(line, f"{name[:32]!r} is not a valid name for an environment variable")
        return template

    def read_listener(self, type_: str, block: Block, line: int) -> AgentListenerConfig:
        """Parse a ``tcp`` or ``unix`` listener block, including its ``agent_api`` or ``proxy_api`` block. Invalid
        settings, and ACME, which only servers support, are recorded as problems.
        """
        type_ = self.listener_type(type_, block)
        if type_ not in ("tcp", "unix"):
            self.add_problem(line, f'listener "{type_[:32]}": must be "tcp" or "unix"')
        where, api_block_names = f'listener "{type_}"', ("agent_api", "proxy_api")
        values = self.read_fields(ListenerConfig, block, where, ignored_directives.LISTENER, ("type", *api_block_names))
        listener = ListenerConfig(type=type_, origin=with_location(self.source, line, "listener"), **values)
        for text in listener_problems(listener):
            self.add_problem(line, text)
        if listener.tls_acme_domains:
            self.add_problem(line, "tls_acme_domains: ACME is only supported on servers; set tls_cert_file")
        if listener.role == "login":
            self.add_problem(line, 'role: "login" is only supported on servers')
        api: dict[str, Any] = {}
        for name in api_block_names:
            if api_block := self.single_block(block, name):
                api |= self.read_fields(AgentApiConfig, api_block, name, {})
        return AgentListenerConfig(listener=with_listener_defaults(listener, 0.0), api=AgentApiConfig(**api))

    def read_template(self, block: Block, line: int) -> FileTemplateConfig:
        """Parse a ``template`` block, which needs a destination and either ``source`` or ``contents``. Unknown
        directives in it are errors instead of warnings.
        """
        self.unknown_names = "error"  # as in Vault
        values = self.read_fields(FileTemplateConfig, block, "template", _IGNORED_IN_TEMPLATES)
        self.unknown_names = "warn"
        template = FileTemplateConfig(origin=with_location(self.source, line, "template"), **values)
        if bool(template.source) == bool(template.contents):
            self.add_problem(line, "a template needs either source or contents")
        if not template.destination:
            self.add_problem(line, "a template needs a destination")
        return template

    def single_block(self, parent: Block, key: str) -> Block | None:
        """Return the block named ``key``, or None. Reports a problem if there are several."""
        blocks = list(parent.blocks(key))
        for _, _, line in blocks[1:]:
            self.add_problem(line, f"only one {key} block is permitted; another is on line {blocks[0][2]}")
        return blocks[0][1] if blocks else None

    def typed_blocks(self, parent: Block, key: str) -> Iterator[tuple[str, Block, int]]:
        """Yield the type, body and line of each ``key "TYPE" { ... }`` block. The type may also be a directive in the
        block.
        """
        for item in parent.all(key):
            for value in item.value if isinstance(item.value, list) else [item.value]:
                if not isinstance(value, Block):
                    self.add_problem(item.line, f'{key} must be a block: {key} "TYPE" {{ ... }}')
                    continue
                labels: tuple[Any, ...] = item.labels or tuple(type_item.value for type_item in value.all("type"))
                inner = value.items[0].value if len(value.items) == 1 else None
                if len(labels) == 1 and isinstance(labels[0], str):
                    yield labels[0].lower(), value, item.line
                elif not labels and isinstance(inner, Block):  # {"method": {"approle": { ... }}}
                    yield value.items[0].key.lower(), inner, item.line
                else:
                    self.add_problem(item.line, f'{key} needs a type: {key} "TYPE" {{ ... }}')

    def read_auto_auth(self, block: Block) -> AutoAuthConfig | None:
        """Parse the ``auto_auth`` block with its sinks and its single method. Return None if it has no supported
        method.
        """
        values = self.read_fields(AutoAuthConfig, block, "auto_auth", {}, ("method", "sink", "sinks"))
        groups = [block, *(inner for _, inner, _ in block.blocks("sinks"))]
        values["sinks"] = tuple(
            self.read_sink(*typed_block) for group in groups for typed_block in self.typed_blocks(group, "sink")
        )
        methods = [self.read_method(*typed_block) for typed_block in self.typed_blocks(block, "method")]
        if len(methods) != 1:
            self.add_problem(block.line, "auto_auth needs exactly one method block")
        return AutoAuthConfig(method=methods[0], **values) if methods and methods[0] else None

    def read_method(self, type_: str, block: Block, line: int) -> MethodConfig | None:
        """Parse an auto-auth ``method`` block, whose mount path defaults to ``auth/<type>``. If the type is not
        supported, record a problem and return None.
        """
        if type_ not in METHODS:
            reason = UNSUPPORTED_METHODS.get(type_, f"must be one of {', '.join(METHODS)}")
            self.add_problem(line, f'method "{type_[:32]}": {reason}')
            return None
        values = self.read_fields(MethodConfig, block, "method", {}, ("type", "config"))
        settings = self.single_block(block, "config") or Block((), line)
        cls = METHODS[type_]
        method = cls(**self.read_fields(cls, settings, f'method "{type_}"', {}))
        for text in method.problems():
            self.add_problem(line, f'method "{type_}" {text}')
        values["mount_path"] = (values.get("mount_path") or f"auth/{type_}").strip("/")
        return MethodConfig(method=method, **values)

    def read_sink(self, type_: str, block: Block, line: int) -> SinkConfig:
        """Parse a ``sink`` block. Record a problem if it is not a file sink with a path, or if its encryption settings
        are incomplete.
        """
        sink = SinkConfig(**self.read_fields(SinkConfig, block, "sink", {}, ("type",)))
        if type_ != "file":
            self.add_problem(line, f'sink "{type_[:32]}": must be "file"')
        if not sink.path:
            self.add_problem(line, "a sink needs a path in its config")
        if bool(sink.dh_type) != bool(sink.dh_path):
            self.add_problem(line, "dh_type and dh_path must be set together")
        if not sink.dh_type and (sink.aad or sink.aad_env_var or sink.derive_key):
            self.add_problem(line, "aad and derive_key require dh_type")
        return sink


def _validate(config: AgentConfig, source: str) -> None:
    """Validate the constraints between blocks. Raises ConfigError if one is violated."""
    auth = config.auto_auth
    if config.cache and config.api_proxy and config.cache.use_auto_auth_token and config.api_proxy.use_auto_auth_token:
        raise ConfigError(f"{source}: use_auto_auth_token is set in both api_proxy and cache; remove it from cache")
    if bool(config.exec) != bool(config.env_templates):
        raise ConfigError(f"{source}: exec and env_template blocks must be used together")
    if config.cache and not (config.listeners or config.templates or config.env_templates):
        raise ConfigError(f"{source}: a cache needs a listener or a template")
    if config.exec and config.templates:
        raise ConfigError(f"{source}: template and env_template blocks cannot be used together")
    if len({template.name for template in config.env_templates}) < len(config.env_templates):
        raise ConfigError(f"{source}: two env_template blocks have the same name")
    templates = config.templates or config.env_templates
    if auth is None:
        if not config.listeners:
            raise ConfigError(f"{source}: an auto_auth block or a listener block is required")
        if templates or config.token_use:
            raise ConfigError(f"{source}: templates and use_auto_auth_token require an auto_auth block")
        return
    if not (auth.sinks or templates or (config.listeners and config.token_use)):
        raise ConfigError(f"{source}: auto_auth needs a sink, a template, or a listener with use_auto_auth_token")
    if auth.method.wrap_ttl and (templates or config.token_use):
        raise ConfigError(
            f"{source}: templates and use_auto_auth_token cannot be used with a method that sets wrap_ttl"
        )
    if auth.method.wrap_ttl and (len(auth.sinks) != 1 or auth.sinks[0].wrap_ttl):
        raise ConfigError(f"{source}: a method with wrap_ttl requires exactly one sink, which must not set wrap_ttl")
