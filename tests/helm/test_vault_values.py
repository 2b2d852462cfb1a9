"""Values files for the official Vault chart install Caveau, and each value keeps its meaning."""

import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from caveau.agent.load import load
from caveau.server.cluster.settings import Settings
from caveau.tests.support.kubernetes_schemas import validation_errors, versions

from .rendered import CHART, HelmError, config, environment, hook, lint, notes, pod, render

pytestmark = pytest.mark.peer

CUSTOM_API_VERSIONS = ("monitoring.coreos.com/v1", "gateway.networking.k8s.io/v1", "route.openshift.io/v1")

# Three nodes with TLS, whose addresses are in the file. Some of its values have no effect in Vault's chart either.
CLUSTER = r"""
global:
  enabled: true
  tlsDisable: false
  resources: {requests: {memory: 256Mi}}
injector:
  enabled: true
  image: {repository: hashicorp/vault-k8s, tag: 1.7.0}
server:
  image: {repository: hashicorp/vault, tag: 1.20.1}
  extraEnvironmentVars:
    VAULT_CACERT: /vault/userconfig/vault-tls/ca.crt
  extraSecretEnvironmentVars:
    - {envName: AWS_SECRET_ACCESS_KEY, secretName: kms, secretKey: secret}
  extraVolumes:
    - {type: secret, name: vault-tls}
  volumes:
    - {name: scripts, configMap: {name: scripts}}
  volumeMounts:
    - {name: scripts, mountPath: /vault/scripts, readOnly: true}
  auditStorage: {enabled: true, size: 5Gi}
  dataStorage: {size: 20Gi, storageClass: fast, annotations: null}
  readinessProbe:
    enabled: true
    path: /v1/sys/health?standbyok=true&sealedcode=204&uninitcode=204
  livenessProbe: {enabled: true, path: "/v1/sys/health?standbyok=true&sealedcode=204", initialDelaySeconds: 60}
  affinity: |
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ template "vault.name" . }}
              app.kubernetes.io/instance: "{{ .Release.Name }}"
              component: server
  annotations: |
    example.net/of: {{ .Release.Name }}
  priorityClassName: critical
  terminationGracePeriodSeconds: 40
  logLevel: debug
  standalone: {enabled: false}
  ha:
    enabled: true
    replicas: 3
    raft:
      enabled: true
      setNodeId: true
      config: |
        ui = true
        cluster_name = "vault"
        listener "tcp" {
          address         = "[::]:8200"
          cluster_address = "[::]:8201"
          tls_cert_file   = "/vault/userconfig/vault-tls/tls.crt"
          tls_key_file    = "/vault/userconfig/vault-tls/tls.key"
        }
        storage "raft" {
          path = "/vault/data"
          retry_join {
            leader_api_addr = "https://vault-0.vault-internal:8200"
          }
          retry_join {
            auto_join        = "provider=k8s namespace={{ .Release.Namespace }} label_selector=\"component=server\""
            auto_join_scheme = "https"
          }
          autopilot {
            cleanup_dead_servers = "true"
          }
        }
        disable_mlock = true
        service_registration "kubernetes" {}
"""

STANDALONE = """
global: {tlsDisable: true}
ui: {enabled: true, serviceType: LoadBalancer, externalPort: 80}
server:
  dataStorage: {enabled: true, size: 10Gi, mountPath: /vault/data, storageClass: null}
  extraArgs: -log-level=debug
  standalone:
    enabled: "-"
    config: |-
      ui = true
      listener "tcp" {
        tls_disable = 1
        address = "[::]:8200"
        cluster_address = "[::]:8201"
      }
      storage "file" {
        path = "/vault/data"
      }
      api_addr = "http://HOSTNAME:8200"
"""

EVERYTHING = """
global: {namespace: vault, imagePullSecrets: [plain, {name: named}], serverTelemetry: {prometheusOperator: true}}
injector: {enabled: true, replicas: 2, podDisruptionBudget: {maxUnavailable: 1}, metrics: {enabled: true}}
server:
  ha: {enabled: true, replicas: 5, raft: {enabled: true}, disruptionBudget: {maxUnavailable: 2}}
  networkPolicy: {enabled: true, egress: [{to: [{ipBlock: {cidr: 10.0.0.0/24}}]}]}
  ingress:
    enabled: true
    annotations: "a: b"
    ingressClassName: nginx
    hosts: [{host: vault.example.net, paths: []}]
    extraPaths: [{path: /x, pathType: Prefix, backend: {service: {name: x, port: {name: y}}}}]
    tls: [{secretName: edge, hosts: [vault.example.net]}]
  listenerset: {enabled: true, parentRef: {name: gateway}, listeners: [{name: a, port: 443, protocol: HTTPS}]}
  httproute: {enabled: true, parentRefs: [{name: gateway}], hostnames: [vault.example.net]}
  service: {type: NodePort, nodePort: 30000, activeNodePort: 30001, standbyNodePort: 30002, port: 8210}
  extraContainers: [{name: log, image: log}]
  extraInitContainers: [{name: first, image: first}]
  hostAliases: [{ip: 127.0.0.1, hostnames: [a]}]
  statefulSet: {annotations: {c: d}, securityContext: {pod: {runAsUser: 100}, container: {privileged: false}}}
  topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
  serviceAccount: {create: true, name: mine, createSecret: true, annotations: {e: f}, extraLabels: {g: h}}
  includeConfigAnnotation: true
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain}
  postStart: [/bin/sh, -c, "true"]
serverTelemetry:
  prometheusRules: {enabled: true, rules: [{alert: sealed, expr: vault_core_unsealed == 0}]}
"""

