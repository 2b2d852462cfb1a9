"""Changes of entities, aliases and auth mounts do not remove an MFA requirement."""

from urllib.parse import parse_qs, urlsplit

import pytest
from caveau.common.errors import DamagedEntry, InvalidRequest, NotFound, PermissionDenied
from caveau.framework.totp import Totp
from caveau.server.identity.mfa.login import LoginMfa
from caveau.tests.server.damaging import damage
from caveau.tests.server.identity.accounts import allow
from caveau.tests.server.identity.mfa.conftest import MfaServer
from caveau.tests.server.interleaving import run_after

HELP_DESK = allow("identity/entity*", "identity/alias*", "identity/group*")
ADD, REMOVE = "identity/mfa/method/totp/admin-generate", "identity/mfa/method/totp/admin-destroy"
OPERATIONS = {
    "delete entity": [REMOVE],
    "batch delete": [REMOVE],
    "delete alias": [REMOVE],
    "move alias": [REMOVE],
    "rename alias": [REMOVE, ADD],
    "add alias": [ADD],
    "merge into": [ADD],
    "merge away": [REMOVE],
}


async def alias_path(server):
    (alias,) = (await server.call("read", f"identity/entity/id/{server.ann}")).data["aliases"]
    return f"identity/entity-alias/id/{alias['id']}"


async def request_for(server, operation):
    ann, alias = server.ann, await alias_path(server)
    other = (await server.call("update", "identity/entity", {"name": "other"})).data["id"]
    mount = (await server.call("read", "sys/auth")).data["token/"]["accessor"]
    return {
        "delete entity": ("delete", f"identity/entity/id/{ann}", {}),
        "batch delete": ("update", "identity/entity/batch-delete", {"entity_ids": [ann]}),
        "delete alias": ("delete", alias, {}),
        "move alias": ("update", alias, {"canonical_id": other}),
        "rename alias": ("update", alias, {"name": "former"}),
        "add alias": ("update", "identity/entity-alias", {"name": "x", "mount_accessor": mount, "canonical_id": ann}),
        "merge into": ("update", "identity/entity/merge", {"from_entity_ids": [other], "to_entity_id": ann}),
        "merge away": ("update", "identity/entity/merge", {"from_entity_ids": [ann], "to_entity_id": other}),
    }[operation]


async def help_desk(server, *paths):
    await server.policy("desk", HELP_DESK + allow(*paths))
    return await server.token(["desk"])


async def duo(server, template):
    settings = {"secret_key": "s", "integration_key": "i", "api_hostname": "localhost", "username_format": template}
    return await server.create("duo", "duo", **settings)


async def other_mount(server):
    await server.call("update", "sys/auth/other", {"type": "userpass"})
    return (await server.call("read", "sys/auth/other")).data["accessor"]


def alias_name(accessor):
    return f"{{{{identity.entity.aliases.{accessor}.name}}}}"


@pytest.mark.parametrize("protection", ["key", "enforcement"])
@pytest.mark.parametrize("operation", OPERATIONS)
async def test_changing_the_logins_of_a_user_with_mfa_needs_the_permission(server, operation, protection):
    if protection == "key":
        await server.app()
        await server.enforce(auth_method_types="userpass")
    else:
        await server.enforce(identity_entity_ids=[server.ann])
    request = await request_for(server, operation)
    needed = {
        ("merge away", "key"): {REMOVE, ADD},
        ("rename alias", "enforcement"): {REMOVE},  # the enforcement covers the entity's new login
    }.get((operation, protection), OPERATIONS[operation])
    for missing in needed:
        with pytest.raises(PermissionDenied, match=missing):
            await server.call(*request, await help_desk(server, *{ADD, REMOVE} - {missing}))
    await server.call(*request, await help_desk(server, *needed))


