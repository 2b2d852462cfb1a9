"""Tests for the MySQL plugin, against a real MariaDB or MySQL server."""

import asyncio
import contextlib
import re
import threading
import time
from pathlib import Path

import caveau
import pymysql
import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.accounts.pending import complete_rotation
from caveau.engines.database.account import DatabaseAccount
from caveau.engines.database.servers import Credential, DatabaseFailed, mysql
from caveau.engines.database.servers.mysql import MySql
from caveau.framework.server_files import ServerFiles
from caveau.tests.engines.database.certificates import client_context, credential_config
from caveau.tests.engines.database.conformance import HOUR, ConformanceWithStatements
from caveau.tests.server.harness import Server
from caveau.tests.support.mariadb import mariadb

DOCS = (Path(caveau.__file__).parent / "docs" / "database-plugins.md").read_text()
CREATE = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; GRANT SELECT ON mysql.* TO '{{name}}'@'%'"


@pytest.fixture(scope="module")
def database():
    with mariadb() as server:
        yield server


@pytest.fixture
def settings(database):
    return {**database.settings, "connection_url": database.settings["connection_url"] + "?tls=false"}


@pytest.fixture
def server(database):
    return MySql(database.settings)


@pytest.fixture
def create():
    return [CREATE]


@pytest.mark.peer
class TestMySql(ConformanceWithStatements):
    plugin, change = "mysql-database-plugin", rb"ALTER USER"


@pytest.mark.peer
async def test_revocation_and_password_rotation(database):
    server = await Server().start(("database",))
    settings = {"plugin_name": "mysql-database-plugin", "allowed_roles": "*", **database.settings}
    await server.call("update", "database/config/my", settings)
    await server.call("update", "database/roles/web", {"db_name": "my", "creation_statements": CREATE})
    response = await server.call("read", "database/creds/web")
    user = response.data["username"], response.data["password"]
    await asyncio.to_thread(database.login, *user)
    static = {"db_name": "my", "username": user[0], "rotation_period": "1h"}
    await server.call("update", "database/static-roles/app", static)
    creds = (await server.call("read", "database/static-creds/app")).data
    await asyncio.to_thread(database.login, creds["username"], creds["password"])
    await server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    with pytest.raises(pymysql.OperationalError):
        await asyncio.to_thread(database.login, creds["username"], creds["password"])
    await server.seal()


@pytest.mark.peer
async def test_a_lease_is_renewed_although_its_statements_are_for_another_database(server, caplog):
    """Vault never runs these statements, so existing roles can have this mistake unnoticed."""
    await server.extend(["""ALTER ROLE "{{name}}" VALID UNTIL '{{expiration}}'"""], "someone", time.time() + HOUR)
    assert "someone is renewed, but its renew_statements have failed: MySQL at 127.0.0.1" in caplog.text


@pytest.mark.peer
async def test_root_user_that_cannot_list_users(database):
    """Vault's documentation creates such a root user. MariaDB shows it no users at all, and MySQL only their hosts."""
    await MySql(database.settings)._run([
        "CREATE DATABASE own", "CREATE USER keeper@'%' IDENTIFIED BY 'first'",
        "GRANT CREATE USER ON *.* TO keeper@'%'",
        "GRANT SELECT ON own.* TO keeper@'%' WITH GRANT OPTION", "CREATE USER till@'%' IDENTIFIED BY 'old'",
    ])  # fmt: skip
    server = await Server().start(("database",))
    settings = {"plugin_name": "mysql-database-plugin", "allowed_roles": "*", **database.settings}
    settings |= {"username": "keeper", "password": "first"}
    await server.call("update", "database/config/my", settings)
    create = CREATE.replace("mysql.*", "own.*")
    await server.call("update", "database/roles/web", {"db_name": "my", "creation_statements": create})
    response = await server.call("read", "database/creds/web")
    user = response.data["username"], response.data["password"]
    await asyncio.to_thread(database.login, *user)
    await server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    with pytest.raises(pymysql.OperationalError):
        await asyncio.to_thread(database.login, *user)

    static = {"db_name": "my", "username": "till", "rotation_period": "1h"}
    await server.call("update", "database/static-roles/till", static)
    creds = (await server.call("read", "database/static-creds/till")).data
    await asyncio.to_thread(database.login, "till", creds["password"])

    await server.call("update", "database/config/my", settings | {"username_template": "till"})
    message = (
        "the user 'till' already exists"
        if database.is_mysql
        else "lacks permission to check whether the user 'till' exists"
    )
    with pytest.raises(InvalidRequest, match=message):
        await server.call("read", "database/creds/web")
    await asyncio.to_thread(database.login, "till", creds["password"])
    await server.seal()


