"""Okta logins with the short form of a username."""

import pytest
from caveau.tests.auth.test_okta import NAME, okta  # noqa: F401
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server


@pytest.fixture
def api(okta, tmp_path, monkeypatch):  # noqa: F811
    (tmp_path / "ca.pem").write_text(okta.trusted)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    with caveau_server() as server:
        api = Api(server)
        api.write("sys/auth/okta", {"type": "okta"})
        api.write("auth/okta/config", okta.place)
        yield api


def test_a_short_name_evades_neither_the_mapping_nor_the_lockout(api):
    api.write(f"auth/okta/users/{NAME}", {"policies": "restricted"})
    auth = api.write("auth/okta/login/ann", {"password": "correct-horse"}, "").auth
    api.write("auth/token/renew-self", {}, auth["client_token"])
    assert "restricted" in auth["policies"]

    for _ in range(5):
        api.call("POST", f"auth/okta/login/{NAME}", {"password": "wrong"}, "")
    assert api.call("POST", "auth/okta/login/ann", {"password": "correct-horse"}, "").status == 403


def test_no_token_combines_the_mappings_of_both_names(api):
    api.write("auth/okta/users/ann", {"policies": "short"})
    api.write(f"auth/okta/users/{NAME}", {"policies": "admin"})
    assert api.write("auth/okta/login/ann", {"password": "correct-horse"}, "").auth["policies"] == ["default", "short"]
