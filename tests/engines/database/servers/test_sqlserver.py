"""Tests for the Microsoft SQL Server plugin, with Microsoft's driver and a fake server."""

import asyncio
import contextlib
import re
import ssl
import threading
from pathlib import Path

import caveau
import mssql_python
import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers import Credential, DatabaseFailed
from caveau.engines.database.servers import sqlserver as plugin
from caveau.engines.database.servers.sqlserver import SqlServer
from caveau.tests.engines.database import sqlserver
from caveau.tests.engines.database.conformance import ConformanceWithStatements
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.tools import require

DOCS = (Path(caveau.__file__).parent / "docs" / "database-plugins.md").read_text()
CREATE = re.search(r'roles/mssql [^"]*"(.*?)"', DOCS, re.DOTALL)[1]


@pytest.fixture(scope="module", autouse=True)
def _require_driver_libraries():
    require("libltdl.so.7", "libgssapi_krb5.so.2")


@pytest.fixture
def database():
    with sqlserver.SqlServer() as server:
        yield server


class TestLogins(ConformanceWithStatements):
    plugin, change = "mssql-database-plugin", "ALTER".encode("utf-16-le") + rb".*\x0e\x01.{28}\x07"  # and the commit
    harmless = "USE shop"

    @pytest.fixture
    def settings(self, database):
        return database.settings("encrypt=disable")

    @pytest.fixture
    def server(self, settings):
        return SqlServer(settings)

    @pytest.fixture
    def create(self):
        return [CREATE]


class TestContainedUsers(ConformanceWithStatements):
    plugin, change = TestLogins.plugin, TestLogins.change
    harmless = TestLogins.harmless

    @pytest.fixture
    def settings(self, database):
        return {**database.settings("encrypt=disable&database=shop", "owner"), "contained_db": True}

    @pytest.fixture
    def server(self, settings):
        return SqlServer(settings)

    @pytest.fixture
    def create(self):
        return ["CREATE USER {{name}} WITH PASSWORD = {{password}}"]


async def test_connected_user_is_revoked(database):
    server = await Server().start(("database",))
    settings = {"plugin_name": "mssql-database-plugin", "allowed_roles": "*", **database.settings("encrypt=disable")}
    await server.call("update", "database/config/shop", settings)
    await server.call("update", "database/roles/web", {"db_name": "shop", "creation_statements": CREATE})
    user = (await server.call("read", "database/creds/web")).data
    assert database.users["shop", user["username"]] == ""
    await server.call("update", "database/rotate-root/shop")
    assert database.logins["root"] != "First-root"
    address, login = f"127.0.0.1,{database.port}", {"uid": user["username"], "pwd": user["password"]}
    connection = await asyncio.to_thread(mssql_python.connect, server=address, encrypt="no", **login)
    await server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    assert list(database.logins) == ["root"]
    assert list(database.users) == [("shop", "owner")]
    await asyncio.to_thread(connection.close)
    await server.seal()


async def test_a_root_user_that_sees_more_users_than_it_may_remove(database):
    """Vault's documentation grants the root user VIEW ANY DEFINITION."""
    database.permissions["root"].add("VIEW ANY DEFINITION")
    server = SqlServer(database.settings("encrypt=disable"))
    await server.create([CREATE], "someone", Credential("Password-1"), 0)
    database.users["master", "someone"] = ""  # added by someone else
    await server.drop((), "someone")
    assert list(database.logins) == ["root"]
    assert list(database.users) == [("shop", "owner"), ("master", "someone")]


async def test_each_statement_is_a_batch(database):
    server = SqlServer(database.settings("encrypt=disable"))
    with pytest.raises(DatabaseFailed, match=r"SQL Server at 127.*Incorrect syntax near '\.\.\.'"):
        await server.create([CREATE, "-- a;b\nGRANT '{{password}}';"], "a]b", Credential("It's safe"), 0)
    assert [batch.strip() for batch in database.batches] == [
        "CREATE LOGIN [a]]b] WITH PASSWORD = N'It''s safe'",
        "USE shop",
        "CREATE USER [a]]b] FOR LOGIN [a]]b]",
        "GRANT SELECT, INSERT ON SCHEMA::dbo TO [a]]b]",
        "-- a;b\nGRANT N'It''s safe'",
    ]
    assert "a]b" not in database.logins


