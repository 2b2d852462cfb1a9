"""An engine learns whether a lease was revoked on request or has merely expired, however late it is called."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework import Engine, Lease, NoParams, Request, Response, read, revoke
from caveau.server.access.leases.revocations import RevocationFailed
from caveau.server.mounts import plugins
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import eventually


class Codes(Engine):
    causes: list[bool]
    is_down = False

    @read("code", writes=True, external=True)
    async def issue(self, req: Request, p: NoParams) -> Response:
        """Issue a code."""
        return Response(data={"code": 1}, lease=Lease("code", 7200))

    @revoke("code", external=True)
    async def end(self, req: Request, lease: Lease) -> None:
        if Codes.is_down:
            raise InvalidRequest("the service is down")
        Codes.causes.append(lease.is_revoked)


@pytest.fixture
async def server(monkeypatch):
    monkeypatch.setattr(Codes, "causes", [], raising=False)
    with monkeypatch.context() as patch:
        server = await Server().start()
        load = plugins.load
        patch.setattr(plugins, "load", lambda kind, name: Codes if name == "totp" else load(kind, name))
        await server.call("update", "sys/mounts/codes", {"type": "totp"})
        await server.policy("codes", 'path "*" { capabilities = ["read", "update"] }')
        yield server
        await server.core.stop()


async def settle(server, seconds=0):
    server.clock.advance(seconds)
    while await server.reap():
        pass


async def restart(server):
    await server.seal()
    await server.unseal()


@pytest.mark.parametrize("is_down", [False, True])
@pytest.mark.parametrize(
    ("path", "sync"),
    [
        ("sys/leases/revoke/{lease}", True),
        ("sys/leases/revoke/{lease}", False),
        ("sys/leases/revoke-prefix/codes", True),
        ("sys/leases/revoke-prefix/codes", False),
        ("auth/token/revoke", False),
    ],
)
async def test_a_revocation_keeps_its_cause_through_retries_and_restarts(server, monkeypatch, path, sync, is_down):
    parent = await server.token(["codes"], ttl="1h")
    lease = (await server.call("read", "codes/code", token=await server.token(by=parent))).lease_id
    monkeypatch.setattr(Codes, "is_down", is_down)
    request = server.call("update", path.format(lease=lease), {"sync": sync, "token": parent})
    if is_down and sync:
        with pytest.raises(RevocationFailed):
            await request
    else:
        await request
    await settle(server)
    await restart(server)
    monkeypatch.setattr(Codes, "is_down", False)
    await settle(server, 600)
    assert Codes.causes == [True]
    assert not [key for key in await server.keys_stored() if "revoked-token" in key]


@pytest.mark.parametrize("is_down", [False, True])
@pytest.mark.parametrize("token_ttl", ["1h", "24h"])
async def test_an_expiry_is_no_revocation(server, monkeypatch, token_ttl, is_down):
    await server.call("read", "codes/code", token=await server.token(["codes"], ttl=token_ttl))
    monkeypatch.setattr(Codes, "is_down", is_down)
    for _ in range(2):
        await settle(server, 3610)
    monkeypatch.setattr(Codes, "is_down", False)
    await settle(server, 600)
    assert Codes.causes == [False]


@pytest.mark.parametrize("is_revoked", [False, True])
async def test_a_large_tree_of_tokens_shares_the_cause_of_its_root(server, is_revoked):
    parent = await server.token(["codes"], ttl="1h")
    for _ in range(70):
        await server.call("read", "codes/code", token=await server.token(by=parent, ttl="24h"))
    if is_revoked:
        await server.call("update", "auth/token/revoke", {"token": parent})
    await settle(server, 3610)
    await restart(server)
    await eventually(lambda: has_ended(server))
    assert Codes.causes == [is_revoked] * 70


async def has_ended(server):
    await settle(server)
    return len(Codes.causes) == 70
