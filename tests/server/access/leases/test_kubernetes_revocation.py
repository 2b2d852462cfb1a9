"""Only Kubernetes can report that the service account of a lease is gone."""

import pytest
from caveau.tests.auth.kubernetes_api import kubernetes_api
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.engines.kubernetes.conftest import populate
from caveau.tests.engines.kubernetes.test_credentials import BOUND, created_objects


@pytest.fixture
def cluster():
    with kubernetes_api() as mock:
        yield mock


def create_service_account(api, cluster):
    populate(cluster)
    config = {"kubernetes_host": cluster.address, "kubernetes_ca_cert": cluster.ca}
    api.write("sys/mounts/kubernetes", {"type": "kubernetes"})
    api.write("kubernetes/config", config | {"service_account_jwt": cluster.token("caveau", "caveau")})
    api.write("kubernetes/roles/r", BOUND)
    return {"lease_id": api.write("kubernetes/creds/r").body["lease_id"]}


def test_the_404_of_a_proxy_is_no_revocation(api, cluster):
    lease = create_service_account(api, cluster)
    with serving(StubResponse(404, b"404 page not found")) as proxy:
        api.write("kubernetes/config", {"kubernetes_host": proxy.address})
        reply = api.call("POST", "sys/leases/revoke", lease)
    assert proxy.requests
    assert "serviceaccounts" in created_objects(cluster)
    assert reply.status == 400


def test_a_lease_is_revoked_after_its_kubernetes_namespace_was_deleted(api, cluster):
    lease = create_service_account(api, cluster)
    del cluster.namespaces["shop"]
    for ref in [ref for ref in cluster.objects.stored if ref.namespace == "shop"]:
        del cluster.objects.stored[ref]
    api.write("sys/leases/revoke", lease)
    assert api.call("POST", "sys/leases/lookup", lease).status == 400