@pytest.mark.peer
async def test_users_are_removed_for_all_hosts(server):
    local = CREATE.replace("%", "localhost")
    for statements in ([local], [CREATE, local]):
        await server.create(statements, "hosts", Credential("pass"), time.time() + HOUR)
        await server.drop((), "hosts")
        assert not await server.exists("hosts")


@pytest.mark.peer
async def test_the_root_user_changes_the_account_with_which_it_logs_in(server, database):
    await server._run(["CREATE USER near@'%' IDENTIFIED BY 'far'", "CREATE USER near@'127.0.0.1' IDENTIFIED BY 'first'",
                       "GRANT CREATE USER ON *.* TO near@'127.0.0.1'"])  # fmt: skip
    near = MySql({**database.settings, "username": "near", "password": "first"})
    await near.set_credential((), "near", Credential("second"))
    assert await server.can_log_in("near", "second")
    await server.drop((), "near")


@pytest.mark.peer
async def test_statement_is_retried_after_a_deadlock(server, monkeypatch):
    execute, victims = pymysql.cursors.Cursor.execute, []

    def deadlocked(self, statement, *arguments):
        if "GRANT" in statement and len(victims) < 3:
            victims.append(statement)
            raise pymysql.OperationalError(1213, "Deadlock found when trying to get lock; try restarting transaction")
        return execute(self, statement, *arguments)

    monkeypatch.setattr(pymysql.cursors.Cursor, "execute", deadlocked)
    await server.create(CREATE.split("; "), "victim", Credential("pass"), time.time() + HOUR)
    assert len(victims) == 3
    assert await server.can_log_in("victim", "pass")
    await server.drop((), "victim")


@pytest.mark.peer
async def test_expiration_format(server):
    keep = "CREATE DATABASE ends; CREATE TABLE ends.times AS SELECT '{{expiration}}' AS moment"
    await server.create([CREATE, keep], "short", Credential("pass"), 1_800_000_000)
    assert await server._run(["SELECT moment FROM ends.times"]) == (("2027-01-15 08:00:00+0000",),)


@pytest.mark.peer
async def test_a_root_user_without_a_password_gets_one(database, monkeypatch):
    await MySql(database.settings)._run(["CREATE USER open@'%'; GRANT CREATE USER ON *.* TO open@'%'"])
    server = await Server().start(("database",))
    settings = {"plugin_name": "mysql-database-plugin", "connection_url": database.settings["connection_url"]}
    await server.call("update", "database/config/my", {**settings, "username": "open"})

    async def fail_once(*_):
        monkeypatch.undo()  # The recovery can begin before the request has ended.
        raise DatabaseFailed("interrupted")

    monkeypatch.setattr(MySql, "set_credential", fail_once)
    with pytest.raises(DatabaseFailed):
        await server.call("update", "database/rotate-root/my")
    await server.wait_for_intents()
    await server.call("update", "database/rotate-root/my")
    with pytest.raises(pymysql.OperationalError):
        await asyncio.to_thread(database.login, "open", "")
    await server.call("update", "database/reset/my")
    await server.seal()


