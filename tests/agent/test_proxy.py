"""Applications reach the server through the listener of an agent."""

import contextlib
import http.client
import json
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import hvac
import pytest
from caveau.agent.proxy.upstream import Reply, Upstream
from caveau.common.backoff import Backoff
from caveau.framework.totp import Totp, parse_url
from caveau.testing import Server
from caveau.tests.agent.conftest import Home, advance_system_clock, lookup_token, run_process
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.waiting import eventually, until
from hvac.exceptions import Forbidden, InvalidRequest

CONFIG = """
vault {{
  address = "{address}"
  retry {{ num_retries = {retries} }}
  {vault}
}}
auto_auth {{
  method "token_file" {{ config = {{ token_file_path = "$HOME/token" }} }}
  sink "file" {{ config = {{ path = "$HOME/sink" }} }}
}}
{token}
listener "tcp" {{
  address     = "127.0.0.1:0"
  tls_disable = true
  {listener}
}}
listener "unix" {{
  address     = "$HOME/socket"
  socket_mode = "0600"
}}
"""


@contextlib.contextmanager
def proxy(
    server: Server, home: Home, token: str = "cache { use_auto_auth_token = true }", listener: str = "",
    policies: str = "root", retries: int = -1, vault: str = "",
) -> Iterator[str]:  # fmt: skip
    """Run an agent with a listener, and yield the listener's address."""
    response = server.write("auth/token/create", {"policies": policies, "period": "1h"})
    home.write("token", response["auth"]["client_token"])
    text = CONFIG.format(address=server.address, token=token, listener=listener, retries=retries, vault=vault)
    with home.agent(text) as agent:
        assert agent.proxy is not None
        until(lambda: agent.proxy._token)
        yield f"http://{agent.proxy.listeners[0].address}"


@contextlib.contextmanager
def client(address: str, token: str = "") -> Iterator[hvac.Client]:
    hvac_client = hvac.Client(address, token=token)
    hvac_client.token = token  # overrides any token from the environment
    yield hvac_client
    hvac_client.adapter.close()


def send_request(
    address: str, path: str, method: str = "GET", body: Any = None, **headers: str
) -> tuple[int, Any, Any]:
    """Send an HTTP request and return the status, the headers and the body (parsed if it is JSON)."""
    connection = http.client.HTTPConnection(address.removeprefix("http://"), timeout=120)
    with contextlib.closing(connection):
        request_headers = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request(method, path, json.dumps(body) if body is not None else None, request_headers)
        response = connection.getresponse()
        raw = response.read()
        is_json = response.headers["Content-Type"] == "application/json"
        return response.status, response.headers, json.loads(raw) if raw and is_json else raw.decode()


