"""``sys/grants``: who may read and change grants, and how they combine with policies."""

import pytest
from caveau.common.errors import (
    InvalidRequest,
    NotFound,
    PermissionDenied,
)
from caveau.tests.server.identity.grants.harness import GrantsServer, rules
from caveau.tests.server.overhttp import serving
from caveau.tests.server.subscribing import subscribed

ANN = "sys/grants/entity/name/ann"


@pytest.fixture
async def server():
    server = await GrantsServer().start()
    await server.put("family/wifi", "family/kids/school", "taxes/2026")
    yield server
    await server.core.stop()


@pytest.fixture
async def ann(server):
    return await server.user("ann")


async def test_grants_are_replaced_patched_listed_and_deleted(server, ann):
    await server.call("update", ANN, {"grants": {"v2/family/": "reader", "v1": "editor"}})
    await server.grant("ann", {"v1/": None, "v2/taxes/2026": "writer"})
    assert await server.grants("Ann") == {"v2/family/": "reader", "v2/taxes/2026": "writer"}
    assert (await server.call("list", "sys/grants/entity/name/")).data["keys"] == ["ann"]
    matches = (await server.call("read", "sys/grants", {"path": "v2/family/wifi"})).data["grants"]
    assert [(grant["kind"], grant["name"], grant["path"]) for grant in matches] == [("entity", "ann", "v2/family/")]
    assert await server.allows(ann, "read", "v2/data/family/wifi")
    await server.call("delete", ANN)
    assert not await server.allows(ann, "read", "v2/data/family/wifi")
    assert await server.grants("ann") == {}
    with pytest.raises(NotFound):
        await server.grant("nobody", {})


@pytest.mark.parametrize(
    "grants",
    [{"sys/": "reader"}, {"cubbyhole/": "reader"}, {"v2/a": "root"}, {"v2/a": []}, {"v2/../a": "reader"},
     {"v2/a\nb": "reader"}, {"v2/" + "a" * 1025: "reader"}, {f"v2/{n}": "reader" for n in range(1001)}],
)  # fmt: skip
async def test_invalid_grants_are_rejected(server, ann, grants):
    with pytest.raises(InvalidRequest):
        await server.grant("ann", grants)


async def test_a_reduction_is_reported_and_can_be_previewed(server, ann):
    assert not (await server.grant("ann", {"v2/": "editor"})).warnings
    for dry_run in (True, False):
        assert await server.allows(ann, "update", "v2/delete/taxes/2026", {"versions": [9]})
        response = await server.grant("ann", {"v2/taxes/": "reader"}, dry_run=dry_run)
        assert response.warnings == ["This reduces the access of entity ann to v2/taxes/ from editor to reader."]
    assert not await server.allows(ann, "update", "v2/delete/taxes/2026", {"versions": [9]})
    assert "is now editor" in (await server.grant("ann", {"v2/taxes/": None})).warnings[0]


async def test_a_dry_run_leaves_the_holder_unchanged(server, ann):
    before = (await server.call("read", "identity/entity/name/ann")).data
    await server.grant("ann", {"v2/": "reader"}, dry_run=True)
    assert (await server.call("read", "identity/entity/name/ann")).data == before


async def test_a_grant_takes_nothing_from_policies(server):
    admin = await server.user("admin", rules(**{"*": "create read update delete list"}))
    assert "can still change" in (await server.grant("admin", {"v2/family/": "reader"})).warnings[0]
    assert await server.allows(admin, "update", "v2/data/family/wifi", {"data": {}})