@pytest.mark.peer
async def test_a_statement_that_takes_too_long_has_no_effect_later(database, server, monkeypatch):
    execute = mysql._execute

    def execute_impatiently(cursor, statement):
        """Shorten the timeout only for the statements that the lock blocks. All others must succeed."""
        if re.match("(ALTER|CREATE) USER", statement):
            cursor.connection._read_timeout = 1
        execute(cursor, statement)

    await server.create([CREATE], "slow", Credential("first"), time.time() + HOUR)
    backup = await asyncio.to_thread(database.connect)
    await asyncio.to_thread(backup.query, "FLUSH TABLES WITH READ LOCK")
    monkeypatch.setattr(mysql, "_execute", execute_impatiently)
    with pytest.raises(DatabaseFailed, match="timed out"):
        await complete_rotation(DatabaseAccount(server, "slow"), "second", "first")
    with pytest.raises(DatabaseFailed, match="timed out"):
        await server.create([CREATE], "late", Credential("first"), time.time() + HOUR)
    await asyncio.to_thread(backup.query, "UNLOCK TABLES")
    await asyncio.to_thread(backup.query, "FLUSH TABLES WITH READ LOCK")  # waits for all statements
    assert not await server.exists("late")
    assert await server.can_log_in("slow", "first")
    await asyncio.to_thread(backup.close)
    await server.drop((), "slow")


@pytest.mark.peer
@pytest.mark.slow
async def test_users_can_be_created_while_the_root_password_changes(database):
    await MySql(database.settings)._run(
        ["CREATE USER turns@'%' IDENTIFIED BY 'first'; GRANT ALL ON *.* TO turns@'%' WITH GRANT OPTION"]
    )
    server = await Server().start(("database",))
    settings = {"plugin_name": "mysql-database-plugin", "allowed_roles": "*", **database.settings}
    await server.call("update", "database/config/my", {**settings, "username": "turns", "password": "first"})
    await server.call("update", "database/roles/web", {"db_name": "my", "creation_statements": CREATE})
    for _ in range(3):
        users = (server.call("read", "database/creds/web") for _ in range(12))
        await asyncio.gather(server.call("update", "database/rotate-root/my"), *users)
    await server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    await server.seal()


@pytest.mark.peer
async def test_password_is_not_sent_if_required_tls_is_missing(database):
    async def strip(reader, writer):
        """Relay the server's greeting without the TLS flag, as a man in the middle could."""
        upstream_reader, upstream_writer = await asyncio.open_connection("127.0.0.1", database.port)
        greeting = bytearray(await upstream_reader.read(4096))
        upstream_writer.close()
        await upstream_writer.wait_closed()
        flags = greeting.index(0, 5) + 14  # after the version, the thread ID and 8 random bytes
        greeting[flags + 1] &= ~0x08
        writer.write(greeting)
        response = await reader.read()
        writer.close()
        await writer.wait_closed()
        received.set_result(response)

    received = asyncio.get_running_loop().create_future()
    async with await asyncio.start_server(strip, "127.0.0.1", 0) as proxy:
        url = f"a:b@tcp(127.0.0.1:{proxy.sockets[0].getsockname()[1]})/?tls=skip-verify"
        with pytest.raises(DatabaseFailed, match="SSL is required"):
            await MySql({"connection_url": url}).verify()
        assert await received == b""


@pytest.mark.peer
async def test_a_user_logs_in_with_a_certificate(database, tmp_path):
    server = Server()
    server.clock.now = time.time()  # the database checks the certificate's validity period
    await server.start(("database",))
    settings = {"plugin_name": "mysql-database-plugin", "allowed_roles": "*", **database.settings}
    await server.call("update", "database/config/my", settings)
    config = await asyncio.to_thread(credential_config, database.authority)
    create = "CREATE USER '{{name}}'@'%' REQUIRE SUBJECT '{{subject}}'"
    role = {"db_name": "my", "creation_statements": create, "credential_type": "client_certificate"}
    await server.call("update", "database/roles/web", {**role, "credential_config": config})
    one, other = [(await server.call("read", "database/creds/web")).data for _ in range(2)]
    tls = await asyncio.to_thread(client_context, database.authority, one, tmp_path / "user.pem")
    await asyncio.to_thread(database.login, one["username"], "", tls)
    with pytest.raises(pymysql.OperationalError):
        await asyncio.to_thread(database.login, other["username"], "", tls)
    await server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    await server.seal()


@pytest.mark.peer
async def test_a_connection_needs_a_root_user(database):
    server = await Server().start(("database",))
    settings = {"plugin_name": "mysql-database-plugin", "connection_url": database.settings["connection_url"]}
    with pytest.raises(InvalidRequest, match="self_managed is not supported"):
        await server.call("update", "database/config/my", {**settings, "self_managed": True})
    await server.seal()


