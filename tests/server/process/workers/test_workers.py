"""A server with worker processes behaves like one without, regardless of which process handles a request."""

import base64
import contextlib
import http.client
import json
import os
import re
import signal
import ssl
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from caveau.tests.server.audit.test_devices import Collector
from caveau.tests.server.running import ServerProcess
from caveau.tests.support.api import Api
from caveau.tests.support.gate import Visitor, protect
from caveau.tests.support.peers import Server
from caveau.tests.support.waiting import until

WORKERS = 2
CLIENTS = 9  # Enough for every process to get some.
TEXT = base64.b64encode(b"x" * 64).decode()


class WorkerServer:
    """A dev server with worker processes, and client connections to it."""

    def __init__(self, run: ServerProcess, context: ssl.SSLContext | None = None) -> None:
        self.run, self._context = run, context
        # The last listener, because the one of -dev comes first.
        self.port = int(re.findall(r'addr: "127\.0\.0\.1:(\d+)"', run.out)[-1])
        self.clients: list[http.client.HTTPConnection] = []
        self.ready(WORKERS)

    def ready(self, times: int) -> None:
        """Wait until a total of ``times`` workers have become ready, and then reconnect the clients."""
        self.run.wait_for(lambda: len(self.pids) >= times)
        self.connect()

    def connect(self) -> None:
        self.close()
        for _ in range(CLIENTS):
            if self._context is None:
                self.clients.append(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60))
            else:
                self.clients.append(
                    http.client.HTTPSConnection("127.0.0.1", self.port, timeout=60, context=self._context)
                )
            self.clients[-1].connect()

    def close(self) -> None:
        while self.clients:
            self.clients.pop().close()

    def ask(
        self, client: int, method: str, path: str, body: object = None, token: str = "root", **headers: str
    ) -> tuple[int, dict]:
        connection = self.clients[client % CLIENTS]
        content = None if body is None else json.dumps(body)
        connection.request(method, f"/v1/{path}", content, {"X-Vault-Token": token, **headers})
        response = connection.getresponse()
        return response.status, json.loads(response.read() or b"{}")

    def all(self, method: str, path: str, body: object = None, token: str = "root") -> list[tuple[int, dict]]:
        """Send the request from each client in turn, and return each status and body."""
        return [self.ask(client, method, path, body, token) for client in range(CLIENTS)]

    def statuses(self, *request: object) -> set[int]:
        return {status for status, _ in self.all(*request)}

    @property
    def pids(self) -> list[int]:
        """The process IDs of all workers so far, oldest first."""
        return [int(pid) for pid in re.findall(r"worker process (\d+) is ready", self.run.log)]


@pytest.fixture
def start(tmp_path):
    teams: list[WorkerServer] = []

    def start(settings: str = "", listener: str = "tls_disable = true", context=None) -> WorkerServer:
        (tmp_path / "caveau.hcl").write_text(
            f'worker_processes = {WORKERS}\n{settings}\nlistener "tcp" {{\n address = "127.0.0.1:0"\n {listener}\n}}\n'
        )
        options = "-dev", "-dev-root-token-id=root", "-dev-listen-address=127.0.0.1:0"
        run = ServerProcess(tmp_path, *options, f"-config={tmp_path / 'caveau.hcl'}")
        teams.append(WorkerServer(run.started(), context))
        return teams[-1]

    yield start
    for team in teams:
        team.close()
        if team.run.process.poll() is None:
            assert team.run.end() == 0, team.run.log
        assert "Traceback" not in team.run.log, team.run.log
        for pid in team.pids:
            until(lambda pid=pid: has_exited(pid), problem=lambda: "a worker outlived its server")


