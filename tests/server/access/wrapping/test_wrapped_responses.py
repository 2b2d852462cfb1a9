"""What is stored for a wrapped response, and which responses and tokens qualify."""

import json
from types import SimpleNamespace

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied, Unavailable
from caveau.framework import Engine, NoParams, Request, Response, read
from caveau.framework.messages import WrapInfo
from caveau.server.access.requests.request import LogicalRequest, Outcome
from caveau.server.access.wrapping import wrapping
from caveau.server.mounts.layout import token_cubbyhole_prefix
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.harness import enable

UNWRAP, REWRAP, LOOKUP = (f"sys/wrapping/{name}" for name in ("unwrap", "rewrap", "lookup"))


async def wrap(tenant, response, ttl=60.0):
    return (await tenant.store.run(lambda txn: tenant.wrapping.wrap(txn, response, "kv/a", ttl, "first"))).wrap_info


async def unwrap(tenant, token, wrap_ttl=None):
    async def handler(txn):
        logical_request = LogicalRequest("second", "update", UNWRAP, wrap_ttl=wrap_ttl)
        request = SimpleNamespace(id="second", logical_request=logical_request, namespace=tenant.namespace, _root=txn)
        return await tenant.wrapping.unwrap_response(request, (await tenant.wrapping.look_up(txn, token))[1])

    return await tenant.store.run(handler)


@pytest.fixture
async def team(server):
    """The tenant of a child namespace."""
    await server.call("update", "sys/namespaces/team")
    return (await server.tenant.namespaces.select(LogicalRequest("", "read", "x", namespace="team/")))[0]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, False),
        ({"data": {}}, True),
        ({"warnings": ["w"]}, True),
        ({"warnings": ["w"], "status": 200}, True),
        ({"warnings": ["w"], "status": 202}, False),
        ({"warnings": ["w"], "bare": True}, False),
        ({"data": {}, "status": 399}, True),
        ({"data": {}, "status": 400}, False),
        ({"auth": {"a": 1}, "status": 202}, True),
        ({"body": b"x"}, True),
        ({"body": b"", "data": {}}, False),
        ({"stream": iter(())}, True),
        ({"data": {}, "wrap_info": WrapInfo("", "", 1, 0.0, "")}, False),
    ],
)
def test_which_responses_have_content_to_wrap(fields, expected):
    assert wrapping.has_content(Response(**fields)) is expected


@pytest.mark.parametrize(("requested", "ttl"), [(0.5, 1), (60.9, 60), (1e9, 768 * 3600)])
async def test_the_stored_form_of_a_wrapped_response(server, team, requested, ttl):
    info, now = await wrap(team, Response(data={"a": 1}, accessor="inner"), requested), server.clock.time()
    entry = await team.tokens.lookup(team.store, info.token)
    assert info == WrapInfo(info.token, entry.accessor, ttl, now, "kv/a", "inner")
    assert (entry.policies, entry.path, entry.num_uses, entry.namespace) == (
        ("response-wrapping",), "kv/a", 1, team.namespace.id,
    )  # fmt: skip
    assert (entry.creation_time, entry.expire_time, entry.explicit_max_ttl) == (now, now + ttl, ttl)
    response, wrap_metadata = [
        json.loads(await team.store.get(token_cubbyhole_prefix(entry.key) + name)) for name in ("response", "wrapinfo")
    ]
    assert json.loads(response["response"]).items() >= {"request_id": "first", "data": {"a": 1}}.items()
    times = {"creation_time": now, "creation_ttl": max(1, int(requested))}
    assert wrap_metadata == {"creation_path": "kv/a", "wrapped_accessor": "inner", **times}


async def test_a_wrapping_token_lives_no_longer_than_other_tokens(server):
    await server.call("update", "sys/auth/token/tune", {"default_lease_ttl": 10, "max_lease_ttl": 20})
    assert (await wrap(server.tenant, Response(data={}))).ttl == 20


async def test_an_unwrapped_response_has_the_id_of_the_new_request(server):
    info = await wrap(server.tenant, Response(auth={"accessor": "inner"}))
    response = await unwrap(server.tenant, info.token)
    assert (info.wrapped_accessor, response.bare) == ("inner", True)
    assert (response.data["request_id"], response.data["auth"]) == ("second", {"accessor": "inner"})


@pytest.mark.parametrize(
    ("given", "restored"),
    [
        ({"body": b"x", "content_type": "text/plain", "status": 201, "headers": {"A": "b"}}, {}),
        ({"data": {"a": 1}, "bare": True}, {"body": b'{"a":1}\n', "status": 200}),
    ],
)
async def test_a_raw_response_is_restored(server, given, restored):
    info = await wrap(server.tenant, Response(**given))
    assert await unwrap(server.tenant, info.token) == Response(**restored or given)


async def test_a_new_wrapping_token_starts_its_lifetime_now(server, team):
    first = await wrap(team, Response(data={}))
    server.clock.advance(30)
    root, now = server.tenant, server.clock.time()
    rewrapped = (await root.store.run(lambda txn: root.wrapping.rewrap(txn, first.token))).wrap_info
    assert (rewrapped.creation_time, rewrapped.ttl) == (now, 60)
    assert await root.tokens.lookup(root.store, first.token) is None
    server.clock.advance(1)
    again = (await unwrap(team, rewrapped.token, 0.5)).wrap_info
    assert (again.creation_time, again.ttl, again.creation_path) == (now + 1, 1, UNWRAP)
    assert {root.tokens.namespace_of(info.token) for info in (rewrapped, again)} == {team.namespace.id}


