"""What ``sys/move`` does to grants, and what it reports."""

import asyncio
import json

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.access.policy.kv_grants import MountGrants
from caveau.tests.server.identity.grants.harness import rules

STAYS = "Grants stay at the old path, because they would not cover the same secrets at the new one."
LOSES = "The move reduces or removes the access granted to: {}."
GAINS = "The move increases the access granted to: {}."
SECRETS = rules(**{"v2/*": "create read update delete list"})
GRANTING = {"identity/*": "read update", "sys/policies/acl/*": "read update"}


@pytest.mark.parametrize("mount", ["v1", "v2"])
async def test_grants_follow_a_caller_who_may_grant(server, ann, mount):
    await server.grant("ann", {f"{mount}/family/kids/": "reader", f"{mount}/family/wifi": "writer"})
    for old, new in (("kids", "children"), ("wifi", "wlan")):
        response = await server.move(f"{mount}/family/{old}", f"{mount}/family/{new}")
        assert (response.data, list(response.warnings)) == ({"secrets": 1, "grants": 1}, [])
    assert await server.grants("ann") == {f"{mount}/family/children/": "reader", f"{mount}/family/wlan": "writer"}


@pytest.mark.parametrize("mount", ["v1", "v2"])
async def test_a_move_by_an_editor_leaves_every_grant_where_it_is(server, ann, mount):
    await server.user("bob")
    grants = {"ann": {f"{mount}/": "editor", f"{mount}/family/": "editor"}, "bob": {f"{mount}/family/kids/": "reader"}}
    for name, levels in grants.items():
        await server.grant(name, levels)
    response = await server.move(f"{mount}/family", f"{mount}/home", ann)
    assert (response.data, response.warnings) == ({"secrets": 2}, [LOSES.format("1 user or group")])
    assert {name: await server.grants(name) for name in grants} == grants


@pytest.mark.parametrize(
    ("policy", "follows"),
    [
        (rules(**GRANTING), True),
        (rules(**GRANTING | {"identity/*": "read"}), False),
        (rules(**GRANTING | {"identity/*": "update"}), False),
        (rules(**GRANTING | {"sys/policies/acl/*": "read"}), False),
        (rules(**GRANTING) + 'path "sys/policies/acl/*" { capabilities = ["read"] '
         'denied_parameters = { policy = ["*v2*"] } }', False),
        (rules(**GRANTING) + 'path "identity/*" { capabilities = ["read"] '
         'denied_parameters = { policies = ["grant-*"] } }', False),
        (rules(**GRANTING) + """path "sys/policies/acl/*" {
           capabilities = ["read"]
           control_group = { factor "f" { identity { group_names = ["g"] approvals = 1 } } }
         }""", False),
    ],
)  # fmt: skip
async def test_following_requires_the_unrestricted_permission_to_grant(server, ann, policy, follows):
    await server.grant("ann", {"v2/family/": "reader"})
    await server.move("v2/family", "v2/home", await server.user("bob", SECRETS + policy))
    assert await server.grants("ann") == {"v2/home/" if follows else "v2/family/": "reader"}


async def test_grants_follow_into_another_mount_but_not_into_a_copy(server, ann):
    await server.grant("ann", {"v1/family/": "reader", "v1/family/new": "editor", "v2/family/": "writer"})
    await server.call("update", "sys/copy", {"from": "v1/family", "to": "v1/copy"})
    assert (await server.move("v1/family", "v2/home")).data == {"secrets": 2, "grants": 2}
    assert await server.grants("ann") == {"v2/home/": "reader", "v2/home/new": "editor", "v2/family/": "writer"}


@pytest.mark.parametrize("target", ["v2/taxes", "v2/", "v2/" + "a" * 1024])
async def test_a_grant_does_not_follow_to_other_secrets_or_an_invalid_path(server, ann, target):
    await server.grant("ann", {"v2/family/": "reader"})
    assert (await server.move("v2/family", target)).warnings == [LOSES.format("entity ann"), STAYS]
    assert await server.grants("ann") == {"v2/family/": "reader"}


