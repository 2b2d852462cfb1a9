"""The settings in ``storage "raft" { ... }``. Names are as in Vault, durations are in seconds."""

import errno
import re
import uuid
from collections.abc import Mapping
from dataclasses import field
from pathlib import Path
from typing import Annotated, Any, Self

import orjson

from ...common.errors import InvalidRequest
from ...common.host.files import UNREADABLE_ERRNOS, write_private
from ...common.records import record_class
from ...common.text import NOT_TEXT_MESSAGE, decode_file_text
from ...common.trust import read_certificates
from ...framework import Field
from ...framework.wire import is_port, parse_bool, parse_duration
from ...storage.physical.unknown_settings import warn_of_unknown

NODE_ID_FILE_NAME = "node-id"
NODE_ID_PATTERN = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]{0,62}[A-Za-z0-9])?")
_SUPPORTED_OPTIONS = {
    "path",
    "node_id",
    "performance_multiplier",
    "retry_join",
    "retry_join_as_non_voter",
    "authority_period",
}
_IGNORED_OPTIONS = {
    "snapshot_threshold",
    "snapshot_interval",
    "trailing_logs",
    "autopilot_reconcile_interval",
    "autopilot_update_interval",
    "raft_wal",
    "raft_log_verifier_enabled",
    "raft_log_verification_interval",
    "max_batch_entries",
    "max_batch_size",
    "apply_delay",
    "snapshot_delay",
    "retain_logs",
}
"""Settings that only tune the internals of other implementations. All other unsupported ones cause a warning."""
_JOIN_OPTIONS = (
    "leader_api_addr",
    "leader_ca_cert",
    "leader_ca_cert_file",
    "leader_tls_servername",
    "leader_client_cert",
    "leader_client_cert_file",
    "leader_client_key",
    "leader_client_key_file",
    "auto_join",
    "auto_join_scheme",
    "auto_join_port",
    "join_token",
    "join_token_file",
)


@record_class(frozen=True, slots=True, kw_only=True)
class JoinTarget:
    """Where to look for a cluster: ``leader_api_addr``, or ``auto_join``, a DNS name. Certificates and keys are PEM."""

    leader_api_addr: Annotated[str, Field("API address of a member, https://HOST:PORT.")] = ""
    leader_ca_cert: Annotated[
        str, Field("PEM-encoded CA certificate for verifying the member. Defaults to the system CAs.")
    ] = ""
    leader_client_cert: Annotated[str, Field("Client certificate in PEM.")] = ""
    leader_client_key: Annotated[str, Field("Key of the client certificate in PEM.", sensitive=True)] = field(
        default="", repr=False
    )
    leader_tls_servername: str = ""
    auto_join: Annotated[
        str, Field("DNS name that resolves to the cluster members. An alternative to leader_api_addr.")
    ] = ""
    auto_join_scheme: Annotated[str, Field("Scheme for members found by DNS: https or http.")] = "https"
    auto_join_port: Annotated[int, Field("API port for members found by DNS.")] = 8200
    join_token: Annotated[str, Field("A join token from the cluster.", sensitive=True)] = field(default="", repr=False)

    @classmethod
    def from_options(cls, values: Mapping[str, Any]) -> Self:
        """Create a target from a ``retry_join`` block or a request. Reads the files it names. Raises InvalidRequest."""
        options = {name: str(value) for name, value in values.items() if value not in ("", None)}
        unknown = set(options) - set(_JOIN_OPTIONS)
        warn_of_unknown("retry_join", unknown)
        options = {name: value for name, value in options.items() if name not in unknown}
        if path := options.pop("leader_ca_cert_file", ""):
            try:
                options["leader_ca_cert"] = read_certificates(path)
            except (OSError, ValueError) as error:
                raise InvalidRequest(f"retry_join: leader_ca_cert_file: {error}") from None
        for name in ("leader_client_cert", "leader_client_key", "join_token"):
            if path := options.pop(f"{name}_file", ""):
                try:
                    options[name] = decode_file_text(Path(path).read_bytes()).strip()
                except OSError as error:
                    raise InvalidRequest(f"retry_join: {name}_file: {path}: {error.strerror}") from None
                except UnicodeDecodeError:
                    raise InvalidRequest(f"retry_join: {name}_file: {path} {NOT_TEXT_MESSAGE}") from None
        if bool(options.get("leader_api_addr")) == bool(options.get("auto_join")):
            raise InvalidRequest("exactly one of leader_api_addr and auto_join is required to join a cluster")
        if bool(options.get("leader_client_cert")) != bool(options.get("leader_client_key")):
            raise InvalidRequest("leader_client_cert and leader_client_key must be set together")
        if "=" in options.get("auto_join", ""):
            raise InvalidRequest("auto_join must be a DNS name; cloud auto-join providers are not supported")
        if ":" in options.get("auto_join", ""):
            raise InvalidRequest("auto_join must be a DNS name; an address must begin with https:// or http://")
        port = options.pop("auto_join_port", "") or "8200"
        if not is_port(port):
            raise InvalidRequest(f"auto_join_port: {port[:16]} is not a port")
        if options.get("auto_join_scheme", "https") not in ("http", "https"):
            raise InvalidRequest("auto_join_scheme must be http or https")
        return cls(auto_join_port=int(port), **options)


