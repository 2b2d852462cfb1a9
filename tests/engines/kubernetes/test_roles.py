"""Tests for roles: client requests, validation, and what Terraform reads back."""

import re

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.server.overhttp import serving

ROLE = {"allowed_kubernetes_namespaces": "*", "service_account_name": "web"}
RULES = {"allowed_kubernetes_namespaces": "*", "generated_role_rules": '{"rules": []}'}


async def write(server, **role):
    return await server.call("update", "kubernetes/roles/r", role)


async def test_terraform_reads_back_what_it_wrote(server, api):
    """Send the create, read, update and delete requests of Terraform's engine and role resources."""
    async with serving(server) as client:

        async def send(method, path, **body):
            response = await client.request(method, f"/v1/{path}", body or None)
            return response.status, response.json.get("data") if response.body else None

        assert await send("POST", "sys/mounts/k8s", type="kubernetes") == (204, None)
        config = {"kubernetes_ca_cert": api.ca, "disable_local_ca_jwt": True, "kubernetes_host": api.address}
        assert await send("PUT", "k8s/config", **config, service_account_jwt="x") == (204, None)
        assert await send("GET", "k8s/config") == (200, config)
        role = {
            "allowed_kubernetes_namespaces": ["web", "api"], "allowed_kubernetes_namespace_selector": "",
            "token_max_ttl": 43200, "token_default_ttl": 21600, "service_account_name": "", "kubernetes_role_name": "x",
            "kubernetes_role_type": "Role", "generated_role_rules": "", "name_template": "",
            "extra_annotations": {"env": "development"}, "extra_labels": {"id": "abc123"},
        }  # fmt: skip
        assert await send("PUT", "k8s/roles/r", **role) == (204, None)
        expected = {"name": "r", "token_default_audiences": None, **role}
        assert await send("GET", "k8s/roles/r") == (200, expected)
        change = {"kubernetes_role_name": "", "service_account_name": "web"}
        assert await send("PUT", "k8s/roles/r", **change) == (204, None)
        assert await send("GET", "k8s/roles/r") == (200, {**expected, **change})
        for _ in range(2):
            assert await send("DELETE", "k8s/roles/r") == (204, None)
        assert await send("GET", "k8s/roles/r") == (404, None)
        assert await send("DELETE", "sys/mounts/k8s") == (204, None)


@pytest.mark.parametrize(("change", "problem"), [
    ({"allowed_kubernetes_namespaces": ""}, "one .at least. of allowed_kubernetes_namespaces or"),
    ({"service_account_name": ""}, "one .and only one. of service_account_name"),
    ({"kubernetes_role_name": "x"}, "one .and only one. of service_account_name"),
    ({"kubernetes_role_type": "x"}, "kubernetes_role_type must be either 'Role' or 'ClusterRole'"),
    ({"kubernetes_role_ref_type": "x"}, "kubernetes_role_ref_type must be either 'Role' or 'ClusterRole'"),
    ({"token_default_ttl": "2h", "token_max_ttl": "1h"}, "2h0m0s cannot be greater than token_max_ttl 1h0m0s"),
    ({"name_template": "{{foo}}"}, "unable to initialize"),
    ({"allowed_kubernetes_namespace_selector": "team: shop"}, "only matchLabels and matchExpressions"),
    ({"allowed_kubernetes_namespace_selector": "matchLabels: {team: 1}"}, "matchLabels must be a map of strings"),
])  # fmt: skip
async def test_invalid_roles_are_rejected(server, change, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await write(server, **{**ROLE, **change})
    with pytest.raises(NotFound):
        await server.call("read", "kubernetes/roles/r")


@pytest.mark.parametrize(("rules", "problem"), [
    ("x", "expected an object with a list of rules"),
    ("[]", "expected an object with a list of rules"),
    ("rules: x", "rules is not a list"),
    ("rules: [x]", "a rule must be an object with verbs, apiGroups and resources"),
    ("rules: [{verbs: get}]", "verbs is not a list of strings"),
    ("rules:\n- verbs: [", "in line 3"),
    ("a: &a [x, x]\nb: &b [*a, *a]\n" + "c: [" + "*b, " * 6000 + "*b]", "more than 20,000 values"),
])  # fmt: skip
async def test_invalid_rules_are_rejected(server, rules, problem):
    with pytest.raises(InvalidRequest, match=f"failed to parse 'generated_role_rules' .*{problem}"):
        await write(server, **{**RULES, "generated_role_rules": rules})


@pytest.mark.parametrize(("change", "warning"), [
    ({}, "has no rules"),
    ({"kubernetes_role_type": "ClusterRole", "allowed_kubernetes_namespaces": "shop"}, "cluster_role_binding=true"),
    ({"generated_role_rules": "rules: [{verbs: [get], resource: [pods]}]"}, "rule 1 .* has no apiGroups, resources"),
    ({"generated_role_rules": "rules: [{verbs: [get], nonResourceURLs: [/x]}]", "token_default_ttl": 60}, "10 minutes"),
    ({"generated_role_rules": "rules: [{verbs: [get], nonResourceURLs: [/x]}]",
      "allowed_kubernetes_namespace_selector": "{}"}, "allows all namespaces"),
])  # fmt: skip
async def test_questionable_roles_are_accepted_with_a_warning(server, change, warning):
    assert re.search(warning, "\n".join((await write(server, **{**RULES, **change})).warnings))


async def test_settings_of_newer_vaults(server):
    role = {"kubernetes_role_ref_type": "clusterrole", "metadata": {"owner": "ann"}}
    await write(server, allowed_kubernetes_namespaces="*", kubernetes_role_name="view", **role)
    role_data = (await server.call("read", "kubernetes/roles/R")).data
    assert (role_data["kubernetes_role_ref_type"], role_data["metadata"]) == ("ClusterRole", {"owner": "ann"})
    with pytest.raises(InvalidRequest, match="must match kubernetes_role_type when generated_role_rules is set"):
        await write(server, kubernetes_role_name="", generated_role_rules='{"rules": []}')


async def test_list_pagination(server):
    with pytest.raises(NotFound):
        await server.call("list", "kubernetes/roles")
    for name in ("a", "B", "c"):
        await server.call("update", f"kubernetes/roles/{name}", ROLE)
    assert (await server.call("list", "kubernetes/roles")).data == {"keys": ["a", "b", "c"]}
    assert (await server.call("list", "kubernetes/roles", {"after": "a", "limit": 1})).data == {"keys": ["b"]}