CSI = """
csi:
  enabled: true
  volumes: [{name: tls, secret: {secretName: vault-tls}}]
  volumeMounts: [{name: tls, mountPath: /vault/tls, readOnly: true}]
  daemonSet: {annotations: {a: b}, updateStrategy: {type: RollingUpdate, maxUnavailable: 10%}}
  pod: {tolerations: [{operator: Exists}], nodeSelector: {a: b}}
"""

FILES = {"csi": CSI, "cluster": CLUSTER, "standalone": STANDALONE, "everything": EVERYTHING}


def parse_values(text: str) -> dict[str, Any]:
    values: dict[str, Any] = yaml.safe_load(text)
    return values


@pytest.mark.parametrize("text", FILES.values(), ids=FILES)
def test_a_file_for_vault_renders_what_kubernetes_accepts(text):
    objects = render(parse_values(text), "vault")
    checked = [item for item in objects.values() if item["apiVersion"] not in CUSTOM_API_VERSIONS]
    assert {
        problem for version in versions() for item in checked for problem in validation_errors(item, version)
    } == set()
    assert {item["metadata"].get("namespace", "") for item in checked} <= {"", "secrets", "vault"}
    assert lint(parse_values(text)) == []


def test_a_cluster_keeps_its_names_configuration_and_volumes(tmp_path):
    objects = render(parse_values(CLUSTER), "vault")
    (tmp_path / "ca.crt").touch()
    served = config(objects["ConfigMap/vault"]["data"]["caveau.hcl"], tmp_path)
    first, second = Settings.from_options(served.storage.options).retry_join
    workload = objects["StatefulSet/vault"]["spec"]
    assert first.leader_api_addr == f"https://vault-0.{workload['serviceName']}:8200"
    assert (second.auto_join, second.auto_join_scheme) == ("vault-internal.secrets.svc", "https")
    assert served.registration is not None

    spec, container = pod(objects, "vault")
    assert container["image"].startswith("caveau:")  # the file's image would be Vault itself
    assert "sed " in container["args"][0]
    mounts = {item["mountPath"]: item["name"] for item in container["volumeMounts"]}
    assert mounts["/vault/data"] == "data"
    assert mounts["/vault/audit"] == "audit"
    assert mounts["/vault/userconfig/vault-tls"] == "userconfig-vault-tls"
    assert mounts["/vault/scripts"] == "scripts"
    claims = {item["metadata"]["name"]: item["spec"] for item in workload["volumeClaimTemplates"]}
    assert claims["data"]["storageClassName"] == "fast"
    assert [claims[name]["resources"]["requests"]["storage"] for name in ("data", "audit")] == ["20Gi", "5Gi"]
    variables = environment(container)
    assert variables["VAULT_CACERT"] == "/vault/userconfig/vault-tls/ca.crt"
    assert variables["VAULT_API_ADDR"] == "https://$(POD_IP):8200"
    assert variables["VAULT_LOG_LEVEL"] == "debug"
    assert "AWS_SECRET_ACCESS_KEY" in variables
    assert container["readinessProbe"]["httpGet"]["path"].endswith("uninitcode=204")
    assert container["livenessProbe"]["initialDelaySeconds"] == 60
    (term,) = spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert term["labelSelector"]["matchLabels"].items() <= workload["template"]["metadata"]["labels"].items()
    assert workload["template"]["metadata"]["annotations"] == {"example.net/of": "vault"}
    assert (spec["priorityClassName"], spec["terminationGracePeriodSeconds"]) == ("critical", 40)
    assert "These values have no effect: global.resources" in notes(parse_values(CLUSTER), "vault")