def test_hvac_works_through_the_agent_with_its_token(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/app": {"password": "first"}})
    with proxy(caveau, home) as address, client(address) as app:
        assert app.secrets.kv.v2.read_secret_version("app", raise_on_deleted_version=True)["data"]["data"] == {
            "password": "first"
        }
        app.secrets.kv.v2.create_or_update_secret("app", {"password": "second"})
        assert app.secrets.kv.v2.read_secret_version("app", raise_on_deleted_version=True)["data"]["data"] == {
            "password": "second"
        }
        assert app.secrets.kv.v2.list_secrets("")["data"]["keys"] == ["app"]
        token_data = app.auth.token.lookup_self()["data"]
        assert token_data["policies"] == ["root"]
        assert "id" not in token_data  # the application never sees the token
        assert "accessor" not in token_data
        other = caveau.write("auth/token/create", {"policies": "default"})["auth"]["client_token"]
        with client(address, other) as stranger, pytest.raises(Forbidden):  # its own token is used instead
            stranger.read("secret/data/app")
        with pytest.raises(InvalidRequest):
            app.sys.enable_secrets_engine("kv", path="secret")


@pytest.mark.parametrize("block", ["api_proxy {}", "cache {}"])
@pytest.mark.parametrize(("method", "leaves", "attempts"), [("PUT", True, 1), ("PUT", False, 3), ("GET", True, 3)])
def test_a_write_is_retried_only_while_its_client_waits(caveau, home, monkeypatch, block, method, leaves, attempts):
    sent, listeners = [], []

    async def unavailable(_upstream, method, *_request):
        sent.append(method)
        if leaves:
            await eventually(lambda: all(each.disconnected for each in listeners[0]._server.connections))
        return Reply(503, {}, b"")

    monkeypatch.setattr(Upstream, "_send_once", unavailable)
    monkeypatch.setattr("caveau.agent.proxy.upstream._BACKOFF", Backoff(0, 0))
    home.write("token", caveau.write("auth/token/create", {})["auth"]["client_token"])
    with home.agent(CONFIG.format(address=caveau.address, token=block, listener="", retries=2, vault="")) as agent:
        listeners += agent.proxy.listeners
        host, port = listeners[0].address.rsplit(":", 1)
        with socket.create_connection((host, int(port))) as app:
            app.sendall(f"{method} /v1/secret/data/a HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            if leaves:
                app.shutdown(socket.SHUT_WR)  # the proxy cannot distinguish this from closing
            assert app.recv(4096).startswith(b"HTTP/1.1 50")
    assert sent == [method] * attempts


def test_tokens_and_leases_are_cached_and_evicted_on_revocation(caveau: Server, home: Home) -> None:
    with proxy(caveau, home) as address, client(address) as app:

        def create_token(**options: Any) -> str:
            return app.auth.token.create(policies=["default"], ttl="1h", **options)["auth"]["client_token"]

        first = create_token()
        assert create_token() == first
        assert create_token(display_name="other") != first
        app.auth.token.revoke(first)
        second = create_token()
        assert second != first
        assert send_request(address, "/agent/v1/cache-clear", "POST", {"type": "token", "value": second})[0] == 200
        third = create_token()
        assert third != second
        assert send_request(address, "/agent/v1/cache-clear", "POST", {"type": "all"})[0] == 200
        fourth = create_token()
        assert fourth != third
        caveau.write("auth/token/revoke", {"token": fourth})  # the agent does not see this revocation
        assert send_request(address, "/v1/auth/token/lookup-self", X_Vault_Token=fourth)[0] == 403
        assert create_token() != fourth
        assert send_request(address, "/agent/v1/cache-clear", "POST", {"type": "nonsense", "value": "x"})[0] == 400
        assert send_request(address, "/agent/v1/cache-clear", "POST", {})[2] == {
            "errors": ["failed to parse clear input: no type provided"]
        }
        counters = {
            counter["Name"]: counter["Count"] for counter in send_request(address, "/agent/v1/metrics")[2]["Counters"]
        }
        assert counters["vault.agent.cache.hit"] == counters["vault.agent.auth.success"] == 1


def test_a_cached_login_requires_the_same_mfa_credentials(caveau: Server, home: Home) -> None:
    caveau.write("sys/auth/userpass", {"type": "userpass"})
    caveau.write("auth/userpass/users/ann", {"password": "x"})
    entity = caveau.write("auth/userpass/login/ann", {"password": "x"})["auth"]["entity_id"]
    method = caveau.write("identity/mfa/method/totp", {"issuer": "test"})["data"]["method_id"]
    generate = "identity/mfa/method/totp/admin-generate"
    url = caveau.write(generate, {"method_id": method, "entity_id": entity})["data"]["url"]
    caveau.write("identity/mfa/login-enforcement/all", {"mfa_method_ids": [method], "auth_method_types": ["userpass"]})
    app = Totp(parse_url(url)["secret"])
    code = app.code(app.counter(time.time()))
    login = "/v1/auth/userpass/login/ann", "POST", {"password": "x"}
    with proxy(caveau, home) as address:
        first = send_request(address, *login, X_Vault_MFA=f"{method}:{code}", User_Agent="one")[2]["auth"][
            "client_token"
        ]
        assert first
        again = send_request(address, *login, X_Vault_MFA=f"{method}:{code}", User_Agent="two")[2]["auth"][
            "client_token"
        ]
        assert again == first
        assert not send_request(address, *login)[2]["auth"]["client_token"]


def test_a_response_that_expired_during_a_clock_jump_is_evicted(
    caveau: Server, home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.agent.proxy.proxy.MAX_SLEEP_SECONDS", 0.05)
    with proxy(caveau, home) as address, client(address) as app:

        def create_token() -> str:
            return app.auth.token.create(policies=["default"], ttl="1h")["auth"]["client_token"]

        first = create_token()
        caveau.write("auth/token/revoke", {"token": first})
        assert create_token() == first
        advance_system_clock(monkeypatch)
        until(lambda: create_token() != first)


def test_a_token_that_may_not_look_itself_up_stays_in_the_cache(caveau: Server, home: Home) -> None:
    with proxy(caveau, home) as address, client(address) as app:

        def create_token() -> str:
            response = app.auth.token.create(policies=["web"], ttl="1h", no_default_policy=True)
            return response["auth"]["client_token"]

        first = create_token()
        assert send_request(address, "/v1/secret/data/app", X_Vault_Token=first)[0] == 403
        assert create_token() == first


def test_cached_tokens_are_renewed_and_replaced_at_their_maximum(caveau: Server, home: Home) -> None:
    with proxy(caveau, home) as address, client(address) as app:

        def create_token() -> str:
            return app.auth.token.create(policies=["default"], ttl="1s", explicit_max_ttl="2s")["auth"]["client_token"]

        first = create_token()
        until(lambda: lookup_token(caveau, create_token()).get("last_renewal_time"))
        until(lambda: create_token() != first and lookup_token(caveau, create_token()))


def test_the_agents_token_is_only_used_as_configured(caveau: Server, home: Home) -> None:
    path = "/v1/auth/token/lookup-self"
    with proxy(caveau, home, token="") as address:
        assert send_request(address, path)[0] == 403
    with proxy(caveau, home, token='api_proxy { use_auto_auth_token = "force" }') as address:
        assert send_request(address, path, X_Vault_Token="nonsense")[0] == 200
        for header in ({"Origin": "http://evil.example"}, {"Host": "evil.example:80"}):  # requests from a web page
            assert send_request(address, path, **header)[0] == 403
        assert send_request(address, path, Host="localhost")[0] == 200


def test_the_agent_logs_in_again_after_its_token_was_revoked(caveau: Server, home: Home) -> None:
    with proxy(caveau, home) as address:
        assert send_request(address, "/v1/secret/data/app")[0] == 404
        revoked = home.read("token")
        home.write("token", caveau.write("auth/token/create", {"period": "1h"})["auth"]["client_token"])
        caveau.write("auth/token/revoke", {"token": revoked})
        until(lambda: send_request(address, "/v1/secret/data/app")[0] == 404)


@pytest.mark.advisory("GHSA-8gmq-wv9h-fcwp")
def test_a_listener_can_require_a_header_and_enable_the_quit_endpoint(caveau: Server, home: Home) -> None:
    limits = "require_request_header = true\nmax_request_size = 1000\nagent_api { enable_quit = true }"
    with proxy(caveau, home, listener=limits) as address:
        assert send_request(address, "/v1/sys/health")[0] == 412
        assert send_request(address, "/v1/sys/health", X_Vault_Request="true")[0] == 200
        assert (
            send_request(address, "/v1/secret/data/a", "POST", {"data": "x" * 2000}, X_Vault_Request="true")[0] == 413
        )
        assert send_request(address, "/agent/v1/quit", "POST")[0] == 412
        assert send_request(address, "/agent/v1/quit", X_Vault_Request="true")[0] == 405
        assert send_request(address, "/agent/v1/quit", "POST", X_Vault_Request="true")[0] == 200
    with proxy(caveau, home, listener='x_forwarded_for_authorized_addrs = "192.0.2.1"') as address:
        for headers in ({}, {"X_Forwarded_For": "192.0.2.9"}):  # not sent by the authorized proxy
            assert send_request(address, "/v1/sys/health", **headers)[0] == 400
    with proxy(caveau, home, listener='role = "metrics_only"') as address:
        assert send_request(address, "/v1/sys/health")[0] == 404
        assert "vault_agent_auth_success 1.0\n" in send_request(address, "/agent/v1/metrics?format=prometheus")[2]
        assert send_request(address, "/agent/v1/quit", "POST")[0] == 404


def test_requests_can_be_kept_in_the_namespace_of_the_agent(caveau: Server, home: Home) -> None:
    for path, prefix in (("shop", ""), ("eu", "shop/")):
        caveau.client.adapter.post(f"/v1/{prefix}sys/namespaces/{path}")
    token = "api_proxy {\nuse_auto_auth_token = true\nprepend_configured_namespace = true\n}"
    with proxy(caveau, home, token=token, vault='namespace = "shop"') as address:
        assert send_request(address, "/v1/sys/namespaces?list=true")[2]["data"]["keys"] == ["eu/"]
        assert send_request(address, "/v1/sys/namespaces?list=true", X_Vault_Namespace="eu")[0] == 404


def test_requests_to_a_sealed_server_are_retried(caveau: Server, home: Home) -> None:
    with proxy(caveau, home) as address, caveau.failing(503, "secret/*"):
        assert send_request(address, "/v1/secret/data/app")[0] == 503
    caveau.seed({"secret/app": {"a": "b"}})
    with proxy(caveau, home, retries=9) as address, ThreadPoolExecutor() as threads:
        with caveau.failing(503, "secret/*"):
            future = threads.submit(send_request, address, "/v1/secret/data/app")
            with pytest.raises(TimeoutError):
                future.result(0.5)
        assert future.result()[2]["data"]["data"] == {"a": "b"}


def test_the_command_serves_a_unix_socket_too(caveau: Server, tmp_path: Path) -> None:
    (tmp_path / "token").write_text(caveau.token)
    text = CONFIG.format(
        address=caveau.address, token="api_proxy { use_auto_auth_token = true }", listener="", retries=1, vault=""
    )
    (tmp_path / "proxy.hcl").write_text(text.replace("$HOME", "."))
    environment = clean_environment(tmp_path) | {"VAULT_ADDR": f"unix://{tmp_path}/socket"}
    caveau_ = [sys.executable, "-m", "caveau"]
    with run_process([*caveau_, "proxy", "-config=proxy.hcl"], cwd=tmp_path, stderr=subprocess.PIPE) as process:
        until(lambda: (tmp_path / "socket").exists() and (tmp_path / "sink").exists())  # it has a token
        run = subprocess.run([*caveau_, "read", "-field=policies", "auth/token/lookup-self"], env=environment,
                             capture_output=True, text=True, check=False)  # fmt: skip
        process.send_signal(signal.SIGHUP)
        process.terminate()
        log = process.communicate(timeout=120)[1].decode()
        assert (run.stdout, run.stderr) == ("[root]", "")
        assert process.returncode == 0
        assert "reloaded" in log
    assert not (tmp_path / "socket").exists()


def test_a_listener_enforces_the_settings_that_hide_or_limit_the_api(caveau: Server, home: Home) -> None:
    settings = """
        redact_version = true
        disable_unauthed_rekey_endpoints = true
        disable_unauthed_generate_root_endpoints = true
        disable_replication_status_endpoints = true
        max_token_header_size = 200
        max_unauthenticated_request_size = 100
        telemetry { disallow_metrics = true }
    """
    with proxy(caveau, home, token="", listener=settings) as address:
        status = send_request(address, "/v1/sys/seal-status")[2]
        assert (status["version"], status["sealed"]) == ("", False)
        for path in ("/v1/sys/rekey/init", "/v1/sys//%72ekey/init/", "/v1/sys/generate-root/attempt",
                     "/v1/sys/replication/status", "/v1/sys/metrics", "/agent/v1/metrics"):  # fmt: skip
            assert "is disabled" in send_request(address, path)[2]["errors"][0]
        assert send_request(address, "/v1/sys/health", X_Vault_Token="x" * 201)[0] == 400
        body = {"input": "A" * 200}
        assert send_request(address, "/v1/sys/tools/hash", "POST", body)[0] == 413
        assert send_request(address, "/v1/sys/tools/hash", "POST", body, X_Vault_Token=caveau.token)[0] == 200


def test_a_listener_hides_api_addr(caveau: Server, home: Home) -> None:
    with proxy(caveau, home, token="", listener="redact_addresses = true") as address:
        assert send_request(address, "/v1/sys/internal/ui/address")[2]["data"]["api_addr"] == ""


def test_a_secret_whose_path_looks_like_a_status_is_not_redacted(caveau: Server, home: Home) -> None:
    fields = {"version": "1.2", "api_addr": "nas"}
    caveau.write("sys/namespaces/redacted", {})
    with proxy(caveau, home, token="", listener="redact_version = true\nredact_addresses = true") as address:
        for path in ("secret/data/app/sys/health", "secret/data/sys/internal/ui/address"):
            caveau.write(path, {"data": fields})
            secret = send_request(address, f"/v1/{path}", X_Vault_Token=caveau.token)[2]["data"]
            assert (secret["data"], secret["metadata"]["version"]) == (fields, 1)
        assert send_request(address, "/v1/redacted/sys/seal-status")[2]["version"] == ""
        assert send_request(address, "/v1/redacted/sys/internal/ui/address")[2]["data"]["api_addr"] == ""


def test_a_fragment_does_not_bypass_the_settings_of_a_listener(caveau: Server, home: Home) -> None:
    settings = "redact_version = true\ndisable_unauthed_generate_root_endpoints = true"
    with proxy(caveau, home, token="", listener=settings) as address:
        assert send_request(address, "/v1/sys/generate-root/attempt#x?y")[0] == 403
        assert send_request(address, "/v1/sys/seal-status#")[2]["version"] == ""


def test_no_spelling_of_a_lookup_reveals_the_agents_token(caveau: Server, home: Home) -> None:
    caveau.write("sys/namespaces/lookups", {})
    with proxy(caveau, home) as address:
        wrapping = send_request(address, "/v1/auth/token/lookup-self", X_Vault_Wrap_TTL="60")[2]["wrap_info"]["token"]
        for _, _, response in (
            send_request(address, "/v1/auth/token/%6cookup-self"),
            send_request(address, "/v1/lookups/auth/token/lookup-self"),
            send_request(address, "/v1/sys/wrapping/unwrap", "POST", X_Vault_Token=wrapping),
        ):
            assert response["data"]["policies"] == ["root"]
            assert not response["data"].keys() & {"id", "accessor"}


@pytest.mark.parametrize("namespace", ["", "revocations/"])
def test_a_revocation_evicts_cached_responses_however_it_is_spelled(caveau: Server, home: Home, namespace: str) -> None:
    if namespace:
        caveau.write(f"sys/namespaces/{namespace[:-1]}", {})
    with proxy(caveau, home) as address:
        request = (address, f"/v1/{namespace}auth/token/create", "POST", {"policies": ["default"], "ttl": "1h"})
        token = send_request(*request)[2]["auth"]["client_token"]
        assert send_request(*request)[2]["auth"]["client_token"] == token
        path = f"/v1/{namespace}auth/token/revoke-self" if namespace else "/v1/auth/token%2Frevoke-self"
        assert send_request(address, path, "POST", X_Vault_Token=token)[0] == 204
        assert send_request(*request)[2]["auth"]["client_token"] != token
