"""Connections to databases: ``config/NAME``, ``reset`` and ``reload``."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Annotated, Any

from ...framework import (
    Context,
    Field,
    NoParams,
    Params,
    Request,
    Response,
    delete,
    list_,
    read,
    tasks,
    update,
)  # fmt: skip
from ...framework.errors import InvalidRequest, NotFound
from ...framework.schedules import given_schedule
from ...framework.storage import ReadView, View
from ...framework.tasks import wait_at_most
from .. import passwords
from ..accounts import Account, AccountEngine, Event, PasswordChanges, accepted
from ..name_templates import render
from .account import DatabaseAccount
from .connection import Connection, merged, warnings_about
from .credential_types import new_rsa_key
from .servers import DatabaseFailed, DatabaseServer, open_server

_FINISH_SECONDS = 60.0


class ConnectionName(Params):
    name: Annotated[str, Field("Name of the connection.")]


class PluginName(Params):
    plugin_name: Annotated[str, Field("Name of the plugin.")]


class ConnectionParams(ConnectionName, fields_of=Connection):
    """All other parameters are settings of the plugin, such as ``connection_url``."""

    open = True

    verify_connection: Annotated[
        bool, Field("Log in to the database before the settings are stored. The default for changes is the last value.")
    ] = True


class ConnectionRoutes(AccountEngine):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._servers: dict[str, tuple[bytes, DatabaseServer]] = {}  # by name, with the settings that they have
        self._closing = tasks.Group()
        self._ending = asyncio.Event()
        self.root = RootPasswords(self)

    async def cleanup(self) -> None:
        self._ending.set()
        for name in tuple(self._servers):
            self._close(name)
        await asyncio.gather(*self._closing, return_exceptions=True)

    # For the other resources

    async def connect(self, name: str, user: tuple[str, str] | None = None) -> tuple[Connection, DatabaseServer]:
        """Return a connection and its server, which stays open. Raises InvalidRequest. ``user``: the name and password
        of the static role that asks. It logs in itself if the connection is self-managed, and so has no root user.

        This reads outside of the request's transaction. Otherwise, requests that use the connection would fail whenever
        its settings or its root password change.
        """
        connection = await self.system.transact(lambda view: self.stored(view, name))
        if connection.self_managed:
            return await self._connect_as(name, connection, user)
        known = self._servers.get(name)
        if known is not None and known[0] == connection.settings:
            return connection, known[1]
        async with self.root.lock(name):  # a server that is opened during a change would have the old password
            return await self.reconnect(name)

    async def reconnect(self, name: str) -> tuple[Connection, DatabaseServer]:
        """Like ``connect``, for those who already have the lock to change the root password."""
        connection = await self.system.transact(lambda view: self.stored(view, name))
        if connection.self_managed:
            raise InvalidRequest(f"the connection {name!r} is self-managed, so it has no root user")
        known = self._servers.get(name)
        if known is None or known[0] != connection.settings:
            server = await self._open(name, connection)
            self._close(name, _FINISH_SECONDS)  # its settings have changed
            known = self._servers[name] = connection.settings, server
        return connection, known[1]

    async def _connect_as(
        self, name: str, connection: Connection, user: tuple[str, str] | None
    ) -> tuple[Connection, DatabaseServer]:
        """Log in to a self-managed connection as ``user``."""
        if user is None:
            raise InvalidRequest(f"the connection {name!r} is self-managed: only static roles can use it")
        key, own = f"{name}/{user[0]}", connection.with_user(*user)
        known = self._servers.get(key)
        if known is None or known[0] != own.settings:
            server = await self.opened(own)
            self._close(key, _FINISH_SECONDS)
            known = self._servers[key] = own.settings, server
        return connection, known[1]

    def keep_open(self, name: str, server: DatabaseServer, connection: Connection) -> None:
        """Go on with a server that already uses the changed settings of its connection."""
        if name in self._servers and self._servers[name][1] is server:
            self._servers[name] = connection.settings, server

    @contextlib.contextmanager
    def changing_root(self, name: str) -> Iterator[None]:
        """If the block fails, the next request opens the server again, and so finds out which password the database
        accepts."""
        try:
            yield
        except BaseException:
            self._close(name, _FINISH_SECONDS)
            raise

    async def _open(self, name: str, connection: Connection) -> DatabaseServer:
        """Open a server. If a change of the root password was interrupted, find out which one the database accepts."""
        server = await self.opened(connection)
        pending = await self.system.transact(lambda view: self.root.pending.passwords(view, name))
        if not pending:
            return server
        try:
            password = await accepted(DatabaseAccount(server, connection.root_user), pending)
        except BaseException:
            await server.close()
            raise
        if password is None:
            return server
        await server.close()
        return await self.opened(replace(connection, details={**connection.details, "password": password}))

    async def opened(self, connection: Connection, *, new: bool = False) -> DatabaseServer:
        """Return a new server with the settings of a connection. ``new``: see ``System.database_plugin``. Raises
        InvalidRequest if the settings are wrong."""
        registered = await self.system.database_plugin(connection.plugin_name, connection.plugin_version, new=new)
        if registered is None:
            return await asyncio.to_thread(
                open_server, connection.plugin_name, connection.details, self.context.files
            )  # fmt: skip
        return (await asyncio.to_thread(_program_server))(connection.details, *registered)

    async def stored(self, storage: View, name: str) -> Connection:
        """Return a connection. Raises InvalidRequest if there is none."""
        raw = await storage.get(f"config/{name}")
        if raw is None:
            raise InvalidRequest(f'failed to find entry for connection with name: "{name}"')
        return Connection.load(raw)

    async def new_secret(self, kind: str, config: Mapping[str, Any], connection: Connection) -> str:
        """Generate a password or a private RSA key, as the ``credential_config`` of a role says. Raises
        InvalidRequest."""
        if kind != "password":
            return await new_rsa_key(config)
        policy = config.get("password_policy") or connection.password_policy
        return await passwords.generate(self.system, policy)

    def _close_all(self, name: str) -> None:
        """Close the server of a connection, and those of its static roles if it is self-managed."""
        for key in [each for each in self._servers if each.partition("/")[0] == name]:
            self._close(key)

    def _close(self, name: str, seconds: float = 0.0) -> None:
        """Close a server, after some ``seconds`` in which other requests can finish their work with it."""

        async def close(server: DatabaseServer) -> None:
            await wait_at_most(seconds, self._ending)
            await server.close()

        known = self._servers.pop(name, None)
        if known is not None:
            self._closing.begin(close(known[1]))

    # Routes

    @list_("config")
    async def list_connections(self, req: Request, p: NoParams) -> dict[str, Any]:
        """List the connections."""
        names = await req.storage.list("config/")
        if not names:
            raise NotFound
        return {"keys": names}

    @read("config/{name}")
    async def read_connection(self, req: Request, p: ConnectionName) -> dict[str, Any]:
        """Show a connection without its password."""
        raw = await req.storage.get(f"config/{p.name}")
        if raw is None:
            raise NotFound
        connection, known = Connection.load(raw), self._servers.get(p.name)
        running = (known and known[1].version) or connection.plugin_version
        return connection.wire() | ({"running_plugin_version": running} if running else {})

    async def connection_exists(self, req: Request, p: ConnectionName) -> bool:
        return await req.storage.get(f"config/{p.name}") is not None

    @update("config/{name}", exists="connection_exists")
    async def write_connection(self, req: Request, p: ConnectionParams) -> Response | None:
        """Create or change a connection. Settings that are missing stay as they are."""
        async with self.root.writing(req.storage, p.name):
            return await self._write_connection(req, p)

    async def _write_connection(self, req: Request, p: ConnectionParams) -> Response | None:
        raw = await req.storage.get(f"config/{p.name}")
        old = Connection() if raw is None else Connection.load(raw)
        given = given_schedule({name: getattr(p, name) for name in p.given - {"name", "verify_connection"}})
        details = {name: value for name, value in p.extra.items() if name not in ConnectionParams.specs}
        verified = old.verify_connection if raw and "verify_connection" not in p.given else p.verify_connection
        connection = replace(old, **given, details=merged(old.details, details), verify_connection=verified)
        if not connection.plugin_name:
            raise InvalidRequest("empty plugin name")
        connection = self._scheduled(old, connection)
        if "password" in details:
            self.root.pending.clear(req.storage, p.name)
        try:
            if connection.self_managed:
                if connection.details.get("username") or connection.details.get("password"):
                    raise InvalidRequest("self_managed and username or password are mutually exclusive")
                server = await self.opened(connection.with_user("user", "password"))
            elif "password" in details or raw is None:
                server = await self.opened(connection, new=connection.plugin_name != old.plugin_name)
            else:
                server = await self._open(p.name, connection)
            try:
                if server.problem:
                    raise InvalidRequest(server.problem)
                if (template := connection.details.get("username_template")) and not server.names_users:
                    render(str(template), {"DisplayName": "token", "RoleName": "role"}, self.clock.time())
                if connection.self_managed:
                    if "self_managed" not in server.settings.specs:
                        raise InvalidRequest("self_managed: users of this database cannot change their own passwords")
                elif connection.verify_connection:
                    await server.verify()
                else:
                    await server.check()
            finally:
                await server.close()
        except DatabaseFailed as error:
            raise InvalidRequest(f"error creating database object: error verifying connection: {error}") from None
        except InvalidRequest as error:
            raise InvalidRequest(f"error creating database object: {error}") from None
        if server.version:  # later ones that are registered must be chosen
            connection = replace(connection, plugin_version=server.version)
        if server.stored is not None:  # an interrupted change of the password is completed later
            unchanged = {name: value for name, value in connection.details.items() if name == "password"}
            connection = replace(connection, details={**server.stored, **unchanged})
        self.root.keep(req.storage, p.name, old, connection)
        req.notify("database/config-write", lambda: {"name": p.name})
        details.pop("username_template", None)
        _, warnings = server.settings.load(details, {})
        warnings += [*warnings_about(connection.details, details), *server.warnings]
        return Response(warnings=warnings) if warnings else None

    def _scheduled(self, old: Connection, new: Connection) -> Connection:
        """Compute when the root password changes next, if its schedule is new. Raises InvalidRequest."""
        new.check()
        scheduled = new.scheduled(old, self.clock.time())
        if scheduled.due != old.due:
            _ = new.root_user  # there must be one
        return scheduled

    @delete("config/{name}")
    async def delete_connection(self, req: Request, p: ConnectionName) -> None:
        """Delete a connection. Users that were created with it can no longer be removed automatically."""
        raw = await req.storage.get(f"config/{p.name}")
        if raw is not None:
            req.notify("database/config-delete", lambda: {"name": p.name})
            self.root.unschedule(req.storage, p.name, Connection.load(raw))
        req.storage.delete(f"config/{p.name}")
        self.root.pending.clear(req.storage, p.name)
        self._close_all(p.name)

    @update("reset/{name}", writes=False, external=True)
    async def reset_connection(self, req: Request, p: ConnectionName) -> None:
        """Close the open connections to a database, and open new ones."""
        self._close_all(p.name)
        if not (await self.system.transact(lambda view: self.stored(view, p.name))).self_managed:
            _, server = await self.connect(p.name)
            await server.verify()
        self.system.notify("database/reset", req.path, lambda: {**about(p.name), "modified": "false"})

    @update("reload/{plugin_name}", writes=False, external=True)
    async def reload_plugin(self, req: Request, p: PluginName) -> dict[str, Any]:
        """Reset all connections of a plugin."""
        found = []
        for name in await req.storage.list("config/"):
            raw = await req.storage.get(f"config/{name}")
            if raw is not None and Connection.load(raw).plugin_name == p.plugin_name:
                self._close_all(name)
                found.append(name)
                self.system.notify("database/reload-connection", req.path, partial(about, name))
        if found:
            self.system.notify("database/reload", req.path, lambda: {"plugin_name": p.plugin_name})
        return {"connections": found, "count": len(found)}


def _program_server() -> type[DatabaseServer]:
    """This import takes long, and most servers do not need it."""
    from .servers.program import ProgramServer

    return ProgramServer


def about(name: str) -> dict[str, str]:
    """The details of events about a connection whose path is not that of the connection."""
    return {"name": name, "data_path": f"config/{name}"}


def rotation(name: str) -> Event:
    return Event(["database/root-rotate"], f"rotate-root/{name}", about(name))


class RootPasswords(PasswordChanges[Connection]):
    kind = "root"
    engine: ConnectionRoutes

    async def stored(self, view: ReadView, name: str) -> Connection | None:
        raw = await view.get(f"config/{name}")
        return None if raw is None else Connection.load(raw)

    def put(self, view: View, name: str, record: Connection) -> None:
        view.put(f"config/{name}", record.dump())

    def password(self, record: Connection) -> str:
        return str(record.details.get("password") or "")

    def changed(self, record: Connection, password: str, now: float) -> Connection:
        return replace(record, details={**record.details, "password": password}, due=record.due_after(now))

    def identity(self, record: Connection) -> Mapping[str, str]:
        return {"username": str(record.details.get("username") or "")}

    def event(self, name: str, record: Connection) -> Event:
        return rotation(name)

    async def check(self, name: str, record: Connection) -> None:
        _, server = await self.engine.reconnect(name)
        _ = record.root_user  # there must be one
        await server.verify()

    async def account(self, name: str, record: Connection) -> DatabaseAccount:
        _, server = await self.engine.reconnect(name)
        return DatabaseAccount(server, record.root_user, record.root_rotation_statements)

    async def new_password(self, name: str, record: Connection) -> str:
        return await self.engine.new_secret("password", {}, record)

    @contextlib.contextmanager
    def changing(self, name: str) -> Iterator[None]:
        with self.engine.changing_root(name):
            yield

    def succeeded(self, name: str, account: Account, record: Connection) -> None:
        assert isinstance(account, DatabaseAccount)
        self.engine.keep_open(name, account.server, record)
