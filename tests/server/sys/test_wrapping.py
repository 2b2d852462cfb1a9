"""Response wrapping: anyone who holds the wrapping token can unwrap it once, until it expires."""

import asyncio
from typing import Any

import orjson
import pytest
from caveau.common.errors import CaveauError, InvalidRequest, PermissionDenied
from caveau.tests.server.harness import Server, SlowStore

SECRET = {"user": "u", "password": "p"}


async def wrapped(server: Server, ttl: float = 60, **data: Any):
    response = await server.call("update", "sys/wrapping/wrap", data or SECRET, wrap_ttl=ttl)
    return response.wrap_info


async def unwrap(server: Server, token: str) -> dict[str, Any]:
    """Unwrap as a recipient who has only the wrapping token."""
    return (await server.call("update", "sys/wrapping/unwrap", token=token)).data


async def test_a_response_is_unwrapped_once(server):
    info = await wrapped(server)
    assert info.token.startswith("hvs.")
    assert (info.ttl, info.creation_path) == (60, "sys/wrapping/wrap")
    response = await unwrap(server, info.token)
    assert response["data"] == SECRET
    assert response["request_id"] != info.token
    with pytest.raises(CaveauError):
        await unwrap(server, info.token)
    with pytest.raises(InvalidRequest):
        await server.call("update", "sys/wrapping/unwrap", {"token": info.token})


async def test_another_token_can_unwrap(server):
    info = await wrapped(server)
    holder = await server.token(["default"])
    response = await server.call("update", "sys/wrapping/unwrap", {"token": info.token}, holder)
    assert response.data["data"] == SECRET
    with pytest.raises(InvalidRequest, match="wrapping token is not valid or does not exist"):
        await server.call("update", "sys/wrapping/unwrap", {"token": info.token}, holder)


async def test_only_one_of_many_simultaneous_unwraps_succeeds():
    server = await Server(SlowStore()).start()
    info = await wrapped(server)
    done = await asyncio.gather(*(unwrap(server, info.token) for _ in range(8)), return_exceptions=True)
    assert sum(isinstance(result, dict) for result in done) == 1
    await server.core.stop()


async def test_unwrapping_leaves_nothing_in_storage(server):
    before = set(await server.keys_stored("namespaces/"))
    info = await wrapped(server)
    assert info.token.encode() not in b"".join((await server.plain()).values())
    await unwrap(server, info.token)
    assert set(await server.keys_stored("namespaces/")) == before


async def test_any_response_can_be_wrapped_and_reports_its_creation_path(server):
    await server.call("update", "kv-v2/data/a", {"data": SECRET})
    info = (await server.call("read", "kv-v2/data/a", wrap_ttl=60.0)).wrap_info
    assert info.creation_path == "kv-v2/data/a"
    response = await unwrap(server, info.token)
    assert response["data"]["data"] == SECRET
    wrap_info = (await server.call("update", "auth/token/create", {"policies": ["default"]}, wrap_ttl=60.0)).wrap_info
    token = (await unwrap(server, wrap_info.token))["auth"]
    assert wrap_info.wrapped_accessor == token["accessor"]
    assert await server.alive(token["client_token"])


async def test_responses_without_content_or_envelope_are_not_wrapped(server):
    assert (await server.call("update", "kv-v1/a", {"x": 1}, wrap_ttl=60.0)).wrap_info is None
    assert (await server.call("read", "sys/health", wrap_ttl=60.0)).wrap_info is None


async def test_a_lookup_does_not_consume_the_token(server):
    info = await wrapped(server, 90)
    for token in ("", server.root):
        for _ in range(2):
            details = (await server.call("update", "sys/wrapping/lookup", {"token": info.token}, token)).data
            assert details["creation_path"] == "sys/wrapping/wrap"
            assert details["creation_ttl"] == 90
            assert details["creation_time"].endswith("Z")
    assert (await unwrap(server, info.token))["data"] == SECRET
    with pytest.raises(InvalidRequest):
        await server.call("update", "sys/wrapping/lookup", {"token": info.token})


