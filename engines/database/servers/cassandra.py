"""Cassandra: ``cassandra-database-plugin``."""

import asyncio
import socket
import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import field
from functools import partial
from typing import Annotated, Any, override

from ....common.errors import InvalidRequest
from ....common.host.optional_packages import extra
from ....framework import Field
from ....framework.server_files import NO_FILES, ServerFiles
from ....framework.wire import SECONDS
from . import NO_CREDENTIAL, Credential, DatabaseFailed, DatabaseServer, Refused
from .addresses import check_address, parse_host_port
from .root_user import Password, change_password
from .statements import (
    CQL,
    decode_statements,
    fill_placeholders,
    placeholder_values,
    redact_secret,
    split_statements,
    sql_quote,
)
from .tls import BundleSettings, bundle_context, bundle_warnings

with extra("cassandra", "the database plugin for Cassandra"):
    from cassandra import (
        AuthenticationFailed,
        ConsistencyLevel,
        DriverException,
        RequestValidationException,
        Unauthorized,
    )
    from cassandra import InvalidRequest as InvalidStatement
    from cassandra.auth import PlainTextAuthProvider
    from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, NoHostAvailable
    from cassandra.policies import DCAwareRoundRobinPolicy, RoundRobinPolicy
    from cassandra.protocol import ErrorMessage
    from cassandra.protocol import RequestValidationException as RequestValidationMessage
    from cassandra.query import SimpleStatement

_DRIVER_ERRORS = (DriverException, ErrorMessage, NoHostAvailable, OSError, ValueError)
_REJECTION_ERRORS = (RequestValidationException, RequestValidationMessage)
_THREADS = 4
_REQUEST_TIMEOUT_SECONDS = 20

_WEAK_CONSISTENCY_LEVELS = {"", "ANY", "ONE", "LOCAL_ONE"}
"""Consistency levels at which a stale replica can report that an existing user does not exist."""
_SET_PASSWORD = ("ALTER USER '{{username}}' WITH PASSWORD '{{password}}'",)
_DROP = ("DROP USER '{{username}}'",)


class Settings(BundleSettings):
    hosts: Annotated[list[str], Field("Hosts of the cluster.")] = field(default_factory=list)
    port: Annotated[int, Field("Port of the hosts.")] = 9042
    username: Annotated[str, Field("The root user.")] = ""
    password: Password = ""
    tls_server_name: Annotated[str, Field("The name in the servers' certificates, if it is not the host.")] = ""
    skip_verification: Annotated[bool, Field("If true, verify only that the root user can log in.")] = False
    protocol_version: Annotated[int, Field("Protocol version. 0 selects the newest that the cluster supports.")] = 0
    connect_timeout: Annotated[int, Field("Connection timeout.", SECONDS)] = 5
    local_datacenter: Annotated[str, Field("Use the hosts of this data center.")] = ""
    socket_keep_alive: Annotated[int, Field("Interval between keep-alive packets. 0 disables them.", SECONDS)] = 0
    consistency: Annotated[str, Field("Consistency level, such as LOCAL_QUORUM.")] = ""


