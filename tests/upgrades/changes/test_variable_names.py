"""The fields of a secret that ``caveau run`` skips."""

from __future__ import annotations

import subprocess

import pytest
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.released import V0_5, V0_7

from .comparison import compared_with

pytestmark = pytest.mark.heavy


@compared_with(V0_5)
def test_a_secret_cannot_configure_npm_in_another_spelling(api, release, tmp_path):
    harmless = {"npm-token", "Npm_token", "PIP_INDEX_URL", "BORG_RSH", "COMPOSE_FILE"}
    check_variables(api, release, tmp_path, harmless, {"npm_config_node-options", "Npm_config_node_options"})


@compared_with(V0_7)
def test_a_secret_cannot_name_a_startup_script_of_r(api, release, tmp_path):
    check_variables(api, release, tmp_path, {"R_DB_USER", "VAULT_ADDR"}, {"R_PROFILE_USER"})


def check_variables(api, release, tmp_path, harmless, exploits):
    api.write("secret/data/names", {"data": dict.fromkeys(harmless | exploits, "set")})
    variables = clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": "root"}
    command = [*release.command, "run", "-secret=secret/names", "env"]
    output = subprocess.check_output(command, cwd=tmp_path, env=variables, text=True, timeout=120)
    names = {line.removesuffix("=set") for line in output.splitlines()}
    assert harmless <= names
    with release.fixed():
        assert not exploits & names
