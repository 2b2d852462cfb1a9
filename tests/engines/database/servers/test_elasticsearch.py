"""Tests for the Elasticsearch and OpenSearch plugin, against a fake of the parts of both security APIs that it uses."""

import asyncio
import base64
from unittest.mock import AsyncMock

import orjson
import pytest
from aiohttp import web
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers import Credential, DatabaseFailed, Refused
from caveau.engines.database.servers.elasticsearch import Elasticsearch
from caveau.tests.engines.database.conformance import SPECIAL_STRINGS, Conformance
from caveau.tests.support.peers import REFUSING_ADDRESS

PRIVILEGES = {"indices": [{"names": ["*"], "privileges": ["read"]}]}
CREATE = orjson.dumps({"elasticsearch_role_definition": PRIVILEGES}).decode()


class FakeSearchServer:
    """A fake Elasticsearch or OpenSearch server that stores ``users`` and ``roles`` by name.

    Like the real ones, it rejects invalid names and passwords, other media types and, in OpenSearch, concurrent
    changes. In Elasticsearch the root user has only the privilege ``manage_security``. Other users have no privileges.
    """

    def __init__(self, product: str) -> None:
        self.opensearch = product == "OpenSearch"
        self.users = {"root": {"password": "First-root"}}
        self.roles: dict[str, object] = {}
        self.versions = {"internalusers": 0, "roles": 0}
        self.api_keys = []
        self.conflicts = 0
        self.meeting: asyncio.Barrier | None = None  # makes the next changes overlap
        self.busy = 0  # the number of upcoming requests that get a 429

    async def handle(self, request: web.BaseRequest) -> web.Response:
        return await self.reply(request)

    async def reply(self, request: web.BaseRequest) -> web.Response:
        name, _, password = base64.b64decode(request.headers["Authorization"][6:]).decode().partition(":")
        if self.users.get(name, {}).get("password") != password:
            return web.Response(status=401, text="Unauthorized")
        if self.busy:
            self.busy -= 1
            return web.json_response({"error": {"type": "es_rejected_execution_exception"}}, status=429)
        body = await request.read()
        if body and request.content_type != "application/json":
            return web.json_response({"error": "Content-Type header is not supported"}, status=406)
        if not (request.path.endswith(("/_authenticate", "/authinfo")) or self.is_authorized(name, request.path)):
            reason = f"action is unauthorized for user [{name}]"
            return web.json_response({"error": {"type": "security_exception", "reason": reason}}, status=403)
        if request.path == "/":
            return web.json_response({"version": {"distribution": "opensearch"} if self.opensearch else {}})
        return await (self.handle_opensearch if self.opensearch else self.handle_elasticsearch)(request, body)

    def is_authorized(self, name: str, path: str) -> bool:
        return name == "root" and (self.opensearch or path != "/")

    async def handle_elasticsearch(self, request: web.BaseRequest, body: bytes) -> web.Response:
        path = request.path.removeprefix("/_security/")
        if path == "_authenticate":
            return web.json_response({})
        if (request.method, path) == ("GET", "api_key"):
            keys = [key for key in self.api_keys if key["username"] == request.query["username"]]
            return web.json_response({"api_keys": keys})
        kind, name, rest = (*path.split("/", 2), "")[:3]
        collection = {"user": self.users, "role": self.roles}[kind]
        payload = orjson.loads(body) if body else {}
        if len(payload.get("password", "long enough")) < 6 or not name.isascii():
            return web.json_response(
                {"error": {"reason": "Validation Failed", "type": "validation_exception"}}, status=400
            )
        if rest == "_password":
            if name not in collection:
                return web.json_response({"error": {"reason": "user must exist"}}, status=400)
            collection[name] |= payload
            return web.json_response({})
        if request.method in ("PUT", "POST"):
            collection[name] = payload
            return web.json_response({kind: {"created": True}})
        if name not in collection:
            return web.json_response({"found": False} if request.method == "DELETE" else {}, status=404)
        if request.method == "DELETE":
            del collection[name]
            return web.json_response({"found": True})
        return web.json_response({name: collection[name]})

    async def handle_opensearch(self, request: web.BaseRequest, body: bytes) -> web.Response:
        path = request.path.removeprefix("/_plugins/_security/")
        if path == "authinfo":
            return web.json_response({})
        kind, name = path.removeprefix("api/").split("/", 1)
        collection = {"internalusers": self.users, "roles": self.roles}[kind]
        if request.method != "PUT" and name not in collection:
            return web.json_response({"status": "NOT_FOUND", "message": f"{kind} '{name}' not found."}, status=404)
        if request.method == "GET":
            return web.json_response({name: collection[name]})
        payload = orjson.loads(body) if body else {}
        changes = (
            {operation["path"][1:]: operation["value"] for operation in payload}
            if request.method == "PATCH"
            else payload
        )
        if len(changes.get("password", "long enough")) < 8:
            return web.json_response({"status": "error", "reason": "Weak password"}, status=400)
        seen = self.versions[kind]
        if self.meeting is not None:  # OpenSearch reads the document with all users, and writes it back
            await self.meeting.wait()
            self.meeting = None
        if self.versions[kind] != seen:
            self.conflicts += 1
            text = f"[{kind}]: version conflict, required seqNo [{seen}], primary term [1]"
            return web.json_response({"status": "CONFLICT", "message": text}, status=409)
        self.versions[kind] += 1
        if request.method == "DELETE":
            del collection[name]
        else:
            collection[name] = {**collection[name], **changes} if request.method == "PATCH" else changes
        return web.json_response({"status": "OK"})