@pytest.mark.parametrize("optional", [True, False])
@pytest.mark.parametrize("operation", OPERATIONS)
async def test_a_user_without_a_factor_has_nothing_to_lose_on_an_enforced_mount(server, operation, optional):
    await server.enforce(auth_method_types="userpass", with_key_only=optional)
    await server.call(*await request_for(server, operation), await help_desk(server))


async def test_a_user_with_2fa_can_get_another_login_that_requires_it(server):
    await server.enforce(auth_method_types="userpass", with_key_only=True)
    await server.app()
    alias = {"name": "ann", "mount_accessor": await other_mount(server), "canonical_id": server.ann}
    await server.call("update", "identity/entity-alias", alias, await help_desk(server))


@pytest.mark.parametrize("has_username", [True, False])
@pytest.mark.parametrize("operation", OPERATIONS)
async def test_changing_the_logins_of_a_duo_user_always_needs_the_permission(server, operation, has_username):
    template = alias_name(server.accessor) if has_username else "{{identity.entity.metadata.missing}}"
    await server.enforce(mfa_method_ids=[await duo(server, template)], auth_method_types="userpass")
    request = await request_for(server, operation)
    for missing in OPERATIONS[operation]:
        with pytest.raises(PermissionDenied, match=missing):
            await server.call(*request, await help_desk(server, *{ADD, REMOVE} - {missing}))
    await server.call(*request, await help_desk(server, ADD, REMOVE))


async def test_the_source_of_a_duo_username_cannot_be_removed(server):
    entity, method = f"identity/entity/id/{server.ann}", await duo(server, "{{identity.entity.metadata.duo}}")
    await server.call("update", entity, {"metadata": {"duo": "ann"}})
    await server.enforce(mfa_method_ids=[method], auth_method_types="userpass")
    with pytest.raises(PermissionDenied, match=ADD):
        await server.call("update", entity, {"metadata": {"team": "ops"}}, await help_desk(server))


async def test_a_new_user_gets_a_first_login_on_a_mount_that_requires_duo(server):
    await server.enforce(mfa_method_ids=[await duo(server, alias_name(server.accessor))], auth_method_types="userpass")
    desk = await help_desk(server)
    bob = (await server.call("update", "identity/entity", {"name": "bob"}, desk)).data["id"]
    alias = {"name": "bob", "mount_accessor": server.accessor, "canonical_id": bob}
    await server.call("update", "identity/entity-alias", alias, desk)


async def test_a_duo_user_is_deleted_together_with_their_account(server):
    await server.enforce(mfa_method_ids=[await duo(server, "")], auth_method_types="userpass")
    await server.call("delete", "auth/userpass/users/ann")
    await server.call("delete", f"identity/entity/id/{server.ann}", token=await help_desk(server))


async def test_a_user_without_a_login_cannot_leave_a_group_that_requires_duo(server):
    bob = (await server.call("update", "identity/entity", {"name": "bob"})).data["id"]
    group = (await server.call("update", "identity/group", {"member_entity_ids": [bob]})).data["id"]
    await server.enforce(mfa_method_ids=[await duo(server, "")], identity_group_ids=[group])
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call("delete", f"identity/group/id/{group}", token=await help_desk(server))


async def test_a_new_login_cannot_accept_duo_instead_of_the_users_key(server):
    await server.app()
    other = await other_mount(server)
    await server.enforce(auth_method_accessors=[server.accessor])
    methods = [server.method, await duo(server, alias_name(other))]
    await server.enforce("other", mfa_method_ids=methods, auth_method_accessors=[other], self_enrollment=True)
    alias = {"name": "eve", "mount_accessor": other, "canonical_id": server.ann}
    with pytest.raises(PermissionDenied, match=ADD):
        await server.call("update", "identity/entity-alias", alias, await help_desk(server))


