"""Which users, policies and names a comparison considers, and how much work it may do."""

import pytest
from caveau.server.identity.grants import comparison, moving
from caveau.tests.server.identity.accounts import add_user
from caveau.tests.server.identity.grants.harness import rules
from caveau.tests.server.identity.grants.test_following import GAINS, deny

ANN = "entity/name/ann"


async def attach(server, holder, **policies):
    for name, text in policies.items():
        await server.policy(name, text)
    await server.call("update", f"identity/{holder}", {"policies": list(policies)})


@pytest.fixture(autouse=True)
async def ann(server):
    """A userpass user, all of whose policies the server knows."""
    return await add_user(server, "ann")


async def move_family(server):
    return " ".join((await server.move("v2/family", "v2/home", dry_run=True)).warnings)


@pytest.mark.parametrize(("denied", "steps"), [("taxes", 4), ("family", 580)])
async def test_the_steps_that_a_move_needs(server, monkeypatch, denied, steps):
    """More steps make large installations reach the limit. Fewer may mean that some work is no longer limited."""
    await server.policy("default", rules(**{"v2/metadata/": "list", "v2/data/{{identity.entity.name}}/*": "read"}))
    await server.policy("hidden", deny(f"v2/data/{denied}/wifi", "v1/*"))
    await server.policy("reader", rules(**{"v2/data/family/wifi": "read"}))
    await server.grant("ann", {"v2/family/": "reader", "v2/family/kids/": "editor"})
    groups = []
    for number, children in enumerate([[], [0], [1], [0, 2]]):  # the first one is reached in two ways
        group = {"name": f"g{number}", "member_group_ids": [groups[child] for child in children]}
        groups.append((await server.call("update", "identity/group", group)).data["id"])
    await server.grant("g3", {"v2/family/wifi": "reader"}, kind="group")
    for limit in (steps, steps - 1):
        monkeypatch.setattr(comparison, "_MAX_STEPS", limit)
        assert ("increases" in (warnings := await move_family(server)) or "too many" in warnings) is (limit < steps)


async def test_a_restriction_that_the_user_cannot_have_does_not_hide_another_one(server):
    for name in ("first", "second"):
        await server.policy(name, deny("v2/data/family/wifi"))
    await server.call("update", "auth/userpass/users/ann", {"token_policies": "second"})
    await server.grant("ann", {"v2/family/wifi": "reader"})
    assert "the policy second restricts v2/family/wifi" in await move_family(server)


async def test_the_warning_names_the_policy_that_restricts_the_secret(server):
    policies = {
        "elsewhere": deny("v2/data/+/other"),
        "harmless": rules(**{"v2/data/+/*": "list"}),
        "own": deny("v2/data/family/{{identity.entity.name}}"),
    }
    await attach(server, ANN, **policies)
    await server.grant("ann", {"v2/family/": "reader"})
    assert "the policy own restricts" in await move_family(server)


@pytest.mark.parametrize(
    ("members", "path", "target"),
    [
        (["ann"], "family/{{identity.entity.name}}", "v2/home"),
        ([], "family/of-{{identity.entity.id}}", "v2/home"),
        ([], "family/of-{{identity.entity.name}}", "v2/home"),
        ([], "family/{{identity.entity.name}}*", "v1/home"),
        ([], "family/{{identity.entity.name}}/*", "v2/home"),
        ([], "family/{{identity.entity.id}}/*", "v2/home"),
        (["ann"], "family/{{identity.entity.metadata.team}}/*", "v2/home"),
        ([], "family/{{identity.entity.aliases.auth_jwt_1.name}}/*", "v2/home"),
        ([], "family/{{identity.entity.aliases.auth_jwt_1.custom_metadata.team}}", "v2/home"),
        ([], "family/{{identity.groups.names.other.id}}/*", "v2/home"),
    ],
)
async def test_a_templated_restriction_counts_for_current_and_future_members(server, members, path, target):
    await server.group("all", *members)
    await attach(server, "group/name/all", own=deny(f"v2/data/{path}"))
    await server.grant("all", {"v2/family/": "reader"}, kind="group")
    assert "the policy own restricts" in " ".join((await server.move("v2/family", target)).warnings)


