"""Tests for the MongoDB plugin, against a real server. Tests that need a replica set use a fake driver."""

import asyncio
import base64
import contextlib
import struct
import tempfile
import uuid
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock, patch

import bson
import pymongo
import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers import Credential, DatabaseFailed, Refused, mongodb
from caveau.engines.database.servers.mongodb import MongoDb
from caveau.framework.server_files import ServerFiles
from caveau.tests.engines.database.conformance import Conformance
from caveau.tests.server.harness import Server
from caveau.tests.support.databases import mongodb as mongodb_server
from caveau.tests.support.peers import REFUSING_ADDRESS
from pymongo.errors import InvalidOperation, NotPrimaryError, OperationFailure

SETTINGS = {
    "connection_url": "mongodb://{{username}}:{{password}}@db.example/",
    "username": "root",
    "password": "first",
}
CREATE = '{"db": "shop", "roles": [{"role": "readWrite"}, {"role": "read", "db": "other"}]}'
MANAGE = ["createUser", "viewUser", "dropUser"]


class FakeMongoClient:
    """A fake replica set client. ``users`` maps a database and a user name to the password and roles.

    ``elections`` is the number of upcoming commands that reach a member that is no longer the primary. If ``lagging``
    is set, writes time out waiting for replication.
    """

    users: dict
    elections, lagging = 0, False
    closed = False

    def __init__(self, url, username="", password="", authSource="admin", **_):
        self.login = (authSource, username), password
        self.database = "admin"

    def __getitem__(self, database):
        self.database = database
        return self

    @property
    def admin(self):
        return self["admin"]

    async def close(self):
        self.closed = True

    async def command(self, command):
        if self.closed:
            raise InvalidOperation("Cannot use AsyncMongoClient after close")
        if self.users.get(self.login[0], ["", []])[0] != self.login[1]:
            raise OperationFailure("Authentication failed.", 18)
        shared = type(self).__mro__[1]
        if shared.elections:
            shared.elections -= 1
            raise NotPrimaryError("not primary", {"code": 10107})
        response = self.run(command, {"users": [{"user": name, "db": database} for database, name in self.users]})
        if "writeConcern" in command:
            assert command["writeConcern"]["w"] == "majority"
            if self.lagging:
                response["writeConcernError"] = {"code": 64, "errmsg": "waiting for replication timed out"}
        return response

    def run(self, command, all_users):
        name = next((command[key] for key in ("createUser", "updateUser", "dropUser") if key in command), "")
        user = self.database, name
        if "createUser" in command and user in self.users:
            raise OperationFailure(f"User {name} already exists", 51003)
        if ("updateUser" in command or "dropUser" in command) and user not in self.users:
            raise OperationFailure(f"Could not find user {name}", 11)
        match command:
            case {"usersInfo": {"forAllDBs": True}, "filter": {"user": username}}:
                return {"users": [entry for entry in all_users["users"] if entry["user"] == username], "ok": 1}
            case {"createUser": _, "pwd": str(password), "roles": list(roles)} if password:
                self.users[user] = [password, roles]
            case {"updateUser": _, "pwd": str(password)} if password:
                self.users[user][0] = password
            case {"dropUser": _}:
                del self.users[user]
            case {"connectionStatus": 1} | "ping":
                pass
            case _:
                raise OperationFailure(f"no such command: {command}", 59)
        return {"ok": 1}


@pytest.fixture
def users(monkeypatch):
    users = {("admin", "root"): ["first", []]}
    monkeypatch.setattr(pymongo, "AsyncMongoClient", type("AsyncMongoClient", (FakeMongoClient,), {"users": users}))
    return users


@pytest.fixture
def server(users):
    return MongoDb(SETTINGS)


@pytest.fixture
def create():
    return [CREATE]


