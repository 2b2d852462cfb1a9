"""Traefik returns 500 unless the Service names a ServersTransport that trusts the server."""

from __future__ import annotations

import pytest
import yaml

from .rendered import helm, hook, render

pytestmark = pytest.mark.peer

ANNOTATION = "traefik.ingress.kubernetes.io/service.serverstransport"
CRD = "--api-versions=traefik.io/v1alpha1/ServersTransport"
INGRESS = {"enabled": True, "host": "caveau.example.net"}


def test_the_service_names_a_transport_that_verifies_the_certificate():
    objects = render({"ingress": INGRESS | {"traefik": True}, "server": {"service": {"annotations": "a: b"}}})
    annotations = objects["Service/caveau"]["metadata"]["annotations"]
    assert annotations == {"a": "b", ANNOTATION: "secrets-caveau-traefik@kubernetescrd"}
    transport = objects["ServersTransport/caveau-traefik"]["spec"]
    assert transport["serverName"] in hook(objects)["host_names"]
    assert transport["rootCAsSecrets"] == [hook(objects)["tls"]]


@pytest.mark.parametrize(
    ("flags", "values", "expected"),
    [
        ([CRD], {}, True),
        ([], {}, False),
        ([CRD], {"ingress": INGRESS | {"className": "nginx"}}, False),
        ([CRD], {"ingress": INGRESS | {"traefik": False}}, False),
        ([CRD], {"service": {"annotations": {ANNOTATION: "mine@file"}}}, False),
        ([CRD], {"tls": {"secretName": "mine"}}, False),
    ],
)
def test_only_a_cluster_that_needs_a_transport_gets_one(flags, values, expected):
    objects = yaml.safe_load_all(helm("template", "caveau", *flags, values={"ingress": INGRESS} | values))
    assert any(item["kind"] == "ServersTransport" for item in objects if item) == expected
