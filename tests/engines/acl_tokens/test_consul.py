"""Tests for leased Consul ACL tokens."""

import asyncio
import base64
from uuid import uuid4

import orjson
import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound
from caveau.tests.engines.acl_tokens.conftest import start_harness
from caveau.tests.support.acl_servers import MANAGEMENT, ApiError
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.problems import abandoned_leases

RULES = base64.b64encode(b'key "shop/" { policy = "read" }').decode()


@pytest.fixture
async def configured(consul):
    """The engine with the role ``web``, after it has bootstrapped Consul."""
    await consul("update", "config/access", address=consul.peer.address)
    consul.peer.token = next(iter(consul.peer.stored.values()))["SecretID"]
    await consul("update", "roles/web", consul_policies="reader", ttl="1h", max_ttl="2h")
    return consul


async def test_token_is_revoked_when_its_lease_expires(any_consul):
    async with start_harness(any_consul) as consul:
        await consul("update", "config/access", address=any_consul.address, token=any_consul.token + "\r\n")
        await consul("update", "roles/web", consul_policies="global-management", ttl="1h", local=True)
        response = await consul.call("read", "creds/web")
        assert (response.lease_duration, response.data["local"]) == (3600, True)
        assert await consul.accepts(response.data["token"])
        token = (await consul.tokens())[response.data["accessor"]]
        assert token["Description"].startswith("Vault web root ")
        assert token["Local"] is True
        consul.server.clock.advance(3601)
        await consul.server.reap()
        assert not await consul.accepts(response.data["token"])


async def test_a_token_that_was_deleted_in_consul_can_be_revoked(any_consul):
    async with start_harness(any_consul) as consul:
        await consul("update", "config/access", address=f"http://{any_consul.address}/", token=any_consul.token)
        await consul("update", "roles/web", token_type="management")
        response = await consul.call("read", "creds/web")
        await asyncio.to_thread(any_consul.request, "DELETE", f"acl/token/{response.data['accessor']}")
        await consul.revoke(response)


async def test_an_unknown_policy_leaves_no_token_behind(any_consul):
    async with start_harness(any_consul) as consul:
        await consul("update", "config/access", address=any_consul.address, token=any_consul.token)
        before = await consul.tokens()
        await consul("update", "roles/web", policies=["nothing"])
        with pytest.raises(InvalidRequest, match='No such ACL policy with name "nothing"'):
            await consul("read", "creds/web")
        await consul.settled()
        assert await consul.tokens() == before


async def test_status_shows_whether_to_retry(configured):
    """Clients retry a request only if the status is 500 or higher."""
    for consul_status, status in ((500, 500), (503, 500), (403, 400)):

        def fail(consul_status=consul_status):
            raise ApiError(consul_status, "rpc error: no cluster leader")

        configured.peer.interrupt = fail
        with pytest.raises(CaveauError, match="no cluster leader") as caught:
            await configured("read", "creds/web")
        assert caught.value.status == status


async def test_legacy_acl_rules(configured):
    configured.peer.old = True
    response = await configured.call("update", "roles/old", policy=RULES, lease="30m")
    assert "consul_policies" in response.warnings[0]
    response = await configured.call("read", "creds/old")
    assert response.lease_duration == 1800
    assert configured.peer.stored[response.data["token"]]["Rules"] == 'key "shop/" { policy = "read" }'
    await configured.revoke(response)
    assert not await configured.accepts(response.data["token"])


async def test_new_versions_reject_legacy_rules(configured):
    await configured("update", "roles/old", policy=RULES)
    with pytest.raises(InvalidRequest, match=r"removed in Consul 1\.11"):
        await configured("read", "creds/old")
    await configured.settled()


async def test_bootstrap(consul):
    """Consul can be bootstrapped only once, but Terraform resends the request without a token on every change."""
    await consul("update", "config/access", address=consul.peer.address)
    await consul("update", "config/access", address=consul.peer.address, token="", ca_cert="")
    assert len(consul.peer.stored) == 1
    await consul("update", "roles/web", consul_policies="reader")
    assert await consul("read", "creds/web")
    config = await consul("read", "config/access")
    assert config == {"address": consul.peer.address, "scheme": "http", "ca_cert": "", "client_cert": ""}


