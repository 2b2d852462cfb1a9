"""The CLI and the agent behind a reverse proxy that requires a password or a header."""

import http.client
import json

import bcrypt
import pytest
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import CAVEAU, caveau_server, free_port
from caveau.tests.support.reverse_proxies import caddy
from caveau.tests.support.waiting import until

BASIC = "Basic YW5uOnBAc3M="  # ann:p@ss


@pytest.fixture(scope="module")
def proxy():
    """The host, port and sub-path of a Caddy with basic authentication in front of a server."""
    port, password_hash = free_port(), bcrypt.hashpw(b"p@ss", bcrypt.gensalt(4)).decode()
    with caveau_server() as server:
        directives = (
            f"basicauth {{\nann {password_hash}\n}}\nhandle_path /caveau/* {{\nreverse_proxy {server.netloc}\n}}"
        )
        with caddy(port, directives):
            yield f"127.0.0.1:{port}/caveau"


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.parametrize("source", ["address", "variable", "flag"])
def test_commands_get_through_the_proxy(caveau, proxy, monkeypatch, source):
    monkeypatch.setenv("VAULT_TOKEN", "root")
    monkeypatch.setenv("VAULT_ADDR", f"http://{proxy}")
    assert "VAULT_HEADERS" in caveau("read", "cubbyhole/none").err
    monkeypatch.setenv("VAULT_ADDR", f"http://ann:{'p%40ss' if source == 'address' else 'wrong'}@{proxy}")
    if source != "address":
        monkeypatch.setenv("VAULT_HEADERS", json.dumps({"authorization": BASIC if source == "variable" else "wrong"}))
    flags = [f"-header=Authorization={BASIC}"] if source == "flag" else []
    assert "No value found" in caveau("kv", "get", *flags, f"secret/{source}").err
    assert caveau("kv", "put", *flags, f"secret/{source}", "a=1").code == 0
    assert f"URL: PUT http://{proxy}/v1/nowhere\n" in caveau("write", *flags, "nowhere", "a=1").err  # no password


@pytest.mark.peer
@pytest.mark.slow
def test_the_agent_and_its_clients_get_through_the_proxy(proxy, tmp_path):
    port = free_port()
    (tmp_path / "token").write_text("root")
    (tmp_path / "agent.hcl").write_text(f"""
        vault {{ address = "http://ann:p%40ss@{proxy}" }}
        auto_auth {{
          method "token_file" {{ config = {{ token_file_path = "token" }} }}
          sink "file" {{ config = {{ path = "sink" }} }}
        }}
        listener "tcp" {{
          address = "127.0.0.1:{port}"
          tls_disable = true
        }}
        api_proxy {{ use_auto_auth_token = true }}
    """)
    with run_process([*CAVEAU, "agent", "-config=agent.hcl", "-log-level=debug"], tmp_path, port):
        until((tmp_path / "sink").exists)
        connection = http.client.HTTPConnection("127.0.0.1", port)
        connection.request("GET", "/v1/auth/token/lookup-self")
        assert json.load(connection.getresponse())["data"]["policies"] == ["root"]
        # The proxy's password must not let clients reach other applications behind it, or be used by web pages.
        for path, headers in (
            ("/other", {}),
            ("/v1/../../other", {}),
            ("/v1/%2e%2e%2f%2E%2E/other", {}),
            ("/v1/sys/health", {"Host": "rebound.example"}),
        ):
            connection.request("GET", path, headers=headers)
            response = connection.getresponse()
            assert (response.status, b"reverse proxy" in response.read()) == (403, True)
        connection.close()
    assert "p%40ss" not in (tmp_path / "log").read_text()


@pytest.mark.parametrize(
    ("variable", "value", "problem"),
    [
        ("VAULT_HEADERS", "X-Key: hunter2", "must be a JSON object"),
        ("BAO_HEADERS", '{"X-Key": ["hunter2"]}', "BAO_HEADERS must be a JSON object"),
        ("VAULT_HEADERS", '{"X-Key": "hunter2\\r\\nX-Other: 1"}', "invalid character"),
        ("VAULT_HEADERS", '{"x-vault-token": "hunter2"}', "reserved"),
        ("VAULT_ADDR", "http://ann:hunter2/@127.0.0.1:1", "percent-encode"),
        ("VAULT_ADDR", "ann:hunter2@127.0.0.1:1", "must start with http"),
    ],
)
def test_invalid_credentials_are_reported_without_their_value(caveau, monkeypatch, variable, value, problem):
    with serving() as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        monkeypatch.setenv(variable, value)
        result = caveau("read", "secret/a")
    assert (problem in result.err, "hunter2" in result.err, stub.requests) == (True, False, [])


@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
def test_the_token_does_not_follow_a_redirect_to_a_login_page(caveau, monkeypatch, status):
    with serving() as login, serving(StubResponse(status, None, {"Location": f"{login.address}/v1/authorize"})) as gate:
        monkeypatch.setenv("VAULT_ADDR", gate.address)
        monkeypatch.setenv("VAULT_TOKEN", "root")
        result = caveau("write", "secret/a", "password=hunter2")
    assert (result.code, "may require a login" in result.err, login.requests) == (2, True, [])


@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
def test_the_token_does_not_follow_a_redirect_to_a_login_page_on_the_same_host(caveau, monkeypatch, status):
    with serving(StubResponse(status, None, {"Location": "/oauth2/v1/sign_in"})) as gate:
        monkeypatch.setenv("VAULT_ADDR", gate.address)
        monkeypatch.setenv("VAULT_TOKEN", "root")
        result = caveau("write", "secret/a", "password=hunter2")
    assert (result.code, "may require a login" in result.err, len(gate.requests)) == (2, True, 1)
