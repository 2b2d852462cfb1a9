"""A dev server logs the requests that Vault would reject, and the fixtures show them with their test."""

import os
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import caveau as package
import pytest
import requests
from caveau.testing import Server, VaultWouldRejectWarning
from caveau.tests.support.peers import caveau_server as dev_server
from caveau.tests.support.peers import caveau_server_sealed, clean_environment
from caveau.tests.support.tools import require

MISTAKE = {"policies": ["default"], "ttl": 1800.0}
LINE = "Vault would reject POST auth/token/create: ttl must be whole seconds or have a unit, and not be a float"


def send(server, method, path, body=None, **headers):
    url = f"{server.address}/v1/{path}"
    return requests.request(method, url, json=body, headers={"X-Vault-Token": server.token, **headers}, timeout=60)


def lines(server):
    return server.write("sys/dev/vault-warnings", {})["warnings"]


def test_a_mistake_is_logged_without_its_value_and_changes_no_response(caveau):
    response = send(caveau, "POST", "auth/token/create?note=hunter2", MISTAKE).json()
    assert (response["auth"]["lease_duration"], response["warnings"]) == (1800, None)
    assert lines(caveau) == [LINE]
    assert caveau.log.endswith(f"{LINE}\n")


def test_a_token_in_the_path_is_not_logged(caveau):
    send(caveau, "GET", "auth/token//lookup/hunter2")
    assert lines(caveau) == ["Vault would reject GET auth/token//lookup/...: the path contains //, /./ or /../"]


def test_rejected_and_composed_requests_are_not_logged(caveau):
    assert send(caveau, "POST", "auth/token/create", MISTAKE | {"type": "unknown"}).status_code == 400
    assert send(caveau, "POST", "auth/token/create", MISTAKE, **{"X-Caveau-Composed": "true"}).ok
    caveau.seed({"database/creds/app": {"ttl": 60.0, "data": {"password": "x"}}})
    caveau.jwt_auth("app")
    assert send(caveau, "GET", "database/creds/app").ok
    assert lines(caveau) == []


def test_the_fixture_sends_a_timedelta_as_whole_seconds(caveau):
    assert caveau.write("auth/token/create", {"ttl": timedelta(hours=1)})["auth"]["lease_duration"] == 3600
    assert lines(caveau) == []


def test_a_serial_number_without_separators_and_text_after_a_bundle_are_logged(caveau):
    caveau.write("sys/mounts/pki", {"type": "pki"})
    root = caveau.write("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec"})["data"]
    for serial in (root["serial_number"], root["serial_number"].replace(":", "")):
        assert send(caveau, "GET", f"pki/cert/{serial}").ok
    for rest in ("\n\n", "\n# the root"):
        caveau.write("pki/issuers/import/cert", {"pem_bundle": root["certificate"] + rest})
    assert [line.partition(": ")[2] for line in lines(caveau)] == [
        "the serial number needs : or - between the bytes",
        "pem_bundle must end with the -----END line of a PEM block",
    ]


def test_a_missing_route_counts_once_for_each_test(caveau):
    for _ in range(2):
        logged = caveau.log.count("lacks the route")
        for name in "ab":
            send(caveau, "POST", f"sys/namespaces/{name}")
        with pytest.warns(VaultWouldRejectWarning, match="^[^\n]* POST sys/namespaces/a: the community edition[^\n]*$"):
            caveau.reset()
        assert caveau.log.count("lacks the route") == logged + 1


def test_only_commands_that_pass_on_the_users_values_are_logged(caveau, tmp_path):
    (tmp_path / "files").mkdir()
    (tmp_path / "files" / "all.yaml").write_text("auth/token/roles/a: {token_period: 60.0}\n")

    def run(*arguments):
        environment = clean_environment(tmp_path) | caveau.environment
        command = [sys.executable, "-m", "caveau", *arguments]
        return subprocess.run(command, env=environment, check=True, capture_output=True, text=True).stdout

    run("apply", str(tmp_path / "files"))
    run("who-can", "secret/a")
    assert "Composed" not in run("search", "-output-curl-string", "a")
    assert lines(caveau) == []
    run("write", "auth/token/roles/a", "token_period=60.0")
    assert len(lines(caveau)) == 1