async def test_a_wrapping_token_expires(server):
    info = await wrapped(server, 60)
    server.clock.advance(61)
    for data, token in (({}, info.token), ({"token": info.token}, None)):
        with pytest.raises(CaveauError):
            await server.call("update", "sys/wrapping/unwrap", data, token)
    before = len(await server.keys_stored("namespaces/"))
    await server.reap()
    assert len(await server.keys_stored("namespaces/")) < before


async def test_rewrapping_returns_a_new_token_with_a_fresh_ttl(server):
    info = await wrapped(server, 60)
    server.clock.advance(50)
    fresh = (await server.call("update", "sys/wrapping/rewrap", {"token": info.token})).wrap_info
    assert fresh.token != info.token
    assert (fresh.ttl, fresh.creation_path) == (60, "sys/wrapping/wrap")
    with pytest.raises(CaveauError):
        await unwrap(server, info.token)
    server.clock.advance(50)
    assert (await unwrap(server, fresh.token))["data"] == SECRET


@pytest.mark.parametrize(
    ("op", "path"),
    [
        ("read", "auth/token/lookup-self"),
        ("read", "kv-v1/a"),
        ("update", "auth/token/create"),
        ("update", "sys/capabilities-self"),
        ("update", "sys/wrapping/wrap"),
    ],
)
async def test_a_wrapping_token_does_nothing_else_and_is_spent_by_trying(server, op, path):
    info = await wrapped(server)
    with pytest.raises(PermissionDenied):
        await server.call(op, path, {"paths": ["a"]}, info.token)
    with pytest.raises(CaveauError):
        await unwrap(server, info.token)


async def test_ordinary_tokens_are_not_valid_wrapping_tokens(server):
    plain = await server.token(["default"])
    for path in ("sys/wrapping/unwrap", "sys/wrapping/rewrap", "sys/wrapping/lookup"):
        for token in (plain, "none", server.root):
            with pytest.raises(InvalidRequest, match="wrapping token is not valid or does not exist"):
                await server.call("update", path, {"token": token})
    with pytest.raises(InvalidRequest):
        await server.call("update", "sys/wrapping/unwrap", token=plain)
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/wrapping/unwrap", token="")
    assert await server.alive(plain)


async def test_sys_wrapping_wrap_requires_a_wrap_ttl(server):
    with pytest.raises(InvalidRequest, match="requires response wrapping"):
        await server.call("update", "sys/wrapping/wrap", SECRET)


async def test_the_lifetime_is_capped(server):
    maximum = 768 * 3600
    assert (await wrapped(server, maximum * 10)).ttl == maximum
    await server.call("update", "sys/auth/token/tune", {"max_lease_ttl": "1h"})
    assert (await wrapped(server, 7200)).ttl == 3600


async def test_policies_bound_the_lifetime(server):
    await server.call("update", "kv-v1/a", {"x": "1"})
    await server.policy(
        "p", 'path "kv-v1/a" { capabilities = ["read"] min_wrapping_ttl = "1m" max_wrapping_ttl = "1h" }'
    )
    token = await server.token(["p"])
    assert (await server.call("read", "kv-v1/a", token=token, wrap_ttl=120.0)).wrap_info.ttl == 120
    for ttl in (None, 0.0, 30.0, 7200.0):
        with pytest.raises(PermissionDenied):
            await server.call("read", "kv-v1/a", token=token, wrap_ttl=ttl)


async def test_exact_numbers_and_any_text_survive(server):
    odd = {"n": 12345678901234567890123, "f": 0.1, "t": "\u0000é\U0001f600", "deep": {"a": [None, True]}}
    info = await wrapped(server, **odd)
    response = await unwrap(server, info.token)
    assert response["data"] == odd
    assert orjson.dumps(response["warnings"]) == b"null"
