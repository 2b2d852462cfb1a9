"""The variables that ``caveau run`` skips, and the exit code of a stopped job."""

import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU, clean_environment


@pytest.fixture
def run(api, tmp_path):
    def run(fields, *arguments):
        api.write("secret/data/run", {"data": fields})
        variables = clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": "root"}
        command = [*CAVEAU, "run", "-secret=secret/run", *arguments]
        return subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=120)

    return run


def test_a_secret_cannot_set_what_make_evaluates(run):
    evaluated, harmless = {"VPATH", "GPATH", "MAKEOVERRIDES"}, {"MAKE_WEBHOOK", "MAKEMKV_KEY", "CSVPATH"}
    output = run(dict.fromkeys(evaluated | harmless, "$(shell true)"), "env").stdout
    names = {line.partition("=")[0] for line in output.splitlines()}
    assert harmless <= names
    assert not evaluated & names


def test_a_stopped_job_fails_and_a_stopped_service_does_not(run):
    program = "sh", "-c", "trap 'exit 3' TERM; kill $PPID; while :; do sleep 0.1; done"
    assert run({"PW": "x"}, "-watch", *program).returncode == 0
    assert run({"PW": "x"}, *program).returncode == 3


def test_a_secret_cannot_configure_npm_in_another_spelling(api, tmp_path):
    harmless = {"npm-token", "Npm_token", "PIP_INDEX_URL", "BORG_RSH", "COMPOSE_FILE"}
    check_variables(api, tmp_path, harmless, {"npm_config_node-options", "Npm_config_node_options"})


def test_a_secret_cannot_name_a_startup_script_of_r(api, tmp_path):
    check_variables(api, tmp_path, {"R_DB_USER", "VAULT_ADDR"}, {"R_PROFILE_USER"})


def check_variables(api, tmp_path, harmless, dangerous):
    api.write("secret/data/names", {"data": dict.fromkeys(harmless | dangerous, "set")})
    variables = clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": "root"}
    command = [*CAVEAU, "run", "-secret=secret/names", "env"]
    output = subprocess.check_output(command, cwd=tmp_path, env=variables, text=True, timeout=120)
    names = {line.removesuffix("=set") for line in output.splitlines()}
    assert harmless <= names
    assert not dangerous & names
