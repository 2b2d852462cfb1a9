"""The service of secrets engines and auth methods."""

from collections.abc import Mapping, Sequence
from enum import IntEnum

from ...framework.formats.protobuf import Empty, Message, Timestamp, field
from . import Method

BACKEND_TYPE_SECRET, BACKEND_TYPE_AUTH = 1, 2
TOKEN_TYPES = ("default", "service", "batch", "default-service", "default-batch")
"""The values of ``Auth.token_type``, in the order of their numbers."""


class ErrorType(IntEnum):
    """The values of ``ProtoError.err_type`` that determine an HTTP status."""

    CODED = 3
    BAD_REQUEST = 4
    UNSUPPORTED_OPERATION = 5
    UNSUPPORTED_PATH = 6
    INVALID_REQUEST = 7
    PERMISSION_DENIED = 8


class ProtoError(Message):
    err_type: int = field(1)
    err_msg: str = field(2)
    err_code: int = field(3)  # the HTTP status of a coded error


class Header(Message):
    header: Sequence[str] = field(1)


class LeaseOptions(Message):
    ttl: int = field(1)
    renewable: bool = field(2)
    increment: int = field(3)
    issue_time: Timestamp = field(4)
    max_ttl: int = field(5)


class Secret(Message):
    lease_options: LeaseOptions = field(1)
    internal_data: bytes = field(2)
    lease_id: str = field(3)


class Alias(Message):
    mount_type: str = field(1)
    mount_accessor: str = field(2)
    name: str = field(3)
    metadata: Mapping[str, str] = field(4)
    id: str = field(5)
    custom_metadata: Mapping[str, str] = field(7)


class Auth(Message):
    lease_options: LeaseOptions = field(1)
    internal_data: bytes = field(2)
    display_name: str = field(3)
    policies: Sequence[str] = field(4)
    metadata: Mapping[str, str] = field(5)
    period: int = field(8)
    num_uses: int = field(9)
    alias: Alias | None = field(11)
    group_aliases: Sequence[Alias] = field(12)
    bound_cidrs: Sequence[str] = field(13)
    token_policies: Sequence[str] = field(14)
    explicit_max_ttl: int = field(16)
    token_type: int = field(17)
    no_default_policy: bool = field(18)


class Certificate(Message):
    asn1_data: bytes = field(1)


class CertificateChain(Message):
    certificates: Sequence[Certificate] = field(1)


class ConnectionState(Message):
    handshake_complete: bool = field(2)
    peer_certificates: CertificateChain = field(8)


class Connection(Message):
    remote_addr: str = field(1)
    connection_state: ConnectionState | None = field(2)


class Request(Message):
    id: str = field(1)
    operation: str = field(3)
    path: str = field(4)
    data: bytes = field(5)
    secret: Secret | None = field(6)
    auth: Auth | None = field(7)
    headers: Mapping[str, Header] = field(8)
    client_token: str = field(9)
    client_token_accessor: str = field(10)
    display_name: str = field(11)
    mount_point: str = field(12)
    mount_type: str = field(13)
    mount_accessor: str = field(14)
    entity_id: str = field(17)
    unauthenticated: bool = field(19)
    connection: Connection | None = field(20)


class ResponseWrapInfo(Message):
    ttl: int = field(1)
    token: str = field(2)
    accessor: str = field(3)
    creation_time: Timestamp = field(4)
    creation_path: str = field(8)


class Response(Message):
    secret: Secret | None = field(1)
    auth: Auth | None = field(2)
    data: bytes = field(3)
    redirect: str = field(4)
    warnings: Sequence[str] = field(5)
    wrap_info: ResponseWrapInfo | None = field(6)
    headers: Mapping[str, Header] = field(7)


class HandleRequestArgs(Message):
    request: Request = field(2)


class HandleRequestReply(Message):
    response: Response | None = field(1)
    err: ProtoError | None = field(2)


class HandleExistenceCheckReply(Message):
    check_found: bool = field(1)  # whether the path has an existence check
    exists: bool = field(2)
    err: ProtoError | None = field(3)


class SetupArgs(Message):
    broker_id: int = field(1)
    config: Mapping[str, str] = field(2)
    backend_uuid: str = field(3)


class SetupReply(Message):
    err: str = field(1)


class InitializeReply(Message):
    err: ProtoError | None = field(1)


class Paths(Message):
    root: Sequence[str] = field(1)
    unauthenticated: Sequence[str] = field(2)


class SpecialPathsReply(Message):
    paths: Paths = field(1)


class TypeReply(Message):
    type: int = field(1)


SETUP = Method("/pb.Backend/Setup", SetupArgs, SetupReply)
TYPE = Method("/pb.Backend/Type", Empty, TypeReply)
SPECIAL_PATHS = Method("/pb.Backend/SpecialPaths", Empty, SpecialPathsReply)
INITIALIZE = Method("/pb.Backend/Initialize", Empty, InitializeReply)
HANDLE_REQUEST = Method("/pb.Backend/HandleRequest", HandleRequestArgs, HandleRequestReply)
HANDLE_EXISTENCE_CHECK = Method("/pb.Backend/HandleExistenceCheck", HandleRequestArgs, HandleExistenceCheckReply)
CLEANUP = Method("/pb.Backend/Cleanup", Empty, Empty)
