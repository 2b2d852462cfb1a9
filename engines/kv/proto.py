"""The Protocol Buffers messages in which Vault and OpenBao store a KV version 2 mount."""

from collections.abc import Mapping

from ...framework.formats.protobuf import Message, Timestamp, field


class Configuration(Message):
    max_versions: int = field(1)
    cas_required: bool = field(2)
    delete_version_after: Timestamp = field(3)
    metadata_cas_required: bool = field(400)  # only OpenBao


class Attribution(Message):
    """Who performed an operation. Only Vault stores it."""

    actor: str = field(1)
    operation: str = field(2)
    entity_id: str = field(3)
    client_id: str = field(4)


class VersionMetadata(Message):
    created_time: Timestamp = field(1)
    deletion_time: Timestamp = field(2)
    destroyed: bool = field(3)
    created_by: Attribution | None = field(4)
    deleted_by: Attribution | None = field(5)


class KeyMetadata(Message):
    key: str = field(1)
    versions: Mapping[int, VersionMetadata] = field(2)
    current_version: int = field(3)
    oldest_version: int = field(4)
    created_time: Timestamp = field(5)
    updated_time: Timestamp = field(6)
    max_versions: int = field(7)
    cas_required: bool = field(8)
    delete_version_after: Timestamp = field(9)
    custom_metadata: Mapping[str, str] = field(10)
    last_updated_by: Attribution | None = field(11)
    metadata_cas_required: bool = field(400)  # only OpenBao
    current_metadata_version: int = field(401)  # only OpenBao


class Version(Message):
    data: bytes = field(1)  # JSON


class UpgradeInfo(Message):
    """The progress of the upgrade from version 1."""

    done: bool = field(2)
