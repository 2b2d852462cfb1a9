"""Which upgrades of the Helm chart may reduce the number of pods."""

import subprocess
from contextlib import suppress

import pytest
from caveau.tests.helm import test_upgrade

pytestmark = pytest.mark.long
chart, cluster, helm = test_upgrade.chart, test_upgrade.cluster, test_upgrade.helm


def test_most_pods_stop_only_after_they_have_left_the_cluster(cluster, helm):
    def replicas_after_scaling_down(sealed):
        name = f"caveau-sealed-{sealed}"
        helm("install", name, "--set=replicas=3")
        spec = {"serviceAccountName": name, "containers": [{"name": "caveau", "image": "caveau"}]}
        metadata = {"name": f"{name}-2", "labels": {"vault-sealed": sealed}}
        cluster("POST", "/api/v1/namespaces/test/pods", {"metadata": metadata, "spec": spec})
        with suppress(subprocess.CalledProcessError):
            helm("upgrade", name, "--set=replicas=1")
        return cluster("GET", f"/apis/apps/v1/namespaces/test/statefulsets/{name}")["spec"]["replicas"]

    assert replicas_after_scaling_down(sealed="true") == 1
    assert replicas_after_scaling_down(sealed="false") == 3