@record_class(frozen=True, slots=True, kw_only=True)
class Settings:
    path: Path
    node_id: str = ""
    performance_multiplier: float = 1.0
    retry_join: tuple[JoinTarget, ...] = ()
    non_voter: bool = False
    authority_period: float = 365 * 86400.0
    """The rotation period of the cluster's CA, or 0 for never."""

    @classmethod
    def from_options(cls, options: Mapping[str, str]) -> Self:
        """Parse the options of the storage block. Raises InvalidRequest that names the missing or invalid setting."""
        warn_of_unknown('storage "raft"', set(options) - _SUPPORTED_OPTIONS - _IGNORED_OPTIONS)
        if not options.get("path"):
            raise InvalidRequest('storage "raft" requires path to be set to a directory')
        node = options.get("node_id", "")
        if node and not NODE_ID_PATTERN.fullmatch(node):
            raise InvalidRequest("node_id must consist of up to 64 letters, digits, dots, dashes and underscores")
        try:
            multiplier = float(options.get("performance_multiplier") or 1) or 1.0  # as in Vault, 0 is the default
            non_voter = parse_bool(options.get("retry_join_as_non_voter") or "false")
            period = float(parse_duration(options.get("authority_period") or "8760h"))
        except ValueError as error:
            raise InvalidRequest(f'storage "raft": {error}') from None
        if period < 0:
            raise InvalidRequest("authority_period must not be negative; use 0 to disable rotation")
        if not 1 <= multiplier <= 10:
            raise InvalidRequest(f"performance_multiplier must be between 1 and 10, not {multiplier:g}")
        blocks = orjson.loads(options.get("retry_join") or "[]")
        return cls(
            path=Path(options["path"]),
            node_id=node,
            performance_multiplier=multiplier,
            retry_join=tuple(JoinTarget.from_options(block) for block in blocks),
            non_voter=non_voter,
            authority_period=period,
        )

    def resolve_node_id(self, member_id: str = "") -> str:
        """Return the configured ``node_id``, or else the ID stored in ``path``, which is generated on first use.
        ``member_id`` is a copy with a checksum, and replaces a stored ID that is damaged or missing. Raises OSError.
        """
        file = self.path / NODE_ID_FILE_NAME
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            stored = file.read_text(errors="replace").strip()
        except OSError as error:
            if error.errno not in (errno.ENOENT, *UNREADABLE_ERRNOS):
                raise
            stored = ""
        node = self.node_id or member_id or stored or str(uuid.uuid4())
        if node != stored:
            try:
                write_private(file, f"{node}\n".encode())  # durably, because the list of members will refer to it
            except OSError:
                if not self.node_id:  # a configured id is only stored for `operator raft recover`
                    raise
        return node
