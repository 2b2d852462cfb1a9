"""The Protocol Buffers messages in which Vault and OpenBao store identities, MFA settings and client counts."""

from collections.abc import Mapping, Sequence

from ....framework.formats.protobuf import Message, Timestamp, field


class AnyMessage(Message):
    """``google.protobuf.Any``."""

    value: bytes = field(2)


class Item(Message):
    id: str = field(1)
    message: AnyMessage = field(2)


class Bucket(Message):
    """A storage entry that packs several entities, groups or lists of local aliases."""

    items: Sequence[Item] = field(2)


class Alias(Message):
    id: str = field(1)
    mount_accessor: str = field(4)
    metadata: Mapping[str, str] = field(6)
    name: str = field(7)
    creation_time: Timestamp = field(8)
    last_update_time: Timestamp = field(9)
    merged_from_canonical_ids: Sequence[str] = field(10)
    custom_metadata: Mapping[str, str] = field(12)


class LocalAliases(Message):
    aliases: Sequence[Alias] = field(1)


class TotpSecret(Message):
    period: int = field(2)
    algorithm: int = field(3)
    digits: int = field(4)
    skew: int = field(5)


class MfaSecret(Message):
    totp_secret: TotpSecret = field(2)


class Entity(Message):
    aliases: Sequence[Alias] = field(1)
    id: str = field(2)
    name: str = field(3)
    metadata: Mapping[str, str] = field(4)
    creation_time: Timestamp = field(5)
    last_update_time: Timestamp = field(6)
    merged_entity_ids: Sequence[str] = field(7)
    policies: Sequence[str] = field(8)
    mfa_secrets: Mapping[str, MfaSecret] = field(10)  # by method ID
    disabled: bool = field(11)


class Group(Message):
    id: str = field(1)
    name: str = field(2)
    policies: Sequence[str] = field(3)
    parent_group_ids: Sequence[str] = field(4)
    member_entity_ids: Sequence[str] = field(5)
    metadata: Mapping[str, str] = field(6)
    creation_time: Timestamp = field(7)
    last_update_time: Timestamp = field(8)
    modify_index: int = field(9)
    alias: Alias | None = field(11)
    type: str = field(12)


class TotpConfig(Message):
    issuer: str = field(1)
    period: int = field(2)
    algorithm: int = field(3)
    digits: int = field(4)
    skew: int = field(5)
    key_size: int = field(6)
    qr_size: int = field(7)
    max_validation_attempts: int = field(8)


class OktaConfig(Message):
    org_name: str = field(1)
    api_token: str = field(2)
    production: bool = field(3)
    base_url: str = field(4)
    primary_email: bool = field(5)


class DuoConfig(Message):
    integration_key: str = field(1)
    secret_key: str = field(2)
    api_hostname: str = field(3)
    push_info: str = field(4)
    use_passcode: bool = field(5)


class PingIdConfig(Message):
    use_base64_key: str = field(1)
    use_signature: bool = field(2)
    token: str = field(3)
    idp_url: str = field(4)
    org_alias: str = field(5)
    admin_url: str = field(6)
    authenticator_url: str = field(7)


class MfaConfig(Message):
    """An MFA method. ``type`` selects one of the four configurations."""

    type: str = field(1)
    name: str = field(2)
    id: str = field(3)
    username_format: str = field(5)
    totp_config: TotpConfig = field(6)
    okta_config: OktaConfig = field(7)
    duo_config: DuoConfig = field(8)
    pingid_config: PingIdConfig = field(9)


class MfaEnforcementConfig(Message):
    name: str = field(1)
    mfa_method_ids: Sequence[str] = field(3)
    auth_method_accessors: Sequence[str] = field(4)
    auth_method_types: Sequence[str] = field(5)
    identity_group_ids: Sequence[str] = field(6)
    identity_entity_ids: Sequence[str] = field(7)
    id: str = field(8)


class EntityRecord(Message):
    """A client that was active in a month. Times are in seconds since the epoch."""

    client_id: str = field(1)
    namespace_id: str = field(2)
    timestamp: int = field(3)
    non_entity: bool = field(4)
    mount_accessor: str = field(5)
    client_type: str = field(6)
    usage_time: int = field(7)


class EntityActivityLog(Message):
    clients: Sequence[EntityRecord] = field(1)
