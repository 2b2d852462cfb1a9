"""Checks the chart's PostgreSQL variant as Helm renders it. ``test_nodes.py`` runs its pods."""

import pytest
from caveau.tests.support.kubernetes_schemas import validation_errors, versions

from .rendered import HelmError, config, environment, lint, pod, render

pytestmark = pytest.mark.peer

POSTGRESQL = {"replicas": 3, "postgresql": {"secretName": "database", "secretKey": "url"}}


def test_the_pods_get_the_connection_url_from_the_secret_and_need_no_volume(tmp_path):
    objects = render(POSTGRESQL)
    assert lint(POSTGRESQL) == []
    assert [error for manifest in objects.values() for error in validation_errors(manifest, versions()[-1])] == []
    storage = config(objects["ConfigMap/caveau"]["data"]["caveau.hcl"], tmp_path).storage
    assert (storage.type, dict(storage.options)) == ("postgresql", {"ha_enabled": "true"})
    spec, container = pod(objects)
    reference = {"secretKeyRef": {"name": "database", "key": "url"}}
    assert {"name": "VAULT_PG_CONNECTION_URL", "valueFrom": reference} in container["env"]
    assert "volumeClaimTemplates" not in objects["StatefulSet/caveau"]["spec"]
    # Snapshots need more temporary space than the small volume at /tmp has.
    assert {"name": "data", "mountPath": environment(container)["TMPDIR"]} in container["volumeMounts"]
    # So does the undo snapshot of a restore, for which the working directory may be read-only.
    assert {"name": "data", "mountPath": environment(container)["STATE_DIRECTORY"]} in container["volumeMounts"]
    assert {"name": "data", "emptyDir": {}} in spec["volumes"]


def test_a_custom_configuration_gets_the_connection_url_too():
    server = {"ha": {"enabled": True, "config": 'storage "postgresql" {\n ha_enabled = true\n}'}}
    assert "VAULT_PG_CONNECTION_URL" in environment(pod(render(POSTGRESQL | {"server": server}))[1])


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"server": {"ha": {"raft": {"enabled": True}}}}, "select another storage backend"),
        ({"server": {"ha": {"config": 'storage "raft" {}'}}}, "select another storage backend"),
        ({"seal": {"peer": True}}, "seal.peer needs Raft storage"),
    ],
)
def test_values_that_need_raft_are_rejected(values, message):
    with pytest.raises(HelmError, match=message):
        render(POSTGRESQL | values)