@pytest.fixture(scope="module")
def database():
    """A real server. The driver's timeouts are extended, because a busy machine can exceed them."""
    timeouts = dict.fromkeys(("serverSelectionTimeoutMS", "connectTimeoutMS", "socketTimeoutMS"), 120_000)
    with mongodb_server() as server, patch.dict(mongodb._CLIENT_OPTIONS, timeouts):
        yield server


@pytest.mark.peer
class TestMongoDb(Conformance):
    plugin, change = "mongodb-database-plugin", rb"updateUser"

    @pytest.fixture
    def settings(self, database):
        return database.settings

    @pytest.fixture
    async def server(self, settings):
        server = MongoDb(settings)
        yield server
        await server.close()


@pytest.mark.peer
async def test_a_root_user_of_one_database(database):
    admin = MongoDb(database.settings)
    await admin.create(['{"db": "shop", "roles": ["userAdmin"]}'], "keeper", Credential("first"), 0)
    url = database.settings["connection_url"] + "shop"
    user_admin = MongoDb({"connection_url": url, "username": "keeper", "password": "first"})
    for statements in ([], ['{"db": "shop"}']):
        await user_admin.create(['{"db": "shop", "roles": ["read"]}'], "till", Credential("old"), 0)
        await user_admin.set_credential((), "till", Credential("new"))
        assert await user_admin.can_log_in("till", "new")
        await user_admin.drop(statements, "till")
        assert not await admin.exists("till")
    with pytest.raises(Refused):
        await user_admin.exists("caveau")
    await admin.drop((), "keeper")
    for server in (admin, user_admin):
        await server.close()


async def test_command_during_an_election_is_retried(server, create, users, monkeypatch):
    monkeypatch.setattr(FakeMongoClient, "elections", 2)
    await server.create(create, "someone", Credential("password"), 0)
    assert ("shop", "someone") in users


async def test_drop_fails_until_it_is_replicated(server, create, monkeypatch):
    monkeypatch.setattr(FakeMongoClient, "lagging", True)
    await server.create(create, "someone", Credential("password"), 0)
    with pytest.raises(DatabaseFailed, match="waiting for replication"):  # so Caveau retries later
        await server.drop((), "someone")


async def test_root_user_from_settings_or_no_authentication(users):
    await MongoDb({**SETTINGS, "connection_url": "mongodb://db.example/"}).verify()
    users["admin", ""] = ["", []]  # a server without access control
    server = MongoDb({"connection_url": "mongodb://db.example/", "write_concern": '{"wmode": "majority", "a": 1}'})
    await server.verify()
    assert [warning.partition(" ")[0] for warning in server.warnings] == ["connection_url", "write_concern:"]


async def test_user_has_its_database_roles_until_revoked(users):
    server = await Server().start(("database",))
    settings = {**SETTINGS, "plugin_name": "mongodb-database-plugin", "allowed_roles": "*"}
    await server.call("update", "database/config/shop", settings)
    statement = base64.encodebytes(CREATE.encode()).decode()
    await server.call("update", "database/roles/web", {"db_name": "shop", "creation_statements": statement})
    user = (await server.call("read", "database/creds/web")).data
    assert user["username"].startswith("v-root-web-")
    assert users["shop", user["username"]] == [user["password"], ["readWrite", {"role": "read", "db": "other"}]]
    await server.call("update", "database/rotate-root/shop")
    assert users["admin", "root"][0] != "first"
    await server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    assert list(users) == [("admin", "root")]
    await server.seal()


async def test_creation_survives_root_rotation(users, monkeypatch):
    server = await Server().start(("database",))
    settings = {**SETTINGS, "plugin_name": "mongodb-database-plugin", "allowed_roles": "*"}
    await server.call("update", "database/config/shop", settings)
    await server.call("update", "database/roles/web", {"db_name": "shop", "creation_statements": CREATE})
    create, reached, changed = MongoDb.create, asyncio.Event(), asyncio.Event()

    async def slow(*arguments):
        reached.set()
        await changed.wait()
        await create(*arguments)

    with monkeypatch.context() as patched:
        patched.setattr(MongoDb, "create", slow)
        creation = asyncio.create_task(server.call("read", "database/creds/web"))
        await reached.wait()
    await server.call("update", "database/rotate-root/shop")
    await server.call("read", "database/creds/web")  # with a new client
    changed.set()
    await creation
    await server.seal()


