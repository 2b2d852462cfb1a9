"""Grants shed no restriction of a policy when they follow a move, a remount or an upgrade."""

import pytest
from caveau.framework.errors import InvalidRequest, PermissionDenied
from caveau.server.access.policy.kv_grants import V2_ENDPOINTS
from caveau.tests.server.identity.grants.harness import rules

REMOUNT = ("sys/remount", {"from": "v1", "to": "new"})
UPGRADE = ("sys/mounts/v1/tune", {"options": {"version": "2"}})


def deny(*paths, until=""):
    expiration = f'expiration = "{until}-01-01T00:00:00Z"' if until else ""
    return "".join(f'path "{path}" {{\ncapabilities = ["deny"]\n{expiration}\n}}\n' for path in paths)


def wrapped(path):
    return f'path "{path}" {{\ncapabilities = ["read"]\nmin_wrapping_ttl = 1\n}}\n'


@pytest.mark.parametrize(
    ("policy", "follows"),
    [
        (deny("v2/+/family/wifi"), False),
        (deny("v2/destroy/family/*"), False),
        (deny("v2/metadata/family"), False),
        (deny("v2/metadata/family", "v2/metadata/home/"), False),
        (deny("v2/data/fam*"), False),
        (deny("v2/data/{{identity.entity.name}}/wifi"), False),
        (wrapped("v2/data/family/wifi"), False),
        (wrapped("v2/*"), False),
        (deny("v2/+/family/wifi") + rules(**{"v2/+/home/wifi": "read"}), False),
        (deny("v2/+/family/wifi", "v2/data/home/wifi"), False),
        (deny("v2/+/family/wifi", "v2/+/home/other"), False),
        (deny("v2/+/family/wifi") + deny("v2/+/home/wifi", until=2099), False),
        (deny("v2/+/family/wifi", until=2099) + deny("v2/+/home/wifi"), True),
        (deny("v2/+/family/wifi", "v2/+/home/wifi", until=2099), True),
        (deny("v2/data/family/wifi", "v2/data/home/*"), True),
        (deny("v2/+/+/wifi"), True),
        (deny("*"), True),
        (deny("v2/+/taxes/*", "v1/*") + rules(**{"v2/data/family/wifi": "read"}), True),
    ],
)
async def test_a_restriction_in_any_policy_holds_grants_back(server, ann, policy, follows):
    await server.policy("unattached", policy)
    await server.grant("ann", {"v2/family/": "reader", "v2/family/kids/": "editor"})
    warnings = (await server.move("v2/family", "v2/home")).warnings
    folder = "v2/home/" if follows else "v2/family/"
    assert await server.grants("ann") == {folder: "reader", f"{folder}kids/": "editor"}
    assert ("because the policy unattached restricts v2/" in "".join(warnings)) != follows


async def test_only_the_grants_that_cover_a_restriction_stay(server, ann):
    await server.policy("hidden", deny("v2/metadata/family/wifi", "v1/home/other"))
    await server.grant("ann", {"v2/family/kids/": "reader"})
    await server.user("eve")
    await server.grant("eve", {"v2/family/": "reader"})
    policy = {"v*": "create read delete list", "identity/*": "read update", "sys/policies/acl/grant-*": "update"}
    bob = await server.user("bob", rules(**policy, **{"sys/policies/acl/hidden": "list"}))
    response = await server.move("v2/family", "v1/home", bob)
    assert response.warnings[1] == "Grants stay at the old path, because a policy restricts v2/metadata/family/."
    assert await server.grants("ann") == {"v1/home/kids/": "reader"}
    assert await server.grants("eve") == {"v2/family/": "reader"}


@pytest.mark.parametrize(
    ("change", "incomplete", "complete", "data"),
    [
        (REMOUNT, "new/family/other", ["new/family/wifi"], "new/"),
        (UPGRADE, "v1/data/family/wifi", [f"v1/{endpoint}family/wifi" for endpoint in V2_ENDPOINTS], "v1/data/"),
    ],
)
async def test_a_mount_changes_only_once_its_new_paths_are_denied_too(server, ann, change, incomplete, complete, data):
    await server.grant("ann", {"v1/family/": "reader"})
    await server.policy("ann", deny("v1/family/wifi", incomplete))
    with pytest.raises(InvalidRequest, match=r"entity ann .* the policy ann restricts v1/family/"):
        await server.call("update", *change)
    assert (await server.call("read", "v1/family/kids/school", token=ann)).data
    await server.policy("ann", deny("v1/family/wifi", *complete))
    await server.call("update", *change)
    assert await server.allows(ann, "read", f"{data}family/kids/school")
    assert not await server.allows(ann, "read", f"{data}family/wifi")


@pytest.mark.parametrize("change", [REMOUNT, UPGRADE])
async def test_changing_a_mount_requires_the_permission_to_change_all_its_grants(server, ann, change):
    mounting = rules(**{"sys/remount": "update sudo", "sys/mounts/*": "update"})
    id_ = (await server.call("read", "identity/entity/name/ann")).data["id"]
    bob = await server.user(
        "bob", mounting + rules(**{"identity/*": "read update", f"sys/policies/acl/grant-{id_}": "update"})
    )
    await server.group("family")
    await server.grant("ann", {"v1/": "reader"})
    await server.grant("family", {"v1/": "reader"}, kind="group")
    with pytest.raises(PermissionDenied, match="v1/ has grants"):
        await server.call("update", *change, bob)
    await server.call("update", "sys/mounts/v1/tune", {"options": {"version": "1", "other": "x"}}, bob)
    await server.grant("family", {"v1/": None}, kind="group")
    await server.call("update", *change, bob)
