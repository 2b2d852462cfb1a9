"""A secrets engine that an external plugin provides, in a complete server. The tests of ``sys/plugins/catalog`` have
Vault's responses to the same requests."""

import asyncio
import json
from contextlib import suppress

import orjson
import pytest
import pytest_asyncio
from caveau.common.errors import CaveauError, NotFound
from caveau.plugins.engine import engine_factory
from caveau.plugins.process import ProcessPool
from caveau.plugins.proto.host import StorageGetReply
from caveau.plugins.storage import PluginStorage
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server, enable

# The plugin takes half a second to start, so the tests share it.
pytestmark = [pytest.mark.peer, pytest.mark.asyncio(loop_scope="module")]


@pytest.fixture(scope="module")
def spec():
    return rooms()  # not in the async fixture, because it reads files


@pytest_asyncio.fixture(loop_scope="module", scope="module")
async def server(spec):
    server = await Server().start()
    server.core.core_engines["rooms"] = engine_factory(spec, ProcessPool())
    await enable(server.tenant, MountEntry.new("rooms/", "rooms"))
    yield server
    await server.seal()


async def error_of(server, op, path, data=None, **options):
    with pytest.raises(CaveauError) as raised:
        await server.call(op, path, data, **options)
    return raised.value.status, str(raised.value)


async def test_requests_reach_the_plugin(server):
    with suppress(NotFound):  # Other tests may have left rooms.
        for name in (await server.call("list", "rooms/room")).data["keys"]:
            await server.call("delete", f"rooms/room/{name}")
    written = await server.call("update", "rooms/room/a", {"floor": 200, "tags": "x,y"})
    assert written.warnings == ["this is a high house"]
    assert (await server.call("read", "rooms/room/a")).data == {"floor": 200, "tags": ["x", "y"]}
    assert (await server.call("list", "rooms/room")).data == {"keys": ["a"]}
    await server.call("delete", "rooms/room/a")
    assert await error_of(server, "read", "rooms/room/a") == (404, "")
    assert await error_of(server, "list", "rooms/room") == (404, "")


async def test_large_requests_and_responses_do_not_block_the_event_loop(server, step_limit):
    tags = [f"tag {number} of a room that has many" for number in range(50_000)]
    async with step_limit(calls=50_000):
        await server.call("update", "rooms/room/hall", {"floor": 1, "tags": tags}, large=True)
        response = await server.call("read", "rooms/room/hall")
    assert response.data["tags"] == tags
    await server.call("delete", "rooms/room/hall")


@pytest.mark.parametrize(
    ("how", "status", "message"),
    [
        ("error-response", 400, "this is the caller's fault"),
        ("invalid", 400, "this is the caller's fault"),
        ("denied", 403, "1 error occurred:\n\t* permission denied\n\n"),
        ("path", 404, "1 error occurred:\n\t* unsupported path\n\n"),
        ("operation", 405, "1 error occurred:\n\t* unsupported operation\n\n"),
        ("coded", 418, "1 error occurred:\n\t* no coffee\n\n"),
        ("other", 500, "1 error occurred:\n\t* something broke\n\n"),
        ("large", 500, "the plugin rooms has failed: a message is larger than 32 MiB"),
    ],
)
async def test_errors_match_those_of_vault(server, how, status, message):
    assert await error_of(server, "read", f"rooms/fail/{how}") == (status, message)


async def test_policies_distinguish_create_from_update(server):
    await server.policy("builder", 'path "rooms/room/*" { capabilities = ["create"] }')
    builder = await server.token(["builder"])
    await server.call("update", "rooms/room/new", {"floor": 1}, builder)
    assert (await error_of(server, "update", "rooms/room/new", {"floor": 2}, token=builder))[0] == 403
    assert (await error_of(server, "read", "rooms/room/new", token=builder))[0] == 403


