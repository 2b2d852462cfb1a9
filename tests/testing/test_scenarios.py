"""Unsealing, dropped connections, failover and the built-in issuer, beyond the examples in the documentation."""

import os
import socket
from urllib.parse import urlsplit

import hvac
import pytest
import requests
from caveau.cli.main import main
from caveau.testing import Server
from caveau.tests.support import peers
from caveau.tests.support.waiting import until

CALLBACK = "http://localhost:8250/oidc/callback"
CONTROL_REQUESTS = [
    *[("POST", action) for action in ("unseal", "fail", "failover", "auth/kubernetes", "auth/jwt", "auth/oidc")],
    ("GET", "active"),
]
ISSUER_REQUESTS = [
    *[("GET", f"issuer/{path}") for path in (".well-known/openid-configuration", "keys", "authorize")],
    *[("POST", f"issuer/{path}") for path in ("token", "apis/authentication.k8s.io/v1/tokenreviews")],
]


def send(address, method, action, token=""):
    body = {"role": "shop"} if action.startswith("auth/") else {"drop": "request"}
    return requests.request(method, f"{address}/v1/sys/dev/{action}", json=body, headers={"X-Vault-Token": token})


def assert_has_no_control_api(address, token):
    for method, action in CONTROL_REQUESTS + ISSUER_REQUESTS:
        assert send(address, method, action, token).status_code == 404, action
    assert list(requests.get(f"{address}/v1/sys/auth", headers={"X-Vault-Token": token}).json()["data"]) == ["token/"]


@pytest.mark.slow
def test_a_regular_server_has_no_control_api():
    with peers.caveau_server_sealed() as server:
        keys = requests.put(f"{server.address}/v1/sys/init", json={"secret_shares": 1, "secret_threshold": 1}).json()
        assert send(server.address, "POST", "unseal", keys["root_token"]).status_code == 503
        requests.put(f"{server.address}/v1/sys/unseal", json={"key": keys["keys"][0]})
        assert_has_no_control_api(server.address, keys["root_token"])


@pytest.mark.slow
def test_a_dev_server_has_no_control_api_without_the_flag():
    with peers.caveau_server() as server:
        assert_has_no_control_api(server.address, server.token)


def test_the_control_flag_needs_a_dev_server(capsys):
    assert main(["server", "-config=caveau.hcl", "-dev-control"]) == 1
    assert "-dev-control needs -dev" in capsys.readouterr().err


def test_only_the_root_token_controls_the_server(caveau):
    caveau.jwt_auth("shop")
    token = caveau.write("auth/token/create", {"policies": ["default"]})["auth"]["client_token"]
    for method, action in CONTROL_REQUESTS:
        assert {send(caveau.address, method, action, text).status_code for text in ("", token)} == {403}, action
    assert send(caveau.address, "POST", "issuer/../auth/jwt").status_code == 403


def test_the_environment_of_a_real_server_is_hidden(request, monkeypatch):
    for name in ("VAULT_TOKEN", "VAULT_NAMESPACE", "BAO_TOKEN"):
        monkeypatch.setenv(name, "other")
    server = request.getfixturevalue("caveau_env")
    assert (os.environ["VAULT_ADDR"], os.environ["VAULT_TOKEN"]) == (server.address, server.token)
    assert not os.environ.keys() & {"VAULT_NAMESPACE", "BAO_TOKEN"}


@pytest.mark.slow
def test_unseal_and_reset_work_after_a_rekey():
    with Server() as server:
        until(lambda: "Root Token: " in server.log)
        key = server.log.split("Unseal Key: ")[1].split()[0]
        nonce = server.write("sys/rekey/init", {"secret_shares": 3, "secret_threshold": 2})["nonce"]
        assert server.write("sys/rekey/update", {"key": key, "nonce": nonce})["complete"]
        for reopen in (server.unseal, server.reset):
            server.seal()
            reopen()
            server.seed({"secret/app": {"a": "b"}})


@pytest.mark.parametrize("processed", [False, True])
def test_a_dropped_write_takes_effect_only_if_it_is_processed(caveau, processed):
    with caveau.dropping("secret/*", times=1, processed=processed):
        with pytest.raises(ConnectionError):
            caveau.write("secret/data/app", {"data": {}})
        assert caveau.write("secret/data/app", {"data": {}})["data"]["version"] == 1 + processed
    assert "failed to handle a request" not in caveau.log


def test_a_dropped_connection_loses_only_the_later_pipelined_requests(caveau):
    paths = ("sys/health", "sys/leader", "sys/init")
    with caveau.dropping("sys/leader"), socket.create_connection(caveau.address[7:].split(":")) as connection:
        connection.sendall("".join(f"GET /v1/{path} HTTP/1.1\r\nHost: h\r\n\r\n" for path in paths).encode())
        with connection.makefile("rb") as responses:
            assert responses.read().count(b"HTTP/1.1 ") == 1
    assert caveau.requests == ["GET sys/health", "GET sys/leader"]


