"""hvac against the AWS, Azure and GCP auth methods."""

import hvac
import pytest

from ..auth.amazon import ACCOUNT, ENVIRONMENT, aws
from ..auth.google import WEB, google
from ..auth.loopback import only_loopback
from ..auth.microsoft import CLIENT, RESOURCE, TENANT, azure

pytestmark = pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)


@pytest.mark.filterwarnings("ignore:datetime.datetime.utcnow")  # in hvac
def test_aws(root: hvac.Client, name: str) -> None:
    root.sys.enable_auth_method("aws", path=name)
    methods = root.auth.aws
    with only_loopback(**ENVIRONMENT), aws() as amazon:
        key, secret, url = amazon.server.access_key, amazon.server.secret_key, amazon.endpoint
        methods.configure(0, key, secret, url, url, url, iam_server_id_header_value="vault", mount_point=name)
        arn = f"arn:aws:iam::{ACCOUNT}:user/caveau"
        methods.create_role("r", auth_type="iam", bound_iam_principal_arn=arn, policies=["p"], mount_point=name)
        assert methods.read_role("r", mount_point=name)["bound_iam_principal_arn"] == [arn]
        auth = methods.iam_login(key, secret, header_value="vault", role="r", use_token=False, mount_point=name)["auth"]
    assert auth["policies"] == ["default", "p"]


def test_azure(root: hvac.Client, name: str) -> None:
    root.sys.enable_auth_method("azure", path=name)
    methods = root.auth.azure
    with only_loopback(), azure() as microsoft:
        methods.configure(TENANT, RESOURCE, client_id=CLIENT, client_secret="s3cret", mount_point=name)
        endpoint_config = {"login_endpoint": microsoft.address, "client_secret": "s3cret"}
        root.write_data(f"auth/{name}/config", data=endpoint_config)
        methods.create_role("r", policies=["p"], bound_service_principal_ids=["oid-1"], mount_point=name)
        assert methods.list_roles(mount_point=name)["keys"] == ["r"]
        auth = methods.login("r", microsoft.token(), use_token=False, mount_point=name)["auth"]
    assert auth["policies"] == ["default", "p"]


def test_gcp(root: hvac.Client, name: str) -> None:
    root.sys.enable_auth_method("gcp", path=name)
    methods = root.auth.gcp
    with only_loopback(), google() as cloud:
        endpoints = dict.fromkeys(("api", "iam", "crm", "compute"), cloud.address)
        root.write_data(f"auth/{name}/config", data={"custom_endpoint": endpoints})
        methods.configure(cloud.credentials(), mount_point=name)
        methods.create_role("r", "iam", "shop", policies=["p"], bound_service_accounts=[WEB], mount_point=name)
        assert methods.read_role("r", mount_point=name)["bound_projects"] == ["shop"]
        auth = methods.login("r", cloud.signed(), use_token=False, mount_point=name)["auth"]
    assert auth["policies"] == ["default", "p"]