@pytest.fixture(params=["Elasticsearch", "OpenSearch"])
async def database(request):
    fake = FakeSearchServer(request.param)
    server = web.Server(fake.handle)
    listener = await asyncio.get_running_loop().create_server(server, "127.0.0.1", 0)
    fake.url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
    yield fake
    listener.close()
    await server.shutdown()


@pytest.fixture
def settings(database):
    return {"url": database.url, "username": "root", "password": "First-root"}


@pytest.fixture
async def server(settings):
    server = Elasticsearch(settings)
    yield server
    await server.close()


@pytest.fixture
def create():
    return [CREATE]


class TestElasticsearch(Conformance):
    plugin, change = "elasticsearch-database-plugin", rb"PATCH /|_password HTTP"

    @pytest.mark.parametrize("text", SPECIAL_STRINGS)
    async def test_special_characters_are_escaped(self, database, server, create, text):
        self.impossible = frozenset() if database.opensearch else frozenset({"ä"})
        await super().test_special_characters_are_escaped(server, create, text)


async def test_concurrent_changes(database, server):
    """A second Caveau uses the same database, so the two cannot share a lock."""
    other = Elasticsearch({"url": database.url, "username": "root", "password": "First-root"})
    database.meeting = asyncio.Barrier(2)
    names = [f"user{number}" for number in range(8)]
    servers = dict(zip(names, [server, other] * 4, strict=True))
    await asyncio.gather(*(servers[name].create([CREATE], name, Credential("password"), 0) for name in names))
    assert sorted(database.users) == ["root", *names]
    await asyncio.gather(*(servers[name].drop((), name) for name in names))
    assert (list(database.users), database.roles) == (["root"], {})
    assert database.conflicts == (1 if database.opensearch else 0)
    await other.close()


@pytest.mark.parametrize("database", ["Elasticsearch"], indirect=True)
async def test_users_do_not_wait_for_each_other(database, server):
    """Each change can take half a second, and many clients send requests concurrently."""
    barrier, reply = asyncio.Barrier(2), database.reply

    async def together(request):
        if request.method == "PUT":
            async with asyncio.timeout(20):
                await barrier.wait()
        return await reply(request)

    database.reply = together
    await asyncio.gather(*(server.create([CREATE], name, Credential("password"), 0) for name in ("one", "two")))
    assert sorted(database.users) == ["one", "root", "two"]


