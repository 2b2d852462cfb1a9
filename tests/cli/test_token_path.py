"""``BAO_TOKEN_PATH`` replaces the default token file."""

import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU, clean_environment


@pytest.fixture
def run(api, tmp_path):
    def run(*arguments, preexec_fn=None, **variables):
        variables |= clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address}
        return subprocess.run(
            [*CAVEAU, *arguments], env=variables, cwd=tmp_path, capture_output=True, text=True, check=False,
            preexec_fn=preexec_fn, timeout=120,
        )  # fmt: skip

    return run


def test_the_token_of_another_server_is_not_sent(api, run, tmp_path):
    (tmp_path / ".vault-token").write_text("token-of-another-server")
    (tmp_path / "work").write_text(api.server.token)
    assert run("token", "lookup", BAO_TOKEN_PATH=str(tmp_path / "work")).returncode == 0


def test_a_login_with_a_token_path_is_remembered(api, run, tmp_path):
    assert run("login", api.server.token, BAO_TOKEN_PATH=str(tmp_path / "work")).returncode == 0
    assert run("token", "lookup", BAO_TOKEN_PATH=str(tmp_path / "work")).returncode == 0
