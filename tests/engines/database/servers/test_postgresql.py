"""Tests for the PostgreSQL plugin, against a real server."""

import asyncio
import contextlib
import time

import asyncpg
import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers import Credential, DatabaseFailed, Refused
from caveau.engines.database.servers.postgresql import PostgreSql
from caveau.tests.engines.database.conformance import HOUR, ConformanceWithStatements
from caveau.tests.engines.database.conftest import CREATE


@pytest.fixture(scope="module")
def settings(postgresql):
    postgresql.psql("CREATE ROLE manager LOGIN SUPERUSER PASSWORD 'first'")
    url = postgresql.url("postgres", "{{username}}", "{{password}}")
    return {"connection_url": url, "username": "manager", "password": "first"}


@pytest.fixture
async def server(settings):
    server = PostgreSql(settings)
    yield server
    await server.close()


@pytest.fixture
def create():
    return [CREATE]


class TestPostgreSql(ConformanceWithStatements):
    plugin, change = "postgresql-database-plugin", rb"ALTER ROLE"


@pytest.mark.parametrize("password", ["simple", "it's \\ a {{username}} @ b=c%41"])
@pytest.mark.parametrize(
    "text",
    [
        "host=127.0.0.1 port={port} user={{{{username}}}} password={{{{password}}}} dbname=postgres sslmode=disable",
        "user = '{{{{username}}}}' password='{{{{password}}}}'  host=127.0.0.1,127.0.0.1 port={port} dbname='postgres'",
        "postgres://127.0.0.1:{port}/postgres?user={{{{username}}}}&password={{{{password}}}}",
        "postgres://127.0.0.1:{port}/postgres",
    ],
)
async def test_every_form_of_a_connection_string(databases, postgresql, text, password):
    await databases.sql(f"ALTER ROLE {databases.root} PASSWORD '{password.replace(chr(39), chr(39) * 2)}'")
    server = PostgreSql(
        {"connection_url": text.format(port=postgresql.port), "username": databases.root, "password": password}
    )
    await server.verify()
    await server.close()


@pytest.mark.advisory("CVE-2026-39946")
async def test_the_name_of_a_schema_is_not_executed_when_a_user_is_revoked(databases, server):
    schemas = ('"x; DROP TABLE bystander; --"', '"x""; DROP TABLE bystander; --"')
    await server.create([CREATE], "grantee", Credential("pass"), time.time() + HOUR)
    await databases.sql("CREATE TABLE bystander AS SELECT 1")
    for schema in schemas:
        await databases.sql(f"CREATE SCHEMA {schema}; CREATE TABLE {schema}.t (); GRANT ALL ON {schema}.t TO grantee")
    await server.drop((), "grantee")
    assert await databases.sql("SELECT rolname FROM pg_roles WHERE rolname = 'grantee'") == []
    assert await databases.sql("SELECT * FROM bystander") == [(1,)]
    await databases.sql(f"DROP TABLE bystander; DROP SCHEMA {', '.join(schemas)} CASCADE")


async def test_noinherit_root_user_removes_users(databases, postgresql):
    await databases.sql(f"ALTER ROLE {databases.root} NOINHERIT")
    url = postgresql.url("postgres", "{{username}}", "{{password}}")
    server = PostgreSql({"connection_url": url, "username": databases.root, "password": "first"})
    await server.create([CREATE], "apart", Credential("pass"), time.time() + HOUR)
    await databases.sql("ALTER DEFAULT PRIVILEGES FOR ROLE apart GRANT SELECT ON TABLES TO PUBLIC")
    await server.drop((), "apart")
    assert not await server.exists("apart")
    assert await databases.sql(f"SELECT rolinherit FROM pg_roles WHERE rolname = '{databases.root}'") == [(False,)]
    await server.close()


async def test_members_of_the_root_role_are_removed(databases, postgresql):
    await databases.sql(f'CREATE ROLE "the group" IN ROLE {databases.root}')
    url = postgresql.url("postgres", "{{username}}", "{{password}}")
    server = PostgreSql({"connection_url": url, "username": databases.root, "password": "first"})
    ((version,),) = await databases.sql("SHOW server_version_num")
    is_new = int(version) >= 160000  # from version 16 on, a role cannot grant itself to others
    for group in (databases.root, '"the group"'):
        with pytest.raises(Refused, match="permission denied") if is_new else contextlib.nullcontext():
            await server.create([CREATE, f"GRANT {group} TO heir"], "heir", Credential("pass"), time.time() + HOUR)
            await databases.sql("ALTER DEFAULT PRIVILEGES FOR ROLE heir GRANT SELECT ON TABLES TO PUBLIC")
        await server.drop((), "heir")
        assert not await server.exists("heir")
    await server.close()
    await databases.sql('DROP ROLE "the group"')


async def test_a_login_waits_until_the_new_root_password_is_known(databases, postgresql, monkeypatch):
    url = postgresql.url("postgres", "{{username}}", "{{password}}")
    server = PostgreSql({"connection_url": url, "username": databases.root, "password": "first"})
    run, connect, refused, logins = server._run, server._url.connect, asyncio.Event(), []

    async def changed(*arguments):
        await run(*arguments)
        logins.append(asyncio.create_task(server._connect()))
        await refused.wait()

    async def observed(**options):
        try:
            return await connect(**options)
        except asyncpg.InvalidPasswordError:
            refused.set()
            raise

    monkeypatch.setattr(server, "_run", changed)
    monkeypatch.setattr(server._url, "connect", observed)
    await server.set_credential((), databases.root, Credential("second"))
    await (await logins[0]).close()
    await server.close()


