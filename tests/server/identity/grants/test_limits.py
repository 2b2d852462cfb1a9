"""Grants in large numbers, and next to policies and grants that have nothing to do with a change."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.identity.grants import holders
from caveau.tests.server.identity.grants.harness import rules


async def test_the_number_of_grants_is_limited(server, ann, monkeypatch):
    monkeypatch.setattr(holders, "MAX_GRANTS", 2)
    await server.grant("ann", {"v1/a": "reader", "v1/b": "reader"})
    with pytest.raises(InvalidRequest, match="at most 2 grants"):
        await server.grant("ann", {"v1/c": "reader"})
    assert list(await server.grants("ann")) == ["v1/a", "v1/b"]


async def test_the_number_of_warnings_is_limited(server):
    await server.user("ann", rules(**{"v1/*": "deny"}))
    response = await server.grant("ann", {f"v1/folder-{number}/": "reader" for number in range(25)})
    assert (len(response.warnings), len(await server.grants("ann"))) == (20, 25)


async def test_a_move_within_a_granted_folder_changes_no_grant(server, ann):
    await server.grant("ann", {"v2/family/": "reader"})
    await server.move("v2/family/wifi", "v2/family/network")
    assert await server.grants("ann") == {"v2/family/": "reader"}


async def test_an_expired_policy_does_not_hold_a_grant_back(server, ann):
    await server.grant("ann", {"v2/family/": "reader"})
    policy = {"policy": rules(**{"v2/data/family/wifi": "deny"}), "ttl": 60}
    await server.call("update", "sys/policies/acl/for-now", policy)
    server.tenant.namespaces.reaper.task.cancel()
    server.clock.advance(61)
    await server.move("v2/family/", "v2/home/")
    assert await server.grants("ann") == {"v2/home/": "reader"}
