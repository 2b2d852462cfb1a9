"""Which upgrades of the Helm chart may reduce the number of pods."""

from __future__ import annotations

import subprocess
from contextlib import suppress

import pytest
from caveau.tests.helm import test_upgrade
from caveau.tests.helm.rendered import CHART
from caveau.tests.support.released import V0_7

from .comparison import compared_with

pytestmark = [pytest.mark.long, compared_with(V0_7)]
cluster, helm = test_upgrade.cluster, test_upgrade.helm


@pytest.fixture
def chart(release, request):
    return CHART if release.is_current else request.getfixturevalue("releases")[release.name] / "caveau/helm/caveau"


def test_most_pods_stop_only_after_they_have_left_the_cluster(release, cluster, helm):
    def replicas_after_scaling_down(sealed):
        name = f"caveau-{release.name}-{sealed}"
        helm("install", name, "--set=replicas=3")
        spec = {"serviceAccountName": name, "containers": [{"name": "caveau", "image": "caveau"}]}
        metadata = {"name": f"{name}-2", "labels": {"vault-sealed": sealed}}
        cluster("POST", "/api/v1/namespaces/test/pods", {"metadata": metadata, "spec": spec})
        with suppress(subprocess.CalledProcessError):
            helm("upgrade", name, "--set=replicas=1")
        return cluster("GET", f"/apis/apps/v1/namespaces/test/statefulsets/{name}")["spec"]["replicas"]

    assert replicas_after_scaling_down(sealed="true") == 1
    replicas = replicas_after_scaling_down(sealed="false")
    with release.fixed():
        assert replicas == 3
