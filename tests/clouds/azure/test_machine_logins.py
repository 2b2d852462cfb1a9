"""An Azure machine logs in only as itself."""

import pytest
from caveau.tests.auth.amazon import ENVIRONMENT
from caveau.tests.auth.loopback import only_loopback
from caveau.tests.auth.microsoft import CLIENT, RESOURCE, TENANT, azure

MACHINES = "/subscriptions/sub-1/resourceGroups/shop/providers/Microsoft.Compute/virtualMachines"


@pytest.fixture(autouse=True, scope="module")
def loopback():
    with only_loopback(**ENVIRONMENT):
        yield


def test_an_azure_machine_logs_in_only_as_itself(api):
    with azure() as cloud:
        cloud.add(f"{MACHINES}/web-1", "oid-1", "shared")
        endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), cloud.address)
        client = {"tenant_id": TENANT, "resource": RESOURCE, "client_id": CLIENT, "client_secret": "s3cret"}
        api.write("sys/auth/azure", {"type": "azure"})
        api.write("auth/azure/config", client | endpoints)
        api.write("auth/azure/role/r", {"bound_locations": "westeurope"})
        login = {"role": "r", "subscription_id": "sub-1", "resource_group_name": "shop", "vm_name": "web-1"}
        for claims in ({}, {"xms_az_rid": f"{MACHINES}/web-1"}):
            api.write("auth/azure/login", login | {"jwt": cloud.token("shared", **claims)}, "")
        scale_set = MACHINES.replace("virtualMachines", "virtualMachineScaleSets/flexible")
        cloud.add(scale_set, "oid-2", "shared")
        cloud.add(f"{MACHINES}/member", "oid-3", "shared", properties={"virtualMachineScaleSet": {"id": scale_set}})
        token = cloud.token("shared", xms_az_rid=f"{MACHINES}/member")
        api.write("auth/azure/login", login | {"jwt": token, "vmss_name": "flexible"}, "")
        token = cloud.token("shared", xms_az_rid=f"{MACHINES}/abroad")
        reply = api.call("POST", "auth/azure/login", login | {"jwt": token}, "")
    assert not reply.ok


def test_the_name_of_an_azure_machine_does_not_make_it_a_member_of_a_scale_set(api):
    with azure() as cloud:
        cloud.add(MACHINES.replace("virtualMachines", "virtualMachineScaleSets/web"), "oid-1", "shared")
        cloud.add(f"{MACHINES}/web_0123abcd", "oid-2", "shared")
        endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), cloud.address)
        client = {"tenant_id": TENANT, "resource": RESOURCE, "client_id": CLIENT, "client_secret": "s3cret"}
        api.write("sys/auth/azure", {"type": "azure"})
        api.write("auth/azure/config", client | endpoints)
        api.write("auth/azure/role/r", {"bound_scale_sets": "web"})
        login = {"role": "r", "subscription_id": "sub-1", "resource_group_name": "shop", "vmss_name": "web"}
        invisible_member = cloud.token("shared", xms_az_rid=f"{MACHINES}/web_11112222")
        api.write("auth/azure/login", login | {"jwt": invisible_member}, "")  # harmless
        token = cloud.token("shared", xms_az_rid=f"{MACHINES}/web_0123abcd")
        reply = api.call("POST", "auth/azure/login", login | {"jwt": token}, "")
    assert not reply.ok
