"""The repair of the entries that point to a token."""

from caveau.tests.server.damage.test_damaged_entries import repair, verify
from caveau.tests.server.damaging import damage


async def test_a_child_is_still_revoked_with_its_parent_if_their_link_is_damaged(server):
    parent = await server.token(["root"])
    child = await server.token(["default"], by=parent)
    tokens = server.tenant.tokens
    await damage(server, f"{tokens.hash(parent)}/{tokens.hash(child)}")
    await verify(server)
    assert await repair(server) == {"an index entry of the token store": "repaired"}
    await server.call("update", "auth/token/revoke", {"token": parent})
    assert not await server.alive(child)