def has_exited(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except FileNotFoundError, ProcessLookupError:  # it can exit between open and read
        return True


@pytest.fixture
def team(start) -> Iterator[WorkerServer]:
    return start()


def test_every_process_passes_on_a_request_for_advice(team):
    request = "POST", "identity/oidc/client/app", {"assignments": "allow_all"}
    assert {team.ask(client, *request, **{"X-Caveau-Advice": "true"})[0] for client in range(CLIENTS)} == {200}
    assert team.statuses(*request) == {204}


def test_every_process_checks_a_login_to_a_protected_application(team):
    api = Api(Server(f"http://127.0.0.1:{team.port}", "root", team.run.process.pid, Path()))
    protect(api)
    visitor = Visitor(api.log_in("ann")["client_token"]).enter(api)

    def statuses():
        for connection in team.clients:
            connection.request("GET", "/gate/app?help=1", headers=visitor.headers())
            with connection.getresponse() as response:
                yield response.status

    assert set(statuses()) == {200}
    api.write("auth/token/revoke", {"token": visitor.token})
    assert set(statuses()) == {302}


def test_a_write_is_visible_to_all_clients(team):
    for value in range(3 * CLIENTS):
        assert team.ask(value, "POST", "secret/data/a", {"data": {"value": value}})[0] == 200
        assert [response["data"]["data"]["value"] for _, response in team.all("GET", "secret/data/a")] == [
            value
        ] * CLIENTS


def test_workers_serve_requests(start):
    team = start('log_requests_level = "info"')
    for _ in range(3):
        assert team.statuses("GET", "secret/config") == {200}
    team.run.wait_for(lambda: team.run.log.count("path=/v1/secret/config") == 3 * CLIENTS)
    lines = [line for line in team.run.log.splitlines() if "path=/v1/secret/config" in line]
    workers = [re.findall(r"worker=(\d+)", line) for line in lines]
    assert sorted(workers.count([str(pid)]) for pid in team.pids) == [9, 9]


def test_log_levels_apply_to_all_workers(start):
    team = start('log_requests_level = "debug"')
    assert team.statuses("GET", "secret/config") == {200}
    assert team.ask(0, "POST", "sys/loggers", {"level": "debug"})[0] == 204

    def logged():
        team.statuses("GET", "secret/config")
        return set(re.findall(r"path=/v1/secret/config.* worker=(\d+)", team.run.log)) == set(map(str, team.pids))

    team.run.wait_for(logged)


def test_a_changed_policy_applies_to_all_workers_immediately(team):
    policy = {"policy": 'path "secret/*" { capabilities = ["read"] }'}
    team.ask(0, "POST", "secret/data/a", {"data": {}})
    for client in range(4):
        team.ask(client, "PUT", "sys/policies/acl/own", policy)
        token = team.ask(client, "POST", "auth/token/create", {"policies": ["own"]})[1]["auth"]["client_token"]
        for _ in range(5):  # Repeat the request to exercise the cached path too.
            assert team.statuses("GET", "secret/data/a", None, token) == {200}
        if client % 2:
            team.ask(client, "POST", "auth/token/revoke", {"token": token})
        else:
            team.ask(client, "DELETE", "sys/policies/acl/own")
        assert team.statuses("GET", "secret/data/a", None, token) == {403}


def test_mounts_and_keys_come_and_go(team):
    for client in range(3):
        assert team.ask(client, "POST", "sys/mounts/transit", {"type": "transit"})[0] == 204
        assert team.ask(client, "POST", "transit/keys/k", {})[0] == 200
        for version in range(1, 4):
            for _ in range(5):
                responses = team.all("POST", "transit/encrypt/k", {"plaintext": TEXT})
                assert {response["data"]["ciphertext"][:9] for _, response in responses} == {f"vault:v{version}:"}
            team.ask(version, "POST", "transit/keys/k/rotate", {})
        # Rotate the barrier key, so that workers see entries encrypted with a new one.
        assert team.ask(client, "POST", "sys/rotate")[0] == 204
        team.ask(client, "POST", "secret/data/a", {"data": {"client": client}})
        assert {response["data"]["data"]["client"] for _, response in team.all("GET", "secret/data/a")} == {client}
        assert team.ask(client, "DELETE", "sys/mounts/transit")[0] == 204
        assert team.statuses("POST", "transit/encrypt/k", {"plaintext": TEXT}) == {404}


def test_tokens_have_the_same_issuer_whoever_signs_them(team):
    """Without api_addr, the issuer contains the server's address, whose port was chosen at startup."""
    (issuer,) = {
        response["issuer"] for _, response in team.all("GET", "identity/oidc/.well-known/openid-configuration")
    }
    assert issuer.startswith("http://127.0.0.1:")


def test_changed_cors_origins_apply_to_all_workers_immediately(team):
    def allowed():
        origins = set()
        for client in team.clients:
            client.request(
                "OPTIONS", "/v1/secret/config", None, {"Origin": "https://a", "Access-Control-Request-Method": "GET"}
            )
            response = client.getresponse()
            response.read()
            origins.add(response.headers["Access-Control-Allow-Origin"])
        return origins

    for client in range(4):
        assert team.ask(client, "POST", "sys/config/cors", {"allowed_origins": "https://a"})[0] == 204
        assert allowed() == {"https://a"}
        assert team.ask(client, "DELETE", "sys/config/cors")[0] == 204
        assert allowed() == {None}


def test_a_token_of_two_uses_is_good_for_two(team):
    created = team.ask(0, "POST", "auth/token/create", {"num_uses": 2, "policies": ["root"]})[1]
    statuses = [status for status, _ in team.all("GET", "secret/config", None, created["auth"]["client_token"])]
    assert statuses == [200] * 2 + [403] * (CLIENTS - 2)


def test_large_bodies_are_accepted_from_those_who_may_write(team):
    team.ask(
        0, "PUT", "sys/policies/acl/own", {"policy": 'path "secret/data/own" { capabilities = ["create", "update"] }'}
    )
    token = team.ask(0, "POST", "auth/token/create", {"policies": ["own"]})[1]["auth"]["client_token"]
    large = {"data": {"value": "x" * 300_000}}
    for _ in range(2):
        assert team.statuses("POST", "secret/data/own", large, token) == {200}
        assert team.statuses("POST", "secret/data/other", large, token) == {403}


def test_a_rate_limit_applies_across_all_workers(team):
    team.ask(0, "POST", "sys/quotas/rate-limit/all", {"rate": 4, "interval": "1h"})
    assert sorted(status for status, _ in team.all("GET", "secret/config")) == [200] * 4 + [429] * (CLIENTS - 4)


def test_a_sealed_server_returns_503_from_all_processes(team):
    team.ask(0, "POST", "secret/data/a", {"data": {}})
    for _ in range(5):
        assert team.statuses("GET", "secret/data/a") == {200}
    assert team.ask(0, "POST", "sys/seal")[0] == 204
    team.connect()
    assert team.statuses("GET", "secret/data/a") == {503}
    key = re.search(r"Unseal Key: (\S+)", team.run.out)
    assert key
    assert team.ask(0, "POST", "sys/unseal", {"key": key[1]})[1]["sealed"] is False
    team.ready(2 * WORKERS)
    assert team.statuses("GET", "secret/data/a") == {200}
    until(lambda: all(map(has_exited, team.pids[:WORKERS])))


def test_a_worker_that_dies_is_replaced(team):
    os.kill(team.pids[0], signal.SIGKILL)
    team.ready(WORKERS + 1)
    assert team.statuses("GET", "secret/config") == {200}


def test_audit_devices_log_the_requests_of_all_workers(start, tmp_path):
    team = start()
    log = tmp_path / "audit.log"
    assert team.ask(0, "POST", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})[0] == 204
    limited = team.ask(0, "POST", "auth/token/create", {"num_uses": 4 * CLIENTS + 1})[1]["auth"]["client_token"]
    ids = []
    for _ in range(4):
        team.ask(1, "POST", "secret/data/a", {"data": {"a": 1}})
        for token in ("root", limited):  # Requests with limited uses are handled by the main process.
            ids += [response["request_id"] for _, response in team.all("GET", "secret/data/a", None, token)]
    entries = [json.loads(line) for line in log.read_text().splitlines()]
    for kind in ("request", "response"):
        recorded = [entry["request"]["id"] for entry in entries if entry["type"] == kind]
        assert [request_id for request_id in recorded if request_id in ids] == ids
    log.unlink()
    log.mkdir()  # A directory in place of the file makes writes fail.
    assert team.statuses("GET", "secret/data/a") == {500}
    log.rmdir()
    assert team.statuses("GET", "secret/data/a") == {200}