async def test_a_grant_neither_leaves_nor_becomes_a_whole_mount(server, ann):
    await server.call("update", "sys/mounts/empty", {"type": "kv"})
    await server.grant("ann", {"v1/family/": "reader"})
    await server.move("v1/family", "empty/")
    await server.grant("ann", {"v2/": "reader", "v2/taxes/": "editor"})
    await server.move("v2/", "empty/old")
    assert await server.grants("ann") == {"v1/family/": "reader", "v2/": "reader", "empty/old/taxes/": "editor"}


async def test_a_grant_stays_with_secrets_that_the_caller_did_not_see(server, ann):
    only_visible = """path "v2/metadata/family/" {
      capabilities = ["list"]
      list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
    }"""
    policy = SECRETS + rules(**GRANTING, **{"v2/metadata/family/wifi": "list"}) + only_visible
    await server.grant("ann", {"v2/family/": "reader"})
    assert (await server.move("v2/family", "v2/home", await server.user("bob", policy))).data == {"secrets": 1}
    assert await server.grants("ann") == {"v2/family/": "reader"}


async def test_a_wide_grant_does_not_follow_without_the_narrow_one_that_restricts_it(server, ann):
    await server.user("bob")
    grants = {"v2/family/": "editor", "v2/family/kids/": "writer", "v2/home/kids/": "reader"}
    await server.grant("ann", grants)
    await server.grant("bob", grants | {"v2/home/kids/": "writer"})
    await server.move("v2/family", "v2/home")
    assert await server.grants("ann") == grants
    assert await server.grants("bob") == {"v2/home/": "editor", "v2/home/kids/": "writer"}


async def test_a_restricting_grant_is_copied_if_the_others_cannot_follow(server, ann):
    grants = {"v2/": "editor", "v2/family/": "reader", "v2/family/wifi": "writer", "v2/home/wifi": "reader"}
    await server.grant("ann", grants)
    await server.move("v2/family", "v2/home")
    assert await server.grants("ann") == grants | {"v2/home/": "reader"}
    assert not await server.allows(ann, "update", "v2/data/home/kids/school", {"data": {}})


async def test_the_caller_is_told_if_a_restricting_grant_no_longer_applies(server, ann):
    for name, grants in (
        ("bob", {"v2/": "editor", "v2/taxes/": "reader"}),
        ("eve", {"v2/taxes/x": "reader", "v2/family/": "reader"}),
    ):
        await server.user(name)
        await server.grant(name, grants)
    assert (await server.move("v2/taxes/", "v2/family/")).warnings == [GAINS.format("entity bob, entity eve"), STAYS]


async def test_holders_are_named_up_to_a_limit_and_only_to_those_who_may_see_them(server, ann):
    for number in range(22):
        await server.group(f"g{number}")
        await server.grant(f"g{number}", {"v2/family/": "reader"}, kind="group")
    warning, _ = (await server.move("v2/family", "v2/taxes", dry_run=True)).warnings
    assert (warning.count("group g"), warning.rpartition(", ")[2]) == (20, "2 other users or groups.")
    for path in ("identity/*", "sys/policies/acl/*"):
        await server.policy("ann", SECRETS + rules(**{path: "read"}))
        response = await server.move("v2/family", "v2/home", ann, dry_run=True)
        assert response.warnings == [LOSES.format("22 users or groups")]


@pytest.mark.parametrize("target", ["v2/home", "v2/taxes", "v1/new", "v2/family"])
async def test_a_dry_run_predicts_the_response_and_changes_nothing(server, ann, target):
    await server.grant("ann", {"v2/family/kids/": "reader"})
    predicted = await server.move("v2/family/kids", target, dry_run=True)
    assert await server.grants("ann") == {"v2/family/kids/": "reader"}
    response = await server.move("v2/family/kids", target)
    assert (predicted.data, predicted.warnings) == (response.data, response.warnings)


@pytest.mark.parametrize("operation", ["copy", "move"])
@pytest.mark.parametrize("target", ["v1/taken", "v2/taken"])
async def test_a_dry_run_reports_an_existing_destination_only_to_a_writer(server, ann, operation, target):
    await server.call("update", "sys/copy", {"from": "v2/family/wifi", "to": target})
    body = {"from": "v2/family/wifi", "to": target, "dry_run": True}
    await server.grant("ann", {"v2/family/": "editor", f"{target[:3]}other/": "editor"})
    with pytest.raises(PermissionDenied):
        await server.call("update", f"sys/{operation}", body, ann)
    with pytest.raises(InvalidRequest, match=f"a secret already exists at {target}"):
        await server.call("update", f"sys/{operation}", body)


