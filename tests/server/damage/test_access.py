"""Reporting and repairing damage gives no caller, and no old key share, more access than before."""

import base64

import pytest
from caveau.common.errors import CaveauError
from caveau.server.seal.root_key import SEAL_CONFIG, SHAMIR_KEY
from caveau.server.seal.shares import ShareConfig
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving
from caveau.tests.server.subscribing import subscribed

from .test_damaged_entries import repair, verify


@pytest.fixture
async def server():
    server = await Server().start(("kv",))
    yield server
    await server.seal()


async def test_storage_events_need_sudo_because_they_name_secrets(server):
    await server.call("update", "kv/wifi", {"password": "1"})
    rule = 'path "sys/*" {{ capabilities = ["read", "list", "subscribe"{}] subscribe_event_types = ["*"] }}'
    marker = 'path "kv/marker" { capabilities = ["list", "subscribe"] subscribe_event_types = ["*"] }'
    await server.policy("with", rule.format(', "sudo"'))
    await server.policy("without", marker + rule.format(""))
    async with (
        serving(server) as client,
        subscribed(client, "storage/*", await server.token(["with"])) as operator,
        subscribed(client, "*", await server.token(["without"])) as user,
    ):
        await damage(server, "v1/wifi")
        await verify(server)
        assert (await operator.next())["data"]["event"]["metadata"]["name"] == "kv/wifi"
        await server.call("update", "kv/marker", {"password": "1"})
        assert await user.types(1) == ["kv-v1/write"]


@pytest.mark.parametrize(("op", "path"), [("read", "verify"), ("update", "verify"), ("update", "repair")])
async def test_the_owner_of_a_namespace_cannot_verify_or_repair(server, op, path):
    await server.call("update", "sys/namespaces/home")
    policy = 'path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }'
    await server.call("update", "home/sys/policies/acl/owner", {"policy": policy})
    owner = await server.token(["owner"], at="home/auth/token/create")
    for prefix in ("", "home/"):
        with pytest.raises(CaveauError) as error:
            await server.call(op, f"{prefix}sys/storage/{path}", token=owner)
        assert error.value.status in (400, 403)


async def test_a_repair_does_not_bring_back_the_unseal_key_from_before_a_rekey(server):
    outdated = await server.store.get(SHAMIR_KEY)
    new_key = bytes(range(32))
    await server.core.seal.root_key.replace_seal_key(new_key, ShareConfig(1, 1), {})
    current = await server.store.get(SHAMIR_KEY)
    await damage(server, SHAMIR_KEY)
    await verify(server)

    assert await repair(server, entries={SHAMIR_KEY: base64.b64encode(outdated).decode()}, discard=True) == {}
    actions = await repair(server, entries={SHAMIR_KEY: base64.b64encode(current).decode()})
    assert list(actions.values()) == ["restored"]
    await server.call("update", "sys/rotate/root")
    await server.seal()
    await server.core.seal.unseal(base64.b64encode(new_key).decode())
    assert not server.core.sealed


async def test_a_seal_configuration_that_would_fail_the_next_unseal_is_reported(server):
    await server.store.commit({SEAL_CONFIG: (await server.store.get(SEAL_CONFIG)).replace(b"shares", b"sharer")})
    assert await verify(server) == ["the seal configuration"]
