"""Microsoft SQL Server: ``mssql-database-plugin``."""

import asyncio
import contextlib
import re
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any, override

from ....common.backoff import Backoff
from ....common.errors import InvalidRequest
from ....common.host.optional_packages import extra
from ....common.records import record_class
from ....framework import Field
from ....framework.server_files import NO_FILES, ServerFiles
from . import NO_CREDENTIAL, Credential, DatabaseFailed, Refused
from .blocking import BlockingServer
from .root_user import RootSettings
from .sqlserver_address import UNSUPPORTED_SECURITY_PARAMETERS, parse_address
from .statements import (
    TSQL,
    decode_statements,
    fill_placeholders,
    placeholder_values,
    redact_secret,
    split_statements,
    sql_quote,
)

with extra("mssql", "the database plugin for Microsoft SQL Server"):
    import mssql_python

mssql_python.pooling(enabled=False)  # the pool would accept a password that is no longer valid

_CONNECT_TIMEOUT_SECONDS, _QUERY_TIMEOUT_SECONDS, _OPERATION_TIMEOUT_SECONDS = 5, 20, 60
_WRONG_PASSWORD = "Invalid authorization specification"  # what the driver calls the SQLSTATE 28000
_STATEMENT_REJECTED = "Syntax error or access violation"  # the SQLSTATE 42000
_DRIVER_PREFIXES = re.compile(r"^(\[[^]]*\])*")  # Prefixes that name the reporting driver components.
_TRANSIENT_ERROR = re.compile(r"rerun the transaction|retry the (request|connection)|please try again", re.IGNORECASE)
"""Matches the messages of SQL Server and Azure SQL Database for a transaction that had no effect and can be retried:
after a deadlock, during throttling, and while a database starts.
"""
_BACKOFF, _MAX_RETRIES = Backoff(0.15, 20.0, factor=5), 5


@record_class(frozen=True, slots=True)
class _Statements:
    """The default statements for one kind of user: server logins or contained database users."""

    find: str
    set_password: str
    drop: str
    disable: str


_LOGINS = _Statements(
    "SELECT name FROM sys.server_principals WHERE name = '{{name}}'",
    "ALTER LOGIN [{{name}}] WITH PASSWORD = '{{password}}'",
    "DROP LOGIN [{{name}}]",
    "ALTER LOGIN [{{name}}] DISABLE",
)
_CONTAINED_USERS = _Statements(
    "SELECT name FROM sys.database_principals WHERE name = '{{name}}'",
    "ALTER USER [{{name}}] WITH PASSWORD = '{{password}}'",
    "DROP USER [{{name}}]",
    "REVOKE CONNECT FROM [{{name}}]",
)

_FIND_SESSIONS = "SELECT session_id FROM sys.dm_exec_sessions WHERE original_login_name = '{{name}}'"
_FIND_DROPPABLE_USER = (
    "SELECT name FROM sys.database_principals WHERE sid = SUSER_SID('{{name}}') AND EXISTS"
    " (SELECT 1 FROM sys.fn_my_permissions(NULL, 'DATABASE') WHERE permission_name = 'ALTER ANY USER')"
)
"""Finds a login's user in the current database, but only if the root user may drop it. Being able to see it is not
enough.
"""

Execute = Callable[[str], list[Any]]
"""Runs a batch, and returns the first column of its last result."""


class Settings(RootSettings):
    connection_url: Annotated[str, Field("Address: sqlserver://{{username}}:{{password}}@HOST:1433")] = ""
    contained_db: Annotated[bool, Field("If true, create contained database users, which have no server logins.")] = (
        False
    )


