"""Tests for leased Consul ACL tokens."""

from __future__ import annotations

import asyncio
import base64

import pytest
from caveau.framework.errors import CaveauError, InvalidRequest, NotFound
from caveau.tests.acl_servers import Problem
from caveau.tests.engines.acl_tokens.conftest import started
from caveau.tests.peers import NOWHERE

RULES = base64.b64encode(b'key "shop/" { policy = "read" }').decode()


@pytest.fixture
async def known(consul):
    """The engine with the role ``web``, after it has bootstrapped Consul."""
    await consul("update", "config/access", address=consul.peer.address)
    consul.peer.token = next(iter(consul.peer.stored.values()))["SecretID"]
    await consul("update", "roles/web", consul_policies="reader", ttl="1h", max_ttl="2h")
    return consul


async def test_a_token_ends_with_its_lease(any_consul):
    async with started(any_consul) as consul:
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
    async with started(any_consul) as consul:
        await consul("update", "config/access", address=f"http://{any_consul.address}/", token=any_consul.token)
        await consul("update", "roles/web", token_type="management")
        response = await consul.call("read", "creds/web")
        await asyncio.to_thread(any_consul.ask, "DELETE", f"acl/token/{response.data['accessor']}")
        await consul.revoke(response)


async def test_an_unknown_policy_leaves_no_token_behind(any_consul):
    async with started(any_consul) as consul:
        await consul("update", "config/access", address=any_consul.address, token=any_consul.token)
        before = await consul.tokens()
        await consul("update", "roles/web", policies=["nothing"])
        with pytest.raises(InvalidRequest, match='No such ACL policy with name "nothing"'):
            await consul("read", "creds/web")
        await consul.settled()
        assert await consul.tokens() == before


async def test_clients_learn_whether_to_try_again(known):
    """Clients retry a request only if the status is 500 or higher."""
    for consul_status, status in ((500, 500), (503, 500), (403, 400)):

        def fail(consul_status=consul_status):
            raise Problem(consul_status, "rpc error: no cluster leader")

        known.peer.interrupt = fail
        with pytest.raises(CaveauError, match="no cluster leader") as caught:
            await known("read", "creds/web")
        assert caught.value.status == status


async def test_rules_as_old_versions_know_them(known):
    known.peer.old = True
    response = await known.call("update", "roles/old", policy=RULES, lease="30m")
    assert "consul_policies" in response.warnings[0]
    response = await known.call("read", "creds/old")
    assert response.lease_duration == 1800
    assert known.peer.stored[response.data["token"]]["Rules"] == 'key "shop/" { policy = "read" }'
    await known.revoke(response)
    assert not await known.accepts(response.data["token"])


async def test_new_versions_say_that_they_know_no_rules(known):
    await known("update", "roles/old", policy=RULES)
    with pytest.raises(InvalidRequest, match=r"removed in Consul 1\.11"):
        await known("read", "creds/old")
    await known.settled()


async def test_the_first_token(consul):
    """Consul can be bootstrapped only once, but Terraform resends the request without a token on every change."""
    await consul("update", "config/access", address=consul.peer.address)
    await consul("update", "config/access", address=consul.peer.address, token="", ca_cert="")
    assert len(consul.peer.stored) == 1
    await consul("update", "roles/web", consul_policies="reader")
    assert await consul("read", "creds/web")
    config = await consul("read", "config/access")
    assert config == {"address": consul.peer.address, "scheme": "http", "ca_cert": "", "client_cert": ""}


async def test_a_consul_that_somebody_else_has_bootstrapped(consul):
    await asyncio.to_thread(consul.peer.bootstrap)
    with pytest.raises(InvalidRequest, match="bootstrap no longer allowed"):
        await consul("update", "config/access", address=consul.peer.address)
    with pytest.raises(InvalidRequest, match="cannot be reached"):
        await consul("update", "config/access", address=NOWHERE)
    await consul.settled()
    with pytest.raises(InvalidRequest, match="write its address and token to config/access"):
        await consul("read", "config/access")
    await consul.server.call("delete", "sys/mounts/consul")


async def test_the_first_token_is_kept_if_its_answer_was_lost(consul):
    def lose():
        raise Problem(500, "rpc error making call: i/o timeout")

    consul.peer.interrupt = lose
    with pytest.raises(CaveauError, match="i/o timeout"):
        await consul("update", "config/access", address=consul.peer.address)
    await consul.settled()
    consul.peer.interrupt = lambda: None
    await consul("update", "roles/web", consul_policies="reader")
    assert await consul("read", "creds/web")