@pytest.mark.parametrize("name", ["response", "wrapinfo"])
async def test_a_wrapping_token_without_its_data_is_invalid(server, name):
    tenant = server.tenant
    info = await wrap(tenant, Response(data={}))
    await tenant.store.remove(token_cubbyhole_prefix(tenant.tokens.hash(info.token)) + name)
    with pytest.raises(InvalidRequest, match="wrapping token is not valid"):
        await unwrap(tenant, info.token)


async def test_an_ordinary_token_cannot_pose_as_a_wrapping_token(server):
    token = await server.token(["default"])
    await server.call("update", "cubbyhole/response", {"response": "{}"}, token)
    await server.call(
        "update", "cubbyhole/wrapinfo", {"creation_path": "", "creation_time": 0, "creation_ttl": 1}, token
    )
    with pytest.raises(InvalidRequest, match="wrapping token is not valid"):
        await server.tenant.wrapping.check_token(LogicalRequest("", "update", UNWRAP, token))


async def test_the_token_of_a_request_that_awaits_approval_cannot_be_rewrapped(server):
    tenant = server.tenant
    entry, info = await tenant.store.run(
        lambda txn: tenant.wrapping.issue_token(txn, "control-group", "kv/a", 60, server.clock.time(), "")
    )
    assert await tenant.wrapping.check_token(LogicalRequest("", "update", UNWRAP, info.token)) == entry
    assert await tenant.wrapping.check_token(LogicalRequest("", "update", LOOKUP, info.token)) is None
    with pytest.raises(InvalidRequest):
        await tenant.wrapping.check_token(LogicalRequest("", "update", REWRAP, info.token))


async def test_a_response_of_a_locked_namespace_cannot_be_unwrapped_from_outside(server, team):
    info = await wrap(team, Response(data={}))
    await server.call("update", "sys/namespaces/api-lock/lock/team")
    with pytest.raises(Unavailable):
        await server.tenant.wrapping.check_token(LogicalRequest("", "update", UNWRAP, info.token))


@pytest.mark.parametrize(
    ("path", "data", "invalid", "error", "message"),
    [
        (UNWRAP, {}, True, InvalidRequest, "wrapping token is not valid"),
        (UNWRAP, {"token": "other"}, True, PermissionDenied, "invalid token"),
        ("kv/a", {}, True, PermissionDenied, "invalid token"),
        ("kv/a", {}, False, PermissionDenied, "^permission denied$"),
    ],
)
def test_the_error_for_a_token_that_is_not_accepted(path, data, invalid, error, message):
    with pytest.raises(error, match=message):
        raise wrapping.invalid_token_error(
            LogicalRequest("", "update", path, "own", data, outcome=Outcome(invalid_token=invalid))
        )


async def test_only_a_public_response_has_a_size_limit(server):
    tenant = server.tenant

    async def wrap_public(size):
        response = Response(data={"a": "x" * size})
        return await tenant.store.run(lambda txn: tenant.wrapping.wrap(txn, response, "kv/a", 1, "", public=True))

    _, empty = await tenant.wrapping.look_up(tenant.store, (await wrap_public(0)).wrap_info.token)
    largest = (16 << 10) - len(empty.response)
    await wrap_public(largest)
    with pytest.raises(InvalidRequest, match="too large to wrap without a login"):
        await wrap_public(largest + 1)
    assert (await wrap(tenant, Response(data={"a": "x" * (largest + 1)}))).token


@pytest.mark.parametrize("status", [400, 404])
async def test_an_error_has_no_results_if_wrapping_was_requested(server, status):
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    valid = (await server.call("update", "transit/encrypt/k", {"plaintext": "c2VjcmV0"})).data
    body = {"batch_input": [valid, {"ciphertext": "invalid"}], "partial_failure_response_code": status}
    response = await server.call("update", "transit/decrypt/k", body, wrap_ttl=60)
    assert (response.status, list(response.data)) == (status, ["errors"])


async def test_a_deleted_version_keeps_its_metadata_if_wrapping_was_requested(server):
    await server.call("update", "kv-v2/data/a", {"data": {"a": "b"}})
    await server.call("delete", "kv-v2/data/a")
    response = await server.call("read", "kv-v2/data/a", wrap_ttl=60)
    assert (response.status, "metadata" in response.data) == (404, True)


@pytest.mark.parametrize(("fields", "is_kept"), [
    ({"data": {"errors": ["the pool is empty"]}, "bare": True}, True),
    ({"data": {"error": "the pool is empty"}}, True),
    ({"data": {"error": "the pool is empty", "password": "secret"}}, False),
    ({"body": b"secret"}, False),
])  # fmt: skip
async def test_a_plugins_error_keeps_only_a_message_if_wrapping_was_requested(server, fields, is_kept):
    class Failing(Engine):
        @read("password")
        async def read_password(self, req: Request, p: NoParams) -> Response:
            """Return an error."""
            return Response(status=409, **fields)

    server.core.core_engines["failing"] = Failing
    await enable(server.tenant, MountEntry.new("failing/", "failing"))
    response = await server.call("read", "failing/password", wrap_ttl=60)
    assert (response.status, response.body, "withheld" not in str(response.data)) == (409, None, is_kept)
