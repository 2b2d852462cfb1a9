"""Tests for leased service principals, and for leased secrets of existing applications."""

import asyncio
import json

import pytest
from caveau.clouds.azure.api import AzureClient
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.tests.auth.microsoft_graph import error
from caveau.tests.engines.azure.conftest import ROLES, SCOPE
from caveau.tests.storage.seals.fake_kms import ErrorResponse
from caveau.tests.support.problems import abandoned_leases


async def issue(mount, role="web", **params):
    return await mount.server.call("read", f"azure/creds/{role}", params)


def principal_id(mount, credentials):
    """Return the ID of the service principal that ``credentials`` belong to."""
    principals = mount.microsoft.directory.principals.values()
    return next(entry["id"] for entry in principals if entry["appId"] == credentials["client_id"])


@pytest.mark.parametrize("delay", [0, 2])
async def test_service_principal_has_its_role_assignments_until_expiry(mount, delay):
    group = mount.microsoft.directory.add_group("shop's team")
    await mount.role(azure_groups=[{"group_name": "Shop's team"}], ttl="1h", tags="team:shop, prod")
    mount.microsoft.directory.delay = delay
    response = await issue(mount)
    mount.microsoft.directory.delay = 0
    assert response.lease_duration == 3600
    id = principal_id(mount, response.data)
    assignments = {("Contributor", SCOPE.lower()), ("Reader", ROLES[1]["scope"])}
    assert mount.microsoft.authorization.of(id) == assignments
    assert group["members"] == {id}
    (application,) = (app for app in mount.microsoft.directory.applications.values() if "tags" in app)
    assert (application["signInAudience"], application["tags"]) == ("AzureADMyOrg", ["team:shop", "prod"])
    while not mount.works(response.data):  # Azure accepts a new secret later
        delay -= 1
        assert delay >= 0
    mount.server.clock.advance(3601)
    await mount.server.reap()
    assert not mount.works(response.data)
    assert not mount.microsoft.authorization.assignments
    assert not mount.microsoft.directory.named()
    assert application["id"] in mount.microsoft.directory.deleted  # where an administrator can restore it


async def test_service_principal_can_be_deleted_permanently(mount):
    await mount.role(permanently_delete=True)
    response = await issue(mount)
    mount.microsoft.directory.delay = 1
    await mount.revoke(response.lease_id)
    assert not mount.microsoft.directory.named()
    assert not mount.microsoft.directory.deleted


async def test_an_existing_application_gets_a_secret_for_each_client(mount):
    shop = mount.microsoft.directory.add_application("shop")
    await mount("update", "roles/shop", application_object_id=shop["id"], explicit_max_ttl="2h")
    first, second = await asyncio.gather(issue(mount, "shop"), issue(mount, "shop"))
    assert first.data["client_id"] == shop["appId"]
    assert mount.works(first.data)
    expirations = [secret["endDateTime"] for secret in shop["passwordCredentials"]]
    assert all(end < "2100" for end in expirations)
    await mount.server.call("update", "sys/leases/renew", {"lease_id": first.lease_id, "increment": "9h"})
    lease = (await mount.server.call("update", "sys/leases/lookup", {"lease_id": first.lease_id})).data
    assert lease["ttl"] == 7200
    await mount.revoke(first.lease_id)
    assert not mount.works(first.data)
    assert mount.works(second.data)
    assert shop["id"] in mount.microsoft.directory.applications


async def test_revocation_succeeds_if_already_deleted_in_azure(mount):
    shop = mount.microsoft.directory.add_application("shop")
    await mount("update", "roles/shop", application_object_id=shop["id"])
    await mount.role()
    leases = [(await issue(mount, role)).lease_id for role in ("web", "shop")]
    mount.microsoft.directory.applications.pop(shop["id"])
    for id in [id for id, app in mount.microsoft.directory.applications.items() if app["displayName"] != "caveau"]:
        mount.microsoft.directory.applications.pop(id)
    for lease in leases:
        await mount.revoke(lease)


@pytest.mark.parametrize("role", ["web", "shop"])
async def test_objects_not_yet_replicated_are_deleted_later(mount, role):
    directory = mount.microsoft.directory
    shop = directory.add_application("shop")
    await mount("update", "roles/shop", application_object_id=shop["id"])
    await mount.role()
    response = await issue(mount, role)
    (id,) = (id for id, app in directory.applications.items() if app["appId"] == response.data["client_id"])
    directory.forget(id, 100)
    await mount.revoke(response.lease_id)
    directory.forget(id, 0)
    assert mount.works(response.data)
    mount.server.clock.advance(181)
    await mount.server.reap()
    assert not mount.works(response.data)


async def test_locked_resources_do_not_block_revocation(mount):
    await mount.role()
    response = await issue(mount)

    def locked(step):
        if step.startswith("before DELETE /subscriptions") and "resourceGroups" in step:
            raise error(409, "ScopeLocked", "The scope cannot perform delete operation because it is locked.")

    mount.microsoft.meddle = locked
    await mount.revoke(response.lease_id)
    assert not mount.works(response.data)
    assert [assignment["role"] for assignment in mount.microsoft.authorization.assignments.values()] == ["Contributor"]


