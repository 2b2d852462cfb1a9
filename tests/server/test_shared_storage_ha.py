"""High availability with shared storage: one server is active, and the others are standbys."""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import hvac
import pytest
from caveau.tests.postgresql import Cluster
from caveau.tests.server.running import ServerProcess, port_of


@pytest.fixture
def database(postgresql: Cluster) -> str:
    return postgresql.create_database()


@pytest.fixture
def start(tmp_path: Path, postgresql: Cluster, database: str) -> Iterator[Callable[[], ServerProcess]]:
    file = tmp_path / "caveau.hcl"
    file.write_text(
        'storage "postgresql" { ha_enabled = "true" }\n'
        'listener "tcp" {\n address = "127.0.0.1:0"\n tls_disable = true\n}\nworker_processes = 1'
    )
    runs: list[ServerProcess] = []

    def start() -> ServerProcess:
        home = tmp_path / f"run{len(runs)}"
        home.mkdir()
        environ = {"VAULT_PG_CONNECTION_URL": postgresql.url(database)}
        runs.append(ServerProcess(home, f"-config={file}", environ=environ))
        return runs[-1]

    yield start
    for run in runs:
        if run.process.poll() is None:
            run.process.kill()
            run.process.wait()


def request_json(run: ServerProcess, method: str, path: str, token: str = "", **body: object) -> dict[str, object]:
    """Send a request and return the parsed response body."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port_of(run), timeout=20)) as connection:
        connection.request(method, f"/v1/{path}", json.dumps(body), {"X-Vault-Token": token})
        return json.loads(connection.getresponse().read() or b"{}")


def status_and_location(run: ServerProcess, path: str) -> tuple[int, str | None]:
    """Return the status and the Location header of a GET request."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port_of(run), timeout=20)) as connection:
        connection.request("GET", f"/v1/{path}")
        response = connection.getresponse()
        return response.status, response.headers["Location"]


@pytest.mark.slow
def test_a_standby_takes_over_when_the_active_server_dies(
    start: Callable[[], ServerProcess], postgresql: Cluster, database: str
) -> None:
    first = start().started()
    init_result = request_json(first, "POST", "sys/init", secret_shares=1, secret_threshold=1)
    token, key = str(init_result["root_token"]), init_result["keys"][0]
    request_json(first, "POST", "sys/unseal", key=key)
    request_json(first, "POST", "cubbyhole/x", token, a="b")

    second = start()
    second.wait_for(lambda: "is waiting to lead: postgresql: the store is in use by another server" in second.log)
    second.wait_for(lambda: "Listener 1" in second.out)
    assert "server started" not in second.out
    address = f"http://127.0.0.1:{port_of(first)}"
    assert status_and_location(second, "sys/health") == (429, None)
    assert status_and_location(second, "sys/health?standbyok=true")[0] == 200
    health = request_json(second, "GET", "sys/health")
    assert (health["initialized"], health["standby"]) == (True, True)
    leader = request_json(second, "GET", "sys/leader")
    assert (leader["ha_enabled"], leader["is_self"], leader["leader_address"]) == (True, False, address)
    leader = request_json(first, "GET", "sys/leader")
    assert (leader["ha_enabled"], leader["is_self"], leader["leader_address"]) == (True, True, address)
    status = request_json(second, "GET", "sys/seal-status")
    assert (status["initialized"], status["sealed"], status["t"]) == (True, True, 1)
    assert request_json(second, "GET", "sys/init") == {"initialized": True}
    for path in ("cubbyhole/x?a=b", "no/such/path"):
        assert status_and_location(second, path) == (307, f"{address}/v1/{path}")
    for path in ("sys/unseal", "sys/init"):
        rejection = request_json(second, "POST", path, key=key)
        assert "is waiting for the HA lock" in str(rejection["errors"])
    with contextlib.closing(hvac.Client(url=f"http://127.0.0.1:{port_of(second)}", token=token).adapter) as adapter:
        assert adapter.get("/v1/cubbyhole/x")["data"] == {"a": "b"}  # The client follows the redirect.
    second.process.send_signal(signal.SIGHUP)
    second.wait_for(lambda: "reloaded" in second.log)
    spare = start()
    spare.wait_for(lambda: "is waiting to lead" in spare.log)
    assert spare.end() == 0
    assert "shutdown triggered" in spare.out

    first.process.kill()
    second.started()
    assert request_json(second, "GET", "sys/leader")["is_self"] is True
    request_json(second, "POST", "sys/unseal", key=key)
    assert request_json(second, "GET", "cubbyhole/x", token)["data"] == {"a": "b"}

    postgresql.psql("UPDATE caveau_leader SET epoch = epoch + 1", database)
    rejection = request_json(second, "POST", "cubbyhole/x", token, a="c")
    # On a busy machine, the server may notice the lost leadership before the request arrives.
    assert re.search("another server has become the leader|Vault is sealed", str(rejection["errors"]))
    assert second.process.wait(120) == 1
    assert "Error: postgresql: this server is no longer the leader" in second.log

    third = start().started()
    request_json(third, "POST", "sys/unseal", key=key)
    assert request_json(third, "GET", "cubbyhole/x", token)["data"] == {"a": "b"}
    assert third.end() == 0
    assert postgresql.url(database) not in first.log + second.log + third.log
