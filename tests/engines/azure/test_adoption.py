"""Tests for migrating the data of Vault's Azure engine."""

import pytest
from caveau.common.clock import rfc3339
from caveau.tests.auth.microsoft import CLIENT, TENANT
from caveau.tests.engines.azure.conftest import SCOPE, build_harness
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt_mount

HOUR = 3600 * 10**9
ZERO = "0001-01-01T00:00:00Z"


@pytest.fixture
async def mount(microsoft):
    """A migrated mount with a configuration and roles whose objects exist in the mock Azure."""
    server = Server()
    server.clock.now = microsoft.directory.now()
    harness = await build_harness(await server.start(), microsoft)
    directory = microsoft.directory
    shop, kept = directory.add_application("shop"), directory.add_application("kept")
    static = directory.add_secret(shop, {"displayName": "static"}, "st4tic")
    (principal,) = (id for id, entry in directory.principals.items() if entry["appId"] == kept["appId"])
    reader = next(id for id, name in microsoft.authorization.roles.items() if name == "Reader")
    role_id = f"{SCOPE.partition('/resourceGroups')[0]}/providers/Microsoft.Authorization/roleDefinitions/{reader}"
    assigned = f"{SCOPE}/providers/Microsoft.Authorization/roleAssignments/11111111-2222-3333-4444-555555555555"
    microsoft.authorization.assignments[assigned.lower()] = {
        "role": "Reader", "scope": SCOPE.lower(), "principal": principal,
    }  # fmt: skip
    roles = [{"role_name": "Reader", "role_id": role_id, "scope": SCOPE}]
    role = {"credential_type": 0, "azure_roles": roles, "azure_groups": None, "application_id": "", "ttl": HOUR,
            "application_object_id": "", "max_ttl": 0, "permanently_delete": False, "persist_app": False,
            "tags": None}  # fmt: skip
    entries = {
        "config": {"subscription_id": "", "tenant_id": TENANT, "client_id": CLIENT, "client_secret": "old",
                   "client_secret_key_id": "1", "new_client_secret": "s3cret", "new_client_secret_key_id": "2",
                   "environment": "", "root_password_ttl": 0, "root_password_expiration_date": ZERO,
                   "rotation_period": 24 * HOUR, "rotation_window": 0, "rotation_schedule": ""},
        "roles/web": role,
        "roles/shop": {**role, "azure_roles": [], "application_id": shop["appId"],
                       "application_object_id": shop["id"]},
        "roles/kept": {**role, "persist_app": True, "application_id": kept["appId"], "sp_object_id": principal,
                       "application_object_id": kept["id"], "managed_application_object_id": kept["id"],
                       "role_assignment_ids": [assigned]},
        "static-roles/app": {"application_object_id": shop["id"]},
        "static-roles/later": {"application_object_id": shop["id"]},
        "static-creds/app": {"client_id": shop["appId"], "client_secret": "st4tic", "secret_id": static["keyId"],
                             "expiration": rfc3339(int(server.clock.now) + 86400)},
    }  # fmt: skip
    report = await adopt_mount(server, "azure", entries, server_version="1.21.0")
    assert not report.warnings
    await harness.configure()
    yield harness
    await server.core.stop()


async def test_migrated_roles_work(mount):
    assert (await mount("read", "config"))["rotation_period"] == 86400
    for role in ("web", "shop", "kept"):
        response = await mount.server.call("read", f"azure/creds/{role}")
        assert mount.works(response.data)
        assert response.lease_duration == 3600
        await mount.revoke(response.lease_id)
        assert not mount.works(response.data)
    assert (await mount("read", "static-creds/app"))["client_secret"] == "st4tic"
    assert mount.works(await mount("read", "static-creds/later"))


async def test_persisted_application_stays_managed_by_its_role(mount):
    authorization = mount.microsoft.authorization
    await mount("update", "roles/kept", azure_roles=[{"role_name": "Contributor", "scope": SCOPE}])
    assert [assignment["role"] for assignment in authorization.assignments.values()] == ["Contributor"]
    await mount("delete", "roles/kept")
    assert not authorization.assignments
    assert "kept" not in mount.microsoft.directory.named("")


async def test_migrated_leases(mount):
    engine = mount.server.tenant.router.get("azure/").engine
    common = {"app_object_id": "a", "role": "web"}
    kind, internal = engine.adopted_lease("service_principal", {
        **common, "sp_object_id": "p", "role_assignment_ids": ["r"], "permanently_delete": True,
    })  # fmt: skip
    assert kind == "service_principal"
    assert internal == {"application": "a", "role": "web", "ends": 0.0, "principal": "p", "assignments": ["r"],
                    "permanently_delete": True}  # fmt: skip
    kind, internal = engine.adopted_lease("static_service_principal", {**common, "key_id": "k"})
    assert (kind, internal["key_id"]) == ("secret", "k")
    assert engine.adopted_lease("other", {}) is None
