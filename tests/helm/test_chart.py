"""Checks that the chart, as Helm renders it, is valid for Kubernetes and consistent with the image and the server.

These tests do not use a cluster.
"""

import json
import re
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

import pytest
import yaml
from caveau.cli.main import main
from caveau.server.cluster.settings import Settings
from caveau.server.process.process import DRAIN_SECONDS
from caveau.tests.support.kubernetes_schemas import validation_errors, versions
from caveau.tests.support.peers import REFUSING_ADDRESS, caveau_server, caveau_server_sealed, clean_environment
from caveau.version import RELEASE

from .rendered import CHART, ROOT, HelmError, Objects, config, environment, helm, hook, lint, notes, pod, render

pytestmark = pytest.mark.peer

DATA, PORT = "/var/lib/caveau", 8200
NONE: dict[str, Any] = {}
TLS = {"tls": {"secretName": "caveau-tls"}}
CLEARTEXT = {"tls": {"enabled": False, "allowClearText": True}}
THREE = TLS | {"replicas": 3}
AUTO_UNSEAL = TLS | {"seal": {"secretName": "caveau-seal"}}
FULL = {
    "tls": {"secretName": "caveau-tls", "caKey": "ca.crt", "serverName": "caveau.example.net"},
    "apiAddr": "https://caveau.example.net",
    "listenAddress": "[::]:8200",
    "extraConfig": 'log_level = "debug"\nmax_lease_ttl = "48h"\ndefault_lease_ttl = "1h"\n',
    "ingress": {"enabled": True, "host": "caveau.example.net", "className": "nginx", "tlsSecretName": "edge",
                "annotations": {"nginx.ingress.kubernetes.io/backend-protocol": "HTTPS"}},
    "storage": {"size": "1Gi", "className": "fast", "annotations": {"a": "b"}},
    "service": {"annotations": {"c": "d"}, "port": 443},
    "serviceAccount": {"create": False, "name": "mine"},
    "podLabels": {"team": "ops"}, "podAnnotations": {"e": "f"}, "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"key": "k", "operator": "Exists"}], "affinity": {"nodeAffinity": {}},
    "imagePullSecrets": [{"name": "pull"}], "priorityClassName": "high", "resources": {},
}  # fmt: skip
VALUES = {"none": NONE, "tls": TLS, "clear": CLEARTEXT, "three": THREE, "opens": AUTO_UNSEAL, "full": FULL}
SETUP = {"setup": {"enabled": True}}
VALUES["setup"] = FULL | {"replicas": 3, "setup": {"enabled": True, "s3": {"bucket": "backups", "secretName": "s3"}}}
every_values = pytest.mark.parametrize("values", VALUES.values(), ids=VALUES)


@every_values
def test_helm_lint_passes(values):
    assert lint(values) == []


@every_values
def test_the_newest_versions_of_kubernetes_accept_the_objects(values):
    assert len(versions()) == 3
    errors = {
        problem
        for version in versions()
        for manifest in render(values).values()
        for problem in validation_errors(manifest, version)
    }
    assert errors == set()


def test_schemas_reject_unknown_fields_and_versions():
    service = json.loads(json.dumps(render(TLS)["Service/caveau"]))
    service["spec"]["ports"][0]["targetport"] = 1
    assert "targetport" in validation_errors(service, versions()[-1])[0]
    assert "has no v1beta1 Service" in validation_errors(service | {"apiVersion": "v1beta1"}, versions()[-1])[0]


@every_values
def test_the_rendered_configuration_is_valid_and_matches_the_pod(values, tmp_path):
    objects = render(values)
    served = config(objects["ConfigMap/caveau"]["data"]["caveau.hcl"], tmp_path)
    spec, container = pod(objects)
    mounts = {mount["mountPath"]: mount["name"] for mount in container["volumeMounts"]}
    (listener,) = served.listeners
    assert served.storage.options["path"].startswith(f"{DATA}/")
    assert mounts[DATA] == "data"
    assert container["args"][:2] == ["server", "-config=/etc/caveau"]
    assert mounts["/etc/caveau"] == "config"
    assert listener.address.endswith(f":{PORT}")
    assert [port["containerPort"] for port in container["ports"]] == [PORT, PORT + 1]
    variables = environment(container)
    assert variables["VAULT_ADDR"] == f"{listener.scheme}://127.0.0.1:{PORT}"
    for file in filter(None, (listener.tls_cert_file, listener.tls_key_file, variables.get("VAULT_CACERT"))):
        assert mounts[str(Path(file).parent)] == "tls"
    if listener.scheme == "https" and "VAULT_CACERT" not in variables:
        assert mounts[str(Path(variables["VAULT_CAPATH"]))] == "tls"  # every Secret of this type has a certificate
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        assert container[probe]["httpGet"]["scheme"] == listener.scheme.upper()
        assert container[probe]["periodSeconds"] * container[probe]["failureThreshold"] >= 10
    startup = container["startupProbe"]
    assert startup["periodSeconds"] * startup["failureThreshold"] >= 3600  # healing must not be interrupted
    declared = {volume["name"] for volume in spec["volumes"]} | {
        claim["metadata"]["name"] for claim in objects["StatefulSet/caveau"]["spec"]["volumeClaimTemplates"]
    }
    assert set(mounts.values()) == declared


