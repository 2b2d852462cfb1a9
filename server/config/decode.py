"""Converts one parsed file to values. The fields of the model declare the directives.

All problems of a file are reported together. For an unknown name, the message suggests a similar one.
"""

from collections.abc import Callable, Iterator
from typing import Any

from ...common.formats.hcl import Block, HclError, parse
from . import ignored_directives
from .blocks import BlockReader, ConfigError, with_location, with_lower_names
from .directives import directives
from .init_requests import InitRequest, parse_init_requests
from .listener import ListenerConfig
from .model import (
    LOCKOUT_TYPES,
    AnomalyDetectionConfig,
    ApplyConfig,
    AuditConfig,
    NotifyConfig,
    RegistrationConfig,
    SealConfig,
    ServerConfig,
    StorageConfig,
    TelemetryConfig,
    UserLockoutConfig,
)
from .values import FLAG, NATURAL, OPTIONS, TEXT, Headers


def decode(text: str, source: str) -> dict[str, Any]:
    """Parse HCL or JSON. Returns values for fields of ``ServerConfig``. ``source`` is the name of the file in messages.
    Raises ConfigError."""
    try:
        return _Decoder(parse(text), source).read_document()
    except HclError as error:
        raise ConfigError(with_location(source, error.line, error.message)) from None


_SEAL_BLOCKS = ("hsm", "seal", "kms")
"""As in Vault, these are names for the same block."""
_BLOCKS = (
    "storage",
    "backend",
    "ha_storage",
    "ha_backend",
    "listener",
    *_SEAL_BLOCKS,
    "audit",
    "user_lockout",
    "telemetry",
    "initialize",
    "service_registration",
    "anomaly_detection",
    "kms_library",
    "apply",
    "notify",
)
_SECURITY_DIRECTIVES = {*_BLOCKS, "default_lease_ttl", "max_lease_ttl", "unsafe_allow_api_audit_creation"} - {"notify"}
"""If one of these is misspelled, the server may store or permit something other than the file intends."""
_LOCKOUT_METHODS = ("all", *LOCKOUT_TYPES)
_RESERVED_HEADER_PREFIX = "x-vault-"


