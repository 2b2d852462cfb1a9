"""Grants and the recycle bin: what a grant covers there, and what happens to it when its mount is disabled."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied

from .harness import rules

EDITOR = {"v2/family/": "editor"}


async def delete(server, name="family/wifi"):
    server.clock.advance(1)
    await server.call("delete", f"v2/metadata/{name}")
    server.clock.advance(1)


async def can_restore(server, token, name="family/wifi"):
    try:
        await server.call("update", f"v2/restore/{name}", token=token)
    except PermissionDenied, NotFound:
        return False
    return True


async def listing(server, folder, token=None, **page):
    try:
        return (await server.call("list", f"v2/deleted/{folder}", page, token)).data["keys"]
    except NotFound:
        return []


async def disable(server):
    await server.call("delete", "sys/mounts/v2")
    return "sys/deletions/" + (await server.call("list", "sys/deletions")).data["keys"][0]


async def test_a_grant_does_not_cover_what_was_deleted_before_it(server, ann):
    await delete(server)
    await delete(server, "family/kids/school")
    await server.grant("ann", EDITOR)
    await server.put("family/later/x", "family/z")
    await delete(server, "family/later/x")
    await delete(server, "family/z")
    assert await listing(server, "family/", ann) == ["later/", "z"]
    assert await listing(server, "family/", ann, limit=1) == ["later/"]
    with pytest.raises(NotFound):
        await server.call("read", "v2/deleted/family/wifi", token=ann)
    assert not await server.allows(ann, "delete", "v2/deleted/family/wifi")
    assert not await server.allows(ann, "update", "v2/destroy/family/wifi", {"versions": [1]})
    assert [await can_restore(server, ann, name) for name in ("family/wifi", "family/z")] == [False, True]
    assert await can_restore(server, server.root)


@pytest.mark.parametrize(("op", "endpoint"), [("delete", "deleted"), ("update", "restore")])
async def test_a_later_deletion_at_the_same_path_does_not_open_the_earlier_one(server, ann, op, endpoint):
    await delete(server)
    await server.grant("ann", EDITOR)
    await server.put("family/wifi")
    await delete(server)
    assert (await server.call("read", "v2/deleted/family/wifi", token=ann)).data["earlier_deletions"] == 0
    await server.call(op, f"v2/{endpoint}/family/wifi", token=ann)
    if endpoint == "restore":
        await server.move("v2/family/wifi", "v2/family/other", ann)
    assert not await can_restore(server, ann)
    assert await can_restore(server, server.root)


@pytest.mark.parametrize(
    ("before", "after", "is_covered"),
    [
        (EDITOR, EDITOR | {"v2/taxes/": "reader"}, True),  # as apply writes them
        (EDITOR, {"v2/family/wifi": "editor"}, True),
        ({"v2/family/": "reader"}, EDITOR, True),
        ({"v2/family/": "writer"}, EDITOR, False),
        ({"v2/family/kids/": "editor"}, EDITOR, False),
    ],
)
async def test_the_age_is_that_of_the_access_to_read(server, ann, before, after, is_covered):
    await server.grant("ann", before)
    await delete(server)
    await server.call("update", "sys/grants/entity/name/ann", {"grants": after})
    assert await can_restore(server, ann) == is_covered


async def test_a_later_member_gets_what_the_group_has(server, ann):
    await server.group("family")
    await server.grant("family", EDITOR, "group")
    await delete(server)
    await server.group("family", "ann")
    assert await can_restore(server, ann)


async def test_a_new_grant_takes_nothing_from_a_policy(server):
    await delete(server)
    bob = await server.user("bob", rules(**{"v2/*": "create read update list"}))
    await server.grant("bob", EDITOR)
    assert await listing(server, "family/", bob) == ["wifi"]
    assert await can_restore(server, bob)


async def test_a_grant_of_an_earlier_release_counts_as_the_oldest(server, ann, monkeypatch):
    await delete(server)
    with monkeypatch.context() as patch:  # stores the grant without its age
        patch.setattr("caveau.server.identity.grants.holders.Holders._dated", lambda _, grants, old: grants)
        await server.grant("ann", EDITOR)
    await server.grant("ann", EDITOR)
    assert await can_restore(server, ann)


async def test_deleted_secrets_follow_a_renamed_folder_and_grants_keep_their_age(server, ann):
    await server.grant("ann", EDITOR)
    await delete(server)
    bob = await server.user("bob")
    await server.grant("bob", EDITOR)
    await server.move("v2/family/", "v2/home/", dry_run=True)
    assert await listing(server, "") == ["family/"]
    assert not (await server.move("v2/family/", "v2/home/")).warnings
    assert await listing(server, "") == ["home/"]
    assert [await can_restore(server, token, "home/wifi") for token in (bob, ann)] == [False, True]


async def test_a_deleted_secret_that_has_moved_is_purged_on_time(server):
    await delete(server)
    await server.move("v2/family/", "v2/home/")
    server.clock.advance(7200)
    await server.reap()
    assert await listing(server, "") == []


@pytest.mark.parametrize("at_source", [{}, EDITOR], ids=["no grant", "newer grant"])
async def test_a_move_reveals_no_deleted_secret(server, ann, at_source):
    await server.grant("ann", {"v2/shared/": "editor"})
    await delete(server)
    await server.grant("ann", at_source)
    moved = await server.move("v2/family/", "v2/shared/family/", ann if at_source else None)
    assert any("Deleted secrets that stay" in warning for warning in moved.warnings) != bool(at_source)
    assert await listing(server, "") == ["family/"]


async def test_an_older_grant_at_the_new_path_keeps_deleted_secrets_from_following(server, ann):
    await server.grant("ann", {"v2/shared/": "editor"})
    await delete(server)
    await server.grant("ann", {"v2/": "editor"})
    await server.move("v2/family/", "v2/shared/family/")
    assert await listing(server, "") == ["family/"]


async def test_the_grants_of_a_disabled_mount_do_not_apply_to_a_new_one(server, ann):
    await server.grant("ann", EDITOR)
    deletion = await disable(server)
    await server.call("update", "sys/mounts/v2", {"type": "kv-v2"})
    await server.grant("ann", {"v1/": "reader"})
    assert not await server.allows(ann, "read", "v2/data/family/wifi")
    await server.call("update", f"{deletion}/restore", {"path": "old"})
    assert await server.grants("ann") == {"old/family/": "editor", "v1/": "reader"}


async def test_grants_that_were_removed_meanwhile_do_not_come_back(server, ann):
    await server.grant("ann", EDITOR)
    deletion = await disable(server)
    assert "disabled mounts" in (await server.call("update", "sys/grants/entity/name/ann", {"grants": {}})).warnings[0]
    await server.call("update", f"{deletion}/restore")
    assert not await server.allows(ann, "read", "v2/data/family/wifi")


async def test_a_purge_deletes_the_grants(server, ann):
    await server.grant("ann", EDITOR)
    await server.call("delete", await disable(server))
    assert not (await server.call("update", "sys/grants/entity/name/ann", {"grants": {}})).warnings


async def test_a_restore_at_another_path_does_not_free_a_grant_from_a_deny_rule(server):
    await server.user("bob", rules(**{"v2/+/family/wifi": "deny"}))
    await server.grant("bob", EDITOR)
    deletion = await disable(server)
    with pytest.raises(InvalidRequest, match="cannot follow"):
        await server.call("update", f"{deletion}/restore", {"path": "old"})
    await server.call("update", f"{deletion}/restore")


@pytest.mark.parametrize(
    ("rule", "follows"),
    [("v2/+/home/*", False), ("v2/+/family/*", False), ("v2/+/{{identity.entity.name}}/*", False), ("v2/*", True)],
)
async def test_deleted_secrets_stay_if_a_policy_tells_the_folders_apart(server, rule, follows):
    await server.policy("other", rules(**{rule: "create read update"}))
    await delete(server)
    await server.move("v2/family/", "v2/home/")
    assert await listing(server, "") == ["home/" if follows else "family/"]


async def test_deleted_secrets_stay_if_the_policies_are_too_many_to_compare(server, monkeypatch):
    monkeypatch.setattr("caveau.server.identity.grants.comparison._MAX_STEPS", 0)
    await delete(server)
    await server.move("v2/family/", "v2/home/")
    assert await listing(server, "") == ["family/"]


async def test_a_new_editors_deletions_displace_only_their_own(server, ann):
    async def earlier_deletions(token, count):
        for _ in range(count):
            await server.put("family/wifi")
            server.clock.advance(1)
            await server.call("delete", "v2/metadata/family/wifi", token=token)
        server.clock.advance(1)
        return (await server.call("read", "v2/deleted/family/wifi")).data["earlier_deletions"]

    assert await earlier_deletions(None, 3) == 2
    await server.grant("ann", EDITOR)
    assert await earlier_deletions(ann, 12) == 3 + 9
    assert await earlier_deletions(None, 12) == 3 + 9


async def test_grants_in_a_disabled_mount_are_not_hidden(server, ann):
    await server.grant("ann", EDITOR)
    assert not (await server.call("read", "sys/grants/entity/name/ann")).warnings
    await disable(server)
    assert "disabled mounts" in (await server.call("read", "sys/grants/entity/name/ann")).warnings[0]


async def test_deleted_secrets_stay_in_a_namespace_whose_ancestors_may_have_policies_for_it(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/mounts/v2", {"type": "kv-v2"})
    for name in ("wifi", "bank"):
        await server.call("update", f"team/v2/data/family/{name}", {"data": {"v": "1"}})
    await server.call("delete", "team/v2/metadata/family/bank")
    moved = await server.call("update", "team/sys/move", {"from": "v2/family/", "to": "v2/home/"})
    assert "Deleted secrets that stay" in moved.warnings[0]