@pytest.mark.parametrize(("is_target", "needed"), [(True, ADD), (False, REMOVE)])
async def test_a_merge_cannot_give_a_login_a_duo_user(server, is_target, needed):
    other = await other_mount(server)
    await server.enforce(mfa_method_ids=[await duo(server, alias_name(other))], auth_method_accessors=[server.accessor])
    eve = (await server.call("update", "identity/entity-alias", {"name": "eve", "mount_accessor": other})).data
    source, target = (eve["canonical_id"], server.ann) if is_target else (server.ann, eve["canonical_id"])
    request = "update", "identity/entity/merge", {"from_entity_ids": [source], "to_entity_id": target}
    with pytest.raises(PermissionDenied, match=needed):
        await server.call(*request, await help_desk(server))
    await server.call(*request, await help_desk(server, needed))


async def test_an_account_cannot_be_linked_to_another_users_key(server):
    await server.enforce()
    eve = (await server.call("update", "identity/entity", {"name": "eve"})).data["id"]
    await server.app(entity=eve)
    merge = {"from_entity_ids": [server.ann], "to_entity_id": eve}
    for path, data in ((await alias_path(server), {"canonical_id": eve}), ("identity/entity/merge", merge)):
        with pytest.raises(PermissionDenied, match=ADD):
            await server.call("update", path, data, await help_desk(server))


async def test_a_merge_cannot_drop_an_alias_that_an_enforcement_covers(server):
    await server.enforce(identity_entity_ids=[server.ann])
    bob = await server.entity("bob")
    (kept,) = (await server.call("read", f"identity/entity/id/{bob}")).data["aliases"]
    merge = {"from_entity_ids": [server.ann], "to_entity_id": bob, "conflicting_alias_ids_to_keep": [kept["id"]]}
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call("update", "identity/entity/merge", merge, await help_desk(server))


async def test_only_a_user_who_is_deleted_completely_loses_their_factors_without_the_permission(server):
    await server.app()
    desk = await help_desk(server)
    await server.call("delete", "auth/userpass/users/ann")
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call("delete", await alias_path(server), token=desk)
    await server.call("delete", f"identity/entity/id/{server.ann}", token=desk)
    assert not await server.keys_stored("namespaces/root/identity/mfa/totp/")


async def test_offboarding_disables_a_user_whose_remaining_login_would_lose_its_factor(server):
    session, app = (await server.log_in()).auth["client_token"], await server.app()
    await server.enforce(auth_method_types="userpass", with_key_only=True)
    desk, entity = await help_desk(server, "auth/token/revoke-accessor"), f"identity/entity/id/{server.ann}"
    report = (await server.call("update", f"{entity}/offboard", token=desk)).data
    assert REMOVE in report["not_revoked"][-1]["reason"]
    with pytest.raises(PermissionDenied):
        await server.log_in()
    await server.call("update", entity, {"disabled": False}, desk)
    assert not await server.alive(session)
    assert (await server.validate(await server.begin(), server.code(app))).auth["client_token"]


async def test_a_member_who_stays_covered_can_leave_a_group_that_an_enforcement_names(server):
    teams = [
        (await server.call("update", "identity/group", {"member_entity_ids": [server.ann]})).data["id"]
        for _ in range(3)
    ]
    await server.enforce(identity_group_ids=teams)
    desk = await help_desk(server)
    await server.call("update", f"identity/group/id/{teams[0]}", {"member_entity_ids": []}, desk)
    await server.call("delete", f"identity/group/id/{teams[1]}", token=desk)
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call("delete", f"identity/group/id/{teams[2]}", token=desk)


async def test_other_changes_keep_the_requirement_and_need_no_such_permission(server):
    await server.enforce(auth_method_types="userpass", with_key_only=True)
    app, desk, entity = await server.app(), await help_desk(server), f"identity/entity/id/{server.ann}"
    await server.call("update", await alias_path(server), {"name": "ANN", "custom_metadata": {"a": "b"}}, desk)
    for change in ({"name": "renamed", "disabled": True}, {"disabled": False}):
        await server.call("update", entity, change, desk)
    with pytest.raises(NotFound):
        await server.call("read", "identity/entity/name/ann-entity")
    await server.call("delete", "auth/userpass/users/ann")
    await server.call("update", "auth/userpass/users/ann", {"password": "p"})
    assert (await server.validate(await server.begin(), server.code(app))).auth["client_token"]