async def test_only_the_user_of_the_named_database_is_removed(server, users):
    users["other", "someone"] = ["pass", []]
    await server.create([CREATE], "someone", Credential("pass"), 0)
    await server.drop(['{"db": "shop"}'], "someone")
    assert ("other", "someone") in users


@pytest.mark.parametrize("statement", ["", "x", "[]", "{}", '{"roles": "read"}', "e30="])
async def test_invalid_statements_are_rejected(server, users, statement):
    with pytest.raises(InvalidRequest, match="such as"):
        await server.create([statement], "someone", Credential("pass"), 0)
    assert list(users) == [("admin", "root")]


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"connection_url": ""}, "connection_url cannot be empty"),
        ({"connection_url": "mongodb://{{username}}:{{password}}@/admin"}, "must have the form"),
        ({"connection_url": "http://db.example/"}, "must have the form"),
        ({"connection_url": "mongodb://a:b@db.example/?authMechanism=MONGODB-OIDC"}, "'MONGODB-OIDC' is not supported"),
        ({"connection_url": "mongodb://a:b@db.example/?authmechanism=mongodb-aws"}, "'MONGODB-AWS' is not supported"),
        ({"connection_url": "mongodb://a:b@db.example:x/"}, "connection_url, tls_ca or"),
        ({"tls_ca": "x"}, "connection_url, tls_ca or"),
        ({"connection_url": "mongodb://a:b@db.example/?a=b;authMechanism=MONGODB-AWS"}, "'MONGODB-AWS' is not"),
        ({"connection_url": "mongodb://a:b@db.example/?tlsCAFile=/etc/ca.pem"}, "namespace_files_directory"),
        ({"connection_url": "mongodb://a:b@db.example/?x=1;tlsCertificateKeyFile=/x"}, "namespace_files_directory"),
        ({"connection_url": "mongodb://a:b@db.example/?x=1#&tlsCRLFile=/x"}, "namespace_files_directory"),
        ({"connection_url": "mongodb://a:b@db.example,%2Ftmp%2Fdb.sock/"}, "namespace_files_directory"),
        ({"connection_url": "mongodb://a:b@db.SOCK:1/?directConnection=true"}, "namespace_files_directory"),
        ({"connection_url": "mongodb://a:b@%2Ftmp%2Fdb%2Esock/?directConnection=true"}, "namespace_files_directory"),
        ({"write_concern": "x"}, "one JSON object"),
    ],
)
def test_invalid_settings_are_rejected(settings, message):
    with pytest.raises(InvalidRequest, match=message):
        MongoDb({**SETTINGS, **settings})


async def test_error_names_the_unreachable_server(monkeypatch):
    monkeypatch.setitem(mongodb._CLIENT_OPTIONS, "serverSelectionTimeoutMS", 100)
    unreachable = await asyncio.to_thread(MongoDb, {"connection_url": f"mongodb://a:hunter2@{REFUSING_ADDRESS}/admin"})
    with pytest.raises(DatabaseFailed, match=f"MongoDB at {REFUSING_ADDRESS}") as failed:
        await unreachable.verify()
    assert "hunter2" not in str(failed.value)
    await unreachable.close()


