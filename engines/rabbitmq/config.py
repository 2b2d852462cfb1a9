"""Settings of a mount: ``config/connection`` and ``config/lease``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Annotated, Any, TypeVar

from ...framework import Context, Field, Intent, NoParams, Params, Request, read, recover, update
from ...framework.errors import InvalidRequest, existing
from ...framework.json_api import ApiError
from ...framework.records import dataclass
from ...framework.settings import Settings
from ...framework.storage import ReadView, View
from ...framework.stored_config import KEY, StoredConfig, check_url
from ...framework.wire import SECONDS
from .. import passwords
from ..accounts import AccountEngine, AccountFailed, Event, PasswordChanges, Refused
from ..name_templates import render
from .connection import Connection, Login
from .management import Management

LEASE = "lease"

T = TypeVar("T")
ROOT = "root"
"""The name of the password. There are no others."""
PASSWORD_LENGTH = 36


class ConnectionParams(Params, fields_of=Connection):
    verify_connection: Annotated[bool, Field("Log in to RabbitMQ before the settings are stored.")] = True


@dataclass(frozen=True, slots=True)
class Lifetimes(Settings):
    ttl: Annotated[int, Field("Lifetime of a user; 0: that of the mount.", SECONDS)] = 0
    max_ttl: Annotated[int, Field("Maximum lifetime of a user; 0: that of the mount.", SECONDS)] = 0


class LifetimeParams(Params, fields_of=Lifetimes):
    pass


class ConfigRoutes(AccountEngine, StoredConfig[Connection]):
    record = Connection

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.rabbitmq = Management()
        self.root = RootPassword(self)

    async def cleanup(self) -> None:
        await self.rabbitmq.close()

    async def connection(self) -> Connection:
        """Return the connection. Raises InvalidRequest if there is none.

        This reads outside of the request's transaction. Otherwise, requests that use the connection would fail whenever
        its settings or its root password change.
        """
        connection = await self.system.transact(self.config)
        if connection is None:
            raise InvalidRequest("there is no connection to RabbitMQ: write config/connection first")
        return connection

    async def login(self) -> Login:
        """Return how the root user logs in, even during a change of its password. Raises InvalidRequest."""
        connection = await self.connection()
        return connection.login(await self.system.transact(lambda view: self.root.pending.passwords(view, ROOT)))

    async def as_root(self, work: Callable[[Login], Awaitable[T]]) -> T:
        """Do ``work`` as the root user; again if its password has changed in the meantime."""
        login = await self.login()
        while True:
            try:
                return await work(login)
            except ApiError as error:
                used, login = login, await self.login()
                if error.answered != 401 or login == used:
                    raise

    async def lifetimes(self, storage: ReadView) -> Lifetimes | None:
        raw = await storage.get(LEASE)
        return None if raw is None else Lifetimes.load(raw)

    @update("config/connection")
    async def write_connection(self, req: Request, p: ConnectionParams) -> None:
        """Set the connection. If its user and address stay the same, the password can be left out."""
        async with self.root.writing(req.storage, ROOT):
            old = await self.config(req.storage) or Connection()
            connection = _completed(p, old).scheduled(old, self.clock.time())
            if connection.password != old.password:
                self.root.pending.clear(req.storage, ROOT)
            if connection.username_template:
                render(connection.username_template, {"DisplayName": "token", "RoleName": "role"}, self.clock.time())
            if p.verify_connection:
                try:
                    await self.rabbitmq.check(connection.login(await self.root.pending.passwords(req.storage, ROOT)))
                except InvalidRequest as error:
                    raise InvalidRequest(f"failed to validate the connection: {error}") from None
            self.root.keep(req.storage, ROOT, old, connection)
            req.notify("rabbitmq/config-write")

    @read("config/lease")
    async def read_lifetimes(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show how long users exist."""
        return existing(await self.lifetimes(req.storage)).wire()

    @update("config/lease")
    async def write_lifetimes(self, req: Request, p: LifetimeParams) -> None:
        """Set how long users exist."""
        req.storage.put(LEASE, Lifetimes.given(p).dump())


def _completed(p: ConnectionParams, old: Connection) -> Connection:
    """Return the settings in a request, with the stored root user if it has none: nobody knows the password that
    ``rotate-root`` has set. As in Vault, another server needs the password again. Raises InvalidRequest."""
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
    """Implements ``Account`` of ``engines/accounts``."""

    def __init__(self, rabbitmq: Management, login: Login) -> None:
        self._rabbitmq = rabbitmq
        self._login = login

    async def accepts(self, password: str) -> bool:
        try:
            await self._rabbitmq.check(replace(self._login, passwords=(password,)))
        except ApiError as error:
            if error.answered == 401:
                return False
            raise AccountFailed(str(error)) from None
        return True

    async def change(self, password: str) -> None:
        try:
            await self._rabbitmq.change_password(self._login, password)
        except ApiError as error:
            refused = 400 <= error.answered < 500
            raise (Refused if refused else AccountFailed)(str(error)) from None


class RootPassword(PasswordChanges[Connection]):
    kind = "root"
    engine: ConfigRoutes

    async def stored(self, view: ReadView, name: str) -> Connection | None:
        return await self.engine.config(view)

    def put(self, view: View, name: str, record: Connection) -> None:
        view.put(KEY, record.dump())

    def password(self, record: Connection) -> str:
        return record.password

    def changed(self, record: Connection, password: str, now: float) -> Connection:
        return replace(record, password=password, due=record.due_after(now))

    def identity(self, record: Connection) -> Mapping[str, str]:
        return {"connection_uri": record.connection_uri, "username": record.username}

    def event(self, name: str, record: Connection) -> Event:
        return Event(["rabbitmq/root-rotate"], "rotate-root", {})

    async def check(self, name: str, record: Connection) -> None:
        await self.engine.rabbitmq.check(await self.engine.login())

    async def account(self, name: str, record: Connection) -> RootAccount:
        return RootAccount(self.engine.rabbitmq, await self.engine.login())

    async def new_password(self, name: str, record: Connection) -> str:
        return await passwords.generate(self.engine.system, record.password_policy, PASSWORD_LENGTH)


class RootUserRoutes(ConfigRoutes):
    @update("rotate-root", external=True)
    async def rotate_root(self, req: Request, p: NoParams) -> None:
        """Give the root user a new password, which only the server knows."""
        await self.connection()  # there must be one
        await self.root.change(ROOT)

    @recover("root")
    async def settle_root(self, req: Request, intent: Intent) -> None:
        """Complete a change of the password that was interrupted."""
        await self.root.settle(intent)