@pytest.mark.parametrize(
    "create",
    [
        """DO $$ BEGIN CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'; END $$""",
        """DO $x$ BEGIN EXECUTE 'CREATE ROLE "{{name}}" LOGIN PASSWORD ''{{password}}'''; END $x$""",
    ],
)
async def test_special_characters_in_the_body_of_a_function(server, create):
    name, password = """a"b'; --""", "!@#$%^&*'; DROP ROLE caveau; --"
    await server.create([create], name, Credential(password), time.time() + HOUR)
    assert await server.can_log_in(name, password)
    await server.drop((), name)


async def test_set_role_is_reset_after_the_statements(server):
    await server.create([CREATE, 'SET ROLE "{{name}}"'], "taken", Credential("pass"), time.time() + HOUR)
    await server.drop((), "taken")


async def test_a_statement_that_takes_too_long_has_no_effect_later(postgresql, server):
    other = await asyncpg.connect(postgresql.url("postgres"))
    await other.execute("SELECT pg_advisory_lock(1)")
    slow = [f"{CREATE}; SELECT pg_advisory_xact_lock(1)"]
    creation = asyncio.create_task(server.create(slow, "late", Credential("pass"), time.time() + HOUR))
    while not await other.fetchval("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"):
        assert not creation.done()
    creation.cancel()
    await asyncio.wait([creation])
    await other.execute("SELECT pg_advisory_unlock(1)")
    await other.execute("SELECT pg_advisory_lock(1)")  # if the statement still waits, it gets the lock first
    assert not await server.exists("late")
    await other.close()


async def test_concurrent_grants(databases, postgresql, server):
    await databases.sql("CREATE TABLE shared ()")
    grant = [CREATE, "GRANT SELECT ON shared TO {{name}}"]
    other = await asyncpg.connect(postgresql.url("postgres"))
    async with other.transaction():
        await other.execute("GRANT SELECT ON shared TO PUBLIC")
        creation = asyncio.create_task(server.create(grant, "first", Credential("pass"), time.time() + HOUR))
        while not await other.fetchval("SELECT count(*) FROM pg_locks WHERE NOT granted"):
            assert not creation.done()
    await creation
    names = [f"many{number}" for number in range(12)]
    await asyncio.gather(*(server.create(grant, name, Credential("pass"), time.time() + HOUR) for name in names))
    async with other.transaction():
        await other.execute("GRANT SELECT ON shared TO PUBLIC")
        creation = asyncio.create_task(server.create(grant, "last", Credential("pass"), time.time() + HOUR))
        while not await other.fetchval("SELECT count(*) FROM pg_locks WHERE NOT granted"):
            assert not creation.done()
        async with asyncio.timeout(20):  # users with other grants are not blocked
            await server.create([CREATE], "other", Credential("pass"), time.time() + HOUR)
    await creation
    await asyncio.gather(*(server.drop((), name) for name in [*names, "first", "last", "other"]))
    await other.close()
    await databases.sql("DROP TABLE shared")


async def test_comments_and_open_quotes_end_with_their_statement(databases, server):
    await server.create(
        [f"{CREATE} -- a comment", "SELECT 1 -- another"], "noted", Credential("pass"), time.time() + HOUR
    )
    await server.drop((), "noted")
    with pytest.raises(DatabaseFailed, match="unterminated"):
        await server.create([f"{CREATE}; SELECT '", "SELECT 1; '"], "open", Credential("pass"), time.time() + HOUR)
    assert not await server.exists("open")


async def test_the_database_can_get_hashes_only(databases, postgresql, create):
    server = PostgreSql(
        {"connection_url": postgresql.url("postgres"), "password_authentication": "scram-sha-256", "tls_ca": ""}
    )
    await server.create(create, "hashed", Credential("pass'wörd"), time.time() + HOUR)
    assert await server.can_log_in("hashed", "pass'wörd")
    await server.drop((), "hashed")
    await server.close()


async def test_password_is_not_sent_if_required_tls_is_missing(postgresql, certificate):
    server = PostgreSql({"connection_url": postgresql.url("postgres"), "tls_ca": certificate})
    with pytest.raises(DatabaseFailed, match="SSL"):
        await server.verify()
    await server.close()


@pytest.fixture(scope="session")
def certificate():
    import datetime

    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec

    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name([])
    now = datetime.datetime.now(datetime.UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), now, now)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({}, "connection_url cannot be empty"),
        ({"connection_url": "mysql://a@db/b"}, "must be postgres://"),
        ({"connection_url": "host=db 'user a'"}, "separated by spaces"),
        ({"connection_url": "postgres:///db"}, "must contain the host"),
        ({"connection_url": "postgres://db.example/db"}, "must contain a user"),
        ({"connection_url": "postgres://a@db.example/db", "tls_ca": "x"}, "tls_ca must contain certificates"),
        ({"connection_url": "postgres://a@db.example/db", "auth_type": "gcp_iam"}, "not supported"),
        (
            {"connection_url": "postgres://a@db.example/db", "tls_certificate": "x"},
            "tls_certificate and private_key must",
        ),
    ],
)
def test_invalid_settings_are_rejected(settings, message):
    with pytest.raises(InvalidRequest, match=message):
        PostgreSql(settings)


async def test_a_password_is_right_even_if_the_user_may_not_use_the_database(databases, postgresql):
    await databases.sql("REVOKE CONNECT ON DATABASE template1 FROM PUBLIC")
    url = postgresql.url("template1", "{{username}}", "{{password}}")
    server = PostgreSql({"connection_url": url, "username": databases.root, "password": "first"})
    assert await server.can_log_in(databases.root, "first")
    assert not await server.can_log_in(databases.root, "second")