@pytest.mark.parametrize("allowed", [True, False])
async def test_a_replica_set_cannot_send_commands_to_a_forbidden_socket(allowed, monkeypatch):
    monkeypatch.setitem(mongodb._CLIENT_OPTIONS, "serverSelectionTimeoutMS", 20_000 if allowed else 300)
    socket = Path(tempfile.gettempdir(), f"{uuid.uuid4().hex}.sock")  # the driver converts the path to lower case
    commands = []

    async def member(is_primary, reader, writer):
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                size, request_id, _, operation = struct.unpack("<4i", await reader.readexactly(16))
                if b"connectionStatus" in await reader.readexactly(size - 16):
                    commands.append(is_primary)
                status = {"ok": 1, "ismaster": is_primary, "secondary": not is_primary, "setName": "set"}
                body = bson.encode(status | {"hosts": [seed, str(socket)], "maxWireVersion": 21})
                # OP_QUERY is followed by OP_REPLY, and OP_MSG by OP_MSG.
                head, reply = (struct.pack("<iqii", 0, 0, 0, 1), 1) if operation == 2004 else (bytes(5), 2013)
                writer.write(struct.pack("<4i", 16 + len(head + body), 1, request_id, reply) + head + body)

    async with (
        await asyncio.start_server(partial(member, False), "127.0.0.1") as secondary,
        await asyncio.start_unix_server(partial(member, True), socket),
    ):
        seed = f"127.0.0.1:{secondary.sockets[0].getsockname()[1]}"
        files = ServerFiles(str(socket.parent) if allowed else "")
        database = await asyncio.to_thread(MongoDb, {"connection_url": f"mongodb://{seed}/admin"}, files)
        try:
            with contextlib.nullcontext() if allowed else pytest.raises(DatabaseFailed):
                await database.verify()
        finally:
            await database.close()
            await asyncio.to_thread(socket.unlink)
    assert commands == ([True] if allowed else [])


@pytest.mark.filterwarnings("ignore:Duplicate URI option")
@pytest.mark.parametrize("options", [
    "tls=true&tls=", "tls=true;TLS=false", "ssl=true&ssl=0", "tls=true&tls=x", "tls=1&tls=", "sslmode=require",
    "tls=false&sslmode=verify-full", "sslEnabled=true", "tls=true&sslProtocol=TLSv1_3", "tls=true&ssl_ca_certs=ca.pem",
    "tls=true&sslCA=ca.pem&sslCA=",
])  # fmt: skip
def test_a_restricting_tls_option_is_not_skipped(users, options):
    assert MongoDb({"connection_url": f"mongodb://db.example/?{options}"}).config_error


@pytest.mark.filterwarnings("ignore:Duplicate URI option")
@pytest.mark.parametrize("options", [
    "sslmode=disable", "sslmode=prefer", "ssl-mode=DISABLED", "sslEnabled=false", "tlsSkipVerify=true", "sslCA=",
    "ssl=false&sslValidate=true", "ssl=true&sslmode=require", "tls=true&sslProtocol=TLSv1.2", "tls=false&tls=true",
    "tls=true&tlsUseSystemCA=true", "tls=true&sslClientCertificateKeyPassword=x", "ssl_cert_reqs=CERT_NONE",
])  # fmt: skip
def test_tls_options_that_restrict_nothing_are_accepted(users, options):
    assert not MongoDb({"connection_url": f"mongodb://db.example/?{options}"}).config_error


@pytest.mark.peer
async def test_a_revoked_user_loses_its_session_but_not_its_data(database):
    server = MongoDb(database.settings)
    for name in ("writer", "reader"):
        await server.create(['{"db": "shop", "roles": ["readWrite"]}'], name, Credential("pass"), 0)
    connect = partial(server._create_client, password="pass", authSource="shop")
    async with connect(username="writer") as writer, connect(username="reader") as reader:
        await writer.shop.orders.insert_one({"_id": 1})
        await server.drop((), "writer")
        with pytest.raises(OperationFailure):
            await writer.shop.orders.find_one()
        assert await reader.shop.orders.find_one() == {"_id": 1}
    await server.close()


