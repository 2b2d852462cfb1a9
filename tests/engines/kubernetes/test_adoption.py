"""Tests for migrating the data of Vault's Kubernetes engine."""

import time

import pytest
from caveau.framework import Lease
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt_mount

from .test_credentials import claims, created_objects

HOUR = 3600 * 10**9


@pytest.fixture
async def adopted(api):
    server = Server()
    server.clock.now = time.time()
    await server.start()
    entries = {
        "config": {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "disable_local_ca_jwt": False,
                   "service_account_jwt": api.token("caveau", "caveau")},
        "roles/web": {"name": "web", "allowed_kubernetes_namespaces": ["shop"], "service_account_name": "web",
                      "allowed_kubernetes_namespace_selector": "", "kubernetes_role_type": "Role", "extra_labels": None,
                      "token_default_ttl": HOUR, "token_max_ttl": 2 * HOUR, "token_default_audiences": None},
        "roles/bad": {"allowed_kubernetes_namespaces": ["shop"], "generated_role_rules": "rules: x"},
        "wal/1": {"type": "role", "data": {"Namespace": "shop", "Name": "v-lost", "RoleType": "Role"}},
    }  # fmt: skip
    yield server, await adopt_mount(server, "kubernetes", entries, server_version="1.21.0")
    await server.seal()


async def test_migrated_mount_works(adopted):
    server, report = adopted
    assert (await server.call("list", "kubernetes/roles")).data == {"keys": ["bad", "web"]}
    assert (await server.call("read", "kubernetes/roles/web")).data["token_max_ttl"] == 7200
    response = await server.call("update", "kubernetes/creds/web")
    assert (response.lease_duration, claims(response)["sub"]) == (3600, "system:serviceaccount:shop:web")
    skipped = " ".join(map(str, report.warnings))
    assert "rules is not a list" in skipped
    assert "delete the role shop/v-lost" in skipped


@pytest.mark.parametrize(("kind", "wide", "resources"), [
    ("Role", False, ("roles", "rolebindings")),
    ("ClusterRole", True, ("clusterroles", "clusterrolebindings")),
])  # fmt: skip
async def test_revoking_a_migrated_lease_removes_its_objects(adopted, api, kind, wide, resources):
    engine = adopted[0].tenant.router.get("kubernetes/").engine
    for resource in ("serviceaccounts", *resources):
        api.objects.add(resource, "" if resource.startswith("cluster") else "shop", "v-old", rules=[])
    lease_kind, internal = engine.adopted_lease("kube_token", {
        "role": "r", "service_account_namespace": "shop", "cluster_role_binding": wide, "created_role_type": kind,
        **dict.fromkeys(("created_service_account", "created_role_binding", "created_role"), "v-old"),
    })  # fmt: skip
    await engine.delete_objects(None, Lease(lease_kind, internal=internal))
    assert (lease_kind, created_objects(api)) == ("creds", {})
    assert engine.adopted_lease("other", {}) is None
