"""Counting the uses of a token that has a use limit."""

from types import SimpleNamespace

import pytest
from caveau.common.errors import PermissionDenied, Unavailable
from caveau.server.access.requests.request import LogicalRequest, Outcome
from caveau.server.pipeline.token_uses import TokenUses
from caveau.tests.server import leasing
from caveau.tests.support.waiting import eventually


async def limited_request(server, num_uses):
    response = await server.call("update", "auth/token/create", {"policies": ["default"], "num_uses": num_uses})
    return LogicalRequest("", "read", "x", response.auth["client_token"], outcome=Outcome(audit=SimpleNamespace()))


async def stored_token(server, request):
    tokens = server.tenant.tokens
    return await tokens.by_key(server.tenant.store, tokens.hash(request.token))


async def test_a_used_up_token_is_revoked_when_its_last_request_finishes(server):
    uses, request = TokenUses(), await limited_request(server, 2)
    async with uses.count(server.tenant, request) as token:
        assert (token.num_uses, request.outcome.wrote) == (1, True)
        async with uses.count(server.tenant, request):
            pass
        with pytest.raises(PermissionDenied):
            async with uses.count(server.tenant, request):
                pytest.fail("the token has no use left")
        assert await stored_token(server, request) is not None
    assert await stored_token(server, request) is None


async def test_a_request_succeeds_if_its_used_up_token_cannot_be_revoked_yet(server, monkeypatch):
    async def unavailable(view, key):
        raise Unavailable

    request = await limited_request(server, 1)
    monkeypatch.setattr(server.tenant.tokens, "revoke_if_used_up", unavailable)
    async with TokenUses().count(server.tenant, request):
        pass
    assert await server.tenant.tokens.lookup(server.tenant.store, request.token) is None


@pytest.mark.parametrize(("num_uses", "remaining"), [(0, 0), (3, 2)])
async def test_a_request_that_reaches_no_engine_is_counted_and_audited(server, num_uses, remaining):
    request = await limited_request(server, num_uses)
    token = await TokenUses().authenticate_and_count(server.tenant, request)
    assert (token.num_uses, request.outcome.audit.token) == (num_uses, token)
    assert (await stored_token(server, request)).num_uses == remaining
    assert request.outcome.wrote is bool(num_uses)


@pytest.mark.parametrize("token", ["", "unknown"])
async def test_a_missing_token_is_not_reported_as_invalid(server, token):
    request = LogicalRequest("", "read", "x", token)
    assert await TokenUses().authenticate_and_count(server.tenant, request) is None
    assert request.outcome.invalid_token is bool(token)


async def test_the_leases_of_a_token_are_revoked_if_its_last_use_is_interrupted(server, monkeypatch):
    async def unavailable(view, key):
        raise Unavailable

    await leasing.mount(server)
    await server.policy("db", 'path "db/*" { capabilities = ["read"] }')
    token = await server.token(["db"], num_uses=2)
    lease = await leasing.issue_lease(server, token=token)
    monkeypatch.setattr(server.tenant.tokens, "revoke_if_used_up", unavailable)
    await server.call("read", "auth/token/lookup-self", token=token)
    await server.seal()
    await server.unseal()
    assert await leasing.alive(server, lease)
    server.clock.advance(11)

    async def is_revoked():  # The background task may be in the middle of it.
        await server.reap()
        return not await leasing.alive(server, lease)

    await eventually(is_revoked)


async def test_a_long_last_request_keeps_its_token_and_leaves_nothing(server):
    before, request = await server.keys_stored("namespaces/root/sys/expire/"), await limited_request(server, 1)
    async with TokenUses().count(server.tenant, request):
        server.clock.advance(11)
        await server.reap()
        assert await stored_token(server, request) is not None
    assert await server.keys_stored("namespaces/root/sys/expire/") == before
