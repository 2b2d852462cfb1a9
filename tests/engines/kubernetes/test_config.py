"""Tests for the connection to the API server, and for which token it uses."""

import asyncio

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.common.host import pod
from caveau.tests.support.peers import REFUSING_ADDRESS

CONFIG_PATH = "kubernetes/config"


@pytest.fixture
def enter_pod(tmp_path, monkeypatch, api):
    """Return a function that simulates running in a pod with the service account caveau."""

    async def enter():
        monkeypatch.setattr(pod, "SERVICE_ACCOUNT_DIRECTORY", tmp_path)
        host, port = api.address.removeprefix("https://").split(":")
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", host)
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT_HTTPS", port)
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", port)
        await asyncio.to_thread((tmp_path / "ca.crt").write_text, api.ca)
        await asyncio.to_thread((tmp_path / "token").write_text, api.token("caveau", "caveau") + "\n")

    return enter


async def test_the_token_is_never_shown(server, api):
    config = (await server.call("read", CONFIG_PATH)).data
    assert config == {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "disable_local_ca_jwt": False}


async def test_a_change_keeps_the_other_settings(server, api):
    await server.call("update", CONFIG_PATH, {"disable_local_ca_jwt": True})
    assert (await server.call("read", CONFIG_PATH)).data["kubernetes_host"] == api.address
    assert not (await server.call("read", "kubernetes/check")).data["missing"]


async def test_changing_the_host_warns_about_the_stored_token(server):
    moved = await server.call("update", CONFIG_PATH, {"kubernetes_host": f"https://{REFUSING_ADDRESS}"})
    assert moved.warnings == ["kubernetes_host has changed: requests there now use the stored service_account_jwt"]
    with pytest.raises(InvalidRequest, match="the API server cannot be reached"):
        await server.call("read", "kubernetes/check")


async def test_outside_a_pod_an_address_is_needed(server, monkeypatch):
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    for _ in range(2):
        await server.call("delete", CONFIG_PATH)
    with pytest.raises(NotFound):
        await server.call("read", CONFIG_PATH)
    with pytest.raises(InvalidRequest, match=r"^kubernetes_host was unset and could not be determined"):
        await server.call("update", CONFIG_PATH)
    later = await server.call("update", CONFIG_PATH, {"kubernetes_host": ""})
    assert later.warnings == ["kubernetes_host was unset and could not be determined from environment variables"]
    await server.call("delete", CONFIG_PATH)
    with pytest.raises(InvalidRequest, match=r"^Missing environment variables: KUBERNETES_SERVICE_HOST"):
        await server.call("read", "kubernetes/check")
    with pytest.raises(InvalidRequest, match="kubernetes_host is not a URL"):
        await server.call("update", CONFIG_PATH, {"kubernetes_host": "ftp://x"})


async def test_in_a_pod_nothing_has_to_be_configured(server, api, enter_pod):
    await enter_pod()
    await server.call("delete", CONFIG_PATH)
    assert (await server.call("read", "kubernetes/check")).data["kubernetes_host"] == api.address
    await server.call("update", CONFIG_PATH)
    await server.call("update", "kubernetes/roles/r", {
        "allowed_kubernetes_namespaces": "shop", "kubernetes_role_name": "list-pods"
    })  # fmt: skip
    assert (await server.call("update", "kubernetes/creds/r")).data["service_account_token"]


async def test_other_namespaces_need_a_token_of_their_own(server, api, enter_pod):
    """Otherwise, anyone who can enable an engine there could create accounts with the permissions of the server's
    pod.
    """
    await enter_pod()
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/mounts/kubernetes", {"type": "kubernetes"})
    await server.call("update", "team/kubernetes/config", {"kubernetes_host": api.address})
    api.request_log.clear()
    with pytest.raises(InvalidRequest, match="outside the root namespace, credentials for Kubernetes must be set"):
        await server.call("read", "team/kubernetes/check")
    assert not api.request_log
    await server.call("update", "team/kubernetes/config", {"service_account_jwt": api.token("caveau", "caveau")})
    assert (await server.call("read", "team/kubernetes/check")).data["allowed"]


async def test_check_names_missing_permissions(server, api):
    check = (await server.call("read", "kubernetes/check")).data
    assert (check["kubernetes_host"], check["missing"]) == (api.address, [])
    api.objects.add("serviceaccounts", "test", "weak")
    rule = {"apiGroups": [""], "resources": ["serviceaccounts/token"], "verbs": ["create"]}
    api.objects.add("roles", "test", "tokens", rules=[rule])
    api.objects.add(
        "rolebindings", "test", "tokens", subjects=[{"kind": "ServiceAccount", "name": "weak", "namespace": "test"}],
        roleRef={"kind": "Role", "name": "tokens"},
    )  # fmt: skip
    await server.call("update", CONFIG_PATH, {"service_account_jwt": api.token("test", "weak")})
    assert (await server.call("read", "kubernetes/check")).data["allowed"] == []
    check = (await server.call("read", "kubernetes/check", {"kubernetes_namespace": "test"})).data
    assert check["allowed"] == ["create serviceaccounts/token"]
    assert "delete clusterroles" in check["missing"]


async def test_questionable_settings_are_accepted_with_a_warning(server):
    settings = {"kubernetes_host": "http://127.0.0.1:8001", "kubernetes_ca_cert": "x", "service_account_jwt": "x"}
    warnings = (await server.call("update", CONFIG_PATH, settings)).warnings
    assert [warning.split(" ")[0] for warning in warnings] == ["kubernetes_host", "kubernetes_ca_cert"]
