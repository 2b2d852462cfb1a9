"""hvac against the AWS secrets engine: the calls in hvac's own tests, and credential generation."""

import hvac
import pytest

from ..auth.amazon import ENVIRONMENT, aws
from ..auth.loopback import only_loopback

POLICY = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "ec2:Describe*", "Resource": "*"}]}
ARNS = ["arn:aws:iam::aws:policy/AmazonVPCReadOnlyAccess"]


@pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
def test_roles_and_credentials(root: hvac.Client, name: str) -> None:
    root.sys.enable_secrets_engine("aws", path=name)
    engine, mount_args = root.secrets.aws, {"mount_point": name}
    assert engine.configure_root_iam_credentials(
        "key", "s3cret", iam_endpoint="localhost", sts_endpoint="localhost", **mount_args
    )
    assert engine.configure_lease("60s", "120s", **mount_args)
    assert engine.read_lease_config(**mount_args)["data"] == {"lease": "1m0s", "lease_max": "2m0s"}
    assert engine.create_or_update_role("r", "iam_user", policy_arns=ARNS, **mount_args)
    assert engine.create_or_update_role("r", "assumed_role", policy_document=POLICY, **mount_args)
    assert engine.read_role("r", **mount_args)["data"]["credential_type"] == "assumed_role"
    assert engine.list_roles(**mount_args)["data"]["keys"] == ["r"]
    assert engine.delete_role("r", **mount_args)
    with only_loopback(**ENVIRONMENT), aws() as amazon:
        engine.configure_root_iam_credentials(
            amazon.server.access_key, amazon.server.secret_key, iam_endpoint=amazon.endpoint,
            sts_endpoint=amazon.endpoint, **mount_args,
        )  # fmt: skip
        engine.create_or_update_role("r", "iam_user", policy_document=POLICY, **mount_args)
        credentials = engine.generate_credentials("r", **mount_args)
        (user,) = (iam_user for iam_user in amazon.iam.users.values() if iam_user.name.startswith("vault-"))
        assert [key.secret_access_key for key in user.access_keys] == [credentials["data"]["secret_key"]]
        root.sys.revoke_lease(credentials["lease_id"])
        engine.create_or_update_role("r", "federation_token", policy_document=POLICY, **mount_args)
        assert engine.generate_credentials("r", endpoint="sts", ttl="20m", **mount_args)["data"]["security_token"]
        root.sys.disable_secrets_engine(name)  # This waits until everything in AWS has been cleaned up.
        assert user.name not in amazon.iam.users
