"""Routes for database connections (``config/NAME``, ``reset`` and ``reload``), and the cache of open plugins."""

import asyncio
import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Annotated, Any, override

from ...common.errors import CaveauError, InvalidRequest, NotFound
from ...framework import Context, Field, NoParams, Params, Request, Response, delete, list_, read, update  # fmt: skip
from ...framework.concurrency import tasks  # fmt: skip
from ...framework.concurrency.tasks import wait_at_most
from ...framework.leniency import vault_would_reject
from ...framework.problems import AdvanceNotice, Job
from ...framework.storage import ReadView, View
from ...framework.toolkit.schedules import normalize_schedule_changes
from ...framework.vault_types import duration_problem, integer_problem
from .. import passwords
from ..accounts import Account, AccountError, PasswordRotator, RotationEvent, find_accepted_password
from ..name_templates import reject_old_syntax, render
from .account import DatabaseAccount
from .connection import Connection, connection_warnings, merge_details, private_keys
from .credential_types import generate_rsa_key
from .leftovers import LeftoverRoutes
from .servers import DatabaseFailed, DatabaseServer, HostedServer, is_installed, open_server

_CLOSE_GRACE_SECONDS = 60.0
_POOL_SETTINGS = {
    "max_open_connections": integer_problem,
    "max_idle_connections": integer_problem,
    "max_connection_lifetime": duration_problem,
}


class ConnectionName(Params):
    name: Annotated[str, Field("Name of the connection.")]


class PluginName(Params):
    plugin_name: Annotated[str, Field("Name of the plugin.")]


class ConnectionParams(ConnectionName, fields_of=Connection):
    """All other parameters are settings of the plugin, such as ``connection_url``."""

    open = True

    verify_connection: Annotated[
        bool,
        Field("If true, verify the connection before storing the settings. Updates default to the previous value."),
    ] = True


