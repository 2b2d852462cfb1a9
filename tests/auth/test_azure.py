"""Azure: logins with tokens of managed identities, whose machines are looked up."""

import time

import pytest
from caveau.clouds import azure_hosts
from caveau.common.errors import InvalidRequest, NotFound
from caveau.framework import Intent, Request
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.server.harness import Server
from caveau.tests.support.rsa_keys import OTHER_RSA

from .loopback import only_loopback
from .microsoft import CLIENT, ISSUER, ISSUER_2, RESOURCE, TENANT, azure

MOUNT = "auth/azure/"
GROUP = "/subscriptions/sub-1/resourceGroups/shop/providers"
VM, SCALE_SET = f"{GROUP}/Microsoft.Compute/virtualMachines", f"{GROUP}/Microsoft.Compute/virtualMachineScaleSets"
SHOP = {"subscription_id": "sub-1", "resource_group_name": "shop"}


@pytest.fixture
def microsoft():
    with only_loopback(), azure() as cloud:
        cloud.add(f"{GROUP}/Microsoft.Compute/virtualMachines/web-1", "oid-1", "oid-2")
        cloud.add(f"{GROUP}/Microsoft.Compute/virtualMachineScaleSets/web", "oid-3")
        for name, scale_set in (("attached", "web"), ("web_dev_1a2b3c4d", "web_dev"), ("web_0123abcd", "other")):
            properties = {"virtualMachineScaleSet": {"id": f"{SCALE_SET}/{scale_set}"}}
            cloud.add(f"{VM}/{name}", name, "oid-3", properties=properties)
        cloud.add(f"{GROUP}/Microsoft.Web/sites/api", "oid-4")
        versions = [{"resourceType": "Sites", "apiVersions": ["2025-01-01-preview", "2024-04-01"]}]
        cloud.resources["/subscriptions/sub-1/providers/microsoft.web"] = {"resourceTypes": versions}
        cloud.identities("pods", ("oid-5", "client-5"), ("oid-6", "client-6"))
        yield cloud


@pytest.fixture
async def server(microsoft):
    server = await Server().start()
    server.clock.advance(time.time() - server.clock.time())
    await server.call("update", "sys/auth/azure", {"type": "azure"})
    endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), microsoft.address)
    client = {"client_id": CLIENT, "client_secret": "s3cret"}
    await server.call("update", MOUNT + "config", {"tenant_id": TENANT, "resource": RESOURCE, **client, **endpoints})
    yield server
    await server.seal()


async def write_role(server, **settings):
    await server.call("update", MOUNT + "role/r", {"policies": "p", **settings})


async def login(server, token, **more):
    return (await server.call("update", MOUNT + "login", {"role": "r", "jwt": token, **more}, token="")).auth


async def test_repeated_logins_of_an_identity_map_to_the_same_entity(server, microsoft):
    await write_role(server, bound_service_principal_ids="OID-1")
    auth = await login(server, microsoft.token(groups=["g-1"]), vm_name="unchecked", **SHOP)
    assert auth["policies"] == ("default", "p")
    assert auth["metadata"] == {"role": "r"}  # nothing that Azure has not confirmed
    assert (await login(server, microsoft.token()))["entity_id"] == auth["entity_id"]
    await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    await server.call("delete", MOUNT + "role/r")
    with pytest.raises(InvalidRequest, match="role of this token has been deleted"):
        await server.call("update", "auth/token/renew-self", token=auth["client_token"])


@pytest.mark.parametrize(("claims", "problem"), [
    ({"aud": "https://other.example.com"}, "audience claim does not match"),
    ({"iss": ISSUER.replace("1", "9")}, r"invalid issuer \(iss\) claim"),
    ({"exp": 1_700_000_000}, "token is expired"),
    ({"nbf": 4_000_000_000}, "token not yet valid"),
    ({"oid": None}, 'claim "oid" could not be converted'),
    ({"principal": "oid-9"}, "service principal not authorized: oid-9"),
    ({"key": OTHER_RSA}, "no known key successfully validated the token signature"),
])  # fmt: skip
async def test_invalid_tokens_are_rejected(server, microsoft, claims, problem):
    await write_role(server, bound_service_principal_ids="oid-1")
    with pytest.raises(InvalidRequest, match=problem):
        await login(server, microsoft.token(**claims))


