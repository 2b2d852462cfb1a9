import asyncio

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework.formats import jsontext
from caveau.server.http.edge.rendering import render

UNWRAP_PATHS = ("sys/wrapping/unwrap", "sys/wrapping/rewrap")


async def new_wrapping_token(server) -> str:
    return (await server.call("read", "sys/mounts", wrap_ttl=60.0)).wrap_info.token


@pytest.mark.parametrize("at", UNWRAP_PATHS)
async def test_a_used_wrapping_token_is_rejected_for_every_caller(server, at):
    token = await new_wrapping_token(server)
    await server.call("update", "sys/wrapping/unwrap", {}, token)
    for data, by in (({}, token), ({"token": token}, token), ({"token": token}, ""), ({"token": token}, None)):
        with pytest.raises(InvalidRequest, match="wrapping token is not valid or does not exist"):
            await server.call("update", at, data, by)


async def test_only_one_of_many_simultaneous_unwraps_succeeds(server):
    token = await new_wrapping_token(server)
    calls = (server.call("update", "sys/wrapping/unwrap", {}, token) for _ in range(8))
    results = await asyncio.gather(*calls, return_exceptions=True)
    errors = [result for result in results if isinstance(result, Exception)]
    assert len(errors) == 7
    assert {(type(error), str(error)) for error in errors} == {
        (InvalidRequest, "wrapping token is not valid or does not exist")
    }


@pytest.mark.parametrize("at", UNWRAP_PATHS)
async def test_a_missing_wrapping_token_is_reported(server, at):
    with pytest.raises(PermissionDenied, match="token is empty"):
        await server.call("update", at, {}, "")


@pytest.mark.parametrize("at", UNWRAP_PATHS)
async def test_an_unauthenticated_caller_cannot_unwrap_or_rewrap(server, at):
    token = await new_wrapping_token(server)
    for by in ("", "hvs.nonsense"):
        with pytest.raises(PermissionDenied):
            await server.call("update", at, {"token": token}, by)
    assert (await server.call("update", "sys/wrapping/unwrap", {"token": token})).data["data"]


@pytest.mark.parametrize("at", [*UNWRAP_PATHS, "sys/wrapping/lookup"])
@pytest.mark.parametrize("token", ["", 5, ["a"]])
async def test_an_invalid_wrapping_token_is_rejected_for_every_caller(server, at, token):
    for by in ("", None):
        with pytest.raises(PermissionDenied, match="token in request body"):
            await server.call("update", at, {"token": token}, by)


async def test_an_unwrapped_response_can_be_wrapped_again(server):
    token = await new_wrapping_token(server)
    by_name = await server.call("update", "sys/wrapping/unwrap", {"token": token}, wrap_ttl=30.0)
    assert by_name.data is None
    assert (by_name.wrap_info.ttl, by_name.wrap_info.creation_path) == (30, "sys/wrapping/unwrap")
    by_itself = await server.call("update", "sys/wrapping/unwrap", {}, by_name.wrap_info.token, wrap_ttl=20.0)
    assert "sys/" in (await server.call("update", "sys/wrapping/unwrap", {}, by_itself.wrap_info.token)).data["data"]
    for spent in (token, by_name.wrap_info.token):
        with pytest.raises(InvalidRequest):
            await server.call("update", "sys/wrapping/unwrap", {"token": spent})


async def test_a_rewrap_response_is_not_wrapped_again(server):
    fresh = await server.call(
        "update", "sys/wrapping/rewrap", {"token": await new_wrapping_token(server)}, wrap_ttl=30.0
    )
    assert (fresh.wrap_info.ttl, fresh.wrap_info.creation_path) == (60, "sys/mounts")
    assert "sys/" in (await server.call("update", "sys/wrapping/unwrap", {}, fresh.wrap_info.token)).data["data"]


async def test_the_old_path_for_unwrapping_still_works(server):
    response = await server.call("read", "cubbyhole/response", token=await new_wrapping_token(server))
    assert list(jsontext.loads(jsontext.dumps(response.data))) == ["response"]
    assert "sys/wrapping/unwrap" in response.warnings[0]
    await server.call("update", "cubbyhole/response", {"a": "b"})
    assert not (await server.call("read", "cubbyhole/response")).warnings


@pytest.fixture
async def pki(server):
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    await server.call("update", "pki/root/generate/internal", {"common_name": "Home CA", "key_type": "ec"})


@pytest.mark.usefixtures("pki")
@pytest.mark.parametrize("path", ["pki/ca/pem", "pki/ca", "identity/oidc/.well-known/openid-configuration"])
async def test_a_response_without_an_envelope_is_wrapped(server, path):
    direct = render(await server.call("read", path), "")
    response = await server.call("read", path, wrap_ttl=60.0)
    assert (response.body, response.data, response.bare) == (None, None, False)
    token = response.wrap_info.token
    token = (await server.call("update", "sys/wrapping/rewrap", {"token": token})).wrap_info.token
    token = (await server.call("update", "sys/wrapping/unwrap", {"token": token}, wrap_ttl=60.0)).wrap_info.token
    unwrapped = render(await server.call("update", "sys/wrapping/unwrap", {}, token), "")
    assert (unwrapped.status, unwrapped.body) == (direct.status, direct.body)
    assert unwrapped.headers.items() >= direct.headers.items()


async def test_wrapped_data_cannot_pose_as_a_raw_response(server):
    data = {"http_raw_body": "eA==", "http_content_type": "text/html", "http_status_code": 200, "http_headers": {}}
    token = (await server.call("update", "sys/wrapping/wrap", data, wrap_ttl=60.0)).wrap_info.token
    response = await server.call("update", "sys/wrapping/unwrap", {}, token)
    assert (response.body, response.data["data"]) == (None, data)


async def test_a_streaming_response_cannot_be_wrapped(server):
    with pytest.raises(InvalidRequest, match="cannot be wrapped"):
        await server.call("read", "sys/events/subscribe/*", {"json": True}, wrap_ttl=60.0)


async def test_the_public_status_is_never_wrapped(server):
    """Clients send the header with every request if VAULT_WRAP_TTL is set."""
    for path in ("sys/health", "sys/seal-status", "sys/leader", "sys/init"):
        assert (await server.call("read", path, wrap_ttl=60.0)).wrap_info is None


async def test_a_caller_without_a_login_cannot_store_large_responses(server):
    large = "sys/internal/specs/openapi"
    wrapping_token = (await server.call("read", "sys/internal/ui/mounts", token="", wrap_ttl=60.0)).wrap_info.token
    stored = await server.keys_stored()
    for token in ("", wrapping_token):
        with pytest.raises(InvalidRequest, match="too large to wrap"):
            await server.call("read", large, token=token, wrap_ttl=60.0)
    assert await server.keys_stored() == stored
    assert (await server.call("read", large, wrap_ttl=60.0)).wrap_info


async def test_large_logins_and_large_responses_to_single_use_tokens_are_wrapped(server):
    policies = [f"{index:0100}" for index in range(200)]
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "pw", "policies": policies})
    assert (await server.call("update", "auth/userpass/login/ann", {"password": "pw"}, "", wrap_ttl=60.0)).wrap_info
    token = await server.token(num_uses=1)
    assert (await server.call("read", "auth/userpass/users/ann", token=token, wrap_ttl=60.0)).wrap_info
