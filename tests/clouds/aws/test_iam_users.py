"""Which IAM users and keys the AWS secrets engine creates and deletes."""

import json

import pytest
from caveau.tests.auth.amazon import ENVIRONMENT, aws
from caveau.tests.auth.loopback import only_loopback
from caveau.tests.engines.aws.conftest import POLICY
from caveau.tests.engines.aws.strict import StrictIam


@pytest.fixture(autouse=True, scope="module")
def loopback():
    with only_loopback(**ENVIRONMENT):
        yield


def test_the_sts_path_of_an_updated_legacy_role_issues_no_iam_user(api):
    with aws() as cloud:
        keys = {"access_key": cloud.server.access_key, "secret_key": cloud.server.secret_key}
        api.write("sys/mounts/aws", {"type": "aws"})
        api.write("aws/config/root", keys | dict.fromkeys(("iam_endpoint", "sts_endpoint"), cloud.endpoint))
        api.write("aws/roles/old", {"policy": json.dumps(POLICY)})
        api.write("aws/roles/old", {"default_sts_ttl": "30m"})
        assert not api.read("aws/creds/old")["session_token"]
        credentials = api.read("aws/sts/old")
    assert credentials["session_token"]


def test_a_revocation_deletes_only_the_iam_user_of_its_lease(api):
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
    assert is_kept


def test_retrying_the_creation_of_an_aws_static_role_keeps_the_keys_of_the_user(api):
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
    assert not reply.ok
    assert "DeleteAccessKey" not in iam.seen
