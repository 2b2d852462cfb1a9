"""Detects a pooler that shares database sessions between its clients, such as PgBouncer in transaction mode.

Caveau's settings would then apply to other applications, and its locks would mark their sessions as its own. No pooler
reports its mode, so this tests the property itself: a session lock must stay with the connection that took it. A proxy
that pins a session once it holds a lock passes the test.
"""

import asyncio
from collections.abc import Awaitable, Callable
from secrets import randbits

import asyncpg

from ...framework.clients.postgresql_url import is_true

_SHARED_SESSIONS = (
    "the pooler shares sessions between its clients, as in transaction mode: set its pool_mode to session for this "
    "database, or connect to the database directly"
)
_OTHER_SESSION_TIMEOUT_SECONDS = 0.5
_ROUNDS = 3  # other clients of a busy pooler can make one round inconclusive
_UNLOCK_ATTEMPTS = 50


async def require_own_session(
    connection: asyncpg.Connection, connect_again: Callable[[], Awaitable[asyncpg.Connection]]
) -> None:
    """Raise FeatureNotSupportedError if other clients can get the session of ``connection``.

    ``connect_again`` opens another connection to the same address. This changes no setting of any session.
    """
    if await is_true(connection, f"pg_backend_pid() = {connection.get_server_pid()}"):
        return  # a pooler reports a process ID of its own at login
    key = randbits(63)
    has_lock = (
        "EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()"
        f" AND (classid::bigint << 32 | objid::bigint) = {key})"
    )
    other = await connect_again()
    try:
        await connection.execute(f"SELECT pg_advisory_lock({key})")
        is_shared = await _is_lock_shared(connection, other, has_lock)
    finally:
        other.terminate()
    for _ in range(_UNLOCK_ATTEMPTS):  # until the pooler picks the session that has the lock
        if await is_true(connection, f"CASE WHEN {has_lock} THEN pg_advisory_unlock({key}) END"):
            break
    if is_shared:
        raise asyncpg.FeatureNotSupportedError(_SHARED_SESSIONS)


async def _is_lock_shared(owner: asyncpg.Connection, other: asyncpg.Connection, has_lock: str) -> bool:
    """Return whether the lock of ``owner`` leaves it, or appears on the other connection.

    The first happens if the pooler rotates its sessions, and the second if it prefers the most recently used one.
    """
    for _ in range(_ROUNDS):
        if not await is_true(owner, has_lock):
            return True
        try:
            async with asyncio.timeout(_OTHER_SESSION_TIMEOUT_SECONDS):
                if not other.is_closed() and await is_true(other, has_lock):
                    return True
        except TimeoutError:  # The pool is full. In transaction mode, the owner's session would have been free.
            other.terminate()
    return False
