"""The repair of the entries that point to a token."""

from __future__ import annotations

from caveau.framework.repair import LostEntry
from caveau.server.access.tokens.repair import TokenRules
from caveau.tests.server.damaging import damage, forget, key_ending
from caveau.tests.server.maintenance.integrity.test_damaged_entries import repair, verify


async def test_a_child_is_still_revoked_with_its_parent_after_their_link_was_repaired(server):
    parent = await server.token(["root"])
    child = await server.token(["default"], by=parent)
    tokens = server.tenant.tokens
    await damage(server, f"{tokens.hash(parent)}/{tokens.hash(child)}")
    await verify(server)
    assert list((await repair(server)).values()) == ["repaired"]
    await server.call("update", "auth/token/revoke", {"token": parent})
    assert not await server.alive(child)


async def test_the_lease_of_a_missing_token_is_not_rebuilt(server):
    token = await server.token(["default"], ttl=60)
    [key] = [key for key in await server.keys_stored() if "/sys/lease/id/" in key]
    await forget(server, f"/token/id/{server.tenant.tokens.hash(token)}")
    rules = TokenRules("prefix")
    assert await server.tenant.store.run(lambda txn: rules.rebuild(LostEntry(txn, key, None, True, 0.0))) is None


async def test_a_token_that_may_never_have_existed_is_not_created(server):
    token = await server.token(["default"])
    key = await key_ending(server, f"/token/id/{server.tenant.tokens.hash(token)}")
    await forget(server, key)
    rules = TokenRules("prefix")
    assert await server.tenant.store.run(lambda txn: rules.rebuild(LostEntry(txn, key, None, False, 0.0))) is None
    assert key not in await server.keys_stored()