async def test_roles_cannot_use_the_root_application(mount):
    root_app = mount.microsoft.application_of_server
    for path in ("roles/own", "static-roles/own"):
        with pytest.raises(InvalidRequest, match="cannot use the application whose client_id"):
            await mount("update", path, application_object_id=root_app["id"])
    shop = mount.microsoft.directory.add_application("shop", "", "sh0p")
    await mount("update", "roles/shop", application_object_id=shop["id"])
    await mount("update", "static-roles/shop", application_object_id=shop["id"])
    await mount.configure(client_id=shop["appId"].upper(), client_secret="sh0p")
    for op, path in (("read", "creds/shop"), ("read", "static-creds/shop"), ("update", "rotate-role/shop")):
        with pytest.raises(InvalidRequest, match="cannot use the application whose client_id"):
            await mount(op, path)


async def test_metadata_is_shown_with_credentials(mount):
    await mount.role(metadata={"team": "shop"})
    assert (await issue(mount, metadata="team=x")).data["metadata"] == {"team": "shop"}
    assert (await issue(mount, metadata=["job=ci"])).data["metadata"] == {"job": "ci", "team": "shop"}


@pytest.mark.parametrize(("at", "problem"), [
    ("before POST /v1.0/applications", "Azure returned 403: Authorization_RequestDenied: Insufficient privileges"),
    ("before POST /v1.0/servicePrincipals", "403"),
    ("addPassword", "403"),
    ("before PUT", "403"),
])  # fmt: skip
async def test_without_permission_nothing_remains(mount, at, problem):
    def deny(step):
        if at in step and step.startswith("before"):
            raise error(403, "Authorization_RequestDenied", "Insufficient privileges to complete the operation.")

    await mount.role()
    mount.microsoft.meddle = deny
    with pytest.raises(CaveauError, match=problem):
        await issue(mount)
    await mount.settled()
    assert not mount.microsoft.directory.named()
    assert not mount.microsoft.authorization.assignments


async def test_throttled_requests_are_retried(mount):
    mount.microsoft.busy = 2
    await mount.role()
    error_codes = iter(("Directory_ConcurrencyViolation",))

    def inject_conflict(step):
        if step.startswith("before") and (code := next(error_codes, "")):
            raise error(409, code)

    mount.microsoft.meddle = inject_conflict
    assert mount.works((await issue(mount)).data)


async def test_an_unknown_role(mount):
    with pytest.raises(InvalidRequest, match="role 'x' does not exist"):
        await issue(mount, "x")


async def test_failing_azure_does_not_block_forced_unmount(mount):
    await mount.role()
    await issue(mount)

    def gone(step):
        raise error(403, "AuthorizationFailed")

    mount.microsoft.meddle = gone
    with pytest.raises(CaveauError):
        await mount.server.call("delete", "sys/mounts/azure")
    await mount.server.call("update", "sys/leases/revoke-force/azure")
    await mount.server.call("delete", "sys/mounts/azure")


async def test_azure_roles_can_be_json_or_text(mount):
    for value in (ROLES, json.dumps(ROLES)):
        await mount.role(azure_roles=value)
        assert len((await mount("read", "roles/web"))["azure_roles"]) == 2


@pytest.mark.parametrize("persist_app", [False, True])
async def test_a_404_from_a_proxy_fails_the_revocation(mount, monkeypatch, persist_app):
    await mount.role(persist_app=persist_app)
    response = await mount.server.call("read", "azure/creds/web")

    def not_found(*_):
        raise ErrorResponse(404, b"404 page not found")

    with monkeypatch.context() as patch:
        patch.setattr(mount.microsoft, "_route_request", not_found)
        with pytest.raises(InvalidRequest, match="404"):
            await mount.revoke(response.lease_id)
    await mount.revoke(response.lease_id)
    assert not mount.works(response.data)


async def test_the_secrets_of_an_application_are_changed_one_at_a_time(mount, monkeypatch):
    request, in_flight, overlaps = AzureClient.request, [], []

    async def observe(self, method, *args, **options):
        if method == "GET":
            return await request(self, method, *args, **options)
        overlaps.append(len(in_flight))
        in_flight.append(method)
        try:
            return await request(self, method, *args, **options)
        finally:
            in_flight.pop()

    application = mount.microsoft.directory.add_application("shop")
    await mount("update", "roles/shop", application_object_id=application["id"])
    monkeypatch.setattr(AzureClient, "request", observe)
    await asyncio.gather(*(mount("read", "creds/shop") for _ in range(4)))
    await mount.server.call("update", "sys/leases/revoke-prefix/azure/creds/shop", {"sync": True})
    assert overlaps == [0] * 8


async def test_a_secret_that_another_tenant_does_not_know_is_listed(mount, monkeypatch):
    directory = mount.microsoft.directory
    application = directory.add_application("shop")
    await mount("update", "roles/shop", application_object_id=application["id"])
    known, unknown = [await mount.server.call("read", "azure/creds/shop") for _ in range(2)]
    monkeypatch.setattr("caveau.tests.auth.microsoft.TENANT", "other.example")
    await mount.configure(tenant_id="other.example")
    await mount.revoke(known.lease_id)
    del directory.applications[application["id"]]
    await mount.revoke(unknown.lease_id)
    assert await abandoned_leases(mount.server) == [unknown.lease_id]