@pytest.mark.parametrize("operation", ["member", "subgroup", "delete", "delete parent", "delete alias", "rename alias"])
async def test_leaving_a_group_that_an_enforcement_names_needs_the_permission(server, operation):
    async def create(path, **data):
        return (await server.call("update", f"identity/{path}", data)).data["id"]

    team, external = await create("group", member_entity_ids=[server.ann]), await create("group", type="external")
    alias = {"name": "ops", "mount_accessor": server.accessor, "canonical_id": external}
    alias_id, parent = await create("group-alias", **alias), await create("group", member_group_ids=[team, external])
    await server.enforce(identity_group_ids=[parent])
    op, path, data = {
        "member": ("update", f"group/id/{team}", {"member_entity_ids": []}),
        "subgroup": ("update", f"group/id/{parent}", {"member_group_ids": [external]}),
        "delete": ("delete", f"group/id/{team}", {}),
        "delete parent": ("delete", f"group/id/{parent}", {}),
        "delete alias": ("delete", f"group-alias/id/{alias_id}", {}),
        "rename alias": ("update", f"group-alias/id/{alias_id}", alias | {"name": "other"}),
    }[operation]
    desk, members = await help_desk(server), [server.ann, await server.entity("bob")]
    await server.call("update", f"identity/group/id/{team}", {"member_entity_ids": members}, desk)
    await server.call("update", f"identity/group-alias/id/{alias_id}", alias, desk)
    await server.call("delete", f"identity/group/id/{await create('group', member_entity_ids=members)}", token=desk)
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call(op, f"identity/{path}", data, desk)
    await server.call(op, f"identity/{path}", data, await help_desk(server, REMOVE))


async def test_the_permission_can_be_limited_to_users_and_methods(server):
    await server.app()
    for method, entity, allowed in (
        (server.method, "x", False),
        ("x", server.ann, False),
        (server.method, server.ann, True),
    ):
        parameters = f'allowed_parameters = {{ method_id = ["{method}"], entity_id = ["{entity}"] }}'
        await server.policy("desk", HELP_DESK + f'path "{REMOVE}" {{\n capabilities = ["update"]\n {parameters}\n}}')
        deletion = server.call("delete", f"identity/entity/id/{server.ann}", token=await server.token(["desk"]))
        if allowed:
            await deletion
            assert not await server.keys_stored("namespaces/root/identity/mfa/totp/")
        else:
            with pytest.raises(PermissionDenied):
                await deletion


@pytest.mark.parametrize("field", ["name", "metadata", "alias"])
async def test_a_login_cannot_be_sent_to_another_duo_user(server, field):
    entity = f"identity/entity/id/{server.ann}"
    template, path, change = {
        "name": ("", entity, {"name": "eve"}),
        "metadata": ("{{identity.entity.metadata.duo}}", entity, {"metadata": {"duo": "eve"}}),
        "alias": (
            f"{{{{identity.entity.aliases.{server.accessor}.custom_metadata.duo}}}}",
            await alias_path(server),
            {"custom_metadata": {"duo": "eve"}},
        ),
    }[field]
    await server.enforce(mfa_method_ids=[await duo(server, template)], auth_method_types="userpass")
    desk = await help_desk(server)
    await server.call("update", entity, {"metadata": {"team": "ops"}}, desk)
    with pytest.raises(PermissionDenied, match=ADD):
        await server.call("update", path, change, desk)