def test_an_audit_device_from_a_reload_logs_the_requests_of_all_workers(start, tmp_path):
    team = start()
    with (tmp_path / "caveau.hcl").open("a") as file:
        file.write(f'audit "file" "main" {{\n options {{\n file_path = "{tmp_path}/audit.log"\n }}\n}}\n')
    team.run.process.send_signal(signal.SIGHUP)
    team.ready(2 * WORKERS)
    ids = {response["request_id"] for _, response in team.all("GET", "secret/config")}
    assert ids <= {json.loads(line)["request"]["id"] for line in (tmp_path / "audit.log").read_text().splitlines()}


def test_metrics_include_all_workers(start):
    team = start("", "tls_disable = true\n telemetry {\n unauthenticated_metrics_access = true\n }")

    def counted(name):
        # The Prometheus format has totals since startup.
        team.clients[0].request("GET", "/v1/sys/metrics?format=prometheus")
        text = team.clients[0].getresponse().read().decode()
        return float(re.search(rf"^vault_core_{name} (\S+)", text, re.MULTILINE)[1])

    for _ in range(50):
        assert team.statuses("GET", "secret/config") == {200}
    for name in ("handle_request_count", 'response_status_code{code="200",type="2xx"}'):
        team.run.wait_for(lambda name=name: counted(name) >= 50 * CLIENTS)
    for status, metrics in team.all("GET", "sys/metrics", None, ""):
        assert status == 200
        assert {gauge["Value"] for gauge in metrics["Gauges"] if gauge["Name"] == "vault.core.active"} == {1}