@pytest.fixture
def encrypted(tmp_path):
    """A server with TLS, and the certificate of its CA."""
    ca = CertificateAuthority(tmp_path)
    issued = ca.issue("server")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(issued.cert, issued.key)
    context.maximum_version = ssl.TLSVersion.TLSv1_2  # as in SQL Server
    with sqlserver.SqlServer(context) as server:
        yield server, ca.pem


async def test_the_certificate_of_the_server_is_checked(encrypted, monkeypatch):
    database, trusted = encrypted
    await SqlServer(database.settings()).verify()
    await SqlServer(database.settings("encrypt=true&TrustServerCertificate=true")).verify()
    with pytest.raises(DatabaseFailed, match="certificate verify failed"):
        await SqlServer(database.settings("encrypt=true")).verify()
    monkeypatch.setenv("SSL_CERT_FILE", str(trusted))
    await SqlServer(database.settings("encrypt=true&hostNameInCertificate=localhost")).verify()
    with pytest.raises(DatabaseFailed, match="certificate verify failed"):
        await SqlServer(database.settings("encrypt=true&hostNameInCertificate=other.example")).verify()


@pytest.mark.parametrize(
    "url",
    [
        "server=127.0.0.1;port={};user id={{{{username}}}};password={{{{password}}}};database=shop;Encrypt=disable;",
        "Password={{{{password}}}};Server=tcp:127.0.0.1,{};User ID={{{{username}}}};Encrypt=disable",
        "data source=127.0.0.1,{};uid=root;pwd=First-root;encrypt=disable",
        "sqlserver://127.0.0.1:{}?encrypt=disable",
    ],
)
async def test_other_forms_of_an_address(database, url):
    await SqlServer({**database.settings(), "connection_url": url.format(database.port)}).verify()
    assert database.attempts == ["root"]


def test_an_address_from_the_portal_of_azure():
    server = SqlServer({
        "connection_url": "Server=tcp:shop.database.windows.net,1433;Initial Catalog=shop;Persist Security Info=False;"
        "User ID={{username}};Password={{password}};MultipleActiveResultSets=False;Encrypt=True;"
        "TrustServerCertificate=False;Connection Timeout=30;",
        "username": "a", "password": "b",
    })  # fmt: skip
    assert server._options == {
        "server": "shop.database.windows.net,1433", "database": "shop", "encrypt": "yes",
        "trustservercertificate": "no",
    }  # fmt: skip
    assert server.warnings == [
        f"connection_url: '{name}' has no effect" for name in ("multipleactiveresultsets", "persist security info")
    ]


async def test_unsupported_security_option_is_rejected(database):
    url = f"sqlserver://127.0.0.1:{database.port}?encrypt=disable&tlsmin=1.3"
    assert "tlsmin is not supported" in SqlServer({**database.settings(), "connection_url": url}).config_error
    assert not SqlServer({**database.settings(), "connection_url": url.partition("&")[0]}).config_error


def test_a_named_instance():
    assert SqlServer({"connection_url": "sqlserver://a:b@db.example/shop"})._options["server"] == "db.example\\shop"
    assert SqlServer({"connection_url": "server=.\\shop;user=a"})._options["server"] == "localhost\\shop"


async def test_transaction_is_retried_after_a_deadlock(database, monkeypatch):
    run, victims = sqlserver.Session.run, []

    def deadlocked(self, batch):
        if "GRANT" in batch and len(victims) < 2:
            victims.append(batch)
            text = "Transaction was deadlocked and has been chosen as the deadlock victim. Rerun the transaction."
            raise sqlserver.SqlError(1205, text)
        return run(self, batch)

    monkeypatch.setattr(sqlserver.Session, "run", deadlocked)
    monkeypatch.setattr(plugin, "_BACKOFF", plugin.Backoff(0.0, 0.0))
    server = SqlServer(database.settings("encrypt=disable"))
    await server.create([CREATE], "someone", Credential("Password-1"), 0)
    assert await server.can_log_in("someone", "Password-1")