def test_the_nodes_of_the_chart_find_each_other(tmp_path):
    objects = render(THREE)
    text = objects["ConfigMap/caveau"]["data"]["caveau.hcl"].replace("/etc/caveau-tls", str(tmp_path))
    certificate = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----"
    (tmp_path / "tls.crt").write_text(certificate)  # `kubectl create secret tls` makes no ca.crt
    (target,) = Settings.from_options(config(text, tmp_path).storage.options).retry_join
    workload = objects["StatefulSet/caveau"]["spec"]
    internal = f"{workload['serviceName']}.secrets.svc"
    assert (target.auto_join, target.auto_join_port, target.auto_join_scheme) == (internal, PORT, "https")
    assert (target.leader_tls_servername, target.leader_ca_cert) == ("caveau.secrets.svc", certificate)
    assert objects[f"Service/{workload['serviceName']}"]["spec"]["publishNotReadyAddresses"] is True
    variables = {variable["name"]: variable for variable in pod(objects)[1]["env"]}
    for name in ("VAULT_RAFT_NODE_ID", "VAULT_K8S_POD_NAME"):
        assert variables[name]["valueFrom"]["fieldRef"]["fieldPath"] == "metadata.name"
    assert variables["VAULT_CLUSTER_ADDR"]["value"] == f"https://$(VAULT_K8S_POD_NAME).{internal}:{PORT + 1}"
    assert list(variables).index("VAULT_K8S_POD_NAME") < list(variables).index("VAULT_CLUSTER_ADDR")
    # After a full outage, no pod could become ready alone to let the next one start.
    assert workload["podManagementPolicy"] == "Parallel"


def test_immutable_statefulset_fields_are_unchanged():
    """These StatefulSet fields are immutable, so they must match the first version of the chart."""
    workload = render(TLS)["StatefulSet/caveau"]["spec"]
    assert workload["serviceName"] == "caveau-internal"
    assert workload["selector"]["matchLabels"] == {
        "app.kubernetes.io/name": "caveau",
        "app.kubernetes.io/instance": "caveau",
    }
    assert workload["volumeClaimTemplates"] == [{
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",  # The API server adds these, and Argo CD compares them.
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}},
    }]  # fmt: skip


def test_disruption_budget_allows_one_node_of_three():
    objects = render(THREE)
    budget = objects["PodDisruptionBudget/caveau"]["spec"]
    workload = objects["StatefulSet/caveau"]["spec"]
    (spread,) = workload["template"]["spec"]["topologySpreadConstraints"]
    assert workload["replicas"] == 3
    assert budget["maxUnavailable"] == 1
    assert budget["selector"] == spread["labelSelector"] == workload["selector"]
    assert "PodDisruptionBudget/caveau" not in render(TLS)  # It would prevent draining the Kubernetes node.


def rbac_permissions(objects: Objects) -> list[Any]:
    """Return the RBAC rules of the server's role bindings, or the name of a role that the chart does not define."""
    rules = []
    for manifest in objects.values():
        if (
            manifest["kind"] in ("RoleBinding", "ClusterRoleBinding")
            and manifest["subjects"][0]["name"] != "caveau-hook"
        ):
            role = objects.get(f"{manifest['roleRef']['kind']}/{manifest['roleRef']['name']}")
            rules += role["rules"] if role else [manifest["roleRef"]["name"]]
    return rules


