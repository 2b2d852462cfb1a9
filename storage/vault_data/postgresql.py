"""Reads the table in which ``storage "postgresql"`` of Vault and OpenBao keeps its entries."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import asyncpg

from ...framework.errors import InvalidRequest
from ...framework.postgresql_url import Url
from ..postgresql.database import FAILURES, quoted
from .copy import Copy
from .unreadable import Unreadable

_TABLES = ("openbao_kv_store", "vault_kv_store")
_LOCKS = ("openbao_ha_locks", "vault_ha_locks")
_GROUP = 500
_SESSIONS = """
    SELECT pid FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid()
    AND (strpos(query, $1) > 0 OR strpos(query, $2) > 0
         OR usename = current_user AND lower(query) IN ('begin', 'commit', 'rollback'))
"""


def fill(copy: Copy, url: str, table: str, progress: Callable[[int], None]) -> None:
    """Copy all entries of ``table``, or of the default table that exists if it is empty. Raises Unreadable on
    failure.
    """
    try:
        asyncio.run(_fill(copy, Url(url), table, progress))
    except InvalidRequest as error:
        raise Unreadable(f"the old database: {error}") from None
    except FAILURES as error:
        raise Unreadable(f"the old database cannot be read: {error}") from None


async def _fill(copy: Copy, url: Url, table: str, progress: Callable[[int], None]) -> None:
    connection = await url.connect()
    try:
        # One transaction, so that the copy is a consistent snapshot.
        async with connection.transaction(isolation="repeatable_read", readonly=True):
            for name in (table,) if table else _TABLES:
                if await _exists(connection, name):
                    break
            else:
                raise Unreadable(f"the old database has no table {table or ' or '.join(_TABLES)}")
            await _refuse_servers(connection, name)
            # The path begins and ends with a slash, and is /core/ for the key core/keyring.
            rows = connection.cursor(f"SELECT path || key, value FROM {quoted(name)}", prefetch=_GROUP)  # noqa: S608
            batch, copied = list[tuple[str, bytes]](), 0
            async for key, value in rows:
                batch.append((key.removeprefix("/"), value))
                if len(batch) == _GROUP:
                    copied += copy.fill(batch)
                    batch.clear()
                    progress(copied)
            copy.fill(batch)
    finally:
        await connection.close()


async def _refuse_servers(connection: asyncpg.Connection, table: str) -> None:
    """Raise Unreadable if a server is still using the table.

    A server keeps connections open, and each shows its last statement. With HA, the active node also holds a lock that
    it renews every few seconds.
    """
    if sessions := await connection.fetch(_SESSIONS, table, "_ha_locks"):
        pids = ", ".join(str(session["pid"]) for session in sessions)
        raise Unreadable(
            f"a server still uses the old database: stop the old server first (sessions {pids} in pg_stat_activity; a "
            "connection pool can keep them for some minutes, unless you end them with pg_terminate_backend)"
        )
    for locks in _LOCKS:
        if await _exists(connection, locks) and await connection.fetchval(
            f"SELECT count(*) FROM {quoted(locks)} WHERE valid_until > now()"  # noqa: S608
        ):
            raise Unreadable(
                f"a server still uses the old database, or was killed a few seconds ago: it has a lock in {locks}. "
                "Stop the old server first"
            )


async def _exists(connection: asyncpg.Connection, table: str) -> bool:
    return await connection.fetchval("SELECT to_regclass($1::text)::text", quoted(table)) is not None
