"""Tests for leased Nomad ACL tokens."""

import asyncio
import re
from urllib.error import HTTPError
from uuid import uuid4

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound
from caveau.tests.engines.acl_tokens.conftest import start_harness
from caveau.tests.support.acl_servers import ApiError
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.problems import abandoned_leases


@pytest.fixture
async def configured(nomad):
    """The engine with the role ``web``, after it has bootstrapped Nomad."""
    await nomad("update", "config/access", address=f"http://{nomad.peer.address}")
    nomad.peer.token = next(iter(nomad.peer.stored.values()))["SecretID"]
    await nomad("update", "role/web", policies="readonly")
    return nomad


async def test_token_is_revoked_when_its_lease_expires(any_nomad):
    async with start_harness(any_nomad) as nomad:
        await nomad("update", "config/access", address=f"http://{any_nomad.address}", token=any_nomad.token)
        await nomad("update", "role/web", policies="readonly")
        await nomad("update", "config/lease", ttl="30m", max_ttl=3600)
        response = await nomad.call("read", "creds/web")
        assert response.lease_duration == 1800
        assert await nomad.accepts(response.data["secret_id"])
        token = (await nomad.tokens())[response.data["accessor_id"]]
        assert token["Name"].startswith("vault-web-root-")
        assert (token["Policies"], token["Global"]) == (["readonly"], False)
        nomad.server.clock.advance(1801)
        await nomad.server.reap()
        assert not await nomad.accepts(response.data["secret_id"])


async def test_a_wrong_token_can_be_replaced(any_nomad):
    """Nomad returns different errors for unknown tokens and for malformed ones."""
    async with start_harness(any_nomad) as nomad:
        for wrong in ("x", str(uuid4())):
            await nomad("update", "config/access", address=any_nomad.address, token=wrong)
            with pytest.raises(InvalidRequest, match="bootstrap already done"):
                await nomad("update", "config/access", token="")
        await nomad("update", "config/access", token=any_nomad.token)
        await nomad("update", "config/access", token="")  # as Terraform does; the valid token is kept


@pytest.mark.long
def test_fake_nomad_matches_the_real_one(real_server, nomad_server):
    real = real_server("Nomad")
    nomad_server.bootstrap()
    token = {"Name": "one", "Type": "client", "Policies": ["reader"], "Global": False}
    secrets = {}

    def send(server, method, path, body=None, secret=""):
        """Send a request, and return the status with either the error or the token's fields."""
        try:
            result = server.request(method, path, body, secret)
        except HTTPError as error:
            return error.code, re.sub(r"index: \d+|[\w-]{36}", "", error.read().decode())
        if method == "PUT":
            secrets[server] = result["AccessorID"], result["SecretID"]
        return 200, {name: result[name] for name in token if name in result} if isinstance(result, dict) else None

    for request in (
        ("PUT", "acl/bootstrap", {}),
        ("PUT", "acl/token", token | {"Name": "o" * 257}),
        ("PUT", "acl/token", token | {"Policies": []}),
        ("PUT", "acl/token", token | {"Type": "management"}),
        ("PUT", "acl/token", token | {"AccessorID": str(uuid4())}),
        ("GET", "acl/token/self", None, "x"),
        ("GET", "acl/token/self", None, str(uuid4())),
        ("GET", "acl/tokens", None, str(uuid4())),
        ("PUT", "acl/token", token),
    ):
        assert send(nomad_server, *request) == send(real, *request), request
    for method, path, by_client in (
        ("GET", "acl/token/self", True),
        ("GET", "acl/tokens", True),
        ("GET", "acl/tokens", False),
        ("DELETE", "acl/token/{}", False),
        ("DELETE", "acl/token/{}", False),
        ("GET", "acl/token/self", True),
    ):
        fake_result, real_result = (
            send(server, method, path.format(secrets[server][0]), None, secrets[server][1] if by_client else "")
            for server in (nomad_server, real)
        )
        assert fake_result == real_result, (method, path)


async def test_renewal_uses_the_current_lease_config(configured):
    response = await configured.call("read", "creds/web")
    await configured("update", "config/lease", ttl="20m")
    renew = {"lease_id": response.lease_id}
    assert (await configured.server.call("update", "sys/leases/renew", renew)).lease_duration == 1200
    assert await configured("read", "config/lease") == {"ttl": 1200, "max_ttl": 0}
    await configured("delete", "config/lease")
    with pytest.raises(NotFound):
        await configured("read", "config/lease")
    await configured("delete", "role/web")
    with pytest.raises(InvalidRequest, match="'web' no longer exists"):
        await configured.server.call("update", "sys/leases/renew", renew)


async def test_a_token_that_was_deleted_in_nomad_can_be_revoked(configured):
    response = await configured.call("read", "creds/web")
    del configured.peer.stored[response.data["accessor_id"]]
    await configured.revoke(response)


