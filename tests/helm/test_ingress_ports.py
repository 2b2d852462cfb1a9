"""On which ports a real Traefik serves the chart's Ingress."""

import subprocess

import pytest
import requests
import yaml
from caveau.tests.helm.rendered import CHART, helm_environment
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import find, require
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:Unverified HTTPS")]
NO_ROUTE, NO_PODS = 404, 503


@pytest.fixture
def statuses(kubernetes, tmp_path):
    """A function that installs the Ingress, and returns Traefik's statuses for it over HTTP and HTTPS."""
    require("helm")
    namespace, environment = f"n{free_port()}", helm_environment(kubernetes, tmp_path)
    host, ports = f"{namespace}.example.net", {"http": free_port(), "https": free_port()}
    kubernetes("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
    (tmp_path / "token").write_text(environment["HELM_KUBETOKEN"])
    provider = {"endpoint": kubernetes.address, "token": tmp_path / "token", "certauthfilepath": tmp_path / "ca.pem"}
    command = [
        find("traefik"),
        "--global.checknewversion=false",
        f"--entrypoints.web.address=127.0.0.1:{ports['http']}",
        f"--entrypoints.websecure.address=127.0.0.1:{ports['https']}",
        "--entrypoints.websecure.http.tls=true",
        "--providers.kubernetesingress.allowemptyservices=true",
        *(f"--providers.kubernetesingress.{name}={value}" for name, value in provider.items()),
    ]

    def status(scheme):
        session = requests.Session()
        session.trust_env = False
        url = f"{scheme}://127.0.0.1:{ports[scheme]}/ui/"
        return session.get(url, headers={"Host": host}, verify=False, timeout=10).status_code

    def install(*values):
        flags = [f"--set=ingress.{value}" for value in ("enabled=true", f"host={host}", *values)]
        rendered = subprocess.check_output(["helm", "template", "caveau", CHART, f"--namespace={namespace}", *flags])
        objects = {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(rendered) if each}
        kubernetes("POST", f"/api/v1/namespaces/{namespace}/services", objects["Service", "caveau"])
        kubernetes("POST", f"/apis/networking.k8s.io/v1/namespaces/{namespace}/ingresses", objects["Ingress", "caveau"])
        until(lambda: status("https") == NO_PODS, ignoring=requests.ConnectionError)
        return status("http"), status("https")

    with subprocess.Popen(command) as traefik:
        yield install
        traefik.kill()


def test_an_ingress_with_a_certificate_serves_only_tls(statuses):
    assert statuses("tlsSecretName=certificate") == (NO_ROUTE, NO_PODS)


def test_an_ingress_without_a_certificate_serves_a_tunnel(statuses):
    assert statuses() == (NO_PODS, NO_PODS)


def test_an_ingress_with_a_certificate_can_serve_a_tunnel(statuses):
    assert statuses("tlsSecretName=certificate", "allowHttp=true") == (NO_PODS, NO_PODS)