@pytest.mark.peer
async def test_a_user_is_dropped_from_another_database_than_that_of_the_url(database):
    admin = MongoDb(database.settings)
    roles = '{"db": "shop", "roles": ["userAdmin", {"role": "userAdmin", "db": "wiki"}]}'
    await admin.create([roles], "warden", Credential("first"), 0)
    url = database.settings["connection_url"] + "shop"
    user_admin = MongoDb({"connection_url": url, "username": "warden", "password": "first"})
    await user_admin.create(['{"db": "wiki", "roles": ["read"]}'], "editor", Credential("old"), 0)
    await user_admin.drop((), "editor")
    assert not await admin.exists("editor")
    await admin.drop((), "warden")
    for server in (admin, user_admin):
        await server.close()


@pytest.fixture
async def limited(database):
    """The plugin with a root user in shop, an administrator's client, and a function to set that user's actions."""

    async def allow(**actions):
        privileges = [{"resource": {"db": db, "collection": ""}, "actions": names} for db, names in actions.items()]
        await client.admin.command("updateRole", "limited", privileges=privileges)

    url = database.settings["connection_url"]
    admin_url = url.replace("{{username}}:{{password}}", "{username}:{password}").format(**database.settings)
    async with pymongo.AsyncMongoClient(admin_url) as client:
        await client.admin.command("createRole", "limited", privileges=[], roles=[])
        await client.shop.command("createUser", "limited", pwd="first", roles=[{"role": "limited", "db": "admin"}])
        server = MongoDb({"connection_url": url + "shop", "username": "limited", "password": "first"})
        server.report_leftover = AsyncMock()
        yield server, client, allow
        await server.close()
        await client.admin.command("dropRole", "limited")
        for name in ("shop", "blog"):
            await client[name].command("dropAllUsersFromDatabase")


@pytest.mark.peer
@pytest.mark.parametrize(
    ("shop", "blog"),
    [(MANAGE, ["createUser"]), (["viewUser", "dropUser"], MANAGE), (MANAGE, MANAGE)],
    ids=["cannot-search-other", "can-no-longer-create", "manages-both"],
)
async def test_permissions_on_another_database_do_not_affect_a_revocation(limited, shop, blog):
    server, client, allow = limited
    await allow(shop=shop, blog=blog)
    for name in ("shop", "blog"):
        await client[name].command("createUser", "app", pwd="old", roles=[])
    await server.drop((), "app")
    remaining = await client.admin.command({"usersInfo": {"forAllDBs": True}, "filter": {"user": "app"}})
    assert [user["db"] for user in remaining["users"]] == ["blog"]
    server.report_leftover.assert_not_awaited()


@pytest.mark.peer
async def test_a_user_that_may_be_in_an_unsearchable_database_is_reported(limited):
    server, _, allow = limited
    await allow(shop=MANAGE, blog=MANAGE)
    await server.drop((), "gone")
    await allow(shop=MANAGE, blog=["createUser"])
    await server.drop((), "hidden")
    assert [call.args[1] for call in server.report_leftover.await_args_list] == ["hidden"]
    await allow(blog=["createUser"])
    with pytest.raises(Refused, match="not authorized"):
        await server.drop((), "hidden")


async def test_a_stored_option_that_the_driver_ignores_is_a_problem_until_it_is_corrected(users):
    async def configure(option):
        url = SETTINGS["connection_url"] + option
        settings = SETTINGS | {"plugin_name": "mongodb-database-plugin", "connection_url": url}
        await server.call("update", "database/config/mongo", settings)

    server = await Server().start(("database",))
    with patch.object(mongodb, "_ignored_tls_option", return_value=""):  # as in an earlier release
        await configure("?tls=1")
    await server.call("update", "database/reset/mongo")
    assert "use tls=true" in str((await server.call("read", "sys/problems")).data)
    await configure("?tls=true")
    assert (await server.call("read", "sys/problems")).data["total"] == 0
    await server.seal()