ID = "0a1b2c3d-1111-2222-3333-444455556666"


@pytest.mark.parametrize(("resource", "claims", "problem"), [
    (f"api://{ID}", {"aud": ID, "iss": ISSUER_2}, ""),
    (ID, {"aud": ID, "iss": ISSUER_2}, ""),
    (ID.upper(), {"aud": f"api://{ID}"}, ""),
    (RESOURCE, {"aud": f"{RESOURCE}/"}, ""),
    (RESOURCE, {"aud": ID, "iss": ISSUER_2}, f"set resource in the configuration to the application's client ID, {ID}"),
    (f"api://{ID}", {"aud": ID.replace("a", "b"), "iss": ISSUER_2}, "audience claim does not match"),
    (ID, {"aud": ID, "iss": ISSUER_2.replace("1", "9")}, r"invalid issuer \(iss\) claim"),
])  # fmt: skip
async def test_both_versions_of_tokens(server, microsoft, resource, claims, problem):
    await write_role(server, bound_service_principal_ids="oid-1")
    await server.call("update", MOUNT + "config", {"resource": resource})
    if problem:
        with pytest.raises(InvalidRequest, match=problem):
            await login(server, microsoft.token(**claims))
    else:
        await login(server, microsoft.token(**claims))


@pytest.mark.parametrize(("settings", "claims", "allowed"), [
    ({"bound_resource_groups": "pods"}, {"principal": "oid-6"}, True),
    ({"bound_resource_groups": "pods"}, {"principal": "oid-9", "appid": "client-5"}, True),
    ({"bound_resource_groups": "pods"}, {"principal": "oid-9", "azp": "client-9"}, False),
    ({"bound_resource_groups": "shop"}, {"principal": "oid-6"}, False),
    ({"bound_resource_groups": "pods", "bound_locations": "westeurope"}, {"principal": "oid-6"}, False),
    # the identity and the VM are in different groups
    ({"bound_subscription_ids": "sub-1"}, {"principal": "oid-6"}, False),
])  # fmt: skip
async def test_pods_have_identities_that_their_machine_does_not_have(server, microsoft, settings, claims, allowed):
    await write_role(server, **settings)
    machine = SHOP | {"vm_name": "web-1"}
    if allowed:
        meta = (await login(server, microsoft.token(**claims), **machine))["metadata"]
        assert meta == {"role": "r", "subscription_id": "sub-1", "resource_group_name": "pods"}
    else:
        with pytest.raises(InvalidRequest, match=r"not authorized|does not match"):
            await login(server, microsoft.token(**claims), **machine)


async def test_a_throttled_login_is_retried(server, microsoft):
    await write_role(server, bound_resource_groups="shop")
    microsoft.busy = 2
    await login(server, microsoft.token(), vm_name="web-1", **SHOP)
    await server.call("update", MOUNT + "config", {"max_retries": 0, "retry_delay": "2s", "max_retry_delay": 10})
    microsoft.busy = 1
    with pytest.raises(InvalidRequest, match="Azure returned 429: TooManyRequests"):
        await login(server, microsoft.token(), vm_name="web-1", **SHOP)
    data = (await server.call("read", MOUNT + "config")).data
    assert (data["max_retries"], data["retry_delay"], data["max_retry_delay"]) == (0, 2 * 10**9, 10 * 10**9)


async def test_groups(server, microsoft):
    await write_role(server, bound_group_ids="g-1,g-2")
    await login(server, microsoft.token(groups=["g-0", "g-2"]))
    for groups in ({}, {"groups": ["g-0"]}):
        with pytest.raises(InvalidRequest, match="groups not authorized"):
            await login(server, microsoft.token(**groups))


