"""``caveau write`` asks for advice, which changes neither its standard output nor its exit code."""

from collections.abc import Iterator

import pytest
from caveau.tests.cli.conftest import Runner
from caveau.tests.support.peers import REFUSING_ADDRESS, Server, caveau_server

SETTINGS = "auth/ldap/config", f"url=ldap://{REFUSING_ADDRESS}"


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with caveau_server() as running:
        yield running


@pytest.fixture(autouse=True)
def _log_in(server: Server, caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_ADDR", server.address)
    monkeypatch.setenv("VAULT_TOKEN", server.token)
    caveau("auth", "enable", "ldap")


def test_advice_comes_with_the_success_line(caveau: Runner) -> None:
    result = caveau("write", *SETTINGS)
    assert (result.code, result.out) == (0, "Success! Data written to: auth/ldap/config\n")
    assert "The settings were saved, but" in result.err


def test_advice_is_not_a_missing_field(caveau: Runner) -> None:
    assert caveau("write", "-field=id", *SETTINGS) == (0, "", "")


def test_a_script_gets_no_advice(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    assert caveau("write", "-format=json", *SETTINGS) == (0, "", "")
    success = 0, "Success! Data written to: auth/ldap/config\n", ""
    assert caveau("write", "-wrap-ttl=1m", *SETTINGS) == success
    monkeypatch.setenv("VAULT_CLIENT_TIMEOUT", "14s")
    assert caveau("write", *SETTINGS) == success


def test_a_missing_field_fails_even_with_a_warning(caveau: Runner) -> None:
    assert caveau("write", "-field=id", "auth/token/roles/r", "unknown=1").code == 1


def test_a_curl_command_does_not_ask_for_advice(caveau: Runner) -> None:
    command = caveau("write", "-output-curl-string", *SETTINGS).out
    assert command.startswith("curl")
    assert "Advice" not in command
