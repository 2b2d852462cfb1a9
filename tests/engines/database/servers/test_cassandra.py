"""Tests for the Cassandra plugin, with the real driver and a fake server."""

import asyncio
import sys
import threading
from types import SimpleNamespace

import pytest

if sys.version_info >= (3, 15):
    pytest.skip("the lock file has no Cassandra driver for this Python", allow_module_level=True)

from cassandra.protocol import SyntaxException
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers import Credential, DatabaseFailed
from caveau.engines.database.servers.cassandra import Cassandra
from caveau.tests.engines.database import cassandra
from caveau.tests.engines.database.conformance import ConformanceWithStatements
from caveau.tests.support.peers import REFUSING_ADDRESS

HOST, _, PORT = REFUSING_ADDRESS.partition(":")
SETTINGS = {"hosts": HOST, "port": PORT, "username": "root", "password": "hunter2", "tls": False}


class Session:
    """A fake driver session that records statements."""

    def __init__(self) -> None:
        self.statements: list[str] = []

    def execute(self, statement: str) -> list[str]:
        if "NONSENSE" in statement:
            raise SyntaxException(0x2000, f"mismatched input {statement} (...ter2' [NONSENSE])", None)
        self.statements.append(statement)
        return ["row"]


@pytest.fixture
def ring():
    with cassandra.Cassandra() as cluster:
        yield cluster


@pytest.fixture
def settings(ring):
    return ring.settings


@pytest.fixture
async def server(settings):
    server = Cassandra(settings)
    yield server
    await server.close()


@pytest.fixture
def create():
    return list(Cassandra.creation_statements)


class TestCassandra(ConformanceWithStatements):
    plugin, change = "cassandra-database-plugin", rb"ALTER USER"
    harmless = "SELECT role FROM system_auth.roles LIMIT 1"
    impossible = frozenset({"""a"b'c"""})


async def test_a_root_user_who_may_not_read_roles(ring, server, create):
    """Vault's documentation creates such a root user. The fake returns the same errors as a real Cassandra 5.0."""
    ring.limited_permissions = True
    await server.verify()
    assert not await server.exists("someone")
    await server.create(create, "someone", Credential("password"), 0)
    assert await server.exists("someone")
    await server.drop((), "someone")
    await server.drop((), "someone")  # as after a crash
    assert not await server.exists("someone")


async def test_user_is_removed_despite_a_lagging_replica(ring, server, create):
    await server.create(create, "someone", Credential("password"), 0)
    late = ring.replicas[0].pop("someone")
    with pytest.raises(DatabaseFailed, match="doesn't exist"):  # so Caveau retries later
        await server.drop((), "someone")
    ring.replicas[0]["someone"] = late
    await server.drop((), "someone")
    assert not any("someone" in replica for replica in ring.replicas)


async def test_each_statement_is_sent_alone(monkeypatch):
    session = Session()
    monkeypatch.setattr(Cassandra, "_open_session", lambda *_: session)
    server = Cassandra(SETTINGS)
    grant = "CREATE USER {{username}} WITH PASSWORD '{{password}}'; -- a;b\nGRANT SELECT ON ';' TO '{{username}}';"
    await server.create([grant], "a;--", Credential("it's; $$"), 0)
    await server.drop((), "a;--")
    assert [statement.strip() for statement in session.statements] == [
        "CREATE USER 'a;--' WITH PASSWORD 'it''s; $$'",
        "-- a;b\nGRANT SELECT ON ';' TO 'a;--'",
        "DROP USER 'a;--'",
    ]
    with pytest.raises(InvalidRequest, match="cannot contain"):
        await server.exists("a'b")


async def test_session_closes_only_after_its_last_statement(monkeypatch):
    """Otherwise, creating a user would fail if the root password was changed at the same time."""
    started, proceed = threading.Event(), threading.Event()

    class Slow(Session):
        ended = False

        @property
        def cluster(self):
            return SimpleNamespace(shutdown=lambda: setattr(self, "ended", True))

        def execute(self, statement):
            started.set()
            proceed.wait(10)
            assert not self.ended
            return super().execute(statement)

    session = Slow()
    monkeypatch.setattr(Cassandra, "_open_session", lambda *_: session)
    server = Cassandra(SETTINGS)
    creation = asyncio.create_task(server.create(["CREATE USER {{username}}"], "someone", Credential("pass"), 0))
    await asyncio.to_thread(started.wait, 10)
    await server.close()
    proceed.set()
    await creation
    assert session.ended


async def test_a_wrong_statement_is_explained_without_the_password(monkeypatch):
    monkeypatch.setattr(Cassandra, "_open_session", lambda *_: Session())
    with pytest.raises(DatabaseFailed, match="mismatched input NONSENSE") as failed:
        await Cassandra(SETTINGS).create(["NONSENSE {{password}}"], "someone", Credential("hun'ter2"), 0)
    assert "ter2" not in str(failed.value)


async def test_error_names_the_unreachable_cluster():
    server = Cassandra(SETTINGS)
    with pytest.raises(DatabaseFailed, match=f"Cassandra at {HOST}") as failed:
        await server.verify()
    assert "hunter2" not in str(failed.value)
    await server.close()


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"hosts": ""}, "hosts cannot be empty"),
        ({"consistency": "most"}, "unknown level 'MOST'"),
        ({"port": -1}, "port must be"),
    ],
)
def test_invalid_settings_are_rejected(settings, message):
    with pytest.raises(InvalidRequest, match=message):
        Cassandra({**SETTINGS, **settings})


async def test_sessions_are_not_reported_as_closed(server, create):
    await server.create(create, "someone", Credential("Password-1"), 0)
    assert not await server.drop_and_disconnect((), "someone")
    assert not await server.exists("someone")