@pytest.mark.parametrize("by", ["ids", "names"])
async def test_a_group_cannot_send_a_login_to_another_duo_user(server, by):
    team = {"name": "team", "metadata": {"duo": "ann"}, "member_entity_ids": [server.ann]}
    group_id = (await server.call("update", "identity/group", team)).data["id"]
    template = f"{{{{identity.groups.{by}.{group_id if by == 'ids' else 'team'}.metadata.duo}}}}"
    await server.enforce(mfa_method_ids=[await duo(server, template)], auth_method_types="userpass")
    await server.policy("groups", allow("identity/group*"))
    desk, path, change = await server.token(["groups"]), f"identity/group/id/{group_id}", {"metadata": {"duo": "eve"}}
    await server.call("update", path, {"policies": ["app"]}, desk)
    await server.call("update", "identity/group/name/other", change, desk)
    with pytest.raises(PermissionDenied, match=ADD):
        await server.call("update", path, change, desk)
    if by == "names":
        await server.call("update", path, {"name": "former"}, desk)
        with pytest.raises(PermissionDenied, match=ADD):
            await server.call("update", "identity/group", team | change, desk)
    await server.call("update", path, change)


async def test_a_disabled_auth_mount_keeps_its_requirement_until_it_is_restored():
    server = await MfaServer(keep_deleted_for=3600).prepare()
    await server.call("update", "identity/mfa/require", {"mount_accessor": server.accessor})
    await server.app()
    await server.call("delete", "sys/auth/userpass")
    other = await other_mount(server)
    for required in (True, False):
        await server.call("update", "identity/mfa/require", {"mount_accessor": other, "required": required})
    with pytest.raises(InvalidRequest, match="mount_accessor"):
        await server.call("update", "identity/mfa/require", {"mount_accessor": "auth_userpass_unknown"})
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call("delete", f"identity/entity/id/{server.ann}", token=await help_desk(server))
    (deletion,) = (await server.call("list", "sys/deletions/")).data["keys"]
    await server.call("update", f"sys/deletions/{deletion}/restore")
    assert not (await server.log_in()).auth["client_token"]
    await server.seal()


async def test_an_opt_in_enforcement_does_not_apply_to_a_login_without_an_entity(server):
    await server.enforce(auth_method_types="userpass", with_key_only=True)
    tenant, mount = server.tenant, server.tenant.router.get("auth/userpass/")
    assert await tenant.namespaces.mfa.required_enforcements(tenant.store, tenant.namespace, mount, None) == []


async def test_a_damaged_enforcement_is_not_skipped(server):
    await server.enforce("everyone", auth_method_types="userpass")
    await server.seal()
    await damage(server, "/everyone")
    await server.unseal()
    with pytest.raises(DamagedEntry, match="namespaces/root/identity/mfa/enforcement/everyone"):
        await server.call("delete", await alias_path(server), token=await help_desk(server))


async def test_a_merge_leaves_no_key_with_the_former_entity(server):
    await server.app()
    await server.call(*await request_for(server, "merge away"))
    (key,) = await server.keys_stored("namespaces/root/identity/mfa/totp/")
    assert server.ann not in key


async def test_the_permission_to_take_members_out_of_a_group_can_be_limited_to_users(server):
    members = {"member_entity_ids": [server.ann, await server.entity("bob")]}
    group = (await server.call("update", "identity/group", members)).data["id"]
    await server.enforce(identity_group_ids=[group])
    rule = f'capabilities = ["update"]\ndenied_parameters = {{ entity_id = ["{server.ann}"] }}'
    await server.policy("desk", HELP_DESK + f'path "{REMOVE}" {{\n{rule}\n}}')
    desk, path = await server.token(["desk"]), f"identity/group/id/{group}"
    await server.call("update", path, {"member_entity_ids": [server.ann]}, desk)
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call("update", path, {"member_entity_ids": []}, desk)


async def test_the_type_token_also_names_the_token_mount_of_a_namespace(server):
    await server.call("update", "sys/namespaces/team")
    await server.enforce(auth_method_types="token")
    accessor = (await server.call("read", "team/sys/auth")).data["token/"]["accessor"]
    alias = await server.call("update", "team/identity/entity-alias", {"name": "app", "mount_accessor": accessor})
    assert (await server.call("read", f"team/identity/mfa/status/{alias.data['canonical_id']}")).data["required"]


