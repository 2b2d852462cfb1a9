"""Opens and configures database sessions, and makes sure that none outlives its connection for long."""

from contextlib import suppress
from functools import partial
from secrets import randbits
from time import monotonic

import asyncpg

from ...common.backoff import Backoff
from ...framework.clients.postgresql_url import COMMAND_TIMEOUT_SECONDS, Endpoint, Url, is_login_rejected
from .pooler import require_own_session

_STATEMENT_TIMEOUT_SECONDS = COMMAND_TIMEOUT_SECONDS - 5  # the database should give up before this server does
LOCK_TIMEOUT_SECONDS = _STATEMENT_TIMEOUT_SECONDS - 5
"""How long a read or a commit waits for a lock. It expires before the statement does, so the error names the lock."""
_IDLE_TRANSACTION_SECONDS = 60.0  # releases the locks of a frozen server if no other server may terminate its session
_LOGIN_BACKOFF = Backoff(1.0, 15.0)  # after a rejected login
_SETTINGS = {
    "default_transaction_isolation": "read committed",
    # Every statement can use an index or a row position (see ``leader_row``). But the planner prefers to scan a table
    # that is still small, and keeps that plan as it grows. The penalty for a scan must not trigger JIT compilation.
    "enable_seqscan": "off",
    "jit": "off",
}
# Older versions of PostgreSQL lack some of the settings, and those are skipped.
_CONFIGURE_SQL = (
    "SELECT set_config(name, value, false) FROM unnest($1::text[], $2::text[]) AS wanted (name, value)"
    " WHERE current_setting(name, true) IS NOT NULL"
    # The operator's timeouts stay if they are shorter.
    " UNION ALL SELECT set_config(name, least(nullif(setting::integer, 0), ms)::text, false)"
    " FROM unnest($3::text[], $4::integer[]) AS wanted (name, ms) JOIN pg_settings USING (name)"
    # With any other value, a commit waits for the local disk and for the synchronous replicas.
    " UNION ALL SELECT set_config('synchronous_commit', 'on', false)"
    " WHERE current_setting('synchronous_commit') IN ('off', 'local')"
    " UNION ALL SELECT pg_advisory_lock($5::bigint)::text"
)
_CHECK_CLIENT_SQL = "SET client_connection_check_interval = '250ms'"
# A commit that waits for a synchronous replica is spared, because terminating it would make it visible although it is
# not replicated. It holds the lock on the leader table's row, so a database has at most one such session.
_TERMINATE_SQL = (
    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event IS DISTINCT FROM 'SyncRep' AND pid = ANY("
    "ARRAY(SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted AND objsubid = 1"
    " AND (classid::bigint << 32 | objid::bigint) = ANY($1)))"
)


class Sessions:
    """The connections of one server.

    A session can outlive its connection, for example if the connection was closed during a network partition. Each new
    session therefore terminates those of closed connections. It finds them by an advisory lock that each one holds,
    because a pooler passes a session's process ID on to other clients, but not its locks.
    """

    def __init__(self, url: Url) -> None:
        self._url = url
        self._connections: dict[int, tuple[asyncpg.Connection, Endpoint]] = {}  # by the key of the lock
        self._rejection: Exception | None = None  # if the last login was rejected
        self._failed_logins, self._next_login_at = 0, 0.0

    async def open(self, lock_timeout: float | None = None) -> asyncpg.Connection:
        """Open a connection, which the caller must terminate. Raises InvalidRequest or one of DATABASE_ERRORS.

        After a rejected login, this repeats that error for a growing time without contacting the database. Callers
        retry quickly, which would flood its log and could lock the account.
        """
        if self._rejection is not None:
            if monotonic() < self._next_login_at:
                raise self._rejection.with_traceback(None)
            self._delay_logins(self._failed_logins + 1)  # also those of concurrent callers
        try:
            connection = await self._url.connect(partial(self._configure, lock_timeout or LOCK_TIMEOUT_SECONDS))
        except Exception as error:
            if self._rejection is None:
                self._delay_logins(1)
            self._rejection = error if is_login_rejected(error) else None
            raise
        self._rejection = None
        return connection

    def _delay_logins(self, failures: int) -> None:
        self._failed_logins, self._next_login_at = failures, monotonic() + _LOGIN_BACKOFF.delay(failures)

    def drop_all(self) -> None:
        """Close all connections, which fails the queries in flight."""
        for connection, _ in self._connections.values():
            connection.terminate()

    async def _configure(self, lock_timeout: float, connection: asyncpg.Connection, endpoint: Endpoint) -> None:
        # The result holds while a connection to that endpoint stays open. A restarted pooler may have another mode.
        if not any(known == endpoint and not other.is_closed() for other, known in self._connections.values()):
            await require_own_session(connection, partial(self._url.connect_to, endpoint))
        settings = _SETTINGS | self._url.session
        timeouts = {
            "lock_timeout": lock_timeout,
            "statement_timeout": _STATEMENT_TIMEOUT_SECONDS,
            "idle_in_transaction_session_timeout": _IDLE_TRANSACTION_SECONDS,
        }
        if closed := [key for key, (other, _) in self._connections.items() if other.is_closed()]:
            with suppress(asyncpg.InsufficientPrivilegeError):  # the timeouts then end these sessions
                await connection.execute(_TERMINATE_SQL, closed)
            for key in closed:
                self._connections.pop(key, None)
        key = randbits(63)
        self._connections[key] = connection, endpoint
        milliseconds = [int(seconds * 1000) for seconds in timeouts.values()]
        await connection.execute(
            _CONFIGURE_SQL, list(settings), list(settings.values()), list(timeouts), milliseconds, key
        )
        # This cancels the running query when the connection closes. It needs PostgreSQL 14, and not Windows.
        with suppress(asyncpg.UndefinedObjectError, asyncpg.InvalidParameterValueError):
            await connection.execute(_CHECK_CLIENT_SQL)
