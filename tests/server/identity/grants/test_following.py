"""Grants shed no restriction of a policy when they follow a move, a remount or an upgrade."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.access.policy.kv_grants import V2_ENDPOINTS
from caveau.server.identity.grants import comparison
from caveau.tests.server.identity.accounts import add_user
from caveau.tests.server.identity.grants.harness import rules

REMOUNT = ("sys/remount", {"from": "v1", "to": "new"})
UPGRADE = ("sys/mounts/v1/tune", {"options": {"version": "2"}})
CONTROL_GROUP = 'control_group = { factor "f" { identity { group_names = ["g"] approvals = 1 } } }'
GAINS = "The move increases the access granted to: entity ann."


def deny(*paths, until=""):
    expiration = f'expiration = "{until}-01-01T00:00:00Z"' if until else ""
    return "".join(f'path "{path}" {{\ncapabilities = ["deny"]\n{expiration}\n}}\n' for path in paths)


def constrained(path, setting):
    return f'path "{path}" {{\ncapabilities = ["read"]\n{setting}\n}}\n'


def wrapped(path):
    return constrained(path, "min_wrapping_ttl = 1")


@pytest.mark.parametrize(
    ("policy", "follows"),
    [
        (deny("v2/+/family/wifi"), False),
        (deny("v2/destroy/family/*"), False),
        (deny("v2/metadata/family"), False),
        (deny("v2/metadata/family", "v2/metadata/home/"), True),
        (deny("v2/data/fam*"), False),
        (deny("v2/data/{{identity.entity.name}}/wifi"), True),
        (deny("v2/data/family/{{identity.entity.name}}"), False),
        (deny("v2/data/family/not-yet-written"), False),
        (deny("v2/data/family/+/x", "v2/data/home/+/+/x"), False),
        (constrained("v2/data/family/*", 'required_parameters = ["options"]'), False),
        (constrained("v2/data/family/*", "denied_parameters = { version = [] }"), False),
        (constrained("v2/data/family/*", "allowed_parameters = { data = [] }"), False),
        (constrained("v2/metadata/family/*", "pagination_limit = 5"), False),
        (constrained("v2/data/family/*", CONTROL_GROUP), False),
        (constrained("v2/data/+/*", CONTROL_GROUP), True),
        (wrapped("v2/data/family/*") + wrapped("v2/data/home/*"), True),
        (wrapped("v2/data/family/wifi"), False),
        (wrapped("v2/*"), True),
        (wrapped("v2/*") + rules(**{"v2/data/home/wifi": "create"}), False),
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
    """Ann logs in through a token role, which can give her any policy."""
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
    assert response.warnings[1] == "Grants stay at the old path, because a policy restricts v2/family/."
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
async def test_a_caller_who_may_not_grant_can_change_a_mount_unless_that_lifts_a_restriction(server, ann, change):
    bob = await server.user("bob", rules(**{"sys/remount": "update sudo", "sys/mounts/*": "update"}))
    await server.grant("ann", {"v1/": "editor"})
    await server.policy("ann", deny("v1/family/wifi"))
    with pytest.raises(InvalidRequest, match="the grants in v1/ cannot follow it"):
        await server.call("update", *change, bob)
    await server.call("update", "sys/mounts/v1/tune", {"options": {"version": "1", "other": "x"}}, bob)
    await server.policy("ann", deny("v2/*"))
    await server.call("update", *change, bob)


async def test_a_constraint_that_another_policy_overrides_at_the_new_path_holds_grants_back(server, ann):
    await server.policy("one", wrapped("v2/*"))
    await server.policy("two", rules(**{"v2/data/home/*": "create"}))
    await server.grant("ann", {"v2/family/": "reader"})
    await server.move("v2/family", "v2/home")
    assert await server.grants("ann") == {"v2/family/": "reader"}


@pytest.mark.parametrize("holder", ["", "entity/name/kid", "entity/name/other", "group/name/kids", "group/name/empty"])
async def test_a_restriction_counts_only_if_a_member_of_the_group_can_have_it(server, holder):
    for name in ("kid", "twin", "other"):
        await add_user(server, name)
    await server.group("kids", "kid", "twin")
    await server.group("empty")
    ids = [(await server.call("read", f"identity/group/name/{name}")).data["id"] for name in ("kids", "empty")]
    await server.call("update", "identity/group", {"name": "all", "member_group_ids": ids})
    await server.grant("all", {"v2/family/": "reader"}, kind="group")
    await server.policy("hidden", deny("v2/+/family/wifi"))
    if holder:
        await server.call("update", f"identity/{holder}", {"policies": ["hidden"]})
    response = await server.move("v2/family", "v2/home")
    assert ("grants" in response.data) == (holder in ("", "entity/name/other"))


async def test_a_deny_does_not_hold_back_a_grant_that_only_restricts(server, ann):
    await server.policy("ann", deny("v2/data/family/kids/diary"))
    await server.grant("ann", {"v2/family/": "editor", "v2/family/kids/": "reader"})
    response = await server.move("v2/family/kids", "v2/family/children")
    assert GAINS not in response.warnings
    assert await server.allows(ann, "read", "v2/data/family/children/school")
    assert not await server.allows(ann, "update", "v2/data/family/children/school", {"data": {}})


@pytest.mark.parametrize(
    ("source", "denied", "warns"),
    [("wifi", "wifi", True), ("wifi", "+", False), ("wifi", "other", False), ("kids", "kids/school", True),
     ("kids", "kids/s*", True), ("kids", "kids/other", False), ("kids", "+/school", False)],
)  # fmt: skip
async def test_a_move_out_from_under_a_deny_inside_a_shared_folder_has_a_warning(server, ann, source, denied, warns):
    await server.policy("ann", deny(f"v2/+/family/{denied}"))
    await server.grant("ann", {"v2/family/": "reader"})
    for dry_run in (True, False):
        response = await server.move(f"v2/family/{source}", "v2/family/new", dry_run=dry_run)
        assert list(response.warnings) == [GAINS] * warns


async def test_grants_stay_if_the_comparison_needs_too_many_steps(server, ann, monkeypatch):
    monkeypatch.setattr(comparison, "_MAX_STEPS", 50)
    await server.policy("ann", wrapped("v2/*"))
    await server.grant("ann", {"v2/family/": "reader"})
    assert "too many policies, grants and users" in (await server.move("v2/family", "v2/home")).warnings[1]
    assert await server.grants("ann") == {"v2/family/": "reader"}
