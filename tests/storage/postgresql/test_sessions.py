"""Logins that the database rejects, and connections that are dropped while in use."""

import asyncpg
import pytest
from caveau.framework.clients.postgresql_url import Url
from caveau.storage.postgresql import sessions
from caveau.storage.postgresql.errors import DATABASE_ERRORS, is_disconnect, to_store_error


def test_a_login_that_pgbouncer_rejects_is_described_as_such():
    error = to_store_error(asyncpg.ProtocolViolationError("SASL authentication failed"), "db")
    assert "the user or the password is wrong" in str(error)


async def test_rejected_logins_are_repeated_ever_more_rarely(postgresql, psql, database, monkeypatch):
    monkeypatch.setattr("caveau.common.backoff._JITTER_FRACTION", 0)
    now, logins, connect = 0.0, [], asyncpg.connect
    monkeypatch.setattr(sessions, "monotonic", lambda: now)
    monkeypatch.setattr(asyncpg, "connect", lambda *args, **options: logins.append(now) or connect(*args, **options))
    await psql("CREATE ROLE rotated LOGIN PASSWORD 'new'")
    rotated = sessions.Sessions(Url(postgresql.url(database, "rotated", "old")))
    while now < 45:
        with pytest.raises(asyncpg.InvalidPasswordError):
            await rotated.open()
        now += 0.125
    assert logins == [0, 1, 3, 7, 15, 30]
    await psql("ALTER ROLE rotated PASSWORD 'old'")
    for _ in range(2):
        (await rotated.open()).terminate()


async def test_a_connection_dropped_between_the_steps_of_a_query_is_a_disconnect(postgresql, database, monkeypatch):
    opened = sessions.Sessions(Url(postgresql.url(database)))
    connection, prepare = await opened.open(), asyncpg.Connection._get_statement

    async def prepare_and_drop(*arguments, **options):
        statement = await prepare(*arguments, **options)
        opened.drop_all()
        return statement

    monkeypatch.setattr(asyncpg.Connection, "_get_statement", prepare_and_drop)
    with pytest.raises(DATABASE_ERRORS) as raised:
        await connection.fetch("SELECT 1")
    assert is_disconnect(raised.value)
    connection.terminate()
    assert connection.is_closed()
