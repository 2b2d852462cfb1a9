"""Tests against a real API server, with the permissions that docs/kubernetes-secrets.md grants to Caveau."""

import asyncio
import time

import jwt
import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import until

from .test_credentials import BOUND, GENERATED, create, revoke

pytestmark = pytest.mark.slow
RBAC = "/apis/rbac.authorization.k8s.io/v1"
LISTS = [f"{RBAC}/{name}" for name in ("roles", "clusterroles", "rolebindings", "clusterrolebindings")]


@pytest.fixture
async def server(kubernetes):
    server = await Server().start(("kubernetes",))
    server.clock.advance(time.time() - server.clock.time())
    token = await asyncio.to_thread(kubernetes.token, "caveau", "caveau")
    await server.call("update", "kubernetes/config", {
        "kubernetes_host": kubernetes.address, "kubernetes_ca_cert": kubernetes.ca, "service_account_jwt": token,
    })  # fmt: skip
    yield server
    await server.seal()


def list_objects(kubernetes):
    """Return the path and name of every object of the kinds that the engine can create."""
    lists = ["/api/v1/serviceaccounts", *LISTS]
    return {(path, item["metadata"]["name"]) for path in lists for item in kubernetes("GET", path)["items"]}


async def wait_for_pod_access(kubernetes, response, namespace, *, expected):
    """Wait until the token's access to pods matches ``expected``. RBAC changes take a moment to propagate."""
    path, token = f"/api/v1/namespaces/{namespace}/pods", response.data["service_account_token"]
    await asyncio.to_thread(until, lambda: (kubernetes.status(path, token) == 200) == expected)


async def test_documented_permissions_are_sufficient(server):
    assert (await server.call("read", "kubernetes/check")).data["missing"] == []


@pytest.mark.parametrize(("role", "wide"), [
    (BOUND, False),
    (GENERATED, False),
    ({**GENERATED, "kubernetes_role_type": "ClusterRole"}, False),
    ({**GENERATED, "kubernetes_role_type": "ClusterRole"}, True),
    ({**BOUND, "kubernetes_role_name": "system:aggregate-to-view", "kubernetes_role_type": "ClusterRole"}, True),
])  # fmt: skip
async def test_new_account_has_its_permissions_until_revoked(server, kubernetes, role, wide):
    before = await asyncio.to_thread(list_objects, kubernetes)
    response = await create(server, role, cluster_role_binding=wide)
    await wait_for_pod_access(kubernetes, response, "shop", expected=True)
    await wait_for_pod_access(kubernetes, response, "test", expected=wide)
    await revoke(server, response)
    assert await asyncio.to_thread(list_objects, kubernetes) == before
    await wait_for_pod_access(kubernetes, response, "shop", expected=False)


async def test_an_existing_account(server, kubernetes):
    role = {"allowed_kubernetes_namespace_selector": "matchLabels: {team: shop}", "service_account_name": "web"}
    response = await create(server, role, kubernetes_namespace="shop", ttl="20m", audiences="a,b")
    claims = jwt.decode(response.data["service_account_token"], options={"verify_signature": False})
    assert (claims["aud"], claims["exp"] - claims["iat"], response.lease_duration) == (["a", "b"], 1200, 1200)
    assert claims["sub"] == "system:serviceaccount:shop:web"
    with pytest.raises(InvalidRequest, match="does not match"):
        await create(server, role, kubernetes_namespace="test")
    response = await server.call("update", "kubernetes/creds/r", {"kubernetes_namespace": "shop", "ttl": 60})
    assert response.warnings == ["the token remains valid for 10m0s, the minimum of Kubernetes"]


async def test_nothing_is_left_of_a_failed_request(server, kubernetes):
    """Kubernetes accepts the name for the role, but not for the account."""
    before = await asyncio.to_thread(list_objects, kubernetes)
    with pytest.raises(InvalidRequest, match=r"failed to create RoleBinding 'a\.\.b': .* 422: .*subdomain"):
        await create(server, {**GENERATED, "name_template": "a..b"})
    await asyncio.to_thread(until, lambda: list_objects(kubernetes) == before)