async def test_already_bootstrapped_consul(consul):
    await asyncio.to_thread(consul.peer.bootstrap)
    with pytest.raises(InvalidRequest, match="bootstrap no longer allowed"):
        await consul("update", "config/access", address=consul.peer.address)
    with pytest.raises(InvalidRequest, match="cannot be reached"):
        await consul("update", "config/access", address=REFUSING_ADDRESS)
    await consul.settled()
    with pytest.raises(InvalidRequest, match="write its address and token to config/access"):
        await consul("read", "config/access")
    await consul.server.call("delete", "sys/mounts/consul")


async def test_bootstrap_token_is_kept_if_the_response_is_lost(consul):
    def lose():
        raise ApiError(500, "rpc error making call: i/o timeout")

    consul.peer.interrupt = lose
    with pytest.raises(CaveauError, match="i/o timeout"):
        await consul("update", "config/access", address=consul.peer.address)
    await consul.settled()
    consul.peer.interrupt = lambda: None
    await consul("update", "roles/web", consul_policies="reader")
    assert await consul("read", "creds/web")


async def test_a_recovered_bootstrap_token_does_not_replace_a_token_that_works(consul):
    """The owner may have written another token because the bootstrap token has leaked."""
    await asyncio.to_thread(consul.peer.bootstrap)
    leaked, engine = consul.peer.token, consul.server.tenant.router["consul/"].engine
    await consul("update", "config/access", address=consul.peer.address, token=leaked)
    details = orjson.loads((await engine.system.transact(engine.config)).dump())
    body = {"AccessorID": str(uuid4()), "Policies": [MANAGEMENT]}
    new = (await asyncio.to_thread(consul.peer.request, "PUT", "acl/token", body))["SecretID"]
    await consul("update", "config/access", address=consul.peer.address, token=new)
    async with engine.system.intend("bootstrap", details):
        pass
    await consul.settled()
    assert (await engine.system.transact(engine.config)).token == new


async def test_terraform_requests(configured):
    """Version 4 of the provider always sends both policy fields, and reads the role back to compare it."""
    sent = {
        "policies": [], "consul_policies": ["reader"], "consul_roles": [], "service_identities": [],
        "node_identities": [], "max_ttl": 0, "ttl": 600, "token_type": "client", "local": False,
    }  # fmt: skip
    for role in (sent, sent | {"policies": ["reader"], "consul_policies": []}):
        await configured("update", "roles/tf", role)
        stored = await configured("read", "roles/tf")
        assert stored["consul_policies"] == ("reader",)
        assert stored["ttl"] == 600
        assert "consul_roles" not in stored
    await configured("delete", "roles/tf")
    with pytest.raises(NotFound):
        await configured("read", "roles/tf")


async def test_all_role_fields(configured):
    configured.peer.enterprise = True
    fields = {
        "consul_roles": ["ops"],
        "service_identities": ["web:dc1,dc2", "api"],
        "node_identities": "node1:dc1,node2:dc2",
        "consul_namespace": "shop",
        "partition": "eu",
    }
    await configured("update", "roles/all", fields)
    stored = await configured("read", "roles/all")
    assert stored == fields | {
        "consul_roles": ("ops",),
        "service_identities": ("web:dc1,dc2", "api"),
        "node_identities": ("node1:dc1", "node2:dc2"),
        "local": False, "ttl": 0, "lease": 0, "max_ttl": 0, "token_type": "client",
    }  # fmt: skip
    response = await configured.call("read", "creds/all")
    token = configured.peer.stored[response.data["accessor"]]
    assert token["Roles"] == [{"Name": "ops"}]
    assert token["ServiceIdentities"] == [
        {"ServiceName": "web", "Datacenters": ["dc1", "dc2"]}, {"ServiceName": "api"}
    ]  # fmt: skip
    assert token["NodeIdentities"][1] == {"NodeName": "node2", "Datacenter": "dc2"}
    assert (response.data["consul_namespace"], response.data["partition"]) == ("shop", "eu")
    # existing tokens keep their namespace and partition
    await configured("update", "roles/all", consul_policies="reader")
    await configured.revoke(response)
    assert not await configured.accepts(response.data["token"])


