"""Classifies the errors of PostgreSQL and its driver, and describes them to operators."""

import asyncpg

from ...common.errors import StoreError, StoreUnreachable
from ...framework.clients.postgresql_url import NOT_WRITABLE, is_login_rejected

DATABASE_ERRORS = (
    asyncpg.PostgresError,
    asyncpg.InterfaceError,
    asyncpg.InternalClientError,  # if the database terminates an idle session just before it is used
    OSError,  # includes TimeoutError
)
"""The errors that using a connection can raise."""
_READ_ONLY = "25006"
_TEMPORARY_STATES = ("53300", "55P03", "57014")  # the request can succeed later without any change, so it gets 503

_MESSAGES_BY_SQLSTATE = {
    "08": "the connection was lost",
    "28": "the user or the password is wrong, or pg_hba.conf does not allow connections from this server",
    "3D000": "the database does not exist: create it",
    "42501": (
        "the user lacks a permission: allow it to create tables in its schema, or create the tables and "
        "grant it all privileges on them"
    ),
    "42P01": "a table is missing: remove skip_create_table, or create the table",
    "3F000": "there is no schema to create tables in: create it, or set the user's search_path",
    "53100": "the disk of the database is full",
    "53200": "the database is out of memory",
    "53300": "the database has too many connections: lower max_parallel, or raise its max_connections",
    _READ_ONLY: NOT_WRITABLE,
    "55P03": "another session holds a lock on Caveau's tables, for example for VACUUM FULL",
    "57014": "a query timed out or was cancelled",
    "57P01": "the database is shutting down",
    "57P02": "the database has crashed and is recovering",
    "57P03": "the database is starting up",
}


def to_store_error(error: BaseException, host: str) -> StoreError:
    """Convert an error to a StoreError that names the host and a remedy, and never contains a password or a value."""
    if isinstance(error, StoreError):
        return error
    state = _sqlstate(error)
    cause = _MESSAGES_BY_SQLSTATE.get(state) or _MESSAGES_BY_SQLSTATE.get(
        "28" if is_login_rejected(error) else state[:2]
    )
    if cause is None:
        cause = str(error).partition("\n")[0] or type(error).__name__
        if isinstance(error, TimeoutError):
            cause = "it does not respond"
        elif isinstance(error, OSError):
            cause = f"it cannot be reached: {cause}"
    message = f"postgresql at {host}: {cause}" + (f" ({state})" if state else "")
    return StoreUnreachable(message) if is_disconnect(error) or state in _TEMPORARY_STATES else StoreError(message)


def is_disconnect(error: BaseException) -> bool:
    """Return whether an error left the connection unusable. Its last statement may still have been executed.

    A connection to a database that has become read-only is unusable too, because another host may be the primary now.
    """
    state = _sqlstate(error)
    return not state or state.startswith(("08", "57P", _READ_ONLY))


def require_writable(transaction_read_only: str) -> None:
    """Given that setting's value, raise the error that a write would get. A former primary can have stale data."""
    if transaction_read_only != "off":
        raise asyncpg.ReadOnlySQLTransactionError(NOT_WRITABLE)


def _sqlstate(error: BaseException) -> str:
    """Return an error's SQLSTATE code (PostgreSQL's appendix A), or an empty string if the server sent none."""
    return str(getattr(error, "sqlstate", None) or "")
