"""The check that decides whether a large body is read, and the response to a request whose body was not."""

import pytest
from caveau.common.errors import PermissionDenied, Unavailable, UnsupportedPath
from caveau.server.access.requests.request import LogicalRequest


async def sender(server, path, token):
    return await server.core.pipeline.check_sender(LogicalRequest("check", "update", path, token=token))


async def test_a_body_is_not_read_for_an_unknown_path_or_an_invalid_token(server):
    with pytest.raises(UnsupportedPath):
        await sender(server, "nowhere/a", server.root)
    for token in ("", "wrong"):
        with pytest.raises(PermissionDenied):
            await sender(server, "kv-v1/a", token)


async def test_only_a_token_that_not_everyone_can_get_identifies_a_sender(server):
    wrapping = (await server.call("update", "sys/wrapping/wrap", {"a": "b"}, wrap_ttl=60)).wrap_info.token
    assert await sender(server, "sys/wrapping/lookup", server.root) == ""
    assert await sender(server, "sys/wrapping/unwrap", wrapping) == ""
    assert await sender(server, "kv-v1/a", server.root) == server.tenant.tokens.hash(server.root)


async def test_a_standby_leaves_the_denial_of_a_token_with_limited_uses_to_the_active_node(server, monkeypatch):
    token = await server.token(["default"], num_uses=3)
    with pytest.raises(PermissionDenied):
        await sender(server, "kv-v1/a", token)
    monkeypatch.setattr(server.core.namespaces, "active", False)
    assert await sender(server, "kv-v1/a", token) == server.tenant.tokens.hash(token)


async def test_a_request_whose_body_was_not_read_is_denied_and_counts_as_a_use(server):
    limited = await server.token(["default"], num_uses=3)
    for token in (limited, "wrong"):
        with pytest.raises(PermissionDenied):
            await server.call("update", "kv-v1/a", token=token, refused=True)
    assert (await server.lookup(limited))["num_uses"] == 2


@pytest.mark.parametrize("path", ["kv-v1/a", "sys/wrapping/lookup"])
async def test_a_request_never_runs_without_its_body_even_if_it_is_allowed_by_now(server, path):
    token = (await server.call("update", "sys/wrapping/wrap", {"a": "b"}, wrap_ttl=60)).wrap_info.token
    with pytest.raises(Unavailable, match="try again"):
        await server.call("update", path, {"token": token}, refused=True)