def test_browsers_may_send_the_header(caveau):
    caveau.write("sys/config/cors", {"allowed_origins": "https://app.test"})
    preflight = {"Origin": "https://app.test", "Access-Control-Request-Method": "GET"}
    allowed = send(caveau, "OPTIONS", "sys/mounts", **preflight).headers["Access-Control-Allow-Headers"]
    assert "X-Caveau-Composed" in allowed.split(",")


def test_other_servers_log_nothing():
    with caveau_server_sealed() as server:
        assert send(server, "PUT", "sys//init", {"secret_shares": 1.0, "secret_threshold": 1}).ok
        assert "would reject" not in server.log.read_text()


@pytest.mark.slow
def test_a_request_that_a_standby_forwards_is_reported():
    with Server("-dev-three-node") as cluster:
        assert lines(cluster) == []
        cluster.address = cluster.addresses[1]
        cluster.write("auth/token/create", MISTAKE)
        assert lines(cluster) == [LINE]


@pytest.mark.slow
def test_dev_kv_v1_alone_starts_a_dev_server_that_runs_initialize_blocks(tmp_path):
    request = 'request "b" {\n operation = "update"\n path = "secret/a"\n data = { k = "v" }\n }'
    (tmp_path / "seed.hcl").write_text(f'initialize "a" {{\n {request}\n}}')
    with dev_server("-dev=false", "-dev-kv-v1", f"-config={tmp_path}/seed.hcl") as server:
        assert send(server, "GET", "secret/a").json()["data"] == {"k": "v"}


PYTEST_SUITE = f"""
def test_mistaken(caveau):
    caveau.write("auth/token/create", {MISTAKE})

def test_correct(caveau):
    caveau.expired_token()

def test_shared(caveau_server):
    caveau_server.write("auth/token/create", {MISTAKE})
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "summary"),
    [("error", "3 passed, 2 warnings"), ("error::caveau.testing.VaultWouldRejectWarning", "2 failed, 1 passed")],
)
def test_pytest_fails_a_test_only_under_a_filter_that_names_the_warning(tmp_path, action, summary):
    (tmp_path / "test_it.py").write_text(PYTEST_SUITE)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "caveau.testing.plugin", "-W", action]
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    output = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False).stdout
    assert summary in output
    assert all(text in output for text in (LINE, "::test_mistaken", "::test_shared"))
    assert "::test_correct" not in output


NODE_SUITE = """
import { test } from "node:test";
import { caveau } from "%s";

process.on("warning", (warning) => { throw warning; });
test("mistaken", () => caveau.request("POST", "auth/token/create", { ttl: "1800.0" }));
test("correct", () => caveau.seed({ "database/creds/app": { ttl: 60.5, data: { password: "x" } } }));
"""


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.parametrize(("error_on", "failures"), [("", 0), ("VaultWouldRejectWarning", 1)])
def test_node_shows_the_warning_with_its_test(tmp_path, error_on, failures):
    require("node")
    (tmp_path / "it.test.mjs").write_text(NODE_SUITE % (Path(package.__file__).parent / "testing/node/index.mjs"))
    variables = {"CAVEAU_ERROR_ON": error_on, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    command = ["node", "--test", "--test-reporter=tap"]
    result = subprocess.run(command, cwd=tmp_path, env=os.environ | variables, capture_output=True, text=True)
    assert f"# fail {failures}" in result.stdout
    assert all(text in result.stdout for text in ('in the test "mistaken"', LINE))
    assert 'in the test "correct"' not in result.stdout