async def test_password_is_not_sent_if_required_tls_is_missing(database):
    for query in ("", "encrypt=true"):
        with pytest.raises(DatabaseFailed):
            await SqlServer(database.settings(query)).verify()
    assert not database.attempts


async def test_a_creation_that_takes_too_long_is_undone(database, monkeypatch):
    monkeypatch.setattr(plugin, "_OPERATION_TIMEOUT_SECONDS", 0.5)
    run, waiting, ended = sqlserver.Session.run, threading.Event(), threading.Event()

    def slow(self, batch):
        if "GRANT" in batch:
            waiting.wait(10)
        return run(self, batch)

    monkeypatch.setattr(sqlserver.Session, "run", slow)
    monkeypatch.setattr(sqlserver.Session, "finish", lambda self: ended.set())
    with pytest.raises(DatabaseFailed, match="timed out after"):
        await SqlServer(database.settings("encrypt=disable")).create([CREATE], "late", Credential("Password-1"), 0)
    waiting.set()
    assert await asyncio.to_thread(ended.wait, 10)
    assert "late" not in database.logins


async def test_error_names_the_unreachable_server(monkeypatch):
    monkeypatch.setattr(plugin, "_CONNECT_TIMEOUT_SECONDS", 1)
    url = f"sqlserver://a:hunter2@{REFUSING_ADDRESS}"
    with pytest.raises(DatabaseFailed, match=f"SQL Server at {REFUSING_ADDRESS.replace(':', ',')}: .") as failed:
        await SqlServer({"connection_url": url}).verify()
    assert "hunter2" not in str(failed.value)


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("", "cannot be empty"),
        ("server=db.example;secret", "must have the form"),
        ("port=1433;user id={{username}};password={{password}}", "must have the form"),
        ("sqlserver://a:b@db.example/instance/other", "must have the form"),
        ("sqlserver://a:b@db.example:99999", "must have the form"),
        ("sqlserver://{{username}}:{{password}}@db.example", "username cannot be empty"),
        ("sqlserver://a:b@db.example?encrypt=maybe", "encrypt must be"),
        ("sqlserver://a:b@db.example?TrustServerCertificate=maybe", "TrustServerCertificate must be"),
        ("sqlserver://a:b@db.example?fedauth=ActiveDirectoryDefault", "'fedauth' is not supported"),
    ],
)
def test_invalid_addresses_are_rejected(url, message):
    with pytest.raises(InvalidRequest, match=message):
        SqlServer({"connection_url": url})


@pytest.mark.parametrize("kind", ["LOGIN", "USER"])
async def test_a_user_is_disabled_if_the_revocation_fails(database, kind):
    contained = {**database.settings("encrypt=disable&database=shop", "owner"), "contained_db": True}
    server = SqlServer(contained if kind == "USER" else database.settings("encrypt=disable"))
    await server.create([f"CREATE {kind} [someone] WITH PASSWORD = 'Password-1'"], "someone", Credential(), 0)
    assert await server.can_log_in("someone", "Password-1")
    with pytest.raises(DatabaseFailed, match="does not exist"):
        await server.drop([f"DROP {kind} [nobody]"], "someone")
    assert not await server.can_log_in("someone", "Password-1")


async def test_the_sessions_of_a_contained_user_are_not_reported_as_closed(database):
    server = SqlServer({**database.settings("encrypt=disable&database=shop", "owner"), "contained_db": True})
    await server.create(["CREATE USER [someone] WITH PASSWORD = 'Password-1'"], "someone", Credential(), 0)
    assert not await server.drop_and_disconnect((), "someone")
    assert not await server.exists("someone")


async def test_sessions_are_closed_before_the_operators_statements(database):
    import mssql_python

    server = SqlServer(database.settings("encrypt=disable"))
    await server.create(["CREATE LOGIN [someone] WITH PASSWORD = 'Password-1'"], "someone", Credential(), 0)
    address = f"Server=127.0.0.1,{database.port};Encrypt=no;UID=someone;PWD=Password-1"
    session = await asyncio.to_thread(mssql_python.connect, address, autocommit=True)
    assert await server.drop_and_disconnect(["DROP LOGIN [{{name}}]"], "someone")
    assert not await server.exists("someone")
    with contextlib.suppress(mssql_python.Error):
        await asyncio.to_thread(session.close)
