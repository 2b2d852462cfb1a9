"""Reads the table in which ``storage "postgresql"`` of Vault and OpenBao keeps its entries."""

import asyncio
from collections.abc import Callable

import asyncpg

from ...common.errors import InvalidRequest
from ...framework.batches import BATCH_ENTRIES, Batcher
from ...framework.clients.postgresql_url import Url
from ..postgresql.errors import DATABASE_ERRORS
from ..postgresql.tables import quote_identifier
from .copy import EntryCopy
from .unreadable import Unreadable

_DEFAULT_TABLES = ("openbao_kv_store", "vault_kv_store")
_HA_LOCK_TABLES = ("openbao_ha_locks", "vault_ha_locks")
_PREFETCH_BYTES = 32 << 20
_SESSIONS_SQL = """
    SELECT pid FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid()
    AND (strpos(query, $1) > 0 OR strpos(query, $2) > 0
         OR usename = current_user AND lower(query) IN ('begin', 'commit', 'rollback'))
"""


def fill(copy: EntryCopy, url: str, table: str, progress: Callable[[int], None]) -> None:
    """Copy all entries of ``table``, or of the default table that exists if it is empty. Raises Unreadable on
    failure.
    """
    try:
        asyncio.run(_fill(copy, Url(url), table, progress))
    except InvalidRequest as error:
        raise Unreadable(f"the old database: {error}") from None
    except DATABASE_ERRORS as error:
        raise Unreadable(f"the old database cannot be read: {error}") from None


async def _fill(copy: EntryCopy, url: Url, table: str, progress: Callable[[int], None]) -> None:
    """Copy all entries from a consistent snapshot of Vault's PostgreSQL table into ``copy``.

    Raises Unreadable if the table is missing or in use.
    """
    connection = await url.connect()
    try:
        # One transaction, so that the copy is a consistent snapshot.
        async with connection.transaction(isolation="repeatable_read", readonly=True):
            for name in (table,) if table else _DEFAULT_TABLES:
                if await _table_exists(connection, name):
                    break
            else:
                raise Unreadable(f"the old database has no table {table or ' or '.join(_DEFAULT_TABLES)}")
            await _check_not_in_use(connection, name)
            quoted = quote_identifier(name)
            largest = await connection.fetchval(f"SELECT max(length(value)) FROM {quoted}")  # noqa: S608
            prefetch = min(_PREFETCH_BYTES // (largest or 1) + 1, BATCH_ENTRIES)
            batcher, copied = Batcher[tuple[str, bytes]](), 0
            # The path begins and ends with a slash, and is /core/ for the key core/keyring.
            async for key, value in connection.cursor(f"SELECT path || key, value FROM {quoted}", prefetch=prefetch):  # noqa: S608
                if batcher.add((key.removeprefix("/"), value), len(value or b"")):
                    progress(copied := copied + copy.fill(batcher.take()))
            copy.fill(batcher.take())
    finally:
        await connection.close()


async def _check_not_in_use(connection: asyncpg.Connection, table: str) -> None:
    """Raise Unreadable if a server is still using the table.

    A server keeps connections open, and each shows its last statement. With HA, the active node also holds a lock that
    it renews every few seconds.
    """
    if sessions := await connection.fetch(_SESSIONS_SQL, table, "_ha_locks"):
        pids = ", ".join(str(session["pid"]) for session in sessions)
        raise Unreadable(
            f"a server still uses the old database: stop the old server first (sessions {pids} in "
            "pg_stat_activity; a connection pool can keep them open for several minutes, unless you "
            "terminate them with pg_terminate_backend)"
        )
    for locks in _HA_LOCK_TABLES:
        if await _table_exists(connection, locks) and await connection.fetchval(
            f"SELECT count(*) FROM {quote_identifier(locks)} WHERE valid_until > now()"  # noqa: S608
        ):
            raise Unreadable(
                f"the old server still holds an HA lock in the table {locks}: stop the old server first. "
                "If it was just killed, wait a few seconds for the lock to expire"
            )


async def _table_exists(connection: asyncpg.Connection, table: str) -> bool:
    return await connection.fetchval("SELECT to_regclass($1::text)::text", quote_identifier(table)) is not None
