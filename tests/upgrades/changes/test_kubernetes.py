"""Changes to the Kubernetes auth method and secrets engine, and to the Helm chart."""

from __future__ import annotations

import subprocess

import pytest
import yaml
from caveau.tests.auth.kubernetes_api import REVIEWER, kubernetes_api
from caveau.tests.auth.test_kubernetes import OTHER_RSA
from caveau.tests.auth.test_kubernetes_renewal import GET_ACCOUNTS, WEB
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.engines.kubernetes.conftest import populate
from caveau.tests.engines.kubernetes.test_credentials import BOUND, created_objects
from caveau.tests.helm.rendered import ROOT, environment
from caveau.tests.support.peers import REFUSING_ADDRESS, caveau_server_sealed, clean_environment
from caveau.tests.support.released import V0_2, V0_6, V0_7, V0_8
from caveau.tests.support.tools import require

from .comparison import compared_with

pytestmark = pytest.mark.heavy


@pytest.fixture
def cluster():
    with kubernetes_api() as mock:
        yield mock


def log_in(api, cluster):
    config = {"kubernetes_host": cluster.address, "kubernetes_ca_cert": cluster.ca}
    role = {"bound_service_account_names": "web", "bound_service_account_namespaces": "shop", "token_period": "1h"}
    api.write("sys/auth/kubernetes", {"type": "kubernetes"})
    api.write("auth/kubernetes/config", config | {"token_reviewer_jwt": cluster.token("kube-system", "reviewer")})
    api.write("auth/kubernetes/role/web", role)
    login = api.write("auth/kubernetes/login", {"role": "web", "jwt": cluster.token("shop", "web")}, "")
    return login.auth["client_token"]


@compared_with(V0_2)
def test_the_token_of_a_deleted_account_is_not_renewed(release, api, cluster):
    cluster.objects.allow(REVIEWER, GET_ACCOUNTS)
    token = log_in(api, cluster)
    del cluster.accounts[WEB]
    reply = api.call("POST", "auth/token/renew-self", {}, token)
    with release.fixed():
        assert not reply.ok


@compared_with(V0_2)
def test_a_token_is_renewed_if_its_account_cannot_be_checked(release, api, cluster):
    token = log_in(api, cluster)
    cluster.review = lambda body: {"user": {}, "error": "service account token has expired"}
    api.write("auth/token/renew-self", {}, token)
    cluster.down = True
    api.write("auth/token/renew-self", {}, token)


@compared_with(V0_7)
def test_a_rejected_reviewer_is_a_problem_but_a_rejected_pod_is_not(release, api, cluster):
    def problems_after_denial(token):
        assert not api.call("POST", "auth/kubernetes/login", {"role": "web", "jwt": token}, "").ok
        return [problem for problem in api.read("sys/problems")["problems"] if "reject" in problem["cause"]]

    log_in(api, cluster)
    assert not problems_after_denial(cluster.token("shop", "web", key=OTHER_RSA))
    valid, cluster.key = cluster.token("shop", "web"), OTHER_RSA
    problems = problems_after_denial(valid)
    with release.fixed():
        assert problems


def create_service_account(api, cluster):
    populate(cluster)
    config = {"kubernetes_host": cluster.address, "kubernetes_ca_cert": cluster.ca}
    api.write("sys/mounts/kubernetes", {"type": "kubernetes"})
    api.write("kubernetes/config", config | {"service_account_jwt": cluster.token("caveau", "caveau")})
    api.write("kubernetes/roles/r", BOUND)
    return {"lease_id": api.write("kubernetes/creds/r").body["lease_id"]}


@compared_with(V0_8)
def test_the_404_of_a_proxy_is_no_revocation(release, api, cluster):
    lease = create_service_account(api, cluster)
    with serving(StubResponse(404, b"404 page not found")) as proxy:
        api.write("kubernetes/config", {"kubernetes_host": proxy.address})
        reply = api.call("POST", "sys/leases/revoke", lease)
    assert proxy.requests
    assert "serviceaccounts" in created_objects(cluster)
    with release.fixed():
        assert reply.status == 400


@compared_with(V0_8)
def test_a_lease_is_revoked_after_its_kubernetes_namespace_was_deleted(api, cluster):
    lease = create_service_account(api, cluster)
    del cluster.namespaces["shop"]
    for ref in [ref for ref in cluster.objects.stored if ref.namespace == "shop"]:
        del cluster.objects.stored[ref]
    api.write("sys/leases/revoke", lease)
    assert api.call("POST", "sys/leases/lookup", lease).status == 400


@pytest.fixture
def helm_test_passes(release, request, tmp_path):
    """Make one attempt of the release's ``helm test``, with these addresses for the Service and the first pod."""
    require("helm")
    root = ROOT if release.is_current else request.getfixturevalue("releases")[release.name] / "caveau"
    command = ["helm", "template", "caveau", root / "helm/caveau", "--show-only=templates/tests/server.yaml"]
    (container,) = yaml.safe_load(subprocess.check_output(command))["spec"]["containers"]
    script = 'caveau() { "$PYTHON" -m caveau "$@"; }; sleep() { exit 1; }; ' + container["args"][0]

    def passes(service, first_pod):
        addresses = {name: value for name, value in environment(container).items() if name.endswith("_ADDR")}
        variables = {name: first_pod if "//caveau-0." in value else service for name, value in addresses.items()}
        variables |= clean_environment(tmp_path) | {"PYTHON": release.python[-1]}
        return not subprocess.run([*container["command"], script], env=variables, check=False).returncode

    return passes


@pytest.mark.peer
@compared_with(V0_2)
def test_helm_test_fails_if_the_service_does_not_respond(release, api, helm_test_passes):
    passed = helm_test_passes(f"http://{REFUSING_ADDRESS}", api.server.address)
    with release.fixed():
        assert not passed


@pytest.mark.peer
@compared_with(V0_2)
def test_helm_test_passes_if_a_pod_is_sealed(release, api, helm_test_passes):
    with caveau_server_sealed() as sealed:
        assert helm_test_passes(sealed.address, api.server.address)
        assert helm_test_passes(f"http://{REFUSING_ADDRESS}", sealed.address)


@pytest.fixture
def helm_template(release, request):
    require("helm")
    root = ROOT if release.is_current else request.getfixturevalue("releases")[release.name] / "caveau"
    return lambda *flags: subprocess.check_output(["helm", "template", "caveau", root / "helm/caveau", *flags])


@pytest.mark.peer
@compared_with(V0_6)
def test_a_second_rendering_has_no_other_unseal_key(release, helm_template):
    first, second = helm_template(), helm_template()
    with release.fixed():
        assert first == second


@pytest.mark.peer
@compared_with(V0_6)
def test_a_rendering_for_your_own_secrets_needs_no_hook(release, helm_template):
    flags = "--skip-tests", "--set=tls.secretName=certificate,seal.secretName=keys"
    assert helm_template(*flags) == helm_template(*flags, "--no-hooks")