class Cassandra(DatabaseServer):
    """Manages the users of a Cassandra cluster. The driver blocks, so it runs in threads."""

    settings = Settings
    username_template = (
        '{{printf "v_%s_%s_%s_%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time)'
        ' | truncate 100 | replace "-" "_" | lowercase}}'
    )
    creation_statements = ("CREATE USER '{{username}}' WITH PASSWORD '{{password}}' NOSUPERUSER",)

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        settings, _ = Settings.load(details, {})
        check_address(settings, "hosts", "username", "password")
        level = settings.consistency.upper()
        if level and level not in ConsistencyLevel.name_to_value:
            raise InvalidRequest(f"consistency: unknown level {level[:64]!r}")
        self._root = settings.username, settings.password
        self.warnings = bundle_warnings(settings)
        self._name = f"Cassandra at {','.join(settings.hosts)}"
        self._verify_with_query = not settings.skip_verification
        self._options: dict[str, Any] = {
            "contact_points": [parse_host_port(host, settings.port) for host in settings.hosts], "port": settings.port,
            "ssl_context": bundle_context(settings),
            "connect_timeout": settings.connect_timeout, "control_connection_timeout": settings.connect_timeout,
            "monitor_reporting_enabled": False, "schema_metadata_enabled": False, "token_metadata_enabled": False,
        }  # fmt: skip
        if settings.tls_server_name:
            self._options["ssl_options"] = {"server_hostname": settings.tls_server_name}
        if settings.protocol_version:
            self._options["protocol_version"] = settings.protocol_version
        if settings.socket_keep_alive:
            self._options["sockopts"] = [
                (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
                (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, settings.socket_keep_alive),
            ]
        datacenter = settings.local_datacenter
        self._policy = partial(DCAwareRoundRobinPolicy, datacenter) if datacenter else RoundRobinPolicy
        self._level = ConsistencyLevel.name_to_value.get(level, ConsistencyLevel.LOCAL_ONE)
        self._user_lookup_level = ConsistencyLevel.QUORUM if level in _WEAK_CONSISTENCY_LEVELS else self._level
        # A dedicated pool, so that an unresponsive database cannot exhaust the server's shared threads.
        self._threads = ThreadPoolExecutor(_THREADS, "cassandra")
        self._lock = threading.Lock()
        self._session: Any = None
        self._ref_counts: Counter[Any] = Counter()  # The reference count of each session.

    @override
    async def verify(self) -> None:
        with suppress(Refused):  # The login has worked, and the root user does not need to read this table.
            await self._run(["SELECT role FROM system_auth.roles LIMIT 1"] if self._verify_with_query else [])

    @override
    async def exists(self, username: str) -> bool:
        """Return whether Cassandra has a role named ``username``, even if the root user may not read
        ``system_auth.roles``.
        """
        _check_name(username)
        name = sql_quote(username, "'")
        query = f"SELECT role FROM system_auth.roles WHERE role = {name}"  # noqa: S608
        try:
            return bool(await self._run([SimpleStatement(query, consistency_level=self._user_lookup_level)]))
        except Refused:  # The permissions that Vault's documentation lists do not allow this query.
            return await self._exists_unprivileged(name)

    async def _exists_unprivileged(self, name: str) -> bool:
        """Return whether the user with the quoted ``name`` exists, without needing any permissions.

        This works because Cassandra looks up the user before it checks authorization.
        """
        try:
            await self._run_in_thread(lambda: self._execute_blocking([f"LIST ROLES OF {name}"]))
        except Unauthorized:
            return True
        except InvalidStatement:
            return False
        except _DRIVER_ERRORS as error:
            raise DatabaseFailed(self._format_error(error)) from None
        return True

    @override
    async def can_log_in(self, username: str, secret: str) -> bool:
        """Open a test session as ``username`` with the password ``secret``, and return whether it was accepted. Raises
        DatabaseFailed for errors other than failed authentication.
        """
        try:
            await self._run_in_thread(lambda: self._open_session(username, secret).cluster.shutdown())
        except NoHostAvailable as error:
            if any(isinstance(host_error, AuthenticationFailed) for host_error in error.errors.values()):
                return False
            raise DatabaseFailed(self._format_error(error)) from None
        except _DRIVER_ERRORS as error:
            raise DatabaseFailed(self._format_error(error)) from None
        return True

    @override
    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        await self._fill_and_run(statements, username, credential)

    @override
    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        """Do nothing: users do not expire."""

    @override
    async def drop(self, statements: Sequence[str], username: str) -> None:
        """Drop the user with ``statements``, or with the default statement. A rejected statement is ignored if the user
        no longer exists.
        """
        try:
            await self._fill_and_run(statements or _DROP, username)
        except Refused:  # Cassandra checks only one replica for the user's existence.
            if await self.exists(username):
                raise

    @override
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Set a user's password with ``statements``, or with the default statement. For the root user, close the
        session so that the next one uses the new password.
        """
        change = partial(self._fill_and_run, statements or _SET_PASSWORD, username)
        if statements:
            await change_password(self, self._root, username, credential, change)
        # The default statement needs no test login, which could fail because some replicas get the password later.
        else:
            await change(credential)
        if username == self._root[0]:
            self._root = username, credential.password
            await self.close()  # the next statement logs in again

    @override
    async def close(self) -> None:
        await self._run_in_thread(self._close_session)

    async def _fill_and_run(
        self, statements: Sequence[str], username: str, credential: Credential = NO_CREDENTIAL
    ) -> None:
        """Split the statements, fill in their placeholders, and run them as the root user."""
        _check_name(username)
        values = placeholder_values(username, credential)
        single_statements = [
            part for statement in decode_statements(statements) for part in split_statements(statement, CQL)
        ]
        await self._run(
            [fill_placeholders(statement, values, CQL) for statement in single_statements], credential.password
        )

    async def _run(self, statements: Sequence[str | SimpleStatement], secret: str = "") -> Sequence[Any]:
        """Run statements as the root user, and return the rows of the last one. ``secret`` is redacted from errors."""
        try:
            return await self._run_in_thread(lambda: self._execute_blocking(statements))
        except _DRIVER_ERRORS as error:
            error_type = Refused if isinstance(error, _REJECTION_ERRORS) else DatabaseFailed
            raise error_type(redact_secret(self._format_error(error), secret)) from None

    async def _run_in_thread[Result](self, function: Callable[[], Result]) -> Result:
        """Run a blocking function in the plugin's thread pool, and return its result."""
        return await asyncio.get_running_loop().run_in_executor(self._threads, function)

    def _execute_blocking(self, statements: Sequence[str | SimpleStatement]) -> Sequence[Any]:
        """Execute statements on the shared root session, opening it if needed, and return the last one's rows.
        Blocks.
        """
        with self._lock:
            if self._session is None:
                self._session = self._open_session(*self._root)
            session = self._session
            self._ref_counts[session] += 1
        rows: Sequence[Any] = ()
        try:
            for statement in statements:
                rows = list(session.execute(statement))
        finally:
            self._release(session)
        return rows

    def _open_session(self, username: str, password: str) -> Any:
        """Log in and return a new session. Its driver threads run until its cluster is shut down."""
        profile = ExecutionProfile(
            self._policy(), consistency_level=self._level, request_timeout=_REQUEST_TIMEOUT_SECONDS
        )
        cluster = Cluster(
            auth_provider=PlainTextAuthProvider(username, password), execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            **self._options,
        )  # fmt: skip
        try:
            return cluster.connect()
        except BaseException:
            cluster.shutdown()
            raise

    def _close_session(self) -> None:
        """Detach the shared session, so that it is shut down once no request uses it."""
        with self._lock:
            session, self._session = self._session, None
            if session is None:
                return
            self._ref_counts[session] += 1
        self._release(session)

    def _release(self, session: Any) -> None:
        """Release a reference to a session, and shut the session down if it is detached and no longer in use."""
        with self._lock:
            self._ref_counts[session] -= 1
            unused = session is not self._session and not self._ref_counts[session]
            if unused:
                del self._ref_counts[session]
        if unused:
            session.cluster.shutdown()

    def _format_error(self, error: Exception) -> str:
        """Return a one-line message for a driver error, without any quoted statement text."""
        if isinstance(error, NoHostAvailable) and error.errors:
            error = next(iter(error.errors.values()))
        text = str(error).partition(" (...")[0]  # What follows quotes the statement, which may contain a password.
        return f"{self._name}: {text.partition(chr(10))[0] or type(error).__name__}"


def _check_name(username: str) -> None:
    """Raise InvalidRequest if the username contains a single quote."""
    if "'" in username:  # Cassandra 5.0 creates such users, but can neither use nor remove them
        raise InvalidRequest("usernames cannot contain a single quote (')")
