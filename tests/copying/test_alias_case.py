"""A copy and an export keep how each auth mount treats aliases that differ only in case."""

import pytest
from caveau.cli.http.client import response_data
from caveau.tests.support.peers import bao_server, caveau_server

from .test_login_mfa import connect  # noqa: F401

pytestmark = pytest.mark.slow

CHOICES = {"open": None, "exact": True, "loose": False}


def enable(client, choices):
    for name, value in choices.items():
        config = {} if value is None else {"case_sensitive_alias": value}
        client.write(f"sys/auth/{name}", {"type": "approle", "config": config})


def choices_of(client):
    mounts = response_data(client.read("sys/auth"))
    return {name: mounts[f"{name}/"]["config"]["case_sensitive_alias"] for name in CHOICES}


@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize("how", ["copy", "export"])
def test_each_choice_reaches_the_new_server(caveau, connect, tmp_path, how, exists):  # noqa: F811
    with caveau_server() as old_server, caveau_server() as new_server:
        old, new = connect(old_server, new_server)
        enable(old, CHOICES)
        enable(new, dict.fromkeys(CHOICES) if exists else {})
        if how == "copy":
            assert caveau("operator", "copy", f"-from={old_server.address}").code == 0
        else:
            assert caveau("export", f"-address={old_server.address}", str(tmp_path / "files")).code == 0
            assert caveau("apply", str(tmp_path / "files")).code == 0
        assert choices_of(new) == CHOICES


@pytest.mark.peer
def test_a_server_without_the_setting_ignores_case(caveau, connect):  # noqa: F811
    with bao_server() as old_server, caveau_server() as new_server:
        old, new = connect(old_server, new_server)
        enable(old, dict.fromkeys(CHOICES))
        caveau("operator", "copy", f"-from={old_server.address}")
        assert choices_of(new) == dict.fromkeys(CHOICES, False)


@pytest.mark.peer
def test_a_copy_to_such_a_server_reports_the_mounts_that_change(caveau, connect):  # noqa: F811
    with caveau_server() as old_server, bao_server() as new_server:
        enable(old := connect(old_server, new_server)[0], CHOICES)
        old.write("sys/auth/sso", {"type": "jwt"})
        lines = caveau("operator", "copy", f"-from={old_server.address}").err.splitlines()
        reported = {name for name in CHOICES for line in lines if f"auth/{name}/" in line and "case_sensitive" in line}
        assert reported == {"exact"}
        assert any("auth/sso/" in line and "case_sensitive" in line for line in lines)
