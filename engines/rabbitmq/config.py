"""Settings of a mount: ``config/connection`` and ``config/lease``."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest, existing
from ...common.records import record_class
from ...framework import Context, Field, Intent, NoParams, Params, Request, read, recover, update
from ...framework.clients.json_api import ApiError
from ...framework.settings import Settings
from ...framework.storage import ReadView, View
from ...framework.toolkit.stored_config import KEY, StoredConfig, check_url
from ...framework.wire import SECONDS
from .. import passwords
from ..accounts import AccountEngine, AccountError, ChangeRejected, PasswordRotator, RotationEvent
from ..name_templates import reject_old_syntax, render
from .connection import Connection, RootCredentials
from .management import ManagementClient

LEASE_CONFIG_KEY = "lease"

ROOT = "root"
"""The record name under which the root password is rotated. It is the only such record."""
PASSWORD_LENGTH = 36


class ConnectionParams(Params, fields_of=Connection):
    verify_connection: Annotated[bool, Field("Log in to RabbitMQ before the settings are stored.")] = True


@record_class(frozen=True, slots=True)
class LeaseConfig(Settings):
    """The stored lease settings (``config/lease``), which apply to all users."""

    ttl: Annotated[int, Field("TTL of credentials. 0 uses the mount's setting.", SECONDS)] = 0
    max_ttl: Annotated[int, Field("Maximum TTL of credentials. 0 uses the mount's setting.", SECONDS)] = 0


class LeaseConfigParams(Params, fields_of=LeaseConfig):
    pass


class ConfigRoutes(AccountEngine, StoredConfig[Connection]):
    record = Connection

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.rabbitmq = ManagementClient()
        self.root = RootPasswordRotator(self)

    @override
    async def cleanup(self) -> None:
        await self.rabbitmq.close()

    async def require_connection(self) -> Connection:
        """Return the connection. Raises InvalidRequest if there is none.

        It is read outside the request's transaction. Otherwise, requests that use it would fail whenever its settings
        or its root password change.
        """
        connection = await self.system.transact(self.config)
        if connection is None:
            raise InvalidRequest("no RabbitMQ connection is configured: write config/connection first")
        return connection

    async def root_credentials(self) -> RootCredentials:
        """Return the root user's credentials, including pending passwords. Raises InvalidRequest if not configured."""
        connection = await self.require_connection()
        return connection.root_credentials(
            await self.system.transact(lambda view: self.root.pending.passwords(view, ROOT))
        )

    async def run_as_root[T](self, operation: Callable[[RootCredentials], Awaitable[T]]) -> T:
        """Run ``operation`` with the root user's credentials, retrying after a 401 if they have changed meanwhile."""
        login = await self.root_credentials()
        while True:
            try:
                return await operation(login)
            except ApiError as error:
                previous_login, login = login, await self.root_credentials()
                if error.upstream_status != 401 or login == previous_login:
                    raise

    async def load_lease_config(self, storage: ReadView) -> LeaseConfig | None:
        """Return the stored lease settings, or None if there are none."""
        raw = await storage.get(LEASE_CONFIG_KEY)
        return None if raw is None else LeaseConfig.load(raw)

    @update("config/connection")
    async def write_connection(self, req: Request, p: ConnectionParams) -> None:
        """Configure the connection to RabbitMQ. The password can be omitted if the username and URI are unchanged."""
        async with self.root.write_lock(req.storage, ROOT):
            old = await self.config(req.storage) or Connection()
            connection = _merge_connection(p, old).with_next_rotation(old, self.clock.time())
            if connection.password != old.password:
                self.root.pending.clear(req.storage, ROOT)
            if connection.username_template:
                render(connection.username_template, {"DisplayName": "token", "RoleName": "role"}, self.clock.time())
                reject_old_syntax("username_template", connection.username_template, old.username_template)
            if p.verify_connection:
                try:
                    await self.rabbitmq.verify_admin(
                        connection.root_credentials(await self.root.pending.passwords(req.storage, ROOT))
                    )
                except InvalidRequest as error:
                    raise InvalidRequest(f"failed to validate the connection: {error}") from None
            self.root.store_and_schedule(req.storage, ROOT, old, connection)
            req.notify("rabbitmq/config-write")

    @read("config/lease")
    async def read_lifetimes(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the TTL and maximum TTL of generated users."""
        return existing(await self.load_lease_config(req.storage)).wire()

    @update("config/lease")
    async def write_lifetimes(self, req: Request, p: LeaseConfigParams) -> None:
        """Set the TTL and maximum TTL of generated users."""
        req.storage.put(LEASE_CONFIG_KEY, LeaseConfig.given(p).dump())


def _merge_connection(p: ConnectionParams, old: Connection) -> Connection:
    """Return the connection in a request, with an omitted URI, username or password taken from ``old``.

    The stored password must be reusable, because clients do not know it after ``rotate-root``. As in Vault, it is not
    reused for another server or user. Raises InvalidRequest if a setting is missing or invalid.
    """
    new = Connection.given(p)
    new = replace(new, connection_uri=new.connection_uri or old.connection_uri, username=new.username or old.username)
    if not new.password and (new.username, new.connection_uri) == (old.username, old.connection_uri):
        new = replace(new, password=old.password)
    for name in ("connection_uri", "username", "password"):
        if not getattr(new, name):
            raise InvalidRequest(f"missing {name}")
    check_url("connection_uri", new.connection_uri)
    return new


class RootAccount:
    """Adapts RabbitMQ's root user to the ``Account`` protocol."""

    def __init__(self, rabbitmq: ManagementClient, login: RootCredentials) -> None:
        self._rabbitmq = rabbitmq
        self._login = login

    async def accepts_password(self, password: str) -> bool:
        """Return whether the root user can log in to the management API with ``password``. Raises AccountError for API
        errors other than a 401.
        """
        try:
            await self._rabbitmq.verify_admin(replace(self._login, passwords=(password,)))
        except ApiError as error:
            if error.upstream_status == 401:
                return False
            raise AccountError(str(error)) from None
        return True

    async def set_password(self, password: str) -> None:
        """Set the root user's password in RabbitMQ. Raises ChangeRejected for a 4xx response, and AccountError if the
        outcome is unknown.
        """
        try:
            await self._rabbitmq.change_password(self._login, password)
        except ApiError as error:
            rejected = 400 <= error.upstream_status < 500
            raise (ChangeRejected if rejected else AccountError)(str(error)) from None


class RootPasswordRotator(PasswordRotator[Connection]):
    """Stores and rotates the password of RabbitMQ's root user."""

    kind = "root"
    engine: ConfigRoutes

    @override
    async def load_record(self, view: ReadView, name: str) -> Connection | None:
        return await self.engine.config(view)

    @override
    def put_record(self, view: View, name: str, record: Connection) -> None:
        view.put(KEY, record.dump())

    @override
    def get_password(self, record: Connection) -> str:
        return record.password

    @override
    def with_password(self, record: Connection, password: str, now: float) -> Connection:
        return replace(record, password=password, due=record.due_after(now))

    @override
    def account_identity(self, record: Connection) -> Mapping[str, str]:
        return {"connection_uri": record.connection_uri, "username": record.username}

    @override
    def rotation_event(self, name: str, record: Connection) -> RotationEvent:
        return RotationEvent(["rabbitmq/root-rotate"], "rotate-root", {})

    @override
    async def check_rotatable(self, name: str, record: Connection) -> None:
        await self.engine.rabbitmq.verify_admin(await self.engine.root_credentials())

    @override
    async def get_account(self, name: str, record: Connection) -> RootAccount:
        return RootAccount(self.engine.rabbitmq, await self.engine.root_credentials())

    @override
    async def generate_password(self, name: str, record: Connection) -> str:
        return await passwords.generate(self.engine.system, record.password_policy, PASSWORD_LENGTH)

    @override
    async def password_policy(self, record: Connection) -> str:
        return record.password_policy


class RootUserRoutes(ConfigRoutes):
    @update("rotate-root", external=True, not_in_vault=True)
    async def rotate_root(self, req: Request, p: NoParams) -> None:
        """Rotate the password of the root user. The new password is never returned."""
        await self.require_connection()  # Raises if there is no connection.
        await self.root.rotate(ROOT)

    @recover("root")
    async def recover_root_rotation(self, req: Request, intent: Intent) -> None:
        """Recover an interrupted rotation of the root password."""
        await self.root.recover_rotation(intent)
