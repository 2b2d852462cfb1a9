"""The service of database plugins, in version 5 of the SDK's interface."""

from collections.abc import Sequence

from ...framework.formats.protobuf import Empty, Message, Timestamp, field
from . import Method
from .struct import Struct

CREDENTIAL_TYPES = ("password", "rsa_private_key", "client_certificate")
"""The values of ``credential_type``, in the order of their numbers."""


class InitializeRequest(Message):
    config_data: Struct = field(1)
    verify_connection: bool = field(2)


class InitializeResponse(Message):
    config_data: Struct = field(1)


class Statements(Message):
    commands: Sequence[str] = field(1)


class UsernameConfig(Message):
    display_name: str = field(1)
    role_name: str = field(2)


class NewUserRequest(Message):
    username_config: UsernameConfig = field(1)
    password: str = field(2)
    expiration: Timestamp = field(3)
    statements: Statements = field(4)
    rollback_statements: Statements = field(5)
    credential_type: int = field(6)
    public_key: str = field(7)  # PEM
    subject: str = field(8)


class NewUserResponse(Message):
    username: str = field(1)


class ChangePassword(Message):
    new_password: str = field(1)
    statements: Statements = field(2)


class ChangePublicKey(Message):
    new_public_key: str = field(1)  # PEM
    statements: Statements = field(2)


class ChangeExpiration(Message):
    new_expiration: Timestamp = field(1)
    statements: Statements = field(2)


class UpdateUserRequest(Message):
    username: str = field(1)
    password: ChangePassword | None = field(2)
    expiration: ChangeExpiration | None = field(3)
    public_key: ChangePublicKey | None = field(4)
    credential_type: int = field(5)


class DeleteUserRequest(Message):
    username: str = field(1)
    statements: Statements = field(2)


INITIALIZE = Method("/dbplugin.v5.Database/Initialize", InitializeRequest, InitializeResponse)
NEW_USER = Method("/dbplugin.v5.Database/NewUser", NewUserRequest, NewUserResponse)
UPDATE_USER = Method("/dbplugin.v5.Database/UpdateUser", UpdateUserRequest, Empty)
DELETE_USER = Method("/dbplugin.v5.Database/DeleteUser", DeleteUserRequest, Empty)
CLOSE = Method("/dbplugin.v5.Database/Close", Empty, Empty)