async def test_rate_limited_requests_are_retried(database, server):
    database.busy = 2
    await server.verify()


async def test_privileges_come_from_the_statement(database, server):
    assigned = "opendistro_security_roles" if database.opensearch else "roles"
    await server.create([CREATE], "one", Credential("password"), 0)
    await server.create(['{"elasticsearch_roles": ["reader"]}'], "two", Credential("password"), 0)
    assert database.roles == {"one": PRIVILEGES}
    assert [database.users[name][assigned] for name in ("one", "two")] == [["one"], ["reader"]]
    await server.drop((), "one")
    assert not database.roles


async def test_503_is_not_treated_as_a_wrong_password(database, server, monkeypatch):
    assert await server.can_log_in("root", "First-root")

    async def unavailable(_):
        return web.Response(status=503)

    monkeypatch.setattr(database, "reply", unavailable)
    with pytest.raises(DatabaseFailed, match="status 503"):
        await server.can_log_in("root", "second")
    with pytest.raises(DatabaseFailed, match="status 503") as failed:
        await server.set_credential((), "root", Credential("Other-password"))
    assert not isinstance(failed.value, Refused)  # a proxy may have timed out while the database applied the change


async def test_names_cannot_lead_to_another_path(server, create):
    for name in (".", ".."):
        with pytest.raises(InvalidRequest, match="part of a path"):
            await server.exists(name)


async def test_the_root_user_keeps_working_with_a_new_password(server):
    await server.set_credential((), "root", Credential("second-password"))
    await server.verify()


async def test_errors_for_wrong_root_password_and_unreachable_server(database):
    for url, message in ((database.url, "status 401"), (f"http://{REFUSING_ADDRESS}", REFUSING_ADDRESS)):
        server = Elasticsearch({"url": url, "username": "root", "password": "hunter2"})
        with pytest.raises(DatabaseFailed, match=message) as failed:
            await server.verify()
        assert "hunter2" not in str(failed.value)
        await server.close()


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"url": ""}, "url cannot be empty"),
        ({"url": "db.example:9200"}, "url must have the form"),
        ({"url": "https://a:b@db.example"}, "url must have the form"),
        ({"url": "https://db.example:x"}, "url must have the form"),
        ({"ca_cert": "/nonexistent"}, "ca_cert, ca_path, client_cert or client_key"),
        ({"client_cert": "/dev/null"}, "ca_cert, ca_path, client_cert or client_key"),
    ],
)
def test_invalid_settings_are_rejected(settings, message):
    with pytest.raises(InvalidRequest, match=message):
        Elasticsearch({"url": "https://db.example:9200", "username": "a", "password": "b", **settings})


async def test_a_user_is_deleted_even_if_its_role_cannot_be(database, server, create, monkeypatch):
    await server.create(create, "someone", Credential("First-password"), 0)
    monkeypatch.setattr(database, "is_authorized", lambda name, path: "/role" not in path)
    with pytest.raises(DatabaseFailed, match="unauthorized"):
        await server.drop((), "someone")
    assert "someone" not in database.users


@pytest.mark.parametrize("database", ["Elasticsearch"], indirect=True)
async def test_api_keys_that_outlive_their_user_are_reported(database, server):
    database.api_keys = [{"username": "a&b", "invalidated": False}, {"username": "old", "invalidated": True}]
    server.report_leftover = AsyncMock()
    for name in ("a&b", "old", "none"):
        await server.create([CREATE], name, Credential("password"), 0)
        await server.drop_and_disconnect((), name)
    assert [call.args[1] for call in server.report_leftover.await_args_list] == ["a&b"]
    assert list(database.users) == ["root"]