class ConnectionRoutes(LeftoverRoutes):
    """Manages the connections of a mount, and caches an open plugin instance (``DatabaseServer``) for each."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._servers: dict[str, tuple[bytes, DatabaseServer]] = {}  # By name, with the settings they were opened with.
        self._closing = tasks.Group()
        self._shutting_down = asyncio.Event()
        self.root = RootPasswordRotator(self)

    @override
    async def cleanup(self) -> None:
        """Close all cached plugin instances and wait for them to finish, ignoring errors."""
        self._shutting_down.set()
        for name in tuple(self._servers):
            self._close(name)
        await asyncio.gather(*self._closing, return_exceptions=True)

    # Methods that the other routes use

    async def connect(self, name: str, user: tuple[str, str] | None = None) -> tuple[Connection, DatabaseServer]:
        """Return the connection ``name`` and its cached plugin instance, which the caller must not close.

        ``user`` is the username and password of the calling static role. It is used to log in if the connection is
        self-managed, and so has no root user. Raises InvalidRequest if the connection is missing or invalid.

        The connection is read outside the request's transaction. Otherwise, requests that use it would fail whenever
        its settings or its root password change.
        """
        connection, pending = await self.system.transact(partial(self._load_with_pending, name=name))
        if connection.self_managed:
            return await self._connect_as(name, connection, user)
        if (server := await self._usable_server(name, connection, pending)) is not None:
            return connection, server
        async with self.root.lock(name):  # An instance opened during a rotation would have the old password.
            return await self.connect_locked(name)

    async def connect_locked(self, name: str) -> tuple[Connection, DatabaseServer]:
        """Return the connection and its plugin instance like ``connect``, for callers that hold the root rotation
        lock.
        """
        connection, pending = await self.system.transact(partial(self._load_with_pending, name=name))
        if connection.self_managed:
            raise InvalidRequest(f"the connection {name!r} is self-managed, so it has no root user")
        if (server := await self._usable_server(name, connection, pending)) is None:
            opened_with, server = await self._open_with_valid_password(name, connection)
            vars(server)["report_leftover"] = partial(self.record_leftover, name)
            vars(server)["resolve_leftover"] = partial(self.remove_leftover, name)
            if server.config_error:  # An earlier release has stored it, and applications depend on the connection.
                self._settings_job(name).fail(AdvanceNotice(server.config_error))
            self._close(name, _CLOSE_GRACE_SECONDS)  # its settings have changed
            self._servers[name] = opened_with.plugin_settings, server
        return connection, server

    async def _load_with_pending(self, view: View, name: str) -> tuple[Connection, list[str]]:
        return await self.load_connection(view, name), await self.root.pending.passwords(view, name)

    async def _usable_server(self, name: str, connection: Connection, pending: list[str]) -> DatabaseServer | None:
        """Return the cached plugin instance, unless its settings or its root password are outdated.

        The statement of an interrupted rotation can arrive at any time, so the root login is tested until its recovery.
        """
        if (cached := self._servers.get(name)) is None:
            return None
        settings, server = cached
        if not pending:
            return server if settings == connection.plugin_settings else None
        candidates = [self.root.get_password(connection), *pending]
        in_use = next((each for each in candidates if connection.with_password(each).plugin_settings == settings), None)
        if in_use is None:
            return None
        candidates.remove(in_use)
        with contextlib.suppress(AccountError):  # If the database is down, no password works.
            root = DatabaseAccount(server, connection.root_user)
            if not await root.accepts_password(in_use) and await find_accepted_password(root, candidates):
                return None
        return server

    def _settings_job(self, name: str) -> Job:
        return self.context.job(f"config/{name}", "database_setting")

    async def _connect_as(
        self, name: str, connection: Connection, user: tuple[str, str] | None
    ) -> tuple[Connection, DatabaseServer]:
        """Return a self-managed connection and a cached plugin instance that logs in as ``user``."""
        if user is None:
            raise InvalidRequest(f"the connection {name!r} is self-managed: only static roles can use it")
        key, user_connection = f"{name}/{user[0]}", connection.with_user(*user)
        cached = self._servers.get(key)
        if cached is None or cached[0] != user_connection.plugin_settings:
            server = await self.open_plugin(user_connection)
            self._close(key, _CLOSE_GRACE_SECONDS)
            cached = self._servers[key] = user_connection.plugin_settings, server
        return connection, cached[1]

    def update_cached_settings(self, name: str, server: DatabaseServer, connection: Connection) -> None:
        """Keep ``server`` cached under the updated settings of ``connection``, which it already uses."""
        if name in self._servers and self._servers[name][1] is server:
            self._servers[name] = connection.plugin_settings, server

    @contextlib.contextmanager
    def evict_on_failure(self, name: str) -> Iterator[None]:
        """Evict the cached plugin instance if the root rotation in the block fails.

        The next request then reopens it, and so finds out which password the database accepts.
        """
        try:
            yield
        except BaseException:
            self._close(name, _CLOSE_GRACE_SECONDS)
            raise

    async def _open_with_valid_password(self, name: str, connection: Connection) -> tuple[Connection, DatabaseServer]:
        """Open a plugin instance with the root password that works, which is a pending one after some failed
        rotations. Return it with the settings that it uses.
        """
        server = await self.open_plugin(connection)
        pending = await self.system.transact(lambda view: self.root.pending.passwords(view, name))
        if not pending:
            return connection, server
        try:
            password = await find_accepted_password(DatabaseAccount(server, connection.root_user), pending)
        except BaseException:
            await server.close()
            raise
        if password is None:
            return connection, server
        await server.close()
        connection = connection.with_password(password)
        return connection, await self.open_plugin(connection)

    async def open_plugin(self, connection: Connection, *, new: bool = False) -> DatabaseServer:
        """Create an uncached instance of the connection's built-in or external plugin.

        For ``new``, see ``System.database_plugin``. Raises InvalidRequest if the settings are invalid.
        """
        registered = await self.system.database_plugin(connection.plugin_name, connection.plugin_version, new=new)
        if registered is None and connection.is_external:  # A built-in plugin of that name is no substitute.
            raise InvalidRequest(
                f"plugin not found in the catalog: {connection.plugin_name}, version={connection.plugin_version}"
            )
        if registered is None:
            return await asyncio.to_thread(
                open_server, connection.plugin_name, connection.details, self.context.files
            )  # fmt: skip
        return (await asyncio.to_thread(_external_plugin_class))(connection.details, *registered)

    async def load_connection(self, storage: View, name: str) -> Connection:
        """Load the connection ``name`` from storage. Raises InvalidRequest if it does not exist."""
        raw = await storage.get(f"config/{name}")
        if raw is None:
            raise InvalidRequest(f'failed to find entry for connection with name: "{name}"')
        return Connection.load(raw)

    async def generate_secret(self, kind: str, config: Mapping[str, Any], connection: Connection) -> str:
        """Generate a password or an RSA private key according to a role's credential type and ``credential_config``.

        Raises InvalidRequest if the password policy cannot be used.
        """
        if kind != "password":
            return await generate_rsa_key(config)
        return await passwords.generate(self.system, connection.password_policy_for(config))

    def _close_all(self, name: str) -> None:
        """Close the plugin instances of a connection, including those of its static roles if it is self-managed."""
        for key in [cache_key for cache_key in self._servers if cache_key.partition("/")[0] == name]:
            self._close(key)

    def _close(self, name: str, grace_seconds: float = 0.0) -> None:
        """Evict a plugin instance from the cache, and close it in the background after a grace period.

        The grace period lets requests in flight finish with it.
        """

        async def close(server: DatabaseServer) -> None:
            await wait_at_most(grace_seconds, self._shutting_down)
            await server.close()

        cached = self._servers.pop(name, None)
        if cached is not None:
            self._closing.spawn(close(cached[1]))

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
        """Read a connection, without its password. Only a caller who may update it sees its private key."""
        raw = await req.storage.get(f"config/{p.name}")
        if raw is None:
            raise NotFound
        connection, cached = Connection.load(raw), self._servers.get(p.name)
        running = (cached and cached[1].version) or connection.plugin_version
        data = connection.wire()
        # Terraform and Salt compare these settings with what they have written, so they cannot be hidden from everyone.
        for name, value in private_keys(data["connection_details"]).items():
            if not req.subrequests().may("update", req.path, {name: value}):
                del data["connection_details"][name]
        return data | ({"running_plugin_version": running} if running else {})

    async def connection_exists(self, req: Request, p: ConnectionName) -> bool:
        return await req.storage.get(f"config/{p.name}") is not None

    @update("config/{name}", exists="connection_exists")
    async def write_connection(self, req: Request, p: ConnectionParams) -> Response | None:
        """Create or update a connection. Omitted settings keep their values."""
        async with self.root.write_lock(req.storage, p.name):
            return await self._write_connection(req, p)

    async def _write_connection(self, req: Request, p: ConnectionParams) -> Response | None:
        """Merge the request into the stored connection, validate the result with the plugin, and store it.

        The caller holds the root rotation lock.
        """
        raw = await req.storage.get(f"config/{p.name}")
        old = Connection() if raw is None else Connection.load(raw)
        updates = normalize_schedule_changes(
            {name: getattr(p, name) for name in p.given - {"name", "verify_connection"}}
        )
        details = {name: value for name, value in p.extra.items() if name not in ConnectionParams.specs}
        for name, check in _POOL_SETTINGS.items():
            if problem := check(details.get(name)):
                vault_would_reject(f"{name} {problem}")
        should_verify = old.verify_connection if raw and "verify_connection" not in p.given else p.verify_connection
        connection = replace(
            old, **updates, details=merge_details(old.details, details), verify_connection=should_verify
        )
        if not connection.plugin_name:
            raise InvalidRequest("empty plugin name")
        if (connection.plugin_name, connection.plugin_version) != (old.plugin_name, old.plugin_version):
            connection = replace(connection, is_external=False)
        connection = self._schedule_root_rotation(old, connection)
        if "password" in details:
            self.root.pending.clear(req.storage, p.name)
        try:
            if connection.self_managed:
                if connection.details.get("username") or connection.details.get("password"):
                    raise InvalidRequest("self_managed and username or password are mutually exclusive")
                server = await self.open_plugin(connection.with_user("user", "password"))
            elif "password" in details or raw is None:
                server = await self.open_plugin(connection, new=connection.plugin_name != old.plugin_name)
            else:
                _, server = await self._open_with_valid_password(p.name, connection)
            try:
                _authorize_settings(req, server, is_new=connection.plugin_name != old.plugin_name)
                if server.config_error:
                    raise InvalidRequest(server.config_error)
                # An attribute that ``__init__`` assigns is not visible to the check when the plugin is loaded.
                if isinstance(problem := getattr(server, "problem", ""), str) and problem:
                    raise InvalidRequest(f"{problem} (the plugin must rename its attribute problem to config_error)")
                if (template := connection.details.get("username_template")) and not server.generates_usernames:
                    render(str(template), {"DisplayName": "token", "RoleName": "role"}, self.clock.time())
                    reject_old_syntax("username_template", str(template), str(old.details.get("username_template")))
                if connection.self_managed:
                    if "self_managed" not in server.settings.specs:
                        raise InvalidRequest("self_managed is not supported for this type of database")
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
        if server.version:  # Pin the version, so that one registered later must be selected explicitly.
            connection = replace(connection, plugin_version=server.version, is_external=True)
        if server.details_to_store is not None:  # Keep the stored password: an interrupted rotation is completed later.
            unchanged = {name: value for name, value in connection.details.items() if name == "password"}
            connection = replace(connection, details={**server.details_to_store, **unchanged})
        self.root.store_and_schedule(req.storage, p.name, old, connection)
        self._settings_job(p.name).clear()
        req.notify("database/config-write", lambda: {"name": p.name})
        details.pop("username_template", None)
        _, warnings = server.settings.load(details, {})
        warnings += [*connection_warnings(connection.details), *server.warnings]
        return Response(warnings=warnings) if warnings else None

    def _schedule_root_rotation(self, old: Connection, new: Connection) -> Connection:
        """Validate the rotation schedule, and return ``new`` with the time of its next root rotation.

        The time is recomputed only if the schedule has changed. Raises InvalidRequest if it is invalid.
        """
        new.check()
        scheduled = new.with_next_rotation(old, self.clock.time())
        if scheduled.due != old.due:
            _ = new.root_user  # Raises if there is no root user to rotate.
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
        self.clear_leftovers(req.storage, p.name)
        self._settings_job(p.name).clear()
        self._close_all(p.name)

    @update("reset/{name}", writes=False, external=True)
    async def reset_connection(self, req: Request, p: ConnectionName) -> None:
        """Close the open connections to a database, and open new ones."""
        self._close_all(p.name)
        if not (await self.system.transact(lambda view: self.load_connection(view, p.name))).self_managed:
            connection, server = await self.connect(p.name)
            await (server.verify() if connection.verify_connection else server.check())
        self.system.notify(
            "database/reset", req.path, lambda: {**connection_event_details(p.name), "modified": "false"}
        )

    @update("reload/{plugin_name}", writes=False, external=True)
    async def reload_plugin(self, req: Request, p: PluginName) -> dict[str, Any]:
        """Reset all connections that use a plugin. An external plugin is restarted."""
        reloaded: dict[str, Connection] = {}
        for name in await req.storage.list("config/"):
            raw = await req.storage.get(f"config/{name}")
            if raw is not None and (connection := Connection.load(raw)).plugin_name == p.plugin_name:
                if (cached := self._servers.get(name)) and isinstance(cached[1], HostedServer):
                    cached[1].stop_sharing_process()
                self._close_all(name)
                reloaded[name] = connection
                self.system.notify("database/reload-connection", req.path, partial(connection_event_details, name))
        if reloaded:
            self.system.notify("database/reload", req.path, lambda: {"plugin_name": p.plugin_name})
            await self._start_external_plugin(p.plugin_name, reloaded)
        return {"connections": [*reloaded], "count": len(reloaded)}

    async def _start_external_plugin(self, plugin_name: str, connections: Mapping[str, Connection]) -> None:
        """Start the plugin for the connections that use an external one. Raises InvalidRequest if any of them fails."""
        installed, failures = await asyncio.to_thread(is_installed, plugin_name), []
        for name, connection in connections.items():
            try:
                is_external = connection.is_external or not installed
                if is_external or await self.system.database_plugin(plugin_name, connection.plugin_version):
                    _, server = await self.connect(name)
                    if isinstance(server, HostedServer):
                        await server.start()
            except CaveauError as error:
                failures.append(f"the connection {name!r} was closed, but its plugin did not start: {error}")
        if failures:
            raise InvalidRequest("; ".join(failures))


def _external_plugin_class() -> type[DatabaseServer]:
    """Import and return the class for external plugins. The import is slow, and most servers do not need it."""
    from .servers.external_plugin import ExternalPluginServer

    return ExternalPluginServer


def connection_event_details(name: str) -> dict[str, str]:
    """Return the event details for the connection ``name``, for events whose path is not ``config/NAME``."""
    return {"name": name, "data_path": f"config/{name}"}


def root_rotation_event(name: str) -> RotationEvent:
    """Return the event that a root rotation of the connection ``name`` publishes."""
    return RotationEvent(["database/root-rotate"], f"rotate-root/{name}", connection_event_details(name))


class RootPasswordRotator(PasswordRotator[Connection]):
    """Rotates the passwords of the root users of connections."""

    kind = "root"
    engine: ConnectionRoutes

    @override
    async def load_record(self, view: ReadView, name: str) -> Connection | None:
        """Return the stored database connection ``name``, or None if it does not exist."""
        raw = await view.get(f"config/{name}")
        return None if raw is None else Connection.load(raw)

    @override
    def put_record(self, view: View, name: str, record: Connection) -> None:
        view.put(f"config/{name}", record.dump())

    @override
    def get_password(self, record: Connection) -> str:
        return str(record.details.get("password") or "")

    @override
    def with_password(self, record: Connection, password: str, now: float) -> Connection:
        return replace(record.with_password(password), due=record.due_after(now))

    @override
    def account_identity(self, record: Connection) -> Mapping[str, str]:
        return {"username": str(record.details.get("username") or "")}

    @override
    def rotation_event(self, name: str, record: Connection) -> RotationEvent:
        return root_rotation_event(name)

    @override
    async def check_rotatable(self, name: str, record: Connection) -> None:
        """Raise CaveauError if the connection has no root user to rotate, or the database connection cannot be
        verified.
        """
        _, server = await self.engine.connect_locked(name)
        _ = record.root_user  # Raises if there is no root user to rotate.
        await server.verify()

    @override
    async def get_account(self, name: str, record: Connection) -> DatabaseAccount:
        """Connect to the database, and return the connection's root user as an account whose password can be set."""
        _, server = await self.engine.connect_locked(name)
        return DatabaseAccount(server, record.root_user, record.root_rotation_statements)

    @override
    async def generate_password(self, name: str, record: Connection) -> str:
        return await self.engine.generate_secret("password", {}, record)

    @override
    async def password_policy(self, record: Connection) -> str:
        return record.password_policy

    @contextlib.contextmanager
    @override
    def rotation_guard(self, name: str) -> Iterator[None]:
        with self.engine.evict_on_failure(name):
            yield

    @override
    def on_rotated(self, name: str, account: Account, record: Connection) -> None:
        """Update the cached connection settings after a root password rotation, so that the open plugin instance
        remains in use.
        """
        assert isinstance(account, DatabaseAccount)
        self.engine.update_cached_settings(name, account.server, record)


def _authorize_settings(req: Request, server: DatabaseServer, *, is_new: bool) -> None:
    """Apply the policy to what the plugin derives. Stored settings count only if the plugin is new to them."""
    for name, value, source in server.derived_settings:
        if is_new or source in req.data:
            req.authorize_parameter(name, value, source)
    for name, value in server.converted_settings:
        if is_new or name in req.data:
            req.authorize_spelling(name, value)
