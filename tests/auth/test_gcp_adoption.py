"""Google Cloud service accounts and instances still log in after a migration from Vault."""

import json
import time

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.support.adopting import adopt_mount

from .adopted import renew
from .google import WEB
from .test_gcp import cloud, login  # noqa: F401

IAM = {"role_id": "1", "role_type": "iam", "bound_service_accounts": [WEB], "token_policies": ["p"],
       "max_jwt_exp": 700 * 10**9}  # fmt: skip
GCE = {"role_id": "2", "role_type": "gce", "project_id": "shop", "bound_zones": ["europe-west1-b"],
       "bound_labels": {"env": "prod"}, "token_policies": ["q"]}  # fmt: skip


@pytest.fixture
def config(cloud):  # noqa: F811
    endpoints = {f"{name}_custom_endpoint": cloud.address for name in ("api", "iam", "crm", "compute")}
    key = {name: value for name, value in json.loads(cloud.credentials()).items() if name != "type"}
    handler = {"auth_metadata": ["role", "service_account_id"]}
    return {"credentials": key, "iam_alias": "", "iam_auth_metadata_handler": handler,
            "gce_auth_metadata_handler": {"auth_metadata": None}, **endpoints}  # fmt: skip


async def test_service_accounts(server, cloud, config):  # noqa: F811
    report = await adopt_mount(server, "gcp", {"config": config, "role/r": IAM}, table="auth")
    assert not report.warnings
    server.clock.advance(time.time() - server.clock.time())
    auth = await login(server, cloud.signed())
    id = cloud.accounts[WEB]["uniqueId"]
    assert auth["policies"] == ("default", "p")
    assert auth["metadata"] == {"role": "r", "service_account_id": id}
    with pytest.raises(InvalidRequest, match="does not allow GCE inference"):
        await login(server, cloud.identity())
    await renew(server, "gcp", {}, auth["metadata"], ["p"])
    with pytest.raises(InvalidRequest, match="has been deleted"):
        await renew(server, "gcp", {}, {}, ["p"])


async def test_instances(server, cloud, config):  # noqa: F811
    report = await adopt_mount(server, "gcp", {"config": config, "role/r": GCE}, table="auth")
    assert not report.warnings
    server.clock.advance(time.time() - server.clock.time())
    auth = await login(server, cloud.identity())
    assert auth["metadata"]["instance_id"] == "42"
    await renew(server, "gcp", {}, auth["metadata"], ["q"])
    with pytest.raises(InvalidRequest, match="Google returned 404"):
        await renew(server, "gcp", {}, auth["metadata"] | {"instance_name": "gone"}, ["q"])
    data = (await server.call("read", "auth/gcp/role/r")).data
    assert (data["bound_projects"], data["bound_labels"]) == (("shop",), {"env": "prod"})
    assert "zone" in (await server.call("read", "auth/gcp/config")).data["gce_metadata"]