@pytest.mark.peer
async def test_every_form_of_an_address(database):
    port, user, password = database.port, database.settings["username"], database.settings["password"]
    socket = database.authority.folder / "socket"
    for rest in (
        f"@tcp(127.0.0.1:{port})/mysql?allowCleartextPasswords=true&parseTime=true&tls=Preferred",
        f"@tcp([::ffff:127.0.0.1]:{port})/",
        f"@(127.0.0.1:{port})/",
        f"@unix({socket})/",
    ):
        await MySql({"connection_url": f"{user}:{password}{rest}"}, ServerFiles("/")).verify()
    url = f"{user}:{password}@tcp(127.0.0.1:{port})/?wait_timeout=7&lock_wait_timeout=3"
    assert await MySql({"connection_url": url})._run(["SELECT @@wait_timeout, @@lock_wait_timeout"]) == ((7, 3),)


@pytest.mark.peer
async def test_the_root_user_logs_in_with_a_certificate(database):
    subject = "/CN=certified root"
    await MySql(database.settings)._run([f"CREATE USER certified@'%' REQUIRE SUBJECT '{subject}'"])
    ca, pair = database.authority, await asyncio.to_thread(database.authority.issue, "certified root")
    pem_bundle = await asyncio.to_thread(lambda: pair.cert.read_text() + pair.key.read_text())
    trusted = await asyncio.to_thread(ca.pem.read_text)
    settings = {"connection_url": f"certified@tcp(127.0.0.1:{database.port})/", "tls_ca": trusted}
    with_certificate = {**settings, "tls_certificate_key": pem_bundle}
    await (await asyncio.to_thread(MySql, {**with_certificate, "tls_server_name": "localhost"})).verify()
    with pytest.raises(DatabaseFailed, match="Hostname mismatch"):
        await (await asyncio.to_thread(MySql, {**with_certificate, "tls_server_name": "db.example"})).verify()
    with pytest.raises(DatabaseFailed, match="Access denied"):
        await MySql(settings).verify()
    with pytest.raises(InvalidRequest, match="tls_certificate_key must contain"):
        await asyncio.to_thread(MySql, {**settings, "tls_certificate_key": trusted})


@pytest.mark.peer
@pytest.mark.parametrize("plugin", ["mysql-legacy-database-plugin", "mysql-rds-database-plugin"])
async def test_names_for_old_servers_are_short(database, plugin):
    server = await Server().start(("database",))
    settings = {"plugin_name": plugin, "allowed_roles": "*", **database.settings}
    await server.call("update", "database/config/my", settings)
    await server.call("update", "database/roles/reports", {"db_name": "my", "creation_statements": CREATE})
    user = (await server.call("read", "database/creds/reports")).data["username"]
    assert re.fullmatch(r"v-repo-\w{9}", user)
    await server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    await server.seal()


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("", "cannot be empty"),
        ("mysql://a:b@db.example/", "must have the form"),
        ("{{username}}:{{password}}@tcp(db.example)/", "username cannot be empty"),
        ("a:b@tcp(db.example:3306)/?tls=custom", "tls must be"),
        ("a:b@tcp(db.example:3306)/?a;b=1", "'a;b' is not supported"),
        ("a:b@tcp()x/", "must have the form"),
        ("a:b@unix(/run/mysql.sock)/", "namespace_files_directory"),
        ("a:b@unix/", "namespace_files_directory"),
    ],
)
def test_invalid_addresses_are_rejected(url, message):
    with pytest.raises(InvalidRequest, match=message):
        MySql({"connection_url": url})