class SqlServer(BlockingServer):
    """Manages the logins of a Microsoft SQL Server, or the users of a contained database."""

    settings = Settings
    driver_errors = (mssql_python.Error,)
    username_template = (
        '{{printf "v-%s-%s-%s-%s" (.DisplayName | truncate 20) (.RoleName | truncate 20) (random 20) (unix_time)'
        " | truncate 128}}"
    )

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        settings, _ = Settings.load(details, {})
        if not settings.connection_url:
            raise InvalidRequest("connection_url cannot be empty")
        address = parse_address(settings.connection_url)
        self.prepare(settings, address.user or "{{username}}", address.password if address.user else "{{password}}")
        self._address = address.server
        self._options = {"server": address.server, **address.options}
        self.warnings = [f"connection_url: {name[:64]!r} has no effect" for name in address.ignored]
        if missing := UNSUPPORTED_SECURITY_PARAMETERS.intersection(address.ignored):
            self.config_error = f"connection_url: {min(missing)} is not supported: leave it out, or use encrypt=strict"
        self._contained = settings.contained_db
        self._statements = _CONTAINED_USERS if self._contained else _LOGINS
        self.rotation_statements = (self._statements.set_password,)

    @override
    def is_root_user(self, username: str) -> bool:
        return username.casefold() == self.root.name.casefold()  # login names ignore case by default

    @override
    async def verify(self) -> None:
        await self._run(lambda execute: None)

    @override
    async def exists(self, username: str) -> bool:
        """Return whether the server has a login named ``username`` or, for a contained database, a user of that
        name.
        """
        find = fill_placeholders(self._statements.find, {"name": username}, TSQL)
        return bool(await self._run(lambda execute: execute(find)))

    @override
    async def drop_and_disconnect(self, statements: Sequence[str], username: str) -> bool:
        if self._contained:
            await self.drop(statements, username)
            return False
        if statements and await self.exists(username):  # The default revocation does this itself.
            with contextlib.suppress(Refused):  # The operator's statements may need fewer privileges.
                await self._run(lambda execute: _lock_out(execute, username), autocommit=True)
        await self.drop(statements, username)
        return not (statements and await self.exists(username))  # A login with a session cannot be dropped.

    @override
    async def drop(self, statements: Sequence[str], username: str) -> None:
        """Drop the login or contained user with ``statements``, or in the default way if there are none. Does nothing
        if it does not exist.
        """
        if not await self.exists(username):
            return
        if statements or self._contained:
            try:
                await self.run_statements(statements or (self._statements.drop,), username)
            except DatabaseFailed, InvalidRequest:  # For example, the owner of a schema cannot be dropped.
                with contextlib.suppress(DatabaseFailed):
                    await self.run_statements((self._statements.disable,), username)
                raise
        else:
            await self._run(lambda execute: _drop_login(execute, username), autocommit=True)

    @override
    async def log_in(self, username: str, password: str) -> None:
        """Test the credentials by opening a connection, to ``master`` unless the database is contained. Raises the
        driver's error on failure.
        """
        # Every login can open the master database, but not necessarily the connection's database.
        options = self._options if self._contained else {**self._options, "database": "master"}
        await self._run_in_thread(options, username, password, lambda execute: None)

    @override
    async def run_statements(
        self,
        statements: Sequence[str],
        username: str,
        credential: Credential = NO_CREDENTIAL,
        expiration: float = 0.0,
    ) -> None:
        """Run each statement as a batch of its own, because some of them must be the first of a batch."""
        values = placeholder_values(username, credential, expiration)
        batches = [
            fill_placeholders(batch, values, TSQL)
            for statement in decode_statements(statements)
            for batch in split_statements(statement, TSQL)
        ]

        def run(execute: Execute) -> None:
            for batch in batches:
                execute(batch)

        await self._run(run, credential.password)

    async def _run(self, operation: Callable[[Execute], Any], secret: str = "", *, autocommit: bool = False) -> Any:
        """Run ``operation`` as the root user, in a transaction unless ``autocommit`` is set, retrying transient errors.

        ``secret`` is redacted from error messages.
        """

        async def attempt(user: str, password: str) -> Any:
            for failures in range(1, _MAX_RETRIES + 1):
                try:
                    return await self._run_in_thread(self._options, user, password, operation, autocommit)
                except mssql_python.Error as error:
                    if not _TRANSIENT_ERROR.search(str(error)):
                        raise
                await asyncio.sleep(_BACKOFF.delay(failures))
            return await self._run_in_thread(self._options, user, password, operation, autocommit)

        return await self.run_as_root(attempt, secret)

    async def _run_in_thread(self, *arguments: Any) -> Any:
        """Call ``_run_blocking`` in the thread pool with a timeout. Raises DatabaseFailed if the timeout expires."""
        loop, abandoned = asyncio.get_running_loop(), threading.Event()
        try:
            # An unresponsive server blocks the driver for 4 minutes.
            async with asyncio.timeout(_OPERATION_TIMEOUT_SECONDS):
                return await loop.run_in_executor(self.threads, _run_blocking, abandoned, *arguments)
        except TimeoutError:
            raise DatabaseFailed(
                f"SQL Server at {self._address}: timed out after {_OPERATION_TIMEOUT_SECONDS} seconds"
            ) from None
        finally:
            abandoned.set()

    @override
    def is_login_rejected(self, error: Exception) -> bool:
        return isinstance(error, mssql_python.Error) and error.driver_error == _WRONG_PASSWORD

    @override
    def is_statement_rejected(self, error: Exception) -> bool:
        return isinstance(error, mssql_python.Error) and error.driver_error == _STATEMENT_REJECTED

    @override
    def format_error(self, error: Exception, secret: str = "") -> str:
        """Return a one-line message for a driver error, with the server's address, without the driver's prefixes, and
        with ``secret`` redacted.
        """
        text = _DRIVER_PREFIXES.sub("", getattr(error, "ddbc_error", "") or str(error)).partition("\n")[0]
        return f"SQL Server at {self._address}: {redact_secret(text, secret)}"