async def test_services_as_the_command_line_sends_them(configured):
    await configured("update", "roles/web", service_identities="web:dc1,dc2; api")
    assert (await configured("read", "roles/web"))["service_identities"] == ("web:dc1,dc2", "api")


async def test_renewal_uses_the_current_role(configured):
    response = await configured.call("read", "creds/web")
    await configured("update", "roles/web", consul_policies="reader", ttl="20m", max_ttl="2h")
    renew = {"lease_id": response.lease_id}
    assert (await configured.server.call("update", "sys/leases/renew", renew)).lease_duration == 1200
    await configured("delete", "roles/web")
    with pytest.raises(InvalidRequest, match="'web' no longer exists"):
        await configured.server.call("update", "sys/leases/renew", renew)


@pytest.mark.parametrize(
    ("role", "problem"),
    [
        ({}, "would have no permissions"),
        ({"policy": "{}"}, "not base64"),
        ({"token_type": "root"}, "client"),
    ],
)
async def test_invalid_role_is_rejected(configured, role, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await configured("update", "roles/bad", role)
    with pytest.raises(NotFound):
        await configured("read", "roles/bad")


async def test_rate_limited_requests_are_retried(configured):
    configured.peer.busy = 2
    response = await configured.call("read", "creds/web")
    configured.peer.busy = 2
    await configured.revoke(response)
    assert not await configured.accepts(response.data["token"])


async def test_revocation_needs_a_valid_management_token(configured):
    """Consul returns the same error for a deleted token as for an invalid management token."""
    response = await configured.call("read", "creds/web")
    await configured(
        "update", "config/access", address=configured.peer.address, token="00000000-0000-0000-0000-000000000000"
    )
    with pytest.raises(CaveauError, match="ACL not found"):
        await configured.revoke(response)
    assert await configured.accepts(response.data["token"])
    await configured("update", "config/access", address=configured.peer.address, token=configured.peer.token)
    await configured.revoke(response)
    assert not await configured.accepts(response.data["token"])


async def test_recent_versions_report_a_missing_token_with_404(configured):
    """They send the same response if they do not know Caveau's own token, and nothing was deleted."""
    deleted, live = [await configured.call("read", "creds/web") for _ in range(2)]

    def not_found(*_):
        raise ApiError(404, "Cannot find token to delete")

    configured.peer.delete = configured.peer.check_management = not_found
    await configured.revoke(deleted)
    configured.peer.stored.clear()
    with pytest.raises(CaveauError, match="Cannot find token to delete"):
        await configured.revoke(live)


async def test_a_token_that_is_unknown_at_a_new_address_is_listed(any_consul):
    async with start_harness(any_consul) as consul:
        await consul("update", "config/access", address=any_consul.address, token=any_consul.token)
        await consul("update", "roles/web", consul_policies="global-management")
        known, unknown = [await consul.call("read", "creds/web") for _ in range(2)]
        await asyncio.to_thread(any_consul.request, "DELETE", f"acl/token/{unknown.data['accessor']}")
        address = any_consul.address.replace("127.0.0.1", "localhost")
        await consul("update", "config/access", address=address, token=any_consul.token)
        for response in (known, unknown):
            await consul.revoke(response)
        assert known.data["accessor"] not in await consul.tokens()
        assert await abandoned_leases(consul.server) == [unknown.lease_id]


async def test_a_legacy_token_that_is_unknown_at_a_new_address_is_listed(configured):
    peer = configured.peer
    peer.old = True
    await configured("update", "roles/old", policy=RULES)
    known, unknown = [await configured.call("read", "creds/old") for _ in range(2)]
    del peer.stored[unknown.data["token"]]
    await configured(
        "update", "config/access", address=peer.address.replace("127.0.0.1", "localhost"), token=peer.token
    )
    for response in (known, unknown):
        await configured.revoke(response)
    assert await abandoned_leases(configured.server) == [unknown.lease_id]