async def test_deny_and_restrictions_of_policies_win(server):
    ann = await server.user("ann", rules(**{"v2/data/family/wifi": "deny", "v2/metadata/family/wifi": "deny"}) + """
        path "v2/data/family/kids/*" { capabilities = ["list"] denied_parameters = { options = [] } }
        path "v2/data/taxes/*" {
          capabilities = ["list"]
          control_group = { factor "two" { identity { group_names = ["managers"] approvals = 1 } } }
        }""")  # fmt: skip
    await server.grant("ann", {"v2/": "editor"})
    assert not await server.allows(ann, "read", "v2/data/family/wifi")
    assert await server.allows(ann, "update", "v2/data/family/kids/school", {"data": {}})
    assert not await server.allows(ann, "update", "v2/data/family/kids/school", {"data": {}, "options": {}})
    assert not (await server.call("read", "v2/data/taxes/2026", token=ann)).data  # held for approval
    assert (await server.call("list", "v2/detailed-metadata/family/", token=ann)).data["keys"] == ["kids/"]
    assert "overrides" in (await server.grant("ann", {"v2/family/wifi": "editor"})).warnings[0]


@pytest.mark.parametrize(
    ("policy", "allowed"),
    [
        (rules(**{"identity/*": "read update", "sys/policies/acl/*": "create update"}), True),
        (rules(**{"identity/*": "read update", "sys/grants/*": "update patch"}), False),
        (rules(**{"identity/*": "read", "sys/policies/acl/*": "create update"}), False),
        (rules(**{"identity/*": "read update"}) + 'path "sys/policies/acl/*" { capabilities = ["create", "update"] '
         'denied_parameters = { policy = ["*v2/*"] } }', False),
        (rules(**{"sys/policies/acl/*": "create update"}) + 'path "identity/*" { capabilities = ["read", "update"] '
         'denied_parameters = { policies = [] } }', False),
    ],
)  # fmt: skip
async def test_granting_requires_writing_and_attaching_a_policy(server, ann, policy, allowed):
    bob = await server.user("bob", policy)
    for op in ("update", "patch"):
        assert await server.allows(bob, op, ANN, {"grants": {"v2/": "reader"}}) == allowed
    assert await server.allows(ann, "read", "v2/data/family/wifi") == allowed
    assert await server.allows(bob, "delete", ANN) == allowed