def _run_blocking(
    abandoned: threading.Event,
    options: Mapping[str, Any],
    user: str,
    password: str,
    operation: Callable[[Execute], Any],
    autocommit: bool = False,
) -> Any:
    """Log in, run ``operation`` in a transaction, and return its result. Rolls back if ``abandoned`` has been set."""
    with mssql_python.connect(
        autocommit=autocommit, timeout=_CONNECT_TIMEOUT_SECONDS, uid=user, pwd=password, **options
    ) as connection:
        connection.timeout = _QUERY_TIMEOUT_SECONDS
        cursor = connection.cursor()

        def execute(batch: str) -> list[Any]:
            cursor.execute(batch)
            rows = cursor.fetchall() if cursor.description else []
            while cursor.nextset():  # otherwise errors of later statements are not reported
                rows = cursor.fetchall() if cursor.description else []
            return [row[0] for row in rows]

        result = operation(execute)
        if abandoned.is_set():
            connection.rollback()
        return result


def _lock_out(execute: Execute, name: str) -> None:
    """Disable a login, and kill its sessions."""
    execute(fill_placeholders(_LOGINS.disable, {"name": name}, TSQL))
    for session in execute(fill_placeholders(_FIND_SESSIONS, {"name": name}, TSQL)):
        with contextlib.suppress(mssql_python.Error):  # The session has already closed.
            execute(f"KILL {session}")


def _drop_login(execute: Execute, name: str) -> None:
    """Drop a login and its users in all databases, after killing its sessions, which would prevent that."""

    def run(batch: str) -> list[Any]:
        return execute(fill_placeholders(batch, {"name": name}, TSQL))

    _lock_out(execute, name)
    for database in run(
        "SELECT name FROM sys.databases WHERE HAS_DBACCESS(name) = 1"
        " AND DATABASEPROPERTYEX(name, 'Updateability') = 'READ_WRITE'"
    ):
        execute(f"USE {sql_quote(database, '[')}")
        for user in run(_FIND_DROPPABLE_USER):
            execute(f"DROP USER {sql_quote(user, '[')}")
    run(_LOGINS.drop)
