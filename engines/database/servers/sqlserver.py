"""Microsoft SQL Server: ``mssql-database-plugin``."""

from __future__ import annotations

import asyncio
import contextlib
import re
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any

from ....framework import Field
from ....framework.errors import InvalidRequest
from ....framework.optional_packages import extra
from ....framework.records import dataclass
from ....framework.server_files import NO_FILES, ServerFiles
from . import NO_CREDENTIAL, Credential, DatabaseFailed
from .blocking import BlockingServer
from .root_user import RootSettings
from .sqlserver_address import PROTECTING, parse
from .statements import TSQL, decoded, fill, hidden, placeholders, quoted, split

with extra("mssql", "the database plugin for Microsoft SQL Server"):
    import mssql_python

mssql_python.pooling(enabled=False)  # the pool would accept a password that is no longer valid

_CONNECT_SECONDS, _ANSWER_SECONDS, _WORK_SECONDS = 5, 20, 60
_WRONG_PASSWORD = "Invalid authorization specification"  # what the driver calls the SQLSTATE 28000
_REFUSED = "Syntax error or access violation"  # the SQLSTATE 42000
_SOURCES = re.compile(r"^(\[[^]]*\])*")  # Prefixes that name the reporting driver components.
_MAY_WORK_LATER = re.compile(r"rerun the transaction|retry the (request|connection)|please try again", re.IGNORECASE)
"""Matches the messages of SQL Server and Azure SQL Database for a transaction that had no effect and can be retried:
after a deadlock, during throttling, and while a database starts.
"""
_PAUSES = (0.1, 0.5, 5.0, 10.0, 20.0)  # seconds


@dataclass(frozen=True, slots=True)
class _Statements:
    """The default statements for one kind of user: server logins or contained database users."""

    find: str
    set_password: str
    drop: str


_LOGINS = _Statements(
    "SELECT name FROM sys.server_principals WHERE name = '{{name}}'",
    "ALTER LOGIN [{{name}}] WITH PASSWORD = '{{password}}'",
    "DROP LOGIN [{{name}}]",
)
_CONTAINED_USERS = _Statements(
    "SELECT name FROM sys.database_principals WHERE name = '{{name}}'",
    "ALTER USER [{{name}}] WITH PASSWORD = '{{password}}'",
    "DROP USER [{{name}}]",
)