async def test_a_new_user_gets_grants_in_the_same_transaction(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    with pytest.raises(InvalidRequest):
        await server.call("update", "identity/user", {"name": "mia", "grants": {"nowhere/": "reader"}})
    await server.call("update", "identity/user", {"name": "mia", "grants": {"v2/family/": "reader"}})
    assert await server.grants("mia") == {"v2/family/": "reader"}


async def test_an_editor_neither_sees_nor_changes_grants(server, ann):
    await server.grant("ann", {"v2/family/": "editor"})
    assert (await server.call("read", "sys/grants", token=ann)).data == {"grants": []}
    for op, path in (("read", ANN), ("patch", ANN), ("read", ANN + "x"), ("list", "sys/grants/entity/name/")):
        with pytest.raises(PermissionDenied):
            await server.call(op, path, {"grants": {"v2/": "editor"}} if op == "patch" else {}, ann)


async def test_holders_are_listed_only_if_their_grants_may_be_read(server, ann):
    bob = await server.user("bob", rules(**{"identity/*": "read list"}))
    await server.group("family")
    await server.grant("family", {"v2/": "reader"}, kind="group")
    for name in ("ann", "bob"):
        await server.grant(name, {"v2/": "reader"})
    with pytest.raises(NotFound):
        await server.call("list", "sys/grants/entity/name/", token=bob)
    id_ = (await server.call("read", "identity/entity/name/ann")).data["id"]
    await server.policy("bob", rules(**{"identity/*": "list", f"sys/policies/acl/grant-{id_}": "read"}))
    assert (await server.call("list", "sys/grants/entity/name/", token=bob)).data["keys"] == ["ann"]
    assert (await server.call("list", "sys/grants/group/name/")).data["keys"] == ["family"]


async def test_a_deny_blocks_a_grant_everywhere_although_another_rule_has_priority(server):
    policy = {"v2/+/family/wifi": "deny", "v2/metadata/*": "patch", "v2/data/*": "create"}
    kid = await server.user("kid", rules(**policy))
    await server.grant("kid", {"v2/family/": "editor"})
    path = "v2/data/family/wifi"

    async def call(op, route, data=None, token=kid):
        return (await server.call(op, route, data, token)).data

    assert not await server.allows(kid, "read", path)
    assert not await server.allows(kid, "delete", "v2/metadata/family/wifi")
    assert not await server.allows(kid, "update", "sys/copy", {"from": "v2/family/wifi", "to": "v2/family/copy"})
    assert (await call("update", "sys/capabilities-self", {"path": path}))["capabilities"] == ["create"]
    explained = await call("update", "sys/internal/acl/explain", {"token": kid, "path": path}, None)
    assert (explained["allowed"], explained["rule"]) == (False, "v2/+/family/wifi")
    holders = (await call("read", "sys/internal/acl/who-can", {"path": path}, None))["holders"]
    assert "kid" not in [holder["name"] for holder in holders]
    assert (await call("scan", "v2/metadata/family/"))["keys"] == ["kids/school"]
    assert (await call("list", "v2/detailed-metadata/family/"))["keys"] == ["kids/"]
    assert "overrides" in (await server.grant("kid", {"v2/family/wifi": "editor"})).warnings[0]


async def test_a_grant_delivers_no_event_that_the_policies_deny(server):
    events = 'capabilities = ["list", "subscribe"] subscribe_event_types = ["*"]'
    filtered = f'{events} list_scan_response_keys_filter_path = "{{{{ .path }}}}{{{{ .key }}}}"'
    policy = rules(**{"sys/events/subscribe/*": "read", "v2/+/family/wifi": "deny", "v2/data/family/car": "deny"})
    kid = await server.user("kid", policy + f'path "v2/data/family/*" {{ {filtered} }}')
    await server.grant("kid", {"v2/": "reader"})
    async with serving(server) as client, subscribed(client, token=kid) as subscriber:
        # The filter shows what the user can read. No rule allows subscribing to the taxes.
        for name in ("family/wifi", "family/car", "taxes/2026", "family/tv"):
            await server.call("update", f"v2/data/{name}", {"data": {}})
        assert (await subscriber.next())["data"]["event"]["metadata"]["path"] == "v2/data/family/tv"


async def test_a_grant_belongs_to_its_mount_and_not_to_the_path(server, ann):
    await server.grant("ann", {"v1/family/": "reader"})
    assert await server.allows(ann, "read", "v1/family/wifi")
    await server.call("update", "sys/remount", {"from": "v1", "to": "old"})
    await server.call("update", "sys/mounts/v1", {"type": "kv"})
    assert not await server.allows(ann, "read", "v1/family/wifi")
    assert await server.allows(ann, "read", "old/family/wifi")
    await server.call("update", "sys/mounts/old/tune", {"options": {"version": "2"}})
    assert await server.allows(ann, "read", "old/data/family/wifi")
    assert await server.grants("ann") == {"old/family/": "reader"}
    await server.call("delete", "sys/mounts/old")
    assert not (await server.tenant.identity.entities.by_name(server.tenant.store, "ann")).grants
    assert not [key for key in await server.keys_stored() if "-grants/" in key]


async def test_grants_are_deleted_with_their_holder(server, ann):
    await server.group("family", "ann")
    await server.grant("family", {"v2/": "reader"}, kind="group")
    await server.grant("ann", {"v1/": "reader"})
    await server.seal()
    await server.unseal()
    assert await server.allows(ann, "read", "v2/data/family/wifi")
    await server.call("delete", "identity/group/name/family")
    assert not await server.allows(ann, "read", "v2/data/family/wifi")
    await server.call("delete", "identity/entity/name/ann")
    assert not [key for key in await server.keys_stored() if "-grants/" in key]


async def test_a_grant_applies_only_in_its_namespace(server, ann):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/mounts/v1", {"type": "kv"})
    await server.call("update", "team/identity/entity", {"name": "bob"})
    await server.call("update", "team/sys/grants/entity/name/bob", {"grants": {"v1/": "reader"}})
    await server.grant("ann", {"v1/": "reader"})
    assert not await server.allows(ann, "read", "team/v1/a")
    holders = (await server.call("read", "sys/internal/acl/who-can", {"path": "team/v1/a"})).data["holders"]
    assert [holder["name"] for holder in holders if holder["kind"] == "entity"] == ["bob"]
    with pytest.raises(InvalidRequest):
        await server.grant("ann", {"team/v1/": "reader"})


async def test_introspection_and_search_understand_grants(server, ann):
    await server.grant("ann", {"v2/family/kids/": "reader"})
    path, source = "v2/data/family/kids/school", "grant: reader of v2/family/kids/ for entity ann"

    async def call(op, route, data=None, token=ann):
        return (await server.call(op, f"sys/{route}", data, token)).data

    assert (await call("update", "capabilities-self", {"path": path}))["capabilities"] == ["read"]
    explained = await call("update", "internal/acl/explain", {"token": ann, "path": path}, None)
    assert (explained["allowed"], explained["policies"]) == (True, {source: ["read"]})
    holders = (await call("read", "internal/acl/who-can", {"path": path}, None))["holders"]
    assert [holder["policies"] for holder in holders if holder["kind"] == "entity"] == [[source]]
    resultant = await call("read", "internal/ui/resultant-acl")
    assert resultant["glob_paths"]["v2/data/family/kids/"] == {"capabilities": ["read"]}
    assert resultant["exact_paths"]["v2/metadata/family/"] == {"capabilities": ["list"]}
    assert {"v1/", "v2/"} & (await call("read", "internal/ui/mounts"))["secret"].keys() == {"v2/"}
    assert (await call("read", "search"))["keys"] == ["v2/family/kids/school"]


@pytest.mark.parametrize("endpoint", ["metadata", "detailed-metadata"])
async def test_pages_of_a_list_do_not_reveal_hidden_names(server, ann, endpoint):
    await server.put(*(f"hall/{name}" for name in "abcde"))
    await server.grant("ann", {"v2/hall/b": "reader", "v2/hall/d": "reader"})
    for page, keys in (
        ({"limit": 1}, ["b"]), ({"after": "b", "limit": "1"}, ["d"]), ({"after": "d"}, []), ({"after": "z"}, []),
        ({"limit": -1}, ["b", "d"]),
    ):  # fmt: skip
        assert (await server.call("list", f"v2/{endpoint}/hall/", page, ann)).data["keys"] == keys
    with pytest.raises(InvalidRequest):
        await server.call("list", f"v2/{endpoint}/hall/", {"limit": "x"}, ann)
    await server.policy("ann", f'path "v2/{endpoint}/*" {{ capabilities = ["patch"] pagination_limit = 1 }}')
    assert (await server.call("list", f"v2/{endpoint}/hall/", {}, ann)).data["keys"] == ["b"]


async def test_a_request_without_grants_does_not_remove_them(server, ann):
    await server.grant("ann", {"v1/": "reader"})
    with pytest.raises(InvalidRequest, match="missing grants"):
        await server.call("update", ANN)
    assert await server.grants("ann") == {"v1/": "reader"}


async def test_a_truncated_list_of_grants_has_a_warning(server, ann, monkeypatch):
    monkeypatch.setattr("caveau.server.identity.grants.sys_routes._MAX_LISTED_GRANTS", 1)
    await server.grant("ann", {"v1/": "reader", "v2/": "reader"})
    response = await server.call("read", "sys/grants")
    assert len(response.data["grants"]) == 1
    assert "truncated" in response.warnings[0]


async def test_a_star_is_reported_as_no_wildcard(server, ann):
    assert "no wildcards" in (await server.grant("ann", {"v2/family/*": "reader"})).warnings[0]