@pytest.mark.parametrize(
    ("denied", "follows"),
    [
        (["taxes/{{identity.entity.name}}/*"], True),
        (["{{identity.entity.name}}/*"], True),
        (["+/{{identity.entity.name}}/*"], True),
        (["family/{{identity.entity.name}}/*", "home/{{ identity.entity.name }}/*"], True),
        (["family/{{identity.entity.metadata.example.com/team}}/key", "home/+/key"], True),
        (["family/{{identity.entity.name}}/*", "home/{{identity.entity.id}}/*"], False),
        (["family/{{identity.entity.metadata.ab}}", "home/{{identity.entity.metadata.a}}*"], False),
        (["family/+/key", "home/{{identity.entity.name}}/key"], False),
        (["{{identity.groups.names.family.name}}/{{identity.entity.name}}/*"], False),
    ],
)
async def test_a_grant_follows_unless_a_future_member_would_escape_a_deny(server, denied, follows):
    await server.group("family")
    await attach(server, "group/name/family", own=deny(*(f"v2/data/{path}" for path in denied)))
    await server.grant("family", {"v2/family/": "reader"}, kind="group")
    assert bool((await server.move("v2/family", "v2/home")).warnings) is not follows
    grants = (await server.call("read", "sys/grants/group/name/family")).data["grants"]
    assert grants == {"v2/home/" if follows else "v2/family/": "reader"}


async def test_members_with_different_template_values_are_compared_separately(server):
    for name in ("bob", "eve"):
        await server.call("update", f"identity/entity/name/{name}", {"metadata": {"folder": "family"}})
    await server.group("all", "bob", "eve")
    first = min((await server.call("read", "identity/group/name/all")).data["member_entity_ids"])
    own = deny("v2/data/{{identity.entity.metadata.folder}}/{{identity.entity.id}}", f"v2/data/home/{first}")
    await attach(server, "group/name/all", own=own)
    await server.grant("all", {"v2/family/": "reader"}, kind="group")
    assert "the policy own restricts" in await move_family(server)


async def test_access_that_another_grant_gives_at_the_new_path_is_no_gain(server):
    await server.policy("ann", deny("v2/data/family/wifi"))
    await server.grant("ann", {"v2/family/": "reader", "v2/home/": "reader"})
    await server.move("v2/family", "v2/home")
    assert await server.grants("ann") == {"v2/home/": "reader"}


@pytest.mark.parametrize(("denied", "warns"), [("wifi", True), ("wi", False)])
async def test_only_a_deny_for_one_of_the_moved_secrets_causes_a_warning(server, denied, warns):
    await server.policy("ann", deny(f"v2/data/family/{denied}"))
    await server.grant("ann", {"v2/": "reader"})
    assert await move_family(server) == GAINS * warns


@pytest.mark.parametrize(
    ("others", "limit"), [({}, 1), ({"v2/": "editor", "v2/family/wifi": "writer", "v2/home/wifi": "reader"}, 5)]
)
async def test_a_grant_is_moved_or_copied_if_that_just_reaches_the_limit(server, monkeypatch, others, limit):
    monkeypatch.setattr(moving, "MAX_GRANTS", limit)
    await server.grant("ann", {"v2/family/": "reader"} | others)
    await server.move("v2/family", "v2/home")
    assert (await server.grants("ann"))["v2/home/"] == "reader"


@pytest.mark.parametrize("token_type", ["service", "batch"])
async def test_a_batch_token_may_still_have_a_policy_that_its_account_has_lost(server, token_type):
    await server.policy("lost", deny("v2/data/family/wifi"))
    await server.call("update", "auth/userpass/users/ann", {"token_type": token_type})
    await server.grant("ann", {"v2/family/wifi": "reader"})
    assert ("the policy lost restricts" in await move_family(server)) == (token_type == "batch")
