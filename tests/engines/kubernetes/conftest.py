"""Fixtures for an engine that is configured for a fake API server, with the documented RBAC permissions."""

import time
from collections.abc import AsyncIterator, Iterator

import pytest
from caveau.tests.auth.kubernetes_api import Api, kubernetes_api
from caveau.tests.server.harness import Server

CREATOR = "system:serviceaccount:caveau:caveau"
LIST_PODS = {"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}


@pytest.fixture
def api() -> Iterator[Api]:
    with kubernetes_api() as fake_api:
        yield populate(fake_api)


def populate(api: Api) -> Api:
    """Add the namespaces, the service accounts ``web`` and ``caveau``, the role ``list-pods`` and Caveau's
    permissions.
    """
    api.namespaces |= {"shop": {"team": "shop"}, "test": {}, "caveau": {}}
    api.objects.add("serviceaccounts", "caveau", "caveau")
    api.objects.add("serviceaccounts", "shop", "web")
    api.objects.add("roles", "shop", "list-pods", rules=[LIST_PODS])
    rbac = ["roles", "clusterroles", "rolebindings", "clusterrolebindings"]
    api.objects.allow(
        CREATOR,
        {"apiGroups": [""], "resources": ["serviceaccounts/token"], "verbs": ["create"]},
        {"apiGroups": [""], "resources": ["serviceaccounts"], "verbs": ["create", "delete"]},
        {"apiGroups": ["rbac.authorization.k8s.io"], "resources": rbac, "verbs": ["create", "delete"]},
        {"apiGroups": [""], "resources": ["namespaces"], "verbs": ["get"]},
        LIST_PODS,
    )
    return api


@pytest.fixture
async def server(api: Api) -> AsyncIterator[Server]:
    server = await Server().start(("kubernetes",))
    server.clock.advance(time.time() - server.clock.time())  # the API server uses the real time
    await server.call("update", "kubernetes/config", {
        "kubernetes_host": api.address, "kubernetes_ca_cert": api.ca,
        "service_account_jwt": api.token("caveau", "caveau"),
    })  # fmt: skip
    yield server
    await server.seal()
