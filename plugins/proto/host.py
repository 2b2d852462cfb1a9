"""The services that the server offers to the plugin of a mount: storage, the system view, and events."""

from collections.abc import Mapping, Sequence

from ...framework.formats.protobuf import Empty, Message, field
from . import Method
from .backend import Alias, ResponseWrapInfo
from .struct import Struct


class StorageEntry(Message):
    key: str = field(1)
    value: bytes = field(2)


class StorageListArgs(Message):
    prefix: str = field(1)


class StorageListReply(Message):
    keys: Sequence[str] = field(1)
    err: str = field(2)


class StorageKeyArgs(Message):
    """The request of both Get and Delete."""

    key: str = field(1)


class StorageGetReply(Message):
    entry: StorageEntry | None = field(1)
    err: str = field(2)


class StoragePutArgs(Message):
    entry: StorageEntry = field(1)


class StorageWriteReply(Message):
    """The response of both Put and Delete."""

    err: str = field(1)


STORAGE_LIST = Method("/pb.Storage/List", StorageListArgs, StorageListReply)
STORAGE_GET = Method("/pb.Storage/Get", StorageKeyArgs, StorageGetReply)
STORAGE_PUT = Method("/pb.Storage/Put", StoragePutArgs, StorageWriteReply)
STORAGE_DELETE = Method("/pb.Storage/Delete", StorageKeyArgs, StorageWriteReply)


class TtlReply(Message):
    ttl: int = field(1)


class LocalMountReply(Message):
    local: bool = field(1)


class ReplicationStateReply(Message):
    state: int = field(1)


class PluginEnvironment(Message):
    vault_version: str = field(1)


class PluginEnvReply(Message):
    plugin_environment: PluginEnvironment = field(1)


class ClusterInfoReply(Message):
    cluster_id: str = field(2)


class GeneratePasswordFromPolicyRequest(Message):
    policy_name: str = field(1)


class GeneratePasswordFromPolicyReply(Message):
    password: str = field(1)


class EntityInfoArgs(Message):
    entity_id: str = field(1)


class Entity(Message):
    id: str = field(1)
    name: str = field(2)
    aliases: Sequence[Alias] = field(3)
    metadata: Mapping[str, str] = field(4)
    disabled: bool = field(5)


class EntityInfoReply(Message):
    entity: Entity | None = field(1)
    err: str = field(2)


class Group(Message):
    id: str = field(1)
    name: str = field(2)
    metadata: Mapping[str, str] = field(3)


class GroupsForEntityReply(Message):
    groups: Sequence[Group] = field(1)
    err: str = field(2)


class ResponseWrapDataArgs(Message):
    data: bytes = field(1)
    ttl: int = field(2)


class ResponseWrapDataReply(Message):
    wrap_info: ResponseWrapInfo | None = field(1)
    err: str = field(2)


class EventData(Message):
    metadata: Struct = field(2)


class SendEventRequest(Message):
    event_type: str = field(1)
    event: EventData = field(2)


DEFAULT_LEASE_TTL = Method("/pb.SystemView/DefaultLeaseTTL", Empty, TtlReply)
MAX_LEASE_TTL = Method("/pb.SystemView/MaxLeaseTTL", Empty, TtlReply)
LOCAL_MOUNT = Method("/pb.SystemView/LocalMount", Empty, LocalMountReply)
REPLICATION_STATE = Method("/pb.SystemView/ReplicationState", Empty, ReplicationStateReply)
PLUGIN_ENV = Method("/pb.SystemView/PluginEnv", Empty, PluginEnvReply)
CLUSTER_INFO = Method("/pb.SystemView/ClusterInfo", Empty, ClusterInfoReply)
GENERATE_PASSWORD_FROM_POLICY = Method(
    "/pb.SystemView/GeneratePasswordFromPolicy", GeneratePasswordFromPolicyRequest, GeneratePasswordFromPolicyReply
)
ENTITY_INFO = Method("/pb.SystemView/EntityInfo", EntityInfoArgs, EntityInfoReply)
GROUPS_FOR_ENTITY = Method("/pb.SystemView/GroupsForEntity", EntityInfoArgs, GroupsForEntityReply)
RESPONSE_WRAP_DATA = Method("/pb.SystemView/ResponseWrapData", ResponseWrapDataArgs, ResponseWrapDataReply)
SEND_EVENT = Method("/pb.Events/SendEvent", SendEventRequest, Empty)
