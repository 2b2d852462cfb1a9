"""The chart's ``helm test``, and the hook that creates its secrets."""

import subprocess
import sys

import pytest
import yaml
from caveau.tests.helm.rendered import ROOT, environment
from caveau.tests.support.peers import REFUSING_ADDRESS, caveau_server_sealed, clean_environment
from caveau.tests.support.tools import require


@pytest.fixture
def helm_test_passes(tmp_path):
    """Make one attempt of ``helm test``, with these addresses for the Service and the first pod."""
    require("helm")
    command = ["helm", "template", "caveau", ROOT / "helm/caveau", "--show-only=templates/tests/server.yaml"]
    (container,) = yaml.safe_load(subprocess.check_output(command))["spec"]["containers"]
    script = 'caveau() { "$PYTHON" -m caveau "$@"; }; sleep() { exit 1; }; ' + container["args"][0]

    def passes(service, first_pod):
        addresses = {name: value for name, value in environment(container).items() if name.endswith("_ADDR")}
        variables = {name: first_pod if "//caveau-0." in value else service for name, value in addresses.items()}
        variables |= clean_environment(tmp_path) | {"PYTHON": sys.executable}
        return not subprocess.run([*container["command"], script], env=variables, check=False).returncode

    return passes


@pytest.mark.peer
def test_helm_test_fails_if_the_service_does_not_respond(api, helm_test_passes):
    assert not helm_test_passes(f"http://{REFUSING_ADDRESS}", api.server.address)


@pytest.mark.peer
def test_helm_test_passes_if_a_pod_is_sealed(api, helm_test_passes):
    with caveau_server_sealed() as sealed:
        assert helm_test_passes(sealed.address, api.server.address)
        assert helm_test_passes(f"http://{REFUSING_ADDRESS}", sealed.address)


@pytest.fixture
def helm_template():
    require("helm")
    return lambda *flags: subprocess.check_output(["helm", "template", "caveau", ROOT / "helm/caveau", *flags])


@pytest.mark.peer
def test_a_second_rendering_has_no_other_unseal_key(helm_template):
    first, second = helm_template(), helm_template()
    assert first == second


@pytest.mark.peer
def test_a_rendering_for_your_own_secrets_needs_no_hook(helm_template):
    flags = "--skip-tests", "--set=tls.secretName=certificate,seal.secretName=keys"
    assert helm_template(*flags) == helm_template(*flags, "--no-hooks")
