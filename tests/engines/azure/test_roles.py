"""Tests for roles: resolving Azure roles and groups, and persisted service principals."""

import json

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.auth.microsoft_authorization import SUBSCRIPTION
from caveau.tests.auth.microsoft_graph import error
from caveau.tests.engines.azure.conftest import SCOPE

DEFAULTS = {
    "application_object_id": "", "azure_groups": [], "explicit_max_ttl": 0, "max_ttl": 0, "metadata": {},
    "permanently_delete": False, "persist_app": False, "sign_in_audience": "", "tags": [], "ttl": 0,
}  # fmt: skip


async def test_names_and_ids_are_completed(mount):
    await mount("update", "roles/Web", azure_roles=json.dumps([{"role_name": "reader", "role_id": "", "scope": SCOPE}]))
    role_data = await mount("read", "roles/web")
    (role,) = role_data.pop("azure_roles")
    assert (role["role_name"], role["scope"]) == ("Reader", SCOPE)
    assert role["role_id"].startswith(
        f"/subscriptions/{SUBSCRIPTION}/providers/Microsoft.Authorization/roleDefinitions/"
    )
    assert {name: [*value] if isinstance(value, tuple) else value for name, value in role_data.items()} == DEFAULTS
    # Terraform sends the role back like this. The name is ignored if there is an ID.
    await mount("update", "roles/web", azure_roles=json.dumps([{**role, "role_name": "x"}]), ttl="1800")
    assert (await mount("read", "roles/web"))["azure_roles"] == (role,)
    assert (await mount("list", "roles"))["keys"] == ["web"]
    await mount("delete", "roles/web")
    with pytest.raises(NotFound):
        await mount("read", "roles/web")
    await mount("delete", "roles/web")


@pytest.mark.parametrize(("settings", "problem"), [
    ({"azure_roles": [{"role_name": "Owner", "scope": SCOPE}]}, "no role found for role_name: 'Owner'"),
    ({"azure_roles": [{"role_name": "Twin", "scope": SCOPE}]}, "multiple matches found for role_name: 'Twin'"),
    ({"azure_roles": [{"role_id": "/subscriptions/x/providers/Microsoft.Authorization/roleDefinitions/y",
                       "scope": SCOPE}]}, "no role found for role_id: '/subscriptions/x"),
    ({"azure_roles": [{"role_name": "Reader", "scope": "/subscriptions/../x"}]}, "contains invalid characters"),
    ({"azure_roles": [{"role_name": "Reader"}]}, "needs a scope"),
    ({"azure_roles": 2 * [{"role_name": "Reader", "scope": SCOPE}]}, "duplicate role_id and scope"),
    ({"azure_roles": "{"}, "azure_roles"),
    ({"azure_roles": "[1]"}, "expected a JSON list of objects"),
    ({"azure_groups": [{"group_name": "x' or 1 eq 1"}]}, "no group found for group_name: 'x' or 1 eq 1'"),
    ({"azure_groups": [{"object_id": SUBSCRIPTION}]}, f"no group found for object_id: '{SUBSCRIPTION}'"),
    ({"application_object_id": SUBSCRIPTION}, "no application with the object ID"),
    ({"application_object_id": SUBSCRIPTION, "permanently_delete": True}, "permanently_delete must be false"),
    ({"ttl": "2h", "max_ttl": "1h", "azure_groups": [{}]}, "ttl cannot be greater than max_ttl"),
    ({"max_ttl": "2h", "explicit_max_ttl": "1h", "azure_groups": [{}]}, "cannot be greater than explicit_max_ttl"),
    ({"sign_in_audience": "all"}, "unsupported sign_in_audience"),
    ({"tags": "a b"}, "no spaces"),
    ({}, "must be provided"),
])  # fmt: skip
async def test_invalid_roles_are_rejected(mount, settings, problem):
    for _ in range(2):
        mount.microsoft.authorization.add_role("Twin")
    with pytest.raises(InvalidRequest, match=problem):
        await mount("update", "roles/x", settings)


async def test_persisted_service_principal(mount):
    directory, authorization = mount.microsoft.directory, mount.microsoft.authorization
    group = directory.add_group("team")
    await mount.role(persist_app=True)
    role_data = await mount("read", "roles/web")
    # so that Terraform sees no change
    assert (role_data["application_object_id"], role_data["persist_app"]) == ("", True)
    application = directory.applications[role_data["managed_application_object_id"]]
    (principal,) = (id for id, entry in directory.principals.items() if entry["appId"] == application["appId"])
    assert len(authorization.of(principal)) == 2
    responses = [await mount.server.call("read", "azure/creds/web") for _ in range(2)]
    assert {response.data["client_id"] for response in responses} == {application["appId"]}
    await mount.revoke(responses[0].lease_id)
    assert [mount.works(response.data) for response in responses] == [False, True]

    # The service principal's assignments and groups follow changes to the role.
    changes = {"azure_roles": [{"role_name": "Reader", "scope": SCOPE}], "azure_groups": [{"group_name": "team"}]}
    mount.microsoft.meddle = lambda step: deny_first_assignment(mount, step)
    with pytest.raises(InvalidRequest, match="AuthorizationFailed"):
        await mount("update", "roles/web", changes)
    await mount.settled()
    assert len(authorization.of(principal)) == 2
    assert not group["members"]
    mount.microsoft.meddle = lambda step: deny_first_assignment(mount, step)
    with pytest.raises(InvalidRequest, match="AuthorizationFailed"):
        await mount("update", "roles/web", changes)
    await mount("update", "roles/web", changes)  # retried immediately, as scripts do
    await mount.settled()
    assert authorization.of(principal) == {("Reader", SCOPE.lower())}
    assert group["members"] == {principal}

    await mount("delete", "roles/web")
    assert not directory.named()
    assert not authorization.assignments
    mount.server.clock.advance(121)
    await mount.revoke(responses[1].lease_id)


def deny_first_assignment(mount, step):
    if step.startswith("before PUT"):
        mount.microsoft.meddle = lambda _: None
        raise error(403, "AuthorizationFailed")


async def test_disabling_persist_app_deletes_the_application(mount):
    await mount.role(persist_app=True)
    await mount.role(persist_app=False)
    assert not mount.microsoft.directory.named()
    assert mount.works((await mount.server.call("read", "azure/creds/web")).data)


async def test_azure_roles_have_no_effect_on_an_existing_application(mount):
    shop = mount.microsoft.directory.add_application("shop")
    roles = [{"role_name": "Reader", "scope": SCOPE}]
    response = await mount.server.call(
        "update", "azure/roles/x", {"application_object_id": shop["id"], "azure_roles": roles}
    )
    assert "have no effect" in response.warnings[0]


async def test_replacing_persist_app_with_an_existing_application(mount):
    shop = mount.microsoft.directory.add_application("shop")
    await mount.role(persist_app=True)
    await mount("update", "roles/web", persist_app=False, application_object_id=shop["id"])
    assert (await mount("read", "creds/web"))["client_id"] == shop["appId"]
