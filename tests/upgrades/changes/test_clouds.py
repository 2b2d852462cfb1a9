"""Changes to the auth methods and secrets engines for AWS, Azure and Google Cloud."""

from __future__ import annotations

import json

import pytest
from caveau.tests.auth.amazon import ENVIRONMENT, aws
from caveau.tests.auth.google import SERVER, WEB, google
from caveau.tests.auth.loopback import only_loopback
from caveau.tests.auth.microsoft import CLIENT, RESOURCE, TENANT, azure
from caveau.tests.engines.aws.conftest import POLICY
from caveau.tests.engines.aws.strict import StrictIam
from caveau.tests.storage.seals.fake_kms import ErrorResponse
from caveau.tests.support.released import V0_8, V0_9

from .comparison import compared_with

pytestmark = pytest.mark.heavy

MACHINES = "/subscriptions/sub-1/resourceGroups/shop/providers/Microsoft.Compute/virtualMachines"


@pytest.fixture(autouse=True, scope="module")
def loopback():
    with only_loopback(**ENVIRONMENT):
        yield


@compared_with(V0_8)
def test_an_azure_machine_logs_in_only_as_itself(release, api):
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
    with release.fixed():
        assert not reply.ok


def configure_google(api, cloud, mount):
    endpoints = dict.fromkeys(("api", "iam", "crm", "compute"), cloud.address)
    api.write(f"{mount}/config", {"credentials": cloud.credentials(), "custom_endpoint": endpoints})


@compared_with(V0_8)
def test_cloud_run_logs_in_to_a_role_without_gce_inference(api):
    with google() as cloud:
        api.write("sys/auth/gcp", {"type": "gcp"})
        configure_google(api, cloud, "auth/gcp")
        api.write("auth/gcp/role/r", {"type": "iam", "bound_service_accounts": WEB, "allow_gce_inference": False})
        token = cloud.signed(cloud.google_key, iss="https://accounts.google.com")
        assert api.write("auth/gcp/login", {"role": "r", "jwt": token}, "").auth["client_token"]


@compared_with(V0_8)
def test_only_google_can_report_that_a_key_is_gone(release, api):
    def proxy(*_):
        raise ErrorResponse(404, b"404 page not found")

    with google() as cloud:
        api.write("sys/mounts/gcp", {"type": "gcp"})
        configure_google(api, cloud, "gcp")
        api.write("gcp/static-account/web", {"service_account_email": WEB, "secret_type": "service_account_key"})
        deleted = api.write("gcp/static-account/web/key").body["lease_id"]
        cloud.keys[WEB].clear()
        live = api.write("gcp/static-account/web/key").body["lease_id"]
        api.write("sys/leases/revoke", {"lease_id": deleted, "sync": True})
        cloud.route_request = proxy
        reply = api.call("POST", "sys/leases/revoke", {"lease_id": live, "sync": True})
    with release.fixed():
        assert not reply.ok


@compared_with(V0_8)
def test_the_sts_path_of_an_updated_legacy_role_issues_no_iam_user(release, api):
    with aws() as cloud:
        keys = {"access_key": cloud.server.access_key, "secret_key": cloud.server.secret_key}
        api.write("sys/mounts/aws", {"type": "aws"})
        api.write("aws/config/root", keys | dict.fromkeys(("iam_endpoint", "sts_endpoint"), cloud.endpoint))
        api.write("aws/roles/old", {"policy": json.dumps(POLICY)})
        api.write("aws/roles/old", {"default_sts_ttl": "30m"})
        assert not api.read("aws/creds/old")["session_token"]
        credentials = api.read("aws/sts/old")
    with release.fixed():
        assert credentials["session_token"]


@compared_with(V0_9)
def test_a_deleted_service_account_key_does_not_log_in(release, api):
    with google() as cloud:
        api.write("sys/auth/gcp", {"type": "gcp"})
        configure_google(api, cloud, "auth/gcp")
        api.write("auth/gcp/role/r", {"type": "iam", "bound_service_accounts": WEB})
        login = {"role": "r", "jwt": cloud.signed()}
        for _ in range(2):  # harmless: a key that exists
            api.write("auth/gcp/login", login, "")
        cloud.signing_key_id = "2"
        reply = api.call("POST", "auth/gcp/login", login, "")
    with release.fixed():
        assert not reply.ok


@compared_with(V0_9)
def test_the_name_of_an_azure_machine_does_not_make_it_a_member_of_a_scale_set(release, api):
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
    with release.fixed():
        assert not reply.ok


@compared_with(V0_9)
def test_a_revocation_deletes_only_the_iam_user_of_its_lease(release, api):
    with aws() as cloud:
        keys = {"access_key": cloud.server.access_key, "secret_key": cloud.server.secret_key}
        endpoints = dict.fromkeys(("iam_endpoint", "sts_endpoint"), cloud.endpoint)
        api.write("sys/mounts/aws", {"type": "aws"})
        api.write("aws/config/root", keys | endpoints | {"username_template": "vault-web"})
        api.write("aws/roles/web", {"credential_type": "iam_user", "policy_document": json.dumps(POLICY)})
        first = api.write("aws/creds/web").body["lease_id"]
        del cloud.iam.users["vault-web"]
        second = api.write("aws/creds/web").body["lease_id"]
        api.write("sys/leases/revoke", {"lease_id": first, "sync": True})
        is_kept = "vault-web" in cloud.iam.users
        api.write("sys/leases/revoke", {"lease_id": second, "sync": True})  # harmless
        assert "vault-web" not in cloud.iam.users
    with release.fixed():
        assert is_kept


@compared_with(V0_9)
def test_an_interrupted_rotation_keeps_the_key_of_somebody_else(release, api):
    def be_faster(step):
        cloud.watch = lambda step: None
        cloud.add_key(SERVER, "theirs")
        raise ConnectionError

    with google() as cloud:
        api.write("sys/mounts/gcp", {"type": "gcp"})
        configure_google(api, cloud, "gcp")
        cloud.watch = be_faster
        api.call("POST", "gcp/config/rotate-root")
        api.call("DELETE", "sys/mounts/gcp")  # waits for the cleanup
        is_kept = cloud.keys[SERVER].pop("theirs", None)
        api.require("DELETE", "sys/mounts/gcp")  # harmless: no key is in doubt
    with release.fixed():
        assert is_kept


@compared_with(V0_9)
def test_retrying_the_creation_of_an_aws_static_role_keeps_the_keys_of_the_user(release, api):
    def be_faster(action):
        if action == "CreateAccessKey":
            cloud.iam.create_access_key("app")
            return 503, "ServiceUnavailable"
        return None

    with aws() as cloud:
        keys = {"access_key": cloud.server.access_key, "secret_key": cloud.server.secret_key}
        endpoints = dict.fromkeys(("iam_endpoint", "sts_endpoint"), cloud.endpoint)
        api.write("sys/mounts/aws", {"type": "aws"})
        api.write("aws/config/root", keys | endpoints | {"max_retries": 0})
        for user in ("web", "app"):
            cloud.user(user)
        cloud.iam.create_access_key("web")
        api.write("aws/static-roles/web", {"username": "web", "rotation_period": "1h"})  # harmless: a first attempt
        iam, role = StrictIam(cloud), {"username": "app", "rotation_period": "1h"}
        iam.refuse = be_faster
        assert not api.call("POST", "aws/static-roles/app", role).ok
        iam.reset()
        reply = api.call("POST", "aws/static-roles/app", role)
    with release.fixed():
        assert not reply.ok
        assert "DeleteAccessKey" not in iam.seen