@pytest.mark.advisory("HCSEC-2025-07", "CVE-2025-3879")
@pytest.mark.parametrize(("settings", "principal", "machine", "problem"), [
    ({"bound_resource_groups": "Shop"}, "oid-1", {"vm_name": "web-1"}, ""),
    ({"bound_resource_groups": "shop"}, "oid-2", {"vm_name": "web-1"}, ""),
    ({"bound_resource_groups": "shop"}, "oid-3", {"vm_name": "web-1"}, "does not match expected identities"),
    ({"bound_resource_groups": "shop"}, "oid-1", {"vm_name": "web-2"}, "Azure returned 404: ResourceNotFound"),
    ({"bound_resource_groups": "shop"}, "oid-1", {"vm_name": "../x"}, "contains invalid characters"),
    ({"bound_resource_groups": "shop"}, "oid-1", {}, "vm_name, vmss_name or resource_id is required"),
    ({"bound_resource_groups": "other"}, "oid-1", {"vm_name": "web-1"}, "resource group not authorized"),
    ({"bound_subscription_ids": "sub-2"}, "oid-1", {"vm_name": "web-1"}, "subscription not authorized"),
    ({"bound_locations": "westeurope"}, "oid-1", {"vm_name": "web-1"}, ""),
    ({"bound_locations": "eastus"}, "oid-1", {"vm_name": "web-1"}, "location not authorized"),
    ({"bound_scale_sets": "web"}, "oid-3", {"vmss_name": "web"}, ""),
    ({"bound_scale_sets": "web"}, "oid-1", {"vm_name": "web-1"}, "scale set not authorized"),
    ({"bound_locations": "westeurope"}, "oid-4", {"resource_id": f"{GROUP}/Microsoft.Web/sites/api"}, ""),
    ({"bound_locations": "westeurope"}, "oid-4",
     {"resource_id": "/subscriptions/sub-2/resourceGroups/shop/providers/Microsoft.Web/sites/api"},
         "does not match subscription_id"),
])  # fmt: skip
async def test_the_machine_of_an_identity(server, microsoft, settings, principal, machine, problem):
    await write_role(server, **settings)
    if problem:
        with pytest.raises(InvalidRequest, match=problem):
            await login(server, microsoft.token(principal), **SHOP, **machine)
    else:
        auth = await login(server, microsoft.token(principal), **SHOP, **machine)
        assert auth["metadata"] == {"role": "r", **SHOP, **machine}