async def test_a_dry_run_knows_that_a_move_vacates_a_name(server):
    for name in ("up/z/a", "up/z/z/a"):
        await server.call("update", f"v1/{name}", {"name": name})
    with pytest.raises(InvalidRequest, match="already exists at v1/up/z/a"):
        await server.call("update", "sys/copy", {"from": "v1/up/z/", "to": "v1/up/", "dry_run": True})
    for dry_run in (True, False):
        assert (await server.move("v1/up/z/", "v1/up/", dry_run=dry_run)).data == {"secrets": 2}


async def test_a_dry_run_tells_a_reader_nothing(server, ann):
    await server.grant("ann", {"v2/": "reader"})
    with pytest.raises(PermissionDenied):
        await server.move("v2/family", "v2/home", ann, dry_run=True)


@pytest.mark.parametrize("target", ["v1/taxes/", "v2/taxes/"])
async def test_a_dry_run_needs_the_permission_to_write_the_destination(server, ann, target):
    await server.grant("ann", {"v2/family/": "editor", target: "reader"})
    with pytest.raises(PermissionDenied, match="create"):
        await server.move("v2/family/wifi", target, ann, dry_run=True)
    await server.grant("ann", {target: "writer"})
    assert (await server.move("v2/family/wifi", target, ann, dry_run=True)).data == {"secrets": 1}


@pytest.mark.parametrize("name", ["", "wifi"])
async def test_a_grant_does_not_follow_to_a_deleted_secret(server, ann, name):
    await server.put("home/wifi")
    await server.call("delete", "v2/metadata/home/wifi")
    await server.grant("ann", {f"v2/family/{name}": "editor"})
    await server.move("v2/family", "v2/home")
    assert await server.grants("ann") == {f"v2/family/{name}": "editor"}


async def test_a_restricting_grant_also_stays_with_deleted_secrets(server, ann):
    await server.put("family/kids/old/x", "family/letters/x")
    for name in ("kids/school", "kids/old/x", "wifi"):
        await server.call("delete", f"v2/metadata/family/{name}")
    levels = {"": "editor", "kids/": "reader", "kids/old/": "reader", "letters/": "reader"}
    await server.grant("ann", {"v2/": "editor"} | {f"v2/family/{path}": level for path, level in levels.items()})
    await server.move("v2/family", "v2/home")
    moved = {f"v2/home/{path}": level for path, level in levels.items()}
    assert await server.grants("ann") == moved | {"v2/": "editor", "v2/family/kids/": "reader"}
    assert not await server.allows(ann, "update", "v2/restore/family/kids/school")


@pytest.mark.parametrize("limit", [2, 3])
async def test_a_move_respects_the_limit_on_grants(server, ann, monkeypatch, limit):
    monkeypatch.setattr("caveau.server.identity.grants.moving.MAX_GRANTS", limit)
    await server.call("delete", "v2/metadata/family/wifi")
    await server.grant("ann", {"v2/": "editor", "v2/family/": "reader"})
    await server.move("v2/family", "v2/home")
    assert len(await server.grants("ann")) == limit


async def test_every_holder_is_considered_and_counted(server, ann):
    await server.grant("ann", {"v2/taxes/": "reader"})  # entities come before groups
    for name in ("one", "two"):
        await server.group(name)
        await server.grant(name, {"v2/family/wifi": "reader"}, kind="group")
    assert (await server.move("v2/family/wifi", "v2/wifi")).data == {"secrets": 1, "grants": 2}


async def test_a_grant_for_a_future_secret_does_not_follow_to_an_existing_one(server, ann):
    await server.grant("ann", {"v2/family/2026": "reader"})
    await server.move("v2/family", "v2/taxes")
    assert not await server.allows(ann, "read", "v2/data/taxes/2026")


