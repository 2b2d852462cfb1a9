"""Tests for migrating the data of Vault's Consul and Nomad engines."""

import asyncio

import pytest
from caveau.framework import Lease, Request
from caveau.tests.engines.acl_tokens.conftest import AclHarness
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt_mount

SECOND = 10**9


@pytest.fixture
async def server():
    server = await Server().start()
    yield server
    await server.seal()


async def test_migrated_consul_mount_works(server, consul_server):
    await asyncio.to_thread(consul_server.bootstrap)
    access = {
        "address": consul_server.address,
        "scheme": "http",
        "token": consul_server.token,
        "ca_cert": "",
        "client_cert": "",
    }
    empty = {"policy": "", "policies": None, "token_type": "client", "lease": 0, "max_ttl": 0, "local": False}
    entries = {
        "config/access": access,
        "policy/web": empty | {"policies": ["reader"], "lease": 600 * SECOND, "consul_namespace": "", "partition": ""},
        "policy/old": empty | {"service_identities": "web:dc1,dc2;api"},
        "policy/rules": empty | {"policy": 'key "" {}'},
    }
    report = await adopt_mount(server, "consul", entries, server_version="1.21.0")
    assert not report.warnings
    consul = AclHarness(server, consul_server)
    assert (await consul("read", "config/access"))["address"] == consul_server.address
    assert (await consul("read", "roles/old"))["service_identities"] == ("web:dc1,dc2", "api")
    assert (await consul("read", "roles/rules"))["policy"] == "a2V5ICIiIHt9"
    response = await consul.call("read", "creds/web")
    assert response.lease_duration == 600
    engine = server.tenant.router.get("consul/").engine
    kind, internal = engine.adopted_lease(
        "token", {"token": response.data["accessor"], "role": "web", "version": "1.4"}
    )
    assert kind == "token"

    async def revoke(txn):
        storage = server.tenant.storage(txn, "consul/")
        await engine.revoke(Request("revoke", "", storage), Lease(kind, internal=internal))

    assert await consul.accepts(response.data["token"])
    await server.tenant.store.run(revoke)
    assert not await consul.accepts(response.data["token"])
    assert engine.adopted_lease("token", {"token": "secret", "role": "rules"})[0] == "legacy"


async def test_migrated_nomad_mount_works(server, nomad_server):
    await asyncio.to_thread(nomad_server.bootstrap)
    entries = {
        "config/access": {
            "address": f"http://{nomad_server.address}",
            "token": nomad_server.token,
            "max_token_name_length": 64,
        },
        "config/lease": {"ttl": 600 * SECOND, "max_ttl": 0},
        "role/web": {"policies": ["readonly"], "type": "client", "global": True},
    }
    report = await adopt_mount(server, "nomad", entries, server_version="1.21.0")
    assert not report.warnings
    nomad = AclHarness(server, nomad_server)
    assert (await nomad("read", "config/access"))["max_token_name_length"] == 64
    response = await nomad.call("read", "creds/web")
    assert response.lease_duration == 600
    assert nomad_server.stored[response.data["accessor_id"]]["Global"] is True
    engine = server.tenant.router.get("nomad/").engine
    assert engine.adopted_lease("token", {"accessor_id": "a"}) == ("token", {"accessor": "a"})
