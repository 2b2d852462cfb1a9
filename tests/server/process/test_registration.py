"""The server labels its own pod with its state, through a Kubernetes API server."""

import asyncio

import pytest
from caveau import VAULT_VERSION
from caveau.common.host import pod
from caveau.server.config import RegistrationConfig, load
from caveau.server.process import registration
from caveau.server.process.registration import Registration
from caveau.tests.auth.kubernetes_api import Api, kubernetes_api
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually

from ..harness import Server

POD = "secrets/caveau-0"


@pytest.fixture
def fake_api():
    with kubernetes_api() as running:
        yield running


@pytest.fixture
def api(fake_api, tmp_path, monkeypatch) -> Api:
    """Return the fake API server, with the service account files and environment variables of a pod set up for it."""
    fake_api.pods = {POD: {"app": "caveau"}}
    for name, text in (
        ("ca.crt", fake_api.ca),
        ("token", fake_api.token("secrets", "caveau")),
        ("namespace", "secrets"),
    ):
        (tmp_path / name).write_text(text + "\n")
    monkeypatch.setattr(pod, "SERVICE_ACCOUNT_DIRECTORY", tmp_path)
    host, port = fake_api.address.removeprefix("https://").split(":")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", host)
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", port)
    monkeypatch.setattr(registration, "_POLL_INTERVAL_SECONDS", 0.005)
    monkeypatch.setattr(registration, "_RETRY_SECONDS", (0.005, 0.01))
    return fake_api


def labels(api: Api) -> dict[str, str]:
    return {name.removeprefix("vault-"): value for name, value in api.pods[POD].items()}


async def test_the_labels_follow_the_state_of_the_server(api, caplog):
    server = Server()
    registered = Registration(server.core, RegistrationConfig(pod_name="caveau-0"))
    keeping = asyncio.create_task(registered.run())
    await eventually(lambda: "sealed" in labels(api))
    new = {"active": "false", "initialized": "false", "perf-standby": "false", "sealed": "true"}
    assert labels(api) == {"app": "caveau", "version": VAULT_VERSION, **new}
    await server.start()
    await eventually(lambda: labels(api)["active"] == "true")
    assert (labels(api)["initialized"], labels(api)["sealed"]) == ("true", "false")

    api.down = True
    await server.seal()
    await eventually(lambda: "the Kubernetes API server returned 500: etcdserver: request timed out" in caplog.text)
    await appears(server.core, "cluster", "pod labels")
    await server.unseal()  # Unsealing does not wait for the API server.
    await server.seal()
    assert labels(api)["active"] == "true"
    api.down = False
    await eventually(lambda: labels(api)["sealed"] == "true")
    assert caplog.text.count("this will be retried") == 1
    await clears(server.core, "cluster")

    await server.unseal()
    await eventually(lambda: labels(api)["active"] == "true")
    keeping.cancel()
    await registered.deregister()
    assert (labels(api)["active"], labels(api)["sealed"]) == ("false", "true")
    await server.seal()


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda api, patch: patch.delenv("KUBERNETES_SERVICE_HOST"), "the server is not running in a pod"),
        (lambda api, patch: (pod.SERVICE_ACCOUNT_DIRECTORY / "token").unlink(), "token or CA certificate is missing"),
        (lambda api, patch: api.pods.clear(), "the Kubernetes API server returned 404"),
        (
            lambda api, patch: (pod.SERVICE_ACCOUNT_DIRECTORY / "token").write_text("x"),
            "the Kubernetes API server returned 401: Unauthorized",
        ),
        (
            lambda api, patch: patch.setenv("KUBERNETES_SERVICE_PORT", REFUSING_ADDRESS.split(":")[1]),
            "failed to connect to the Kubernetes API server",
        ),
    ],
)
async def test_the_log_says_why_the_pod_has_no_labels(api, caplog, monkeypatch, change, reason):
    await asyncio.to_thread(change, api, monkeypatch)
    registered = Registration(Server().core, RegistrationConfig(pod_name="caveau-0"))
    keeping = asyncio.create_task(registered.run())
    await eventually(lambda: reason in caplog.text)
    keeping.cancel()
    await registered.deregister()  # There are no labels to reset.


def test_the_pod_is_named_in_the_configuration_or_by_the_environment(tmp_path):
    file = tmp_path / "caveau.hcl"
    file.write_text('service_registration "kubernetes" {\n namespace = "a"\n pod_name = "b"\n}')
    assert load([str(file)], {}).registration == RegistrationConfig(namespace="a", pod_name="b")
    config = load([str(file)], {"VAULT_K8S_POD_NAME": "c", "BAO_K8S_NAMESPACE": "d"})
    assert config.registration == RegistrationConfig(namespace="d", pod_name="c")


@pytest.mark.parametrize(
    "limit", ["kubernetes.api._REQUEST_TIMEOUT_SECONDS", "registration._DEREGISTER_TIMEOUT_SECONDS"]
)
async def test_an_api_server_timeout_is_logged(api, caplog, monkeypatch, limit):
    registered = Registration(Server().core, RegistrationConfig(pod_name="caveau-0"))
    await registered._update()
    monkeypatch.setattr(f"caveau.server.process.{limit}", 0)
    await registered.deregister()
    assert "request timed out" in caplog.text
