"""The repair of damaged identity entries."""

from __future__ import annotations

from caveau.tests.server.damaging import damage
from caveau.tests.server.maintenance.integrity.test_damaged_entries import repair, verify


async def test_a_group_keeps_its_member_after_a_repair(server):
    ann = await server.entity("ann")
    group = await server.group("family", member_entity_ids=[ann])
    await damage(server, f"group-member/{group}/{ann}")
    await verify(server)
    assert list((await repair(server)).values()) == ["repaired"]
    assert (await server.read(f"group/id/{group}"))["member_entity_ids"] == [ann]


async def test_an_entity_without_an_intact_copy_is_not_made_up(server):
    """It may have been disabled."""
    ann = await server.entity("ann", disabled=True)
    await damage(server, f"/entity/{ann}")
    await verify(server)
    assert "repaired" not in (await repair(server)).values()
    assert await verify(server) != []