async def test_a_move_is_audited_like_a_change_of_grants_and_writes_no_policy(server, ann, tmp_path):
    await server.grant("ann", {"v2/family/": "reader"})
    log = tmp_path / "audit"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    await server.move("v2/family", "v2/home")
    requests = [json.loads(line)["request"] for line in (await asyncio.to_thread(log.read_text)).splitlines()]
    entity = (await server.call("read", "identity/entity/name/ann")).data
    bodies = {request["path"]: list(request.get("data") or ()) for request in requests}
    assert bodies[f"identity/entity/id/{entity['id']}"] == ["policies"]
    assert bodies[f"sys/policies/acl/grant-{entity['id']}"] == ["policy"]
    assert list(entity["policies"]) == ["ann"]


async def test_no_grant_follows_into_a_mount_that_is_being_disabled(server, ann):
    await server.grant("ann", {"v1/family/": "reader"})
    key = server.tenant.namespace.prefix + server.tenant.router["v2/"].entry.key

    async def remove_entry(txn):
        txn.delete(key)

    await server.tenant.store.run(remove_entry)
    with pytest.raises(InvalidRequest, match="just been disabled"):
        await server.move("v1/family", "v2/home")


@pytest.mark.parametrize("mount", ["v1", "v2"])
async def test_a_move_into_a_shared_folder_names_who_gains_access(server, ann, mount):
    await server.grant("ann", {f"{mount}/shared/": "reader"})
    body = {"from": "v2/family/wifi", "dry_run": True}
    shared = await server.call("update", "sys/move", body | {"to": f"{mount}/shared/"})
    private = await server.call("update", "sys/move", body | {"to": f"{mount}/private/"})
    assert (list(shared.warnings), list(private.warnings)) == ([GAINS.format("entity ann")], [])
    assert (await server.move("v2/family", f"{mount}/shared/family")).warnings == [GAINS.format("entity ann")]


async def test_a_copy_into_a_shared_folder_names_who_gains_access(server, ann):
    async def copy(source, destination, **options):
        return list((await server.call("update", "sys/copy", {"from": source, "to": destination, **options})).warnings)

    await server.grant("ann", {"v2/shared/": "reader"})
    expected = ["The copy increases the access granted to: entity ann."]
    assert await copy("v2/family/wifi", "v2/shared/", dry_run=True) == expected
    assert await copy("v2/family/wifi", "v2/shared/") == expected  # This would fail if the dry run had written.
    assert await copy("v2/shared/wifi", "v2/shared/again") == []
    assert await copy("v2/shared/wifi", "v2/private/") == []


async def test_a_move_does_not_look_up_every_secret_for_every_holder(server, monkeypatch):
    await server.put(*(f"many/{number}" for number in range(60)))
    for number in range(10):
        await server.user(f"user-{number}")
        await server.grant(f"user-{number}", {f"v1/many/{number}": "reader"})
    names, level = [], MountGrants.level
    monkeypatch.setattr(MountGrants, "level", lambda grants, name: names.append(name) or level(grants, name))
    assert (await server.move("v1/many", "v1/moved")).data == {"secrets": 60, "grants": 10}
    assert len(names) < 20 * 10


@pytest.mark.parametrize(
    ("old", "new", "warnings"),
    [
        ({"": "reader"}, {"a": "reader", "b/": "reader", "b0": "reader", "c/": "reader"}, []),
        ({"": "reader"}, {"a": "reader", "b/": "reader", "c/": "reader"}, [LOSES]),  # the name after a folder
        ({"": "reader"}, {"a": "reader", "b/1": "reader", "b0": "reader", "c/": "reader"}, [LOSES]),  # after a secret
        ({"b/": "reader"}, {"b/": "reader", "c/d/": "reader"}, [GAINS]),
        ({"b/2": "editor"}, {"b/": "reader"}, [LOSES, GAINS]),
        ({"a0": "editor"}, {"z/": "reader"}, []),  # they cover no secret
    ],
)
async def test_a_change_of_access_to_any_one_secret_is_reported(server, old, new, warnings):
    await server.put(*(f"old/{name}" for name in ("a", "b/1", "b/2", "b0", "c/1", "c/d/1")))
    await server.user("bob")
    folders = {"old": old, "elsewhere/new": new}
    await server.grant(
        "bob", {f"v2/{folder}/{path}": level for folder, levels in folders.items() for path, level in levels.items()}
    )
    await server.policy("mover", SECRETS)
    response = await server.move("v2/old", "v2/elsewhere/new", await server.token(["mover"]))
    assert list(response.warnings) == [warning.format("1 user or group") for warning in warnings]