def test_a_single_node_with_a_file_store(tmp_path):
    objects = render(parse_values(STANDALONE) | {"nameOverride": "vault"}, "vault")
    served = config(objects["ConfigMap/vault"]["data"]["caveau.hcl"], tmp_path)
    assert (served.storage.type, served.listeners[0].scheme) == ("file", "http")
    _, container = pod(objects, "vault")
    assert environment(container)["VAULT_ADDR"] == "http://127.0.0.1:8200"
    assert container["args"][0].rstrip().endswith("-config=/tmp/caveau.hcl -log-level=debug")
    ui = objects["Service/vault-ui"]["spec"]
    assert (ui["type"], ui["ports"][0]["port"], ui["publishNotReadyAddresses"]) == ("LoadBalancer", 80, True)


def test_a_configuration_may_be_yaml(tmp_path):
    listener = [{"tcp": {"address": "[::]:8200", "tls_disable": 1}}]
    values = {
        "server": {"standalone": {"config": {"storage": {"raft": {"path": "/vault/data"}}, "listener": listener}}}
    }
    served = config(render(values)["ConfigMap/caveau"]["data"]["caveau.hcl"], tmp_path)
    assert (served.storage.options["path"], served.listeners[0].scheme) == ("/vault/data", "http")


def test_each_value_arrives_where_it_belongs():
    objects = render(parse_values(EVERYTHING), "caveau")
    assert {item["metadata"]["namespace"] for item in objects.values() if "Cluster" not in item["kind"]
            and "Webhook" not in item["kind"]} == {"vault"}  # fmt: skip
    spec, _ = pod(objects)
    assert spec["imagePullSecrets"] == [{"name": "plain"}, {"name": "named"}]
    assert spec["securityContext"] == {"runAsUser": 100}
    assert spec["serviceAccountName"] == "mine"
    assert objects["PodDisruptionBudget/caveau"]["spec"]["maxUnavailable"] == 2
    ports = {name: objects[f"Service/caveau{name}"]["spec"]["ports"][0] for name in ("", "-active", "-standby")}
    assert [port["nodePort"] for port in ports.values()] == [30000, 30001, 30002]
    (rule,) = objects["Ingress/caveau"]["spec"]["rules"]
    assert [path["backend"]["service"]["name"] for path in rule["http"]["paths"]] == ["x", "caveau-active"]
    monitor = objects["ServiceMonitor/caveau"]["spec"]
    assert monitor["selector"]["matchLabels"].items() <= objects["Service/caveau-active"]["metadata"]["labels"].items()
    assert objects["PrometheusRule/caveau"]["spec"]["groups"][0]["rules"][0]["alert"] == "sealed"
    (route,) = objects["HTTPRoute/caveau"]["spec"]["rules"]
    assert route["backendRefs"] == [{"name": "caveau-active", "port": 8210}]


def test_metrics_can_be_read_by_the_monitor_that_the_chart_creates(tmp_path):
    values = {"tls": {"secretName": "x"}, "serverTelemetry": {"serviceMonitor": {"enabled": True}}}
    text = render(values)["ConfigMap/caveau"]["data"]["caveau.hcl"]
    assert config(text, tmp_path).listeners[0].unauthenticated_metrics_access
    values["serverTelemetry"]["serviceMonitor"]["authorization"] = {"credentials": {"name": "a", "key": "b"}}
    text = render(values)["ConfigMap/caveau"]["data"]["caveau.hcl"]
    assert not config(text, tmp_path).listeners[0].unauthenticated_metrics_access


def test_openshift_gets_a_route_and_chooses_the_user():
    objects = render({"global": {"openshift": True}, "server": {"route": {"enabled": True, "host": "a.example.net"}}})
    assert objects["Route/caveau"]["spec"]["to"]["name"] == "caveau"
    assert "runAsUser" not in pod(objects)[0]["securityContext"]


def test_a_development_server(tmp_path):
    objects = render({"server": {"dev": {"enabled": True, "devRootToken": "mine"}}})
    _, container = pod(objects)
    assert "caveau server -dev" in container["args"][0]
    assert environment(container)["VAULT_DEV_ROOT_TOKEN_ID"] == "mine"
    assert "volumeClaimTemplates" not in objects["StatefulSet/caveau"]["spec"]


@pytest.mark.parametrize("values", [
    {"injector": {"externalVaultAddr": "https://vault.example.net"}},
    {"global": {"externalVaultAddr": "https://vault.example.net"}, "injector": {"enabled": True}},
])  # fmt: skip
def test_external_server_installs_only_the_injector(values):
    objects = render(values)
    assert not any(name.startswith("StatefulSet/") for name in objects)
    reviewer = objects["ClusterRoleBinding/secrets-caveau-tokenreview"]["subjects"][0]["name"]
    assert f"ServiceAccount/{reviewer}" in objects  # The external server needs this account's token.
    (container,) = objects["Deployment/caveau-agent-injector"]["spec"]["template"]["spec"]["containers"]
    assert environment(container)["AGENT_INJECT_VAULT_ADDR"] == "https://vault.example.net"