_REMOVABLE = (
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
    contained_db: Annotated[bool, Field("Users belong to the database, and have no logins.")] = False


class SqlServer(BlockingServer):
    """Manages the logins of a Microsoft SQL Server, or the users of a contained database."""

    settings = Settings
    failures = (mssql_python.Error,)
    username_template = (
        '{{printf "v-%s-%s-%s-%s" (.DisplayName | truncate 20) (.RoleName | truncate 20) (random 20) (unix_time)'
        " | truncate 128}}"
    )

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        settings, _ = Settings.load(details, {})
        if not settings.connection_url:
            raise InvalidRequest("connection_url cannot be empty")
        address = parse(settings.connection_url)
        self.prepare(settings, address.user or "{{username}}", address.password if address.user else "{{password}}")
        self._address = address.server
        self._options = {"server": address.server, **address.options}
        self.warnings = [f"connection_url: {name[:64]!r} has no effect" for name in address.ignored]
        if missing := PROTECTING.intersection(address.ignored):
            self.problem = f"connection_url: {min(missing)} is not supported: leave it out, or use encrypt=strict"
        self._contained = settings.contained_db
        self._statements = _CONTAINED_USERS if self._contained else _LOGINS
        self.set_password = (self._statements.set_password,)

    async def verify(self) -> None:
        await self._run(lambda execute: None)

    async def exists(self, username: str) -> bool:
        find = fill(self._statements.find, {"name": username}, TSQL)
        return bool(await self._run(lambda execute: execute(find)))

    async def drop(self, statements: Sequence[str], username: str) -> None:
        if not await self.exists(username):
            return
        if statements or self._contained:
            await self.fill(statements or (self._statements.drop,), username)
        else:
            await self._run(lambda execute: _drop_login(execute, username), autocommit=True)

    async def log_in(self, username: str, password: str) -> None:
        # Every login can open the master database, but not necessarily the connection's database.
        options = self._options if self._contained else {**self._options, "database": "master"}
        await self._call(options, username, password, lambda execute: None)

    async def fill(
        self,
        statements: Sequence[str],
        username: str,
        credential: Credential = NO_CREDENTIAL,
        expiration: float = 0.0,
    ) -> None:
        """Run each statement as a batch of its own, because some of them must be the first of a batch."""
        values = placeholders(username, credential, expiration)
        batches = [fill(batch, values, TSQL) for statement in decoded(statements) for batch in split(statement, TSQL)]

        def run(execute: Execute) -> None:
            for batch in batches:
                execute(batch)

        await self._run(run, credential.password)

    async def _run(self, operation: Callable[[Execute], Any], secret: str = "", *, autocommit: bool = False) -> Any:
        """Run ``operation`` as the root user, in a transaction unless ``autocommit`` is set, retrying transient errors.

        ``secret`` is redacted from error messages.
        """

        async def attempt(user: str, password: str) -> Any:
            for delay in _PAUSES:
                try:
                    return await self._call(self._options, user, password, operation, autocommit)
                except mssql_python.Error as error:
                    if not _MAY_WORK_LATER.search(str(error)):
                        raise
                await asyncio.sleep(delay)
            return await self._call(self._options, user, password, operation, autocommit)

        return await self.as_root(attempt, secret)

    async def _call(self, *arguments: Any) -> Any:
        """Call ``_run_blocking`` in the thread pool with a timeout. Raises DatabaseFailed if the timeout expires."""
        loop, abandoned = asyncio.get_running_loop(), threading.Event()
        try:
            async with asyncio.timeout(_WORK_SECONDS):  # An unresponsive server blocks the driver for 4 minutes.
                return await loop.run_in_executor(self.threads, _work, abandoned, *arguments)
        except TimeoutError:
            raise DatabaseFailed(f"SQL Server at {self._address}: no answer in {_WORK_SECONDS} seconds") from None
        finally:
            abandoned.set()

    def login_refused(self, error: Exception) -> bool:
        return isinstance(error, mssql_python.Error) and error.driver_error == _WRONG_PASSWORD

    def refused(self, error: Exception) -> bool:
        return isinstance(error, mssql_python.Error) and error.driver_error == _REFUSED

    def explain(self, error: Exception, secret: str = "") -> str:
        text = _SOURCES.sub("", getattr(error, "ddbc_error", "") or str(error)).partition("\n")[0]
        return f"SQL Server at {self._address}: {hidden(text, secret)}"


def _work(
    abandoned: threading.Event,
    options: Mapping[str, Any],
    user: str,
    password: str,
    operation: Callable[[Execute], Any],
    autocommit: bool = False,
) -> Any:
    """Log in, run ``operation`` in a transaction, and return its result. Rolls back if ``abandoned`` has been set."""
    with mssql_python.connect(
        autocommit=autocommit, timeout=_CONNECT_SECONDS, uid=user, pwd=password, **options
    ) as connection:
        connection.timeout = _ANSWER_SECONDS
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


def _drop_login(execute: Execute, name: str) -> None:
    """Drop a login and its users in all databases, after killing its sessions, which would prevent that."""

    def run(batch: str) -> list[Any]:
        return execute(fill(batch, {"name": name}, TSQL))

    run("ALTER LOGIN [{{name}}] DISABLE")
    for session in run("SELECT session_id FROM sys.dm_exec_sessions WHERE original_login_name = '{{name}}'"):
        with contextlib.suppress(mssql_python.Error):  # The session has already closed.
            execute(f"KILL {session}")
    for database in run(
        "SELECT name FROM sys.databases WHERE HAS_DBACCESS(name) = 1"
        " AND DATABASEPROPERTYEX(name, 'Updateability') = 'READ_WRITE'"
    ):
        execute(f"USE {quoted(database, '[')}")
        for user in run(_REMOVABLE):
            execute(f"DROP USER {quoted(user, '[')}")
    run(_LOGINS.drop)