async def test_nothing_is_written_if_the_existence_check_fails(server, monkeypatch):
    real = PluginStorage._get

    async def get(storage, request):
        return StorageGetReply(err="it is away") if request.key == "room/attic" else await real(storage, request)

    with monkeypatch.context() as context:
        context.setattr(PluginStorage, "_get", get)
        await enable(server.tenant, MountEntry.new("odd/", "rooms"))
    status, message = await error_of(server, "update", "odd/room/attic", {"floor": 3})
    assert (status, message) == (500, "1 error occurred:\n\t* it is away\n\n")
    assert await error_of(server, "list", "odd/room") == (404, "")
    await server.call("delete", "sys/mounts/odd")


async def test_the_plugin_declares_which_paths_need_sudo_or_no_token(server):
    await server.policy("all", 'path "rooms/*" { capabilities = ["read"] }')
    assert (await error_of(server, "read", "rooms/master", token=await server.token(["all"])))[0] == 403
    assert (await server.call("read", "rooms/master")).data == {"key": "master"}
    assert (await server.call("read", "rooms/open/door", token="")).data == {"open": True}
    assert (await error_of(server, "read", "rooms/room/a", token=""))[0] == 403


async def test_mounts_of_a_program_have_separate_storage(server):
    await enable(server.tenant, MountEntry.new("more/", "rooms"))
    await server.call("update", "rooms/room/attic", {"floor": 3})
    same_process = [(await server.call("read", f"{mount}/request")).data["process"] for mount in ("rooms", "more")]
    assert len(set(same_process)) == 1
    assert await error_of(server, "read", "more/room/attic") == (404, "")
    await server.call("delete", "sys/mounts/more")
    assert (await server.call("read", "rooms/room/attic")).data["floor"] == 3


async def test_a_plugin_can_return_a_raw_body(server):
    plan = await server.call("read", "rooms/plan", token="")
    assert (plan.body, plan.content_type, plan.status) == (b"a house\n", "text/plain", 200)


async def test_secrets_are_renewed_and_revoked_by_the_plugin(server):
    issued = await server.call("read", "rooms/key/attic")
    assert (issued.lease_duration, issued.renewable) == (3600, True)
    stored = await server.plain()
    assert any(issued.data["key"] in key for key in stored)
    renewed = await server.call("update", "sys/leases/renew", {"lease_id": issued.lease_id, "increment": 100_000})
    assert renewed.lease_duration == 10800  # the longest that the plugin allows
    await server.call("update", "sys/leases/revoke", {"lease_id": issued.lease_id, "sync": True})
    assert not any(issued.data["key"] in key for key in await server.plain())


async def test_a_renewal_returns_the_data_and_warnings_of_the_plugin_but_not_the_original_secret(server):
    issued = await server.call("read", "rooms/key/cellar")
    renewed = await server.call("update", "sys/leases/renew", {"lease_id": issued.lease_id, "increment": 60})
    assert (renewed.data, renewed.warnings) == ({"increment": 60}, ["the key was renewed"])
    await server.call("update", "sys/leases/revoke", {"lease_id": issued.lease_id, "sync": True})


async def test_a_raw_response_sets_its_headers_although_the_mount_allows_none(server):
    response = await server.call("read", "rooms/open/challenge")
    headers = [response.headers[name] for name in ("WWW-Authenticate", "Cache-Control", "Pragma")]
    assert (response.status, headers) == (401, ["Basic", "max-age=60", "no-cache"])


async def test_a_redirect_has_a_location_only_for_a_client_without_a_token(server):
    response = await server.call("read", "rooms/open/moved", token="")
    assert (response.status, response.headers["Location"]) == (307, "https://app.example/next")
    response = await server.call("read", "rooms/open/moved")
    assert (response.status, "Location" in response.headers) == (307, False)
    assert b"https://app.example/next" in response.body


async def test_a_token_without_an_entity_is_not_an_error(server):
    assert (await server.call("read", "rooms/caller")).data == {"has_entity": False, "groups": 0}


