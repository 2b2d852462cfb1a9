"""Tests ``helm upgrade`` against a real API server, which the chart needs to look up the installed objects."""

import base64
import subprocess

import pytest
import yaml
from caveau.tests.support.kube_apiserver import kube_apiserver

from .rendered import CHART, helm_environment

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def cluster():
    with kube_apiserver() as server:
        yield server


@pytest.fixture
def chart():
    return CHART


@pytest.fixture
def helm(cluster, chart, tmp_path):
    environment = helm_environment(cluster, tmp_path)
    return lambda *arguments: subprocess.check_output(
        ["helm", *arguments, chart, "--namespace=test"], env=environment, text=True, timeout=120
    )


def test_an_installation_needs_no_hook_and_an_upgrade_never_renders_another_key(cluster, helm):
    path = "/api/v1/namespaces/test/secrets/plain-caveau-keys"
    helm("install", "plain")  # No Job could finish here.
    keys = cluster("GET", path)["data"]
    assert len(base64.b64decode(base64.b64decode(keys["recovery.key"]))) == 32
    helm("upgrade", "plain")
    assert cluster("GET", path)["data"] == keys
    cluster("DELETE", path)
    assert "unseal.key:" not in helm("upgrade", "plain", "--dry-run=server", "--set=seal.generate=true")


def test_a_key_from_a_rendering_with_cluster_access_stays_in_the_next_one(cluster, helm):
    arguments = "template", "applied", "--dry-run=server", "--take-ownership", "--show-only=templates/secrets.yaml"
    secrets = list(yaml.safe_load_all(helm(*arguments)))
    for secret in secrets:
        cluster("POST", "/api/v1/namespaces/test/secrets", secret)
    assert [secret["data"] for secret in yaml.safe_load_all(helm(*arguments))] == [secret["data"] for secret in secrets]


def test_an_upgrade_that_needs_other_volumes_changes_nothing(cluster, helm, capfd):
    path = "/api/v1/namespaces/test/configmaps/volumes-caveau"
    helm("install", "volumes")
    before = cluster("GET", path)
    with pytest.raises(subprocess.CalledProcessError):
        helm("upgrade", "volumes", "--set=setup.enabled=true")
    assert "delete statefulset volumes-caveau" in capfd.readouterr().err
    assert cluster("GET", path) == before
