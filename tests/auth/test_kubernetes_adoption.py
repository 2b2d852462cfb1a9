"""Migration of the Kubernetes auth method's settings from Vault and OpenBao."""

import pytest
from caveau.tests.support.adopting import adopt_mount

from .adopted import renew
from .kubernetes_api import REVIEWER, kubernetes_api

CONFIG = {"host": "https://127.0.0.1:1", "ca_cert": "", "pem_keys": [], "token_reviewer_jwt": "secret", "issuer": "i",
          "disable_local_ca_jwt": True}  # fmt: skip
ROLE = {"bound_service_account_names": ["web"], "bound_service_account_namespaces": ["shop"], "audience": "",
        "alias_name_source": "", "token_ttl": 60 * 10**9, "period": 90 * 10**9, "BoundCIDRs": None}  # fmt: skip


@pytest.fixture
def api():
    with kubernetes_api() as mock:
        yield mock


async def test_configuration_and_roles(server, api):
    report = await adopt_mount(server, "kubernetes", {"config": CONFIG, "role/web": ROLE}, table="auth")
    assert not report.warnings
    data = (await server.call("read", "auth/kubernetes/config")).data
    assert (data["kubernetes_host"], data["token_reviewer_jwt_set"]) == ("https://127.0.0.1:1", True)
    assert data["disable_iss_validation"] is False  # versions without this setting check the issuer
    data = (await server.call("read", "auth/kubernetes/role/web")).data
    assert data["alias_name_source"] == "serviceaccount_uid"
    assert (data["token_ttl"], data["token_period"], data["period"]) == (60, 90, 90)
    # A renewal checks the service account.
    api.objects.allow(REVIEWER, {"apiGroups": [""], "resources": ["serviceaccounts"], "verbs": ["get"]})
    api.accounts["system:serviceaccount:shop:web"] = "1"
    cluster = {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca}
    reviewer = api.token("kube-system", "reviewer")
    await server.call("update", "auth/kubernetes/config", cluster | {"token_reviewer_jwt": reviewer})
    meta = {"service_account_namespace": "shop", "service_account_name": "web", "service_account_uid": "1"}
    assert (await renew(server, "kubernetes", {"role": "web"}, meta)).period == 90