async def test_the_system_view_matches_that_of_vault(server):
    entity = (await server.call("update", "identity/entity", {"name": "jane"})).data["id"]
    await server.call("update", "identity/group", {"name": "tenants", "member_entity_ids": [entity]})
    await server.call("update", "sys/policies/password/rooms", {"policy": 'length=9\nrule "charset" {charset="a"}'})
    system_view = (await server.call("read", "rooms/server")).data
    assert system_view["cluster"] == server.core.current.cluster["cluster_id"]
    wrapped = system_view.pop("wrapped")
    assert (await server.call("update", "sys/wrapping/unwrap", {"token": wrapped})).data["data"] == {"inside": "yes"}
    assert {**system_view, "cluster": "", "identity_token": ""} == {
        "caching_disabled": False, "cluster": "", "default_lease_ttl": 2764800, "identity_token": "", "local": False,
        "max_lease_ttl": 2764800, "mlock": False, "password": "aaaaaaaaa", "replication_state": 12288,
        "tainted": False, "version": "2.0.1", "without_rotation": True,
    }  # fmt: skip


async def test_a_plugin_has_no_secret_of_the_server_in_its_environment(server, monkeypatch):
    request = (await server.call("read", "rooms/request")).data
    assert request["path"] == "request"
    assert request["arguments"] == ["secret"]
    assert server.root not in str(request)
    assert len(request["token"]) == 40
    names = {entry.partition("=")[0] for entry in request["environment"]}
    assert names <= {
        "PATH", "HOME", "USER", "LANG", "LC_ALL", "LC_CTYPE", "TZ", "TMPDIR", "SSL_CERT_FILE", "SSL_CERT_DIR",
        "NO_PROXY", "no_proxy", "VAULT_BACKEND_PLUGIN", "VAULT_VERSION", "VAULT_PLUGIN_AUTOMTLS_ENABLED",
        "VAULT_PLUGIN_METADATA_MODE", "PLUGIN_PROTOCOL_VERSIONS", "PLUGIN_CLIENT_CERT", "PLUGIN_UNIX_SOCKET_DIR",
    }  # fmt: skip


async def test_a_plugin_can_have_its_response_wrapped(server):
    response = await server.call("read", "rooms/parcel")
    assert (response.data, response.wrap_info.ttl) == (None, 60)
    unwrapped = await server.call("update", "sys/wrapping/unwrap", {"token": response.wrap_info.token})
    assert unwrapped.data["data"] == {"inside": "yes"}
    sooner = await server.call("read", "rooms/parcel", wrap_ttl=20)
    assert sooner.wrap_info.ttl == 20


class Subscriber:
    def __init__(self):
        self.events = []

    async def offer(self, event):
        self.events.append(event)


async def test_subscribers_get_the_events_of_a_plugin(server):
    events, subscriber = server.core.namespaces.events, Subscriber()
    events.subscriptions.add(subscriber)
    await server.call("update", "rooms/ring/attic")
    await events.wait_until_distributed()
    events.subscriptions.discard(subscriber)
    (event,) = subscriber.events
    assert (event.type, event.path) == ("rooms/ring", "rooms/room/attic")
    assert orjson.loads(event.text)["data"]["event"]["metadata"]["bell"] == "attic"


async def test_help_comes_from_the_plugin(server):
    help_ = (await server.call("help", "rooms/room/attic")).data
    assert "Manage the rooms." in help_["help"]
    assert list(help_["openapi"]["paths"]) == ["/room/{name}"]
    assert "Hands out keys for rooms." in (await server.call("help", "rooms/")).data["help"]


async def test_the_openapi_document_has_the_paths_of_the_plugin(server):
    document = json.loads(orjson.dumps((await server.call("read", "sys/internal/specs/openapi")).data))
    operation = document["paths"]["/rooms/room/{name}"]["post"]
    assert (operation["summary"], operation["operationId"]) == ("Change a room.", "rooms-write-room-name")
    reference = operation["requestBody"]["content"]["application/json"]["schema"]["$ref"]
    assert "floor" in document["components"]["schemas"][reference.rpartition("/")[2]]["properties"]


async def test_the_next_request_restarts_a_plugin_that_has_exited(server):
    before = (await server.call("read", "rooms/request")).data["process"]
    status, message = await error_of(server, "read", "rooms/fail/exit")
    assert (status, "exited before it responded" in message) == (503, True)
    assert (await server.call("read", "rooms/request")).data["process"] != before
    responses = await asyncio.gather(*(server.call("read", "rooms/counts") for _ in range(20)))
    assert {response.data["starts"] for response in responses} == {2}