@every_values
def test_pod_has_minimal_privileges(values):
    objects = render(values)
    spec = objects["StatefulSet/caveau"]["spec"]
    settings, container = pod(objects)
    user = int(re.findall(r"caveau:x:(\d+):\d+:", (ROOT / "Dockerfile").read_text())[-1])
    assert spec["updateStrategy"] == {"type": "RollingUpdate" if "setup" in values else "OnDelete"}
    assert settings["securityContext"]["runAsNonRoot"] is True
    assert (settings["securityContext"]["runAsUser"], settings["securityContext"]["fsGroup"]) == (user, user)
    pre_stop_seconds = int(container["lifecycle"]["preStop"]["exec"]["command"][1])
    assert settings["terminationGracePeriodSeconds"] > pre_stop_seconds + DRAIN_SECONDS
    security = container["securityContext"]
    assert security["readOnlyRootFilesystem"] is True
    assert security["allowPrivilegeEscalation"] is False
    assert security["capabilities"] == {"drop": ["ALL"]}
    pod_names = [f"caveau-{number}" for number in range(spec["replicas"])]
    labels = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "patch"], "resourceNames": pod_names}
    accounts = {"apiGroups": [""], "resources": ["serviceaccounts"], "verbs": ["get"]}
    record = labels | {
        "resources": ["configmaps"],
        "verbs": ["get", "create", "patch"],
        "resourceNames": ["caveau-initialized"],
    }
    records = [record] * ("CAVEAU_CHART_RECORD" in environment(container))
    assert sorted(rbac_permissions(objects), key=str) == ["system:auth-delegator", *records, labels, accounts]


def test_pod_without_permissions_has_no_token():
    no = {"enabled": False}
    objects = render(TLS | {"server": {"authDelegator": no, "serviceAccount": {"serviceDiscovery": no}}})
    assert pod(objects)[0]["automountServiceAccountToken"] is False
    assert rbac_permissions(objects) == []