class _Decoder(BlockReader):
    def __init__(self, root: Block, source: str) -> None:
        super().__init__(source)
        self.root = with_lower_names(root)

    def read_document(self) -> dict[str, Any]:
        """Return the values of all directives and blocks in the file. Raises ConfigError with all problems."""
        values = self.read_fields(ServerConfig, self.root, "", ignored_directives.SERVER, _BLOCKS, _SECURITY_DIRECTIVES)
        blocks = {
            "storage": self.read_storage("storage", "backend"),
            "ha_storage": self.read_storage("ha_storage", "ha_backend"),
            "listeners": self.read_blocks("listener", self.read_listener),
            "seals": tuple(seal for key in _SEAL_BLOCKS for seal in self.read_blocks(key, self.read_seal)),
            "audits": self.read_blocks("audit", self.read_audit, labels=2),
            "applied": self.read_blocks("apply", self.read_apply),
            "first_requests": sum(self.read_blocks("initialize", self.read_initialize), ()),
            "kms_libraries": self.read_blocks("kms_library", self.read_kms_library),
            "user_lockouts": self.read_blocks("user_lockout", self.read_user_lockout),
            "telemetry": self.read_single_block("telemetry", TelemetryConfig, ignored_directives.TELEMETRY),
            "registration": next(
                filter(None, reversed(self.read_blocks("service_registration", self.read_registration))), None
            ),
            "anomaly_detection": self.read_single_block("anomaly_detection", AnomalyDetectionConfig, {}),
            "notify": self.read_single_block("notify", NotifyConfig, {}),
        }
        if self.problems:
            raise ConfigError(*self.problems)
        values |= {name: block for name, block in blocks.items() if block is not None}
        return values | {"notices": tuple(self.notices)}

    def read_blocks[T](self, key: str, read: Callable[..., T], labels: int = 1) -> tuple[T, ...]:
        """Call ``read`` with the labels, content and line of each block named ``key``, and return the results."""
        return tuple(read(*names, block, line) for names, block, line in self.find_blocks(key, labels))

    def read_single_block[T](self, key: str, cls: type[T], ignored: ignored_directives.IgnoredDirectives) -> T | None:
        """Read an unlabelled block that may appear at most once."""
        config = None
        for _, block, line in self.find_blocks(key, 0):
            if config is not None:
                self.add_problem(line, f"only one {key} block is permitted in a file")
            config = cls(**self.read_fields(cls, block, key, ignored))
        return config

    def find_blocks(self, key: str, labels: int) -> Iterator[tuple[tuple[str, ...], Block, int]]:
        """Yield the labels, content and line of each block named ``key``. Record an error if one is malformed."""
        try:
            yield from self.root.blocks(key, labels)
        except HclError as error:
            shape = key + "".join(f" {label}" for label in ('"TYPE"', '"PATH"')[:labels]) + " { ... }"
            self.add_problem(error.line, f"{key} must be a block: {shape}")

    def read_storage(self, *names: str) -> StorageConfig | None:
        """Read the single storage block, which may have any of ``names``."""
        blocks = [entry for name in names for entry in self.find_blocks(name, 1)]
        for _, _, line in blocks[1:]:
            self.add_problem(
                line, f"only one {names[0]} block is permitted in a file; another is on line {blocks[0][2]}"
            )
        for (type_,), block, line in blocks[:1]:
            return StorageConfig(type=type_, options=OPTIONS.parse(block), origin=f"{self.source}:{line}")
        return None

    def read_listener(self, type_: str, block: Block, line: int) -> ListenerConfig:
        """Convert a ``listener`` block to its configuration. Records a problem for an unknown type, and drops custom
        response headers that are reserved.
        """
        type_ = self.listener_type(type_, block).lower()
        if type_ not in ("tcp", "unix"):
            self.add_problem(line, f'listener "{type_}": must be "tcp" or "unix"')
        table = directives(ListenerConfig)
        values = self.read_fields(
            ListenerConfig, block, f'listener "{type_}"', ignored_directives.LISTENER, ("type",), table
        )
        if headers := values.get("custom_response_headers"):
            values["custom_response_headers"] = self.drop_reserved_headers(headers, line)
        return ListenerConfig(type=type_, origin=f"{self.source}:{line}", **values)

    def drop_reserved_headers(self, headers: Headers, line: int) -> Headers:
        """Remove response headers that only the server itself may send. Vault ignores them, too."""
        for name in {
            name
            for status_headers in headers.values()
            for name in status_headers
            if name.lower().startswith(_RESERVED_HEADER_PREFIX)
        }:
            text = (
                f"custom_response_headers: {name} is ignored, because the prefix "
                f"{_RESERVED_HEADER_PREFIX} is reserved for the server"
            )
            self.notices.append(("warn", with_location(self.source, line, text)))
        return {
            status: {
                name: value
                for name, value in status_headers.items()
                if not name.lower().startswith(_RESERVED_HEADER_PREFIX)
            }
            for status, status_headers in headers.items()
        }

    def read_audit(self, type_: str, path: str, block: Block, line: int) -> AuditConfig:
        """Convert an ``audit`` block to an audit device's configuration. ``type_`` and ``path`` apply unless the block
        sets them.
        """
        values = self.read_fields(AuditConfig, block, "audit", {}, security_directives=directives(AuditConfig))
        defaults: dict[str, Any] = {"type": type_, "path": path}
        return AuditConfig(**defaults | values, origin=f"{self.source}:{line}")

    def read_apply(self, path: str, block: Block, line: int) -> ApplyConfig:
        values = self.read_fields(ApplyConfig, block, "apply", {}, security_directives=directives(ApplyConfig))
        return ApplyConfig(path=path, origin=f"{self.source}:{line}", **values)

    def read_initialize(self, name: str, block: Block, line: int) -> tuple[InitRequest, ...]:
        """Return the self-initialization requests of an ``initialize`` block. If it is invalid, record the problem and
        return none.
        """
        try:
            return tuple(parse_init_requests(name, block, self.source, line))
        except ValueError as error:
            self.add_problem(line, str(error))
            return ()

    def read_kms_library(self, type_: str, block: Block, line: int) -> tuple[str, str]:
        options = OPTIONS.parse(block)
        if type_ != "pkcs11" or options.keys() != {"name", "library"}:
            self.add_problem(line, 'kms_library must be a block: kms_library "pkcs11" { name = "..." library = "..." }')
        return options.get("name", ""), options.get("library", "")

    def read_user_lockout(self, method: str, block: Block, line: int) -> tuple[str, dict[str, Any]]:
        """Return the auth method type and the settings of a ``user_lockout`` block. Records a problem if the type is
        not supported.
        """
        if method not in _LOCKOUT_METHODS:
            self.add_problem(line, f'user_lockout "{method}": must be one of {", ".join(_LOCKOUT_METHODS)}')
        return method, self.read_fields(UserLockoutConfig, block, "user_lockout", {})

    def read_registration(self, type_: str, block: Block, line: int) -> RegistrationConfig | None:
        """Convert a ``service_registration`` block. For any type but ``kubernetes``, record a warning and return
        None.
        """
        if type_ == "kubernetes":
            return RegistrationConfig(**self.read_fields(RegistrationConfig, block, "service_registration", {}))
        text = f'service_registration "{type_}": only "kubernetes" is supported'
        self.notices.append(("warn", with_location(self.source, line, text)))
        return None

    def read_seal(self, type_: str, block: Block, line: int) -> SealConfig:
        """Convert a ``seal`` block. Directives that are not common to all seals become the options of its type."""
        common_fields: dict[str, Any] = {}
        for item in block.items:
            if item.key in _SEAL_FIELDS:
                self.read_item(item, _SEAL_FIELDS[item.key], common_fields, item.key)
        options = Block(tuple(item for item in block.items if item.key not in _SEAL_FIELDS), block.line)
        return SealConfig(type=type_, options=OPTIONS.parse(options), origin=f"{self.source}:{line}", **common_fields)


_SEAL_FIELDS = {"disabled": FLAG, "name": TEXT, "priority": NATURAL}