async def test_token_is_deleted_if_the_response_is_lost(configured):
    """Nomad chooses the accessor, so the token has to be found by its name."""

    def lose():
        raise ApiError(500, "rpc error: EOF")

    configured.peer.interrupt = lose
    with pytest.raises(CaveauError, match="EOF"):
        await configured("read", "creds/web")
    assert len(configured.peer.stored) == 2
    await configured.settled()
    assert len(configured.peer.stored) == 1


async def test_long_names_are_shortened(configured):
    """Nomad rejects names longer than 256 bytes, and old versions reject names longer than 64."""
    name = "r" * 300
    await configured("update", f"role/{name}", type="management")
    for length in (256, 64):
        await configured("update", "config/access", max_token_name_length=length % 256)
        first, second = [await configured("read", f"creds/{name}") for _ in range(2)]
        names = {configured.peer.stored[creds["accessor_id"]]["Name"] for creds in (first, second)}
        assert [len(token_name) for token_name in names] == [length, length]


async def test_roles(configured):
    await configured("update", "role/web", {"global": True})
    assert await configured("read", "role/web") == {"policies": ("readonly",), "global": True, "type": "client"}
    await configured("update", "role/web", type="management")
    assert await configured("read", "role/web") == {"policies": (), "global": True, "type": "management"}
    assert await configured("list", "role") == {"keys": ["web"]}
    for wrong, problem in (
        ({}, "policies cannot be empty"),
        ({"type": "management", "policies": "x"}, "policies should be empty"),
        ({"type": "root"}, 'must be "client" or "management"'),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await configured("update", "role/bad", wrong)
    await configured("delete", "role/web")
    with pytest.raises(NotFound):
        await configured("read", "role/web")
    with pytest.raises(InvalidRequest, match='role "web" not found'):
        await configured("read", "creds/web")


async def test_terraform_requests(nomad):
    """The provider omits unset fields, and reads everything back to compare it."""
    await asyncio.to_thread(nomad.peer.bootstrap)
    access = {"address": f"http://{nomad.peer.address}", "token": nomad.peer.token}
    for extra in ({}, {"max_token_name_length": 64}):
        await nomad("update", "config/access", access | extra)
        await nomad("update", "config/lease", {})
        config = await nomad("read", "config/access")
        assert config["max_token_name_length"] == extra.get("max_token_name_length", 0)
        assert await nomad("read", "config/lease") == {"ttl": 0, "max_ttl": 0}
    await nomad("update", "role/tf", {"type": "client", "policies": ["readonly"], "global": False})
    assert await nomad("read", "role/tf") == {"policies": ("readonly",), "global": False, "type": "client"}
    await nomad.server.call("delete", "sys/mounts/nomad")


async def test_settings_that_cannot_work_yet_are_stored_with_a_warning(configured):
    """As in Vault, the missing settings may be written later."""
    for settings, warning in (
        ({"client_cert": "x"}, "client_cert and client_key have no effect without each other"),
        (
            {"client_cert": "", "address": f"https://{REFUSING_ADDRESS}"},
            "requests there now use the stored token",
        ),
        ({"ca_cert": "x"}, "must contain certificates in PEM"),
    ):
        assert warning in (await configured.call("update", "config/access", settings)).warnings[0]
    config = await configured("read", "config/access")
    assert (config["address"], config["ca_cert"]) == (f"https://{REFUSING_ADDRESS}", "x")


async def test_read_and_delete_access_config(configured):
    config = await configured("read", "config/access")
    assert config == {
        "address": f"http://{configured.peer.address}", "max_token_name_length": 0, "ca_cert": "", "client_cert": "",
    }  # fmt: skip
    await configured("delete", "config/access")
    with pytest.raises(NotFound):
        await configured("read", "config/access")
    with pytest.raises(InvalidRequest, match="write its address and token"):
        await configured("read", "creds/web")


async def test_unreachable_nomad_does_not_block_forced_unmount(configured):
    await configured("read", "creds/web")
    await configured("update", "config/access", address=REFUSING_ADDRESS, token="x")
    with pytest.raises(InvalidRequest, match="cannot be reached"):
        await configured("read", "creds/web")
    with pytest.raises(CaveauError, match="cannot be reached"):
        await configured.server.call("delete", "sys/mounts/nomad")
    await configured.server.call("update", "sys/leases/revoke-force/nomad")
    await configured.server.call("delete", "sys/mounts/nomad")


async def test_a_token_that_is_unknown_at_a_new_address_is_listed(any_nomad):
    async with start_harness(any_nomad) as nomad:
        await nomad("update", "config/access", address=any_nomad.address, token=any_nomad.token)
        await nomad("update", "role/web", policies="readonly")
        known, unknown = [await nomad.call("read", "creds/web") for _ in range(2)]
        await asyncio.to_thread(any_nomad.request, "DELETE", f"acl/token/{unknown.data['accessor_id']}")
        address = any_nomad.address.replace("127.0.0.1", "localhost")
        await nomad("update", "config/access", address=address, token=any_nomad.token)
        for response in (known, unknown):
            await nomad.revoke(response)
        assert known.data["accessor_id"] not in await nomad.tokens()
        assert await abandoned_leases(nomad.server) == [unknown.lease_id]
