"""The unconfirmed revocations of an LDAP mount stay listed when the mount is removed."""

import pytest
from caveau.tests.support.waiting import eventually


@pytest.mark.parametrize("removed", ["team/sys/mounts/old", "sys/namespaces/team"])
async def test_only_the_leftovers_of_the_removed_mount_are_abandoned(server, removed):
    async def abandoned():
        return (await server.call("read", "sys/problems/abandoned-credentials")).data["credentials"]

    await server.call("update", "sys/namespaces/team")
    for namespace, name in (("team/", "ann"), ("", "bob")):
        await server.call("update", f"{namespace}sys/mounts/old", {"type": "kv"})
        server.core.problems.report("ldap_leftover", f"{namespace}old/leftovers/web", f"{name} may keep access")
    await server.call("delete", removed)
    await eventually(abandoned)
    (entry,) = await abandoned()
    assert entry["lease_id"] == "team/old/leftovers/web"
    assert entry["reason"].endswith("ann may keep access")
