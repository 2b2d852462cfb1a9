"""hvac against the auth methods that trust an identity provider: JWT, OIDC, GitHub, Okta and Kubernetes."""

import contextlib
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import hvac
import pytest
from caveau.tests.auth import test_github, test_jwt, test_oidc, test_okta
from caveau.tests.auth.kubernetes_api import kubernetes_api
from caveau.tests.support.peers import caveau_server

github, okta, provider = test_github.github, test_okta.okta, test_oidc.provider  # fixtures
only_caveau = pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)


@only_caveau
def test_jwt_login(root: hvac.Client, name: str) -> None:
    root.sys.enable_auth_method("jwt", path=name)
    methods = root.auth.jwt
    methods.configure(jwt_validation_pubkeys=[test_jwt.pem()], path=name)
    methods.create_role("r", "sub", [], bound_audiences=["vault"], token_policies=["p"], path=name)
    auth = methods.jwt_login("r", test_jwt.token(), use_token=False, path=name)["auth"]
    assert auth["policies"] == ["default", "p"]


@only_caveau
def test_oidc_login(root: hvac.Client, name: str, provider: test_oidc.Provider) -> None:
    root.sys.enable_auth_method("oidc", path=name)
    methods = root.auth.oidc
    methods.configure(**provider.config, path=name)
    methods.create_role("r", "sub", [test_oidc.CALLBACK], token_policies=["p"], path=name)
    url = methods.oidc_authorization_url_request("r", test_oidc.CALLBACK, path=name)["data"]["auth_url"]
    query = dict(parse_qsl(urlsplit(url).query))
    redirect = provider.user.write_data("identity/oidc/provider/p/authorize", data=query)
    auth = methods.oidc_callback(redirect["state"], query["nonce"], redirect["code"], path=name)["auth"]
    assert auth["policies"] == ["default", "p"]


@only_caveau
def test_github_login(root: hvac.Client, name: str, github: test_github.Github) -> None:
    root.sys.enable_auth_method("github", path=name)
    methods = root.auth.github
    methods.configure("house", base_url=github.address, mount_point=name)
    methods.map_team("core-team", ["p"], mount_point=name)
    auth = methods.login("ghp_ann", use_token=False, mount_point=name)["auth"]
    assert auth["policies"] == ["default", "p"]


def test_okta_login(okta: test_okta.Okta, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # The method has no setting for a CA, so the test needs its own server, which trusts the mock's CA.
    (tmp_path / "ca.pem").write_text(okta.trusted)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    with caveau_server() as server:
        root = hvac.Client(server.address, token=server.token)
        with contextlib.closing(root.adapter):
            root.sys.enable_auth_method("okta")
            root.auth.okta.configure(**okta.place, api_token=test_okta.API_TOKEN)
            root.auth.okta.register_group("Everyone", ["p"])
            auth = root.auth.okta.login("ann", "correct-horse", use_token=False)["auth"]
    assert auth["policies"] == ["default", "p"]


@only_caveau
def test_kubernetes_login(root: hvac.Client, name: str) -> None:
    root.sys.enable_auth_method("kubernetes", path=name)
    methods = root.auth.kubernetes
    with kubernetes_api() as api:
        methods.configure(api.address, kubernetes_ca_cert=api.ca, mount_point=name)
        methods.create_role("r", ["web"], ["shop"], policies=["p"], mount_point=name)
        token = api.token("shop", "web")
        auth = methods.login("r", token, use_token=False, mount_point=name)["auth"]
    assert auth["policies"] == ["default", "p"]
    assert [review["token"] for review in api.reviews] == [token]