@every_values
def test_names_and_labels_are_consistent(values):
    objects = render(values)
    workload = objects["StatefulSet/caveau"]["spec"]
    labels = workload["template"]["metadata"]["labels"]
    assert workload["selector"]["matchLabels"].items() <= labels.items()
    assert f"Service/{workload['serviceName']}" in objects
    ports = {port["name"] for port in workload["template"]["spec"]["containers"][0]["ports"]}
    for name in ("Service/caveau", "Service/caveau-internal"):
        assert objects[name]["spec"]["selector"].items() <= labels.items()
        assert objects[name]["spec"]["ports"][0]["targetPort"] in ports
    account = workload["template"]["spec"]["serviceAccountName"]
    assert (f"ServiceAccount/{account}" in objects) is values.get("serviceAccount", {}).get("create", True)
    if ingress := objects.get("Ingress/caveau"):
        backend = ingress["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]
        assert backend["name"] == "caveau"
        assert backend["port"]["name"] in {port["name"] for port in objects["Service/caveau"]["spec"]["ports"]}
    assert ("Ingress/caveau" in objects) is ("ingress" in values)


def test_services_of_a_cluster_select_by_the_labels_that_the_server_sets(tmp_path):
    objects = render(THREE)
    assert config(objects["ConfigMap/caveau"]["data"]["caveau.hcl"], tmp_path).registration is not None
    assert objects["Service/caveau-active"]["spec"]["selector"]["vault-active"] == "true"
    assert objects["Service/caveau-standby"]["spec"]["selector"]["vault-active"] == "false"
    assert "vault-active" not in objects["Service/caveau"]["spec"]["selector"]
    for name in ("caveau", "caveau-active", "caveau-standby"):  # a crashed node keeps its labels, but is not ready
        assert "publishNotReadyAddresses" not in objects[f"Service/{name}"]["spec"]
    assert "Service/caveau-active" not in render(TLS)


def test_a_single_node_has_the_labels_that_a_cluster_needs(tmp_path):
    """The active node can then be found as soon as nodes are added, without a restart."""
    assert config(render(TLS)["ConfigMap/caveau"]["data"]["caveau.hcl"], tmp_path).registration is not None


def test_a_long_name_leaves_room_for_the_label_that_kubernetes_adds():
    (name,) = [key for key in render(TLS, "a" * 53) if key.startswith("StatefulSet/")]
    revision = f"{name.removeprefix('StatefulSet/')}-5d4f8c7b6c"
    assert len(revision) <= 63


def test_names_that_look_like_yaml_numbers_or_booleans_stay_strings():
    values = {"global": {"namespace": "2026"}, "injector": {"enabled": True}, "csi": {"enabled": True}}
    for manifest in render(values, "on").values():
        assert validation_errors(manifest, versions()[-1]) == []


def test_two_injectors_of_one_name_have_webhooks_of_their_own():
    objects = render(TLS | {"injector": {"enabled": True}})
    assert "MutatingWebhookConfiguration/secrets-caveau-agent-injector-cfg" in objects
    pods = objects["Deployment/caveau-agent-injector"]["spec"]["template"]["spec"]
    assert environment(pods["containers"][0])["AGENT_INJECT_TLS_AUTO"] == "secrets-caveau-agent-injector-cfg"
    assert pods["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}


@pytest.mark.parametrize(("config", "claims"), [
    ('storage "postgresql" {\n connection_url = "postgres://db/x"\n}', 0),
    ('{"storage": {"postgresql": {"connection_url": "postgres://db/x"}}}', 0),
    ('storage "file" {\n path = "/vault/data"\n}', 1),
])  # fmt: skip
def test_only_disk_storage_gets_a_volume(config, claims):
    workload = render({"server": {"standalone": {"config": config}}})["StatefulSet/caveau"]["spec"]
    assert len(workload.get("volumeClaimTemplates", ())) == claims


def test_helm_test_connects_to_the_service_like_a_client():
    objects = render(TLS)
    tests = objects["Pod/caveau-test"]
    assert tests["metadata"]["annotations"]["helm.sh/hook"] == "test"
    (container,) = tests["spec"]["containers"]
    assert environment(container)["VAULT_ADDR"] == "https://caveau.secrets.svc:8200"
    assert environment(container)["FIRST_POD_ADDR"] == "https://caveau-0.caveau-internal.secrets.svc:8200"
    assert environment(container)["VAULT_TLS_SERVER_NAME"] == "caveau.secrets.svc"
    (container,) = render({"server": {"service": {"enabled": False}}})["Pod/caveau-test"]["spec"]["containers"]
    assert environment(container)["VAULT_ADDR"] == environment(container)["FIRST_POD_ADDR"]


@pytest.mark.slow
def test_helm_test_fails_without_the_service_unless_the_server_is_sealed(tmp_path):
    (container,) = render({})["Pod/caveau-test"]["spec"]["containers"]
    script = 'caveau() { "$PYTHON" -m caveau "$@"; }; sleep() { exit 1; }; ' + container["args"][0]  # one attempt

    def passes(service: str, first_pod: str) -> bool:
        variables = {"PYTHON": sys.executable, "VAULT_ADDR": service, "FIRST_POD_ADDR": first_pod}
        return not subprocess.run(
            [*container["command"], script], env=clean_environment(tmp_path) | variables
        ).returncode

    with caveau_server() as server:
        assert passes(server.address, server.address)
        assert not passes(f"http://{REFUSING_ADDRESS}", server.address)
    with caveau_server_sealed() as server:
        assert passes(f"http://{REFUSING_ADDRESS}", server.address)


def test_the_commands_of_the_guide_use_the_pushed_image_and_add_nodes():
    pages = (CHART.parents[1] / "docs" / name for name in ("helm.md", "helm-recovery.md", "details/helm.md"))
    guide = "".join(page.read_text() for page in pages).replace("\\\n", "")

    def stateful_set(command: str) -> dict[str, Any]:
        flags = [f"--set={value}" for value in re.findall(r"--set (\S+)", command)]
        return yaml.safe_load(helm("template", "--show-only=templates/statefulset.yaml", *flags, values={}))["spec"]

    (pushed,) = re.findall(r"docker push (\S+)", guide)
    installations = re.findall(r"helm install \w+ helm/caveau .*", guide)
    assert {stateful_set(line)["template"]["spec"]["containers"][0]["image"] for line in installations} == {pushed}
    (growth,) = re.findall(r"to a single server:\s+```sh\s+(.*)", guide)
    assert stateful_set(growth)["replicas"] == 5


@pytest.mark.parametrize("values", [
    {"tls": {"enabled": False}},  # clear text by accident
    TLS | {"replicas": 2},
    SETUP | {"seal": {"generate": False}},
    SETUP | {"server": {"dev": {"enabled": True}}},
    SETUP | {"server": {"dataStorage": {"enabled": False}}},
    {"setup": {"s3": {"bucket": "backups"}}},
    TLS | {"replica": 3},
    TLS | {"ingress": {"enabled": True}},
    TLS | {"service": {"port": "x"}},
    TLS | {"listenAddress": "0.0.0.0:80"},
    {"server": {"httproute": {"enabled": True}}},
    {"server": {"extraVolumes": [{"name": "x"}]}},
])  # fmt: skip
def test_invalid_values_are_rejected(values):
    with pytest.raises(HelmError):
        render(values)


def test_auto_unseal_configuration_matches_the_compose_file(tmp_path):
    objects = render(AUTO_UNSEAL)
    rendered = config(objects["ConfigMap/caveau"]["data"]["caveau.hcl"], tmp_path)
    composed = config((ROOT / "docker" / "caveau.hcl").read_text(), tmp_path)
    assert rendered.seals[0].options["current_key"] == composed.seals[0].options["current_key"]
    assert rendered.first_requests == composed.first_requests[:3]
    (secret,) = [volume for volume in pod(objects)[0]["volumes"] if volume["name"] == "seal"]
    assert secret["secret"]["secretName"] == "caveau-seal"
    several = render(AUTO_UNSEAL | {"replicas": 3, "seal": {"secretName": "caveau-seal", "peer": True}})
    rendered = config(several["ConfigMap/caveau"]["data"]["caveau.hcl"], tmp_path)
    assert [seal.type for seal in rendered.seals] == ["static", "peer"]
    assert not rendered.first_requests


@pytest.mark.parametrize("values", [NONE, SETUP])
def test_renderings_are_identical_and_contain_no_secret(values):
    assert helm("template", values=values) == helm("template", values=values)
    assert [name for name in render(values) if name.startswith("Secret/")] == []


def test_the_hook_can_use_only_its_own_secrets_and_receives_no_requests():
    objects = render({"seal": {"secretName": "mine"}})
    rules = {rule["resources"][0]: rule["resourceNames"] for rule in objects["Role/caveau-hook"]["rules"]}
    assert rules == {"secrets": ["caveau-tls"], "pods": ["caveau-0"], "configmaps": ["caveau-initialized"]}
    (labels,) = [job["spec"]["template"]["metadata"]["labels"] for job in objects.values() if job["kind"] == "Job"]
    assert not objects["Service/caveau"]["spec"]["selector"].items() <= labels.items()


def test_a_rolling_update_replaces_the_pods_when_the_configuration_changes():
    values = {"server": {"updateStrategyType": "RollingUpdate"}}
    before, after = (render(values | {"unauthenticatedAccess": access}) for access in (["generate-root"], []))
    assert before["StatefulSet/caveau"]["spec"]["template"] != after["StatefulSet/caveau"]["spec"]["template"]


@pytest.mark.parametrize(("values", "created"), [
    (TLS, set()),  # As in earlier releases, operators unseal with key shares.
    (CLEARTEXT, set()),
    (AUTO_UNSEAL, set()),
    (TLS | {"seal": {"generate": True}}, {"caveau-keys"}),
    ({"seal": {"generate": False}}, {"caveau-tls"}),
    ({"seal": {"secretName": "mine"}}, {"caveau-tls"}),
])  # fmt: skip
def test_the_chart_creates_no_secret_in_place_of_yours(values, created):
    assert set(filter(None, map(hook(render(values)).get, ("keys", "tls")))) == created


def test_an_upgrade_does_not_change_the_seal(tmp_path):
    """The data is sealed with Shamir key shares, and the operator has only removed the certificate from the values."""
    objects = render(NONE, upgrade=True)
    assert (hook(objects)["tls"], hook(objects)["keys"]) == ("caveau-tls", "")
    assert config(objects["ConfigMap/caveau"]["data"]["caveau.hcl"], tmp_path).seals == ()


@pytest.mark.peer
def test_probes_leave_a_sealed_pod_alone_and_send_it_no_requests():
    _, container = pod(render(CLEARTEXT))

    def status(probe: str) -> int:
        url = server.address + container[probe]["httpGet"]["path"]
        try:
            with urllib.request.urlopen(url, timeout=20) as response:
                return response.status
        except urllib.error.HTTPError as error:
            return error.code

    with caveau_server_sealed() as server:
        assert (status("startupProbe"), status("livenessProbe"), status("readinessProbe")) == (204, 204, 501)
        key, token = initialize(server.address)
        assert (status("livenessProbe"), status("readinessProbe")) == (204, 503)
        call(server.address, "unseal", {"key": key}, token)
        assert (status("livenessProbe"), status("readinessProbe")) == (200, 200)


def call(address: str, path: str, body: dict[str, Any], token: str = "") -> dict[str, Any]:
    request = urllib.request.Request(f"{address}/v1/sys/{path}", json.dumps(body).encode(), {"X-Vault-Token": token},
                                     method="PUT")  # fmt: skip
    with urllib.request.urlopen(request, timeout=20) as response:
        return json.load(response)


def initialize(address: str) -> tuple[str, str]:
    response = call(address, "init", {"secret_shares": 1, "secret_threshold": 1})
    return response["keys_base64"][0], response["root_token"]


def test_chart_app_version_matches_the_release():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["appVersion"] == RELEASE


def test_every_default_value_is_in_the_schema():
    schema = json.loads((CHART / "values.schema.json").read_text())["properties"]
    assert {*yaml.safe_load((CHART / "values.yaml").read_text()), "enabled"} == set(schema)


@pytest.mark.parametrize(("values", "shown"), [
    (NONE, ["login"]),
    (THREE | SETUP, ["login"]),
    (THREE, ["operator init", *["operator unseal"] * 3]),
    (THREE | {"seal": {"generate": True}}, ["operator init"]),
])  # fmt: skip
def test_commands_in_the_notes_exist(values, shown, capsys):
    commands = re.findall(r"-- caveau ([a-z ]+?)(?: -.*)?$", notes(values), re.M)
    assert commands == shown
    assert {main([*command.split(), "-h"]) for command in commands} == {0}


@pytest.mark.parametrize(
    ("values", "upgrade", "expected"),
    [
        (NONE, False, ()),
        (TLS, True, ()),
        (TLS | {"unauthenticatedAccess": []}, True, ()),
        (TLS | {"unauthenticatedAccess": ["generate-root"]}, True, ("generate-root",)),
        (TLS | {"extraConfig": 'enable_unauthenticated_access = ["rekey"]'}, False, ("rekey",)),
    ],
)
def test_key_share_operations_need_a_token_unless_the_values_list_them(values, upgrade, expected, tmp_path):
    text = render(values, upgrade=upgrade)["ConfigMap/caveau"]["data"]["caveau.hcl"]
    assert text.count("enable_unauthenticated_access") <= 1
    assert config(text, tmp_path).enable_unauthenticated_access == expected


def test_notification_urls_come_from_a_secret():
    _, container = pod(render({"notify": {"secretName": "alerts"}}))
    variables = {item["name"]: item.get("valueFrom", {}).get("secretKeyRef") for item in container["env"]}
    assert variables["CAVEAU_NOTIFY_URLS"] == {"name": "alerts", "key": "urls", "optional": True}
    assert variables["CAVEAU_HEARTBEAT_URL"] == {"name": "alerts", "key": "heartbeat_url", "optional": True}


def test_common_labels_give_the_hook_no_sidecar():
    objects = render({"global": {"commonLabels": {"sidecar.istio.io/inject": "true", "team": "shop"}}})
    (job,) = [manifest for manifest in objects.values() if manifest["kind"] == "Job"]
    labels = job["spec"]["template"]["metadata"]["labels"]
    assert (labels["sidecar.istio.io/inject"], labels["team"]) == ("false", "shop")


@pytest.mark.parametrize("values", [SETUP, SETUP | {"seal": {"generate": True}}])
def test_an_upgrade_after_a_failed_hook_installs_the_same_server(values):
    assert render(values, upgrade=True) == render(values)


@pytest.mark.parametrize("seal", [{"secretName": "new"}, {"keyId": 2}, {"secretName": "old", "keyId": 2}])
def test_a_key_is_replaced_only_by_another_secret_with_another_id(seal):
    with pytest.raises(HelmError, match="needs a new Secret"):
        render({"seal": seal | {"previousSecretName": "old"}})


def test_a_date_is_the_same_key_id_as_a_number_and_as_a_string():
    number, string = (render(SETUP | {"seal": {"secretName": "new", "keyId": id_}}) for id_ in (20270102, "20270102"))
    assert number == string


def test_the_notes_show_the_old_password_while_a_key_is_replaced():
    seal = {"secretName": "new", "keyId": 2}
    assert "get secret old " in notes(SETUP | {"seal": seal | {"previousSecretName": "old"}})
    assert "get secret new " in notes(SETUP | {"seal": seal})