async def add_login(server):
    """Give the user a login on a second mount, and return the mount's accessor."""
    alias = {"name": "ann", "mount_accessor": await other_mount(server), "canonical_id": server.ann}
    await server.call("update", "identity/entity-alias", alias)
    return alias["mount_accessor"]


async def add_group(server, **members):
    return (await server.call("update", "identity/group", members)).data["id"]


@pytest.mark.parametrize("operation", ["delete alias", "merge into", "merge away", "leave group"])
async def test_the_permission_for_one_user_is_enough_even_if_one_of_their_mounts_is_gone(server, operation):
    group = await add_group(server, member_entity_ids=[server.ann])
    request = ("delete", f"identity/group/id/{group}", {})
    if operation in OPERATIONS:
        request = await request_for(server, operation)
    await add_login(server)
    await server.call("delete", "sys/auth/other")
    await server.enforce(identity_group_ids=[group])
    with pytest.raises(PermissionDenied, match="MFA"):
        await server.call(*request, await help_desk(server))
    rule = f'capabilities = ["update"]\nallowed_parameters = {{ method_id = [], entity_id = ["{server.ann}"] }}'
    await server.policy("desk", HELP_DESK + f'path "identity/mfa/method/totp/admin-*" {{\n{rule}\n}}')
    await server.call(*request, await server.token(["desk"]))


@pytest.mark.parametrize("covered", [0, 1])
async def test_leaving_a_group_needs_the_permission_if_any_login_becomes_easier(server, covered):
    accessors, group = (
        [server.accessor, await add_login(server)],
        await add_group(server, member_entity_ids=[server.ann]),
    )
    await server.enforce(identity_group_ids=[group], auth_method_accessors=[accessors[covered]])
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call("delete", f"identity/group/id/{group}", token=await help_desk(server))


async def test_a_subgroup_can_leave_if_its_members_stay_covered_through_another_one(server):
    teams = [await add_group(server, member_entity_ids=[server.ann]) for _ in range(2)]
    parent = await add_group(server, member_group_ids=teams)
    await server.enforce(identity_group_ids=[parent])
    desk, path = await help_desk(server), f"identity/group/id/{parent}"
    await server.call("update", path, {"member_group_ids": teams[:1]}, desk)
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call("delete", path, token=desk)


async def test_a_login_enrolls_no_key_if_self_enrollment_is_turned_off_while_its_code_is_checked(server, monkeypatch):
    await server.enforce(auth_method_types="userpass", self_enrollment=True)
    request = await server.begin()
    ids = {"mfa_request_id": request, "mfa_method_id": server.method}
    url = (await server.call("update", "identity/mfa/login-enrollment", ids, "")).data["url"]
    app = Totp(parse_qs(urlsplit(url).query)["secret"][0], 30, 6, "SHA1")
    run_after(monkeypatch, LoginMfa, "_verify_enforcements", lambda: server.enforce(self_enrollment=False))
    with pytest.raises(InvalidRequest, match="an administrator who manages MFA"):
        await server.validate(request, server.code(app))


@pytest.mark.parametrize("covered", [0, 1])
async def test_a_merge_needs_the_permission_if_any_dropped_login_becomes_easier(server, covered):
    accessors, bob = [server.accessor, await add_login(server)], await server.entity("bob")
    alias = {"name": "bob", "mount_accessor": accessors[1], "canonical_id": bob}
    await server.call("update", "identity/entity-alias", alias)
    await server.enforce(identity_entity_ids=[server.ann], auth_method_accessors=[accessors[covered]])
    kept = [alias["id"] for alias in (await server.call("read", f"identity/entity/id/{bob}")).data["aliases"]]
    merge = {"from_entity_ids": [bob], "to_entity_id": server.ann, "conflicting_alias_ids_to_keep": kept}
    with pytest.raises(PermissionDenied, match=REMOVE):
        await server.call("update", "identity/entity/merge", merge, await help_desk(server, ADD))