async def test_the_configuration(server):
    data = (await server.call("read", MOUNT + "config")).data
    assert (data["tenant_id"], data["client_id"]) == (TENANT, CLIENT)
    assert "client_secret" not in data
    for wrong, problem in (
        ({"environment": "x"}, "environment must be"),
        ({"login_endpoint": "x"}, "is not a URL"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", MOUNT + "config", wrong)
    moved = await server.call("update", MOUNT + "config", {"login_endpoint": "https://other.example.com"})
    assert moved.warnings == ["login_endpoint has changed: requests there now use the stored client_secret"]
    await server.call("delete", MOUNT + "config")
    with pytest.raises(NotFound):
        await server.call("read", MOUNT + "config")
    with pytest.raises(InvalidRequest, match="tenant_id is required"):
        await server.call("update", MOUNT + "config", {})
    with pytest.raises(InvalidRequest, match="at least one bound constraint"):
        await write_role(server)


async def test_the_secret_is_rotated(server, microsoft):
    await write_role(server, bound_resource_groups="shop")
    await server.call("update", MOUNT + "rotate-root")
    first, second = microsoft.secrets
    assert (first, second[:6]) == ("s3cret", "vault-")
    await login(server, microsoft.token(), vm_name="web-1", **SHOP)  # still with the old one
    server.clock.advance(61)
    await server.reap()
    assert microsoft.secrets == [second]
    await login(server, microsoft.token(), vm_name="web-1", **SHOP)
    microsoft.directory.add_secret(microsoft.application_of_server, {"displayName": "lost"})
    mount = server.tenant.router.get(MOUNT)
    request = Request("update", "rotate-root", PrefixView(server.tenant.store, mount.prefix))
    await mount.engine.settle_rotation(request, Intent("rotation", {"name": "lost"}))
    assert microsoft.secrets == [second]
    microsoft.directory.add_secret(microsoft.application_of_server, {"displayName": "s3cret"}, "s3cret")


@pytest.fixture(params=["AZURE_CLIENT_SECRET", "AZURE_FEDERATED_TOKEN_FILE"])
def environment(request, monkeypatch, tmp_path):
    (tmp_path / "token").write_text("s3cret")
    monkeypatch.setenv(request.param, str(tmp_path / "token") if request.param.endswith("FILE") else "s3cret")


async def test_the_credentials_of_the_server_are_only_for_microsoft(environment, server, microsoft):
    await write_role(server, bound_subscription_ids="sub-1")
    await server.call("update", MOUNT + "config", {"client_secret": ""})
    with pytest.raises(InvalidRequest, match="own credentials for Azure are not sent to http://127"):
        await login(server, microsoft.token(), vm_name="web-1", **SHOP)


async def test_the_server_calls_azure_with_its_managed_identity(server, microsoft, monkeypatch):
    monkeypatch.setattr(azure_hosts, "MICROSOFT_URLS", {microsoft.address})
    monkeypatch.setenv("AZURE_POD_IDENTITY_AUTHORITY_HOST", microsoft.address)
    await write_role(server, bound_resource_groups="shop")
    await server.call("update", MOUNT + "config", {"client_secret": "", "client_id": "id-1"})
    await login(server, microsoft.token(), vm_name="web-1", **SHOP)
    assert microsoft.last_imds_query == {"api-version": ["2018-02-01"], "resource": [microsoft.address],
                                       "client_id": ["id-1"]}  # fmt: skip


@pytest.mark.advisory("HCSEC-2025-07", "CVE-2025-3879")
@pytest.mark.parametrize(("principal", "source", "machine", "allowed"), [
    ("oid-2", f"{VM}/web-1".lower(), {"vm_name": "web-1"}, True),
    ("oid-2", f"{VM}/web-10", {"vm_name": "web-1"}, False),
    ("oid-2", f"{VM}/web-1".replace("shop", "lab"), {"vm_name": "web-1"}, False),
    ("oid-2", f"{GROUP}/Microsoft.Web/sites/api", {"vm_name": "web-1"}, False),
    ("oid-3", f"{SCALE_SET}/web", {"vmss_name": "web"}, True),
    ("oid-3", f"{SCALE_SET}/web/virtualMachines/0", {"vmss_name": "web"}, True),
    ("oid-3", f"{VM}/web_1a2b3c4d", {"vmss_name": "web"}, True),
    ("oid-3", f"{VM}/attached", {"vmss_name": "web"}, True),
    ("oid-3", f"{VM}/web_dev_1a2b3c4d", {"vmss_name": "web"}, False),
    ("oid-3", f"{VM}/web_0123abcd", {"vmss_name": "web"}, False),
    ("oid-3", f"{VM}/unknown", {"vmss_name": "web"}, False),
    ("oid-3", f"{VM}/web-1", {"vmss_name": "web"}, False),
    ("oid-4", f"{GROUP}/Microsoft.Web/sites/api/slots/a", {"resource_id": f"{GROUP}/Microsoft.Web/sites/api"}, True),
    ("oid-4", f"{VM}/web-1", {"resource_id": f"{GROUP}/Microsoft.Web/sites/api"}, False),
])  # fmt: skip
async def test_machines_that_share_an_identity(server, microsoft, principal, source, machine, allowed):
    await write_role(server, bound_locations="westeurope")
    token = microsoft.token(principal, xms_az_rid=source)
    if allowed:
        await login(server, token, **SHOP, **machine)
    else:
        with pytest.raises(InvalidRequest, match="issued to another resource"):
            await login(server, token, **SHOP, **machine)