async def test_what_terraform_sends(known):
    """Version 4 of the provider always sends both policy fields, and reads the role back to compare it."""
    sent = {
        "policies": [], "consul_policies": ["reader"], "consul_roles": [], "service_identities": [],
        "node_identities": [], "max_ttl": 0, "ttl": 600, "token_type": "client", "local": False,
    }  # fmt: skip
    for role in (sent, sent | {"policies": ["reader"], "consul_policies": []}):
        await known("update", "roles/tf", role)
        stored = await known("read", "roles/tf")
        assert stored["consul_policies"] == ("reader",)
        assert stored["ttl"] == 600
        assert "consul_roles" not in stored
    await known("delete", "roles/tf")
    with pytest.raises(NotFound):
        await known("read", "roles/tf")


async def test_everything_that_a_role_can_say(known):
    known.peer.enterprise = True
    fields = {
        "consul_roles": ["ops"],
        "service_identities": ["web:dc1,dc2", "api"],
        "node_identities": "node1:dc1,node2:dc2",
        "consul_namespace": "shop",
        "partition": "eu",
    }
    await known("update", "roles/all", fields)
    stored = await known("read", "roles/all")
    assert stored == fields | {
        "consul_roles": ("ops",),
        "service_identities": ("web:dc1,dc2", "api"),
        "node_identities": ("node1:dc1", "node2:dc2"),
        "local": False, "ttl": 0, "lease": 0, "max_ttl": 0, "token_type": "client",
    }  # fmt: skip
    response = await known.call("read", "creds/all")
    token = known.peer.stored[response.data["accessor"]]
    assert token["Roles"] == [{"Name": "ops"}]
    assert token["ServiceIdentities"] == [
        {"ServiceName": "web", "Datacenters": ["dc1", "dc2"]}, {"ServiceName": "api"}
    ]  # fmt: skip
    assert token["NodeIdentities"][1] == {"NodeName": "node2", "Datacenter": "dc2"}
    assert (response.data["consul_namespace"], response.data["partition"]) == ("shop", "eu")
    await known("update", "roles/all", consul_policies="reader")  # existing tokens keep their namespace and partition
    await known.revoke(response)
    assert not await known.accepts(response.data["token"])


async def test_services_as_the_command_line_sends_them(known):
    await known("update", "roles/web", service_identities="web:dc1,dc2; api")
    assert (await known("read", "roles/web"))["service_identities"] == ("web:dc1,dc2", "api")


async def test_a_renewal_follows_the_role(known):
    response = await known.call("read", "creds/web")
    await known("update", "roles/web", consul_policies="reader", ttl="20m", max_ttl="2h")
    renew = {"lease_id": response.lease_id}
    assert (await known.server.call("update", "sys/leases/renew", renew)).lease_duration == 1200
    await known("delete", "roles/web")
    with pytest.raises(InvalidRequest, match="'web' does not exist any more"):
        await known.server.call("update", "sys/leases/renew", renew)


@pytest.mark.parametrize(
    ("role", "problem"),
    [
        ({}, "could do nothing"),
        ({"policy": "{}"}, "not base64"),
        ({"token_type": "root"}, "client"),
    ],
)
async def test_a_role_that_makes_no_sense(known, role, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await known("update", "roles/bad", role)
    with pytest.raises(NotFound):
        await known("read", "roles/bad")


async def test_a_consul_that_gets_too_many_requests(known):
    known.peer.busy = 2
    response = await known.call("read", "creds/web")
    known.peer.busy = 2
    await known.revoke(response)
    assert not await known.accepts(response.data["token"])


async def test_revocation_needs_a_token_that_consul_knows(known):
    """Consul returns the same error for a deleted token as for an invalid management token."""
    response = await known.call("read", "creds/web")
    await known("update", "config/access", address=known.peer.address, token="00000000-0000-0000-0000-000000000000")
    with pytest.raises(CaveauError, match="ACL not found"):
        await known.revoke(response)
    assert await known.accepts(response.data["token"])
    await known("update", "config/access", address=known.peer.address, token=known.peer.token)
    await known.revoke(response)
    assert not await known.accepts(response.data["token"])