@pytest.mark.parametrize(
    ("action", "body", "message"),
    [
        ("fail", {"drop": True}, '400 .*drop must be'),
        ("failover", {}, "400 .*start the server with -dev-three-node"),
        ("auth/ldap", {"role": "a"}, "404 .*kubernetes, jwt, oidc"),
        ("auth/jwt", {}, "400 .*missing role"),
        ("auth/jwt", [], "400 .*JSON object"),
        ("auth/jwt", {"role": "a", "polices": []}, "400 .*unknown field polices"),
        ("auth/jwt", {"role": "../config"}, "400 .*must consist of"),
        ("auth/jwt", {"role": "a", "claims": {"iss": 1}}, "400 .*invalid claims"),
    ],
)  # fmt: skip
def test_invalid_control_requests(caveau, action, body, message):
    with pytest.raises(RuntimeError, match=message):
        caveau.write(f"sys/dev/{action}", body)


def test_kubernetes_logins_are_really_checked(caveau):
    def login(jwt):
        return caveau.write("auth/k8s/prod/login", {"role": "shop", "jwt": jwt})

    jwt = caveau.kubernetes_auth("shop", mount="k8s/prod", policies=["shop"])
    other_namespace = caveau.kubernetes_auth("shop", mount="k8s/prod", namespace="other")
    other_audience = caveau.kubernetes_auth("shop", mount="k8s/prod", claims={"aud": ["other"]})
    forged = f"{jwt.rpartition('.')[0]}.{other_audience.rpartition('.')[2]}"
    auth = login(jwt)["auth"]
    assert auth["policies"] == ["default", "shop"]
    for rejected in (other_namespace, other_audience, forged):
        with pytest.raises(RuntimeError, match="403"):
            login(rejected)
    caveau.advance(7200)
    with pytest.raises(RuntimeError, match="403"):
        login(jwt)
    assert caveau.write("auth/token/renew", {"token": auth["client_token"]})["auth"]["renewable"]
    login(caveau.kubernetes_auth("shop", mount="k8s/prod"))


def test_an_existing_role_keeps_its_bindings(caveau):
    caveau.jwt_auth("deploy")
    caveau.write("auth/jwt/role/deploy", {"role_type": "jwt", "bound_claims": {"ref": "main"}})
    caveau.write("auth/jwt/login", {"jwt": caveau.jwt_auth("deploy", claims={"ref": "main"})})
    with pytest.raises(RuntimeError, match=r"400 .*ref"):
        caveau.write("auth/jwt/login", {"jwt": caveau.jwt_auth("deploy", claims={"ref": "fork"})})


@pytest.mark.slow
def test_the_oidc_user_is_part_of_the_checkpoint():
    def authorize(url):
        return requests.get(url, allow_redirects=False)

    with Server() as server:
        assert send(server.address, "GET", "issuer/keys").status_code == 403  # no issuer before the first setup
        server.oidc_auth("staff", claims={"sub": "ann"})
        server.mark()
        server.oidc_auth("staff", claims={"sub": "bob"})
        server.reset()
        url = server.write("auth/oidc/oidc/auth_url", {"redirect_uri": CALLBACK})["data"]["auth_url"]
        assert authorize(url.replace("localhost", "other.test")).status_code == 400
        query = urlsplit(authorize(url).headers["Location"]).query
        token = requests.get(f"{server.address}/v1/auth/oidc/oidc/callback?{query}").json()["auth"]["client_token"]
        assert server.write("auth/token/lookup", {"token": token})["data"]["display_name"] == "oidc-ann"


@pytest.mark.slow
def test_a_cluster_with_tls_behind_a_proxy_setting_fails_over_repeatedly(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{peers.free_port()}")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with Server("-dev-three-node", "-dev-tls") as cluster:
        client = cluster.client
        assert [server["voter"] for server in client.sys.read_raft_config()["data"]["config"]["servers"]] == [True] * 3
        jwt = cluster.kubernetes_auth("shop")
        for version in (1, 2):
            client.url = cluster.address
            assert cluster.failover() in set(cluster.addresses) - {client.url}
            with pytest.raises(hvac.exceptions.VaultDown):
                client.read("secret/data/app")
            assert cluster.write("secret/data/app", {"data": {}})["data"]["version"] == version
            cluster.write("auth/kubernetes/login", {"role": "shop", "jwt": jwt})
        cluster.write("auth/jwt/login", {"jwt": cluster.jwt_auth("deploy")})
        cluster.unseal()
        assert not client.sys.is_sealed()
        with cluster.dropping(), pytest.raises(requests.ConnectionError):
            client.sys.is_sealed()
        with pytest.raises(RuntimeError, match="reset is not available with -dev-three-node"):
            cluster.reset()
        client.adapter.close()
    assert list(tmp_path.iterdir()) == []