@pytest.mark.peer
async def test_documented_privileges_are_sufficient(database):
    grants = re.search(r"## MySQL.*?```sql\n(.*?)```", DOCS, re.DOTALL)[1].replace("caveau@", "documented@")
    await MySql(database.settings)._run(["CREATE DATABASE shop", grants])
    server = MySql({**database.settings, "username": "documented", "password": "first"})
    grant = "GRANT SELECT, INSERT ON shop.* TO '{{name}}'@'%'"
    await server.create([CREATE.partition(";")[0], grant], "someone", Credential("pass"), 0)
    await server.set_credential((), "someone", Credential("other"))
    assert await server.can_log_in("someone", "other")
    await server.drop((), "someone")
    await server.set_credential((), "documented", Credential("second"))
    assert await server.can_log_in("documented", "second")


async def test_hanging_database_does_not_exhaust_the_thread_pool(monkeypatch):
    release = threading.Event()
    monkeypatch.setattr(MySql, "_execute_blocking", lambda *_, **__: release.wait(120))
    server = MySql({"connection_url": "a:b@tcp(127.0.0.1:3306)/"})
    waiting = [asyncio.create_task(server.verify()) for _ in range(40)]
    await asyncio.sleep(0)
    try:
        async with asyncio.timeout(60):
            await asyncio.to_thread(str)
    finally:
        release.set()
    await asyncio.gather(*waiting)


async def test_addresses_that_cannot_exist():
    with pytest.raises(InvalidRequest, match="at most 65535"):
        MySql({"connection_url": "a:b@tcp(127.0.0.1:99999)/"})
    with pytest.raises(DatabaseFailed, match=r"MySQL at a\.\.b"):  # rejected before any DNS lookup
        await MySql({"connection_url": "a:b@tcp(a..b)/"}).verify()


@pytest.mark.peer
async def test_the_definer_of_a_view_loses_its_access(database, server):
    await server._run([
        "CREATE DATABASE views; CREATE TABLE views.t (a int); CREATE USER modest IDENTIFIED BY 'first'",
        "GRANT CREATE USER ON *.* TO modest; GRANT SELECT ON mysql.* TO modest",
    ])  # fmt: skip
    await server.create([CREATE, "GRANT ALL ON views.* TO '{{name}}'"], "author", Credential("first"), 0)
    author, root = (
        MySql({**database.settings, "username": name, "password": "first"}) for name in ("author", "modest")
    )
    await author._run(["CREATE VIEW views.v AS SELECT * FROM views.t"])
    with pytest.raises(DatabaseFailed, match="definer") if database.is_mysql else contextlib.nullcontext():
        await root.drop((), "author")
    assert not await server.can_log_in("author", "first")
    with pytest.raises(DatabaseFailed, match="definer"):
        await server._run(["SELECT * FROM views.v"])


@pytest.mark.peer
async def test_a_user_who_makes_the_statements_fail_is_locked_out(database, server):
    grant, revoke = "GRANT ALL ON rented.* TO '{{name}}'", "DROP DATABASE rented; DROP USER '{{name}}'"
    await server.create([CREATE, "CREATE DATABASE rented", grant], "tenant", Credential("pass"), 0)
    with await asyncio.to_thread(database.connect, "tenant", "pass") as session:
        await asyncio.to_thread(session.query, "DROP DATABASE rented")
        with pytest.raises(DatabaseFailed, match="doesn't exist"):
            await server.drop([revoke], "tenant")
        with pytest.raises(pymysql.OperationalError):
            await asyncio.to_thread(session.query, "SELECT 1")
    assert not await server.can_log_in("tenant", "pass")


@pytest.mark.peer
async def test_a_user_who_locks_the_grant_tables_is_locked_out(database, server):
    await server.create([CREATE, "GRANT LOCK TABLES ON mysql.* TO '{{name}}'"], "backup", Credential("pass"), 0)
    waiting = "SELECT id FROM information_schema.processlist WHERE info LIKE 'DROP USER%' AND state LIKE 'Waiting%'"
    with await asyncio.to_thread(database.connect, "backup", "pass") as session:
        await asyncio.to_thread(session.query, "LOCK TABLES mysql.user READ")
        revocation = asyncio.create_task(server.drop((), "backup"))
        while not (blocked := await server._run([waiting])):
            assert not revocation.done()
        await server._run([f"KILL {blocked[0][0]}"])  # instead of waiting for the timeout
        with pytest.raises(DatabaseFailed):
            await revocation
        assert not await server.can_log_in("backup", "pass")
