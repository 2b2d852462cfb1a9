"""A merge gives the target the source's grants, unless they would then allow more."""

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied

from .harness import rules


@pytest.fixture
async def bob(server, ann):
    return await server.user("bob")


async def merge(server, token=None):
    source, target = [(await server.call("read", f"identity/entity/name/{name}")).data for name in ("ann", "bob")]
    body = {"from_entity_ids": [source["id"]], "to_entity_id": target["id"]}
    body["conflicting_alias_ids_to_keep"] = [target["aliases"][0]["id"]]
    await server.call("update", "identity/entity/merge", body, token)


async def test_the_target_can_do_what_either_entity_could(server, bob):
    await server.policy("ann", rules(**{"v1/*": "read"}))
    await server.grant("ann", {"v2/family/kids/": "reader", "v2/taxes/": "reader"})
    await server.grant("bob", {"v2/family/": "editor"})
    await merge(server)
    assert await server.allows(bob, "read", "v2/data/taxes/2026")
    assert not await server.allows(bob, "delete", "v2/data/taxes/2026")
    assert await server.allows(bob, "delete", "v2/data/family/kids/school")


async def test_a_grant_does_not_shed_the_sources_deny_rule(server, bob):
    await server.policy("ann", rules(**{"v2/+/family/wifi": "deny"}))
    await server.grant("ann", {"v2/family/": "reader"})
    with pytest.raises(InvalidRequest, match="the policy ann may restrict"):
        await merge(server)
    await server.call("update", "identity/entity/name/bob", {"policies": ["ann"]})
    await merge(server)
    assert await server.grants("bob") == {"v2/family/": "reader"}


async def test_a_reader_and_a_writer_do_not_become_an_editor(server, bob):
    await server.grant("ann", {"v2/family/": "reader"})
    await server.grant("bob", {"v2/family/wifi": "writer"})
    with pytest.raises(InvalidRequest, match="no level combines"):
        await merge(server)


async def test_the_limit_on_grants_applies(server, bob, monkeypatch):
    monkeypatch.setattr("caveau.server.identity.grants.merging.MAX_GRANTS", 1)
    await server.grant("ann", {"v2/family/": "reader", "v2/taxes/": "reader"})
    with pytest.raises(InvalidRequest, match="at most 1 grants"):
        await merge(server)


async def test_only_a_merge_with_grants_needs_the_permission_to_grant(server, bob):
    clerk = await server.user("clerk", rules(**{"identity/*": "read update delete"}))
    await server.grant("ann", {"v2/family/": "reader"})
    with pytest.raises(PermissionDenied):
        await merge(server, clerk)
    await server.grant("ann", {"v2/family/": None})
    await merge(server, clerk)
