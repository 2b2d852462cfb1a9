"""Traefik returns 500 unless the Service names a ServersTransport that trusts the server."""

import pytest
import yaml
from caveau.tests.docs.test_manifests import PAGES, manifests
from caveau.tests.support.waiting import until

from .rendered import helm, helm_environment, hook, notes, render

pytestmark = pytest.mark.peer

ANNOTATION = "traefik.ingress.kubernetes.io/service.serverstransport"
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
DEFINITION = {
    "metadata": {"name": "serverstransports.traefik.io"},
    "spec": {
        "group": "traefik.io",
        "scope": "Namespaced",
        "names": {"kind": "ServersTransport", "plural": "serverstransports"},
        "versions": [{"name": "v1alpha1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}
INGRESS = {"enabled": True, "host": "caveau.example.net"}


def test_the_service_names_a_transport_that_verifies_the_certificate():
    objects = render({"ingress": INGRESS | {"traefik": True}, "server": {"service": {"annotations": "a: b"}}})
    annotations = objects["Service/caveau"]["metadata"]["annotations"]
    assert annotations == {"a": "b", ANNOTATION: "secrets-caveau-traefik@kubernetescrd"}
    transport = objects["ServersTransport/caveau-traefik"]["spec"]
    assert transport["serverName"] in hook(objects)["host_names"]
    assert transport["rootCAsSecrets"] == [hook(objects)["tls"]]


def test_only_a_cluster_that_needs_a_transport_gets_one(kubernetes, monkeypatch, tmp_path):
    def has_transport(flag="--dry-run=server", **values):
        return "kind: ServersTransport" in helm("template", "caveau", flag, values={"ingress": INGRESS} | values)

    for name, value in helm_environment(kubernetes, tmp_path).items():
        monkeypatch.setenv(name, value)
    assert not has_transport()
    kubernetes("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
    until(has_transport)
    assert not has_transport("--api-versions=traefik.io/v1alpha1/ServersTransport")  # Argo CD cannot see an Ingress.
    assert not has_transport(ingress=INGRESS | {"className": "nginx"})
    assert not has_transport(ingress=INGRESS | {"traefik": False})
    assert not has_transport(service={"annotations": {ANNOTATION: "mine@file"}})
    assert not has_transport(tls={"secretName": "mine"})


def test_an_ingress_without_a_transport_says_so():
    assert "ingress.traefik=true" in notes({"ingress": INGRESS})
    for values in ({"traefik": False}, {"className": "nginx"}):
        assert "Traefik" not in notes({"ingress": INGRESS | values})


def test_the_manuals_values_for_k3s_give_a_working_ingress():
    (chart,) = manifests(next(page for page in PAGES if page.match("docs/helm.md")))
    objects = render(yaml.safe_load(chart["spec"]["valuesContent"]))
    assert "ServersTransport/caveau-traefik" in objects
    assert objects["Ingress/caveau"]["metadata"]["annotations"]["traefik.ingress.kubernetes.io/router.tls"] == "true"