def test_a_reload_reaches_all_workers(start, tmp_path):
    team = start("", 'tls_disable = true\n custom_response_headers { default = { "X-Own" = ["old"] } }')
    file = tmp_path / "caveau.hcl"
    file.write_text(file.read_text().replace('"old"', '"new"'))
    team.run.process.send_signal(signal.SIGHUP)
    team.ready(2 * WORKERS)
    for client in team.clients:
        client.request("GET", "/v1/secret/config", headers={"X-Vault-Token": "root"})
        response = client.getresponse()
        assert (response.status, response.headers["X-Own"]) == (200, "new")
        response.read()


@pytest.mark.parametrize("times", [1, 2])
def test_a_reload_keeps_client_connections_working(team, times):
    for reloads in range(1, times + 1):
        team.run.process.send_signal(signal.SIGHUP)
        team.run.wait_for(lambda reloads=reloads: team.run.log.count(" reloaded") == reloads)
    team.run.wait_for(lambda: len(team.pids) >= 2 * WORKERS)
    assert team.statuses("GET", "secret/config") == {200}  # on the same connections as before
    assert team.statuses("POST", "secret/data/a", {"data": {"value": 1}}) == {200}


def test_with_tls(start, authority):
    pair = authority.issue("server")
    team = start("", f'tls_cert_file = "{pair.cert}"\n tls_key_file = "{pair.key}"',
                 ssl.create_default_context(cafile=authority.pem))  # fmt: skip
    for value in range(CLIENTS):
        assert team.ask(value, "POST", "secret/data/a", {"data": {"value": value}})[0] == 200
        assert {response["data"]["data"]["value"] for _, response in team.all("GET", "secret/data/a")} == {value}