def test_the_injector_uses_the_certificate_and_the_image_of_the_server():
    objects = render({"injector": {"enabled": True}})
    (container,) = objects["Deployment/caveau-agent-injector"]["spec"]["template"]["spec"]["containers"]
    variables = {item["name"]: item for item in container["env"]}
    assert variables["AGENT_INJECT_VAULT_ADDR"]["value"] == "https://caveau.secrets.svc:8200"
    secret = variables["AGENT_INJECT_VAULT_CACERT_BYTES"]["valueFrom"]["secretKeyRef"]
    assert secret == {"name": hook(objects)["tls"], "key": "ca.crt", "optional": False}
    assert variables["AGENT_INJECT_VAULT_IMAGE"]["value"] == pod(objects)[1]["image"]
    objects = render({"injector": {"enabled": True, "agentImage": {"repository": "hashicorp/vault", "tag": "1.20.1"}}})
    (container,) = objects["Deployment/caveau-agent-injector"]["spec"]["template"]["spec"]["containers"]
    assert environment(container)["AGENT_INJECT_VAULT_IMAGE"] == "hashicorp/vault:1.20.1"


def test_csi_provider_connects_through_an_agent_that_trusts_the_server(tmp_path):
    objects = render({"csi": {"enabled": True}})
    spec = objects["DaemonSet/caveau-csi-provider"]["spec"]["template"]["spec"]
    provider, agent = spec["containers"]
    assert agent["image"] == pod(objects)[1]["image"]
    file = tmp_path / "config.hcl"
    file.write_text(objects["ConfigMap/caveau-csi-provider"]["data"]["config.hcl"])
    config = load([str(file)])
    assert environment(provider)["VAULT_ADDR"] == f"unix://{config.listeners[0].listener.address}"
    assert config.vault.address == "https://caveau.secrets.svc:8200"
    (ca,) = [volume["secret"] for volume in spec["volumes"] if volume["name"] == "ca"]
    assert {"name": "ca", "mountPath": str(Path(config.vault.ca_cert).parent), "readOnly": True} in agent[
        "volumeMounts"
    ]
    assert [item["key"] for item in ca["items"]] == ["ca.crt"]  # and not the private key of the server


def test_configuration_placeholders_are_replaced_when_the_pod_starts(tmp_path):
    """Run the container's command with a stub in place of the server."""
    values = parse_values(STANDALONE)
    _, container = pod(render(values, "vault"), "vault-caveau")
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc" / "caveau.hcl").write_text('a = "http://HOSTNAME:8200"\nb = "POD_IP"\nc = "API_ADDR"\n')
    (tmp_path / "caveau").write_text('#!/bin/sh\necho "$@"\n')
    (tmp_path / "caveau").chmod(0o755)
    (script,) = container["args"]
    script = script.replace("/etc/caveau/", f"{tmp_path}/etc/").replace("/tmp/caveau.hcl", f"{tmp_path}/made.hcl")
    variables = {"PATH": f"{tmp_path}:/usr/bin:/bin", "HOSTNAME": "vault-0", "POD_IP": "10.0.0.1"}
    result = subprocess.run([*container["command"], script], env=variables, capture_output=True, text=True, check=True)
    assert result.stdout.split() == ["server", f"-config={tmp_path}/made.hcl", "-log-level=debug"]
    assert (tmp_path / "made.hcl").read_text() == 'a = "http://vault-0:8200"\nb = "10.0.0.1"\nc = "API_ADDR"\n'


def test_unsupported_storage_is_rejected_before_installation():
    values = {"server": {"ha": {"enabled": True, "config": 'storage "consul" {\n  path = "vault"\n}'}}}
    with pytest.raises(HelmError, match=r"consul.* is not part of Caveau"):
        render(values)


def test_notes_list_only_values_without_effect():
    """The notes have a hard-coded list of values, which must match those documented in values.yaml."""
    defaults = yaml.safe_load((CHART / "values.yaml").read_text())
    expected = {name: dict.fromkeys(defaults[name]) | {"unknown": 1} for name in ("server", "global")}
    text = (CHART / "templates" / "_helpers.tpl").read_text()
    for section, names in expected.items():
        listed = next(line for line in text.splitlines() if line.startswith(f"{{{{- ${section} := list "))
        assert set(listed.split('"')[1::2]) | {"unknown"} == set(names)
    assert "no effect: server.unknown\n" in notes({"server": {"unknown": 1}})
