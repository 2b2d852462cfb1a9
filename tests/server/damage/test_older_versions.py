"""The repair of a running server does not undo a revocation."""

import base64

import pytest
from caveau.common.errors import DamagedEntry
from caveau.server.mounts.layout import ROOT
from caveau.tests.server.damaging import damage, key_ending
from caveau.tests.server.harness import Server

from .test_damaged_entries import ALLOW, DENY, data, repair, verify


@pytest.fixture
async def server():
    server = await Server().start()
    yield server
    await server.seal()


async def snapshot_entry(server, suffix):
    key = await key_ending(server, suffix)
    return {key: base64.b64encode(await server.store.get(key)).decode()}


async def revoked_batch_token(server):
    token = await server.token(["default"], type="batch")
    await server.tenant.tokens.revoke_batch_tokens(server.tenant.store, [ROOT.prefix])
    return token


@pytest.mark.parametrize("source", ["nothing", "discard", "snapshot", "named"])
async def test_revoked_batch_tokens_stay_revoked(server, source):
    first = await revoked_batch_token(server)
    older = await snapshot_entry(server, "batch-generation")
    second = await revoked_batch_token(server)
    await damage(server, "batch-generation")
    await verify(server)
    fields = {"discard": {"discard": True}, "snapshot": {"entries": older}}
    fields["named"] = {"entries": older, "allow_older": list(older)}

    actions = await repair(server, **fields.get(source, {}))
    assert (await server.alive(first), await server.alive(second)) == (False, False)
    assert list(actions.values()) == ["revoked"]
    assert await server.alive(await server.token(["default"], type="batch"))
    assert await verify(server) == []


@pytest.mark.parametrize("discard", [False, True])
async def test_an_older_policy_is_restored_only_if_it_is_named(server, discard):
    await server.policy("kids", ALLOW)
    older = await snapshot_entry(server, "policy/kids")
    await server.policy("kids", DENY)
    await damage(server, "policy/kids")
    await verify(server)

    assert await repair(server, entries=older, discard=discard) == {"policy kids": "withheld"}
    with pytest.raises(DamagedEntry):
        await server.call("read", "sys/policies/acl/kids")
    assert await repair(server, entries=older, allow_older=list(older)) == {"policy kids": "restored"}
    assert (await data(server, "sys/policies/acl/kids"))["policy"] == ALLOW


async def test_a_secret_id_does_not_get_its_spent_uses_back(server):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "auth/approle/role/app", {"secret_id_num_uses": 2})
    login = await data(server, "auth/approle/role/app/role-id")
    login["secret_id"] = (await server.call("update", "auth/approle/role/app/secret-id")).data["secret_id"]
    before = server.store.copy()
    await server.call("update", "auth/approle/login", login, "")
    (key,) = [key for key, value in before.items() if "/auth/" in key and server.store.copy()[key] != value]
    await damage(server, key)
    await verify(server)

    older = {key: base64.b64encode(before[key]).decode()}
    assert list((await repair(server, entries=older)).values()) == ["withheld"]
    with pytest.raises(DamagedEntry):
        await server.call("update", "auth/approle/login", login, "")
    assert list((await repair(server, discard=True)).values()) == ["discarded"]