def test_certificates_from_other_files_reach_all_workers(start, tmp_path, authority):
    old, new = authority.issue("old"), authority.issue("new")
    team = start("", f'tls_cert_file = "{old.cert}"\n tls_key_file = "{old.key}"',
                 ssl.create_default_context(cafile=authority.pem))  # fmt: skip
    file = tmp_path / "caveau.hcl"
    file.write_text(file.read_text().replace("old.", "new."))
    team.run.process.send_signal(signal.SIGHUP)
    team.ready(2 * WORKERS)
    assert {int(client.sock.getpeercert()["serialNumber"], 16) for client in team.clients} == {new.serial}


def test_clients_that_write_are_passed_to_the_server(start):
    """The connection itself is handed over, so clients do not notice."""
    team = start('log_requests_level = "info"')
    for value in range(12):
        assert team.statuses("POST", "secret/data/a", {"data": {"value": value}}) == {200}
    team.run.wait_for(lambda: team.run.log.count("path=/v1/secret/data/a") == 12 * CLIENTS)
    lines = [line for line in team.run.log.splitlines() if "path=/v1/secret/data/a" in line]
    assert any("worker=" in line for line in lines[: 4 * CLIENTS])
    assert not any("worker=" in line for line in lines[-6 * CLIENTS :])


def test_audit_devices_outlast_their_certificates_in_all_processes(start, tmp_path, authority):
    pair, trusted = authority.issue("collector"), tmp_path / "trusted.pem"
    trusted.write_bytes(authority.pem.read_bytes())
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(pair.cert, pair.key)
    with Collector() as collector, ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as end:
        collector.socket = context.wrap_socket(collector.socket, server_side=True)
        thread.submit(collector.serve_forever, 0.01)
        end.callback(collector.shutdown)
        team = start(
            f'audit "file" "near" {{\n options {{\n file_path = "{tmp_path}/audit.log"\n }}\n}}\n'
            f'audit "http" "far" {{\n options {{\n uri = "https://127.0.0.1:{collector.server_port}"\n'
            f' tls_ca_file = "{trusted}"\n }}\n}}'
        )
        trusted.unlink()  # The server has already read the file, but new workers cannot.
        team.run.process.send_signal(signal.SIGHUP)
        team.ready(2 * WORKERS)
        ids = {response["request_id"] for _, response in team.all("GET", "secret/config")}

        def recorded():
            return {
                json.loads(line)["request"]["id"] for _, _, body in collector.requests for line in body.splitlines()
            }

        team.run.wait_for(lambda: ids <= recorded())


def test_workers_follow_a_rekey(team):
    key = re.search(r"Unseal Key: (\S+)", team.run.out)[1]
    for number in range(2):
        nonce = team.ask(0, "POST", "sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1})[1]["nonce"]
        (key,) = team.ask(0, "POST", "sys/rekey/update", {"key": key, "nonce": nonce})[1]["keys"]
        team.ask(0, "POST", "secret/data/a", {"data": {"number": number}})
        for _ in range(3):
            assert {body["data"]["data"]["number"] for _, body in team.all("GET", "secret/data/a")} == {number}
    assert "out of sync" not in team.run.log


def test_every_process_applies_the_restriction_of_a_login_listener(start):
    team = start(listener='tls_disable = true\n role = "login"')
    assert team.statuses("GET", "auth/token/lookup-self") == {200}
    for request in (("GET", "secret/data/a"), ("PUT", "secret/data/a", {"data": {"a": "b"}}), ("GET", "sys/mounts")):
        assert all(status == 403 and "login listener" in body["errors"][0] for status, body in team.all(*request))
    assert all(body["login_listener"] for _, body in team.all("GET", "sys/seal-status"))
