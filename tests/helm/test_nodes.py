"""Runs the chart's pods as local processes, scaling from one node to three and then five.

They get the files, environment variables and arguments that Kubernetes would give them.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import re
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from caveau.tests.auth.kubernetes_api import Api, kubernetes_api
from caveau.tests.support.peers import clean_environment, free_port
from caveau.tests.support.waiting import until

from .rendered import Objects, pod, render

pytestmark = [pytest.mark.peer, pytest.mark.slow]

# The image's entry point, patched to read the pod's service account files from another directory.
ENTRY_POINT = """
import sys
from pathlib import Path
from caveau.cli.main import main
from caveau.framework.host import pod
from caveau.server.process import registration
pod.SERVICE_ACCOUNT_DIRECTORY = Path(sys.argv.pop(1))
registration._PROPAGATION_SECONDS = 60.0
sys.exit(main(sys.argv[1:]))
"""


class Cluster:
    """The nodes of one Helm release. ``api`` is the Kubernetes API server that holds their pods."""

    def __init__(self, directory: Path, api: Api, stack: contextlib.ExitStack) -> None:
        self.directory, self.api, self.stack = directory, api, stack
        self.ports: list[int] = []
        self.connections: dict[int, http.client.HTTPSConnection] = {}
        self.processes: list[subprocess.Popen[bytes]] = []
        self.tls = ssl.create_default_context()
        self.secrets: dict[str, dict[str, bytes]] = {}

    def install(self, objects: Objects) -> None:
        """Start the pods that are not running yet, and wait until all of them respond."""
        for manifest in objects.values():
            if manifest["kind"] == "Secret" and manifest["metadata"]["name"] not in self.secrets:
                data = {name: base64.b64decode(value) for name, value in manifest["data"].items()}
                self.secrets[manifest["metadata"]["name"]] = data
        if not self.ports:
            self.tls.load_verify_locations(cadata=self.secrets["caveau-tls"]["ca.crt"].decode())
        for number in range(len(self.ports), objects["StatefulSet/caveau"]["spec"]["replicas"]):
            self.ports.append(free_port())
            self.start(objects, number)
        for port in self.ports:
            self.until(lambda port=port: self.ask(port, "GET", "sys/seal-status")[0] == 200)

    def start(self, objects: Objects, number: int) -> None:
        """Start one pod as a process, with its volumes, addresses and service account mapped to local ones."""
        name, home, port = f"caveau-{number}", self.directory / str(number), self.ports[number]
        spec, container = pod(objects)
        local_paths = {}  # Local paths, by mount path in the pod.
        for mount in container["volumeMounts"]:
            local_paths[mount["mountPath"]] = path = home / mount["name"]
            path.mkdir(parents=True)
            (volume,) = [candidate for candidate in spec["volumes"] if candidate["name"] == mount["name"]] or [{}]
            for file, content in self.secrets.get(volume.get("secret", {}).get("secretName"), {}).items():
                (path / file).write_bytes(content)

        def localize(text: str) -> str:
            text = text.replace(
                '.secrets.svc"\n    auto_join_scheme', f'"\n    auto_join_port = {self.ports[0]}\n    auto_join_scheme'
            )
            text = text.replace('"caveau-internal"', '"127.0.0.1"').replace("0.0.0.0:8200", f"127.0.0.1:{port}")
            text = text.replace(f"{name}.caveau-internal.secrets.svc:8201", f"127.0.0.1:{port + 1}")
            longest_first = "|".join(sorted(local_paths, key=len, reverse=True))
            return re.sub(rf"(?<![\w-])({longest_first})(?![\w-])", lambda match: str(local_paths[match[1]]), text)

        (home / "config" / "caveau.hcl").write_text(localize(objects["ConfigMap/caveau"]["data"]["caveau.hcl"]))
        fields = {"metadata.name": name, "metadata.namespace": "secrets", "status.podIP": "127.0.0.1",
                  "status.hostIP": "127.0.0.1"}  # fmt: skip
        variables: dict[str, str] = {}
        for variable in container["env"]:
            if reference := variable.get("valueFrom", {}).get("secretKeyRef"):
                variables[variable["name"]] = self.secrets[reference["name"]][reference["key"]].decode()
                continue
            value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            variables[variable["name"]] = localize(re.sub(r"\$\((\w+)\)", lambda match: variables[match[1]], value))
        account = home / "account"
        account.mkdir()
        (account / "ca.crt").write_text(self.api.ca)
        (account / "token").write_text(self.api.token("secrets", "caveau"))
        host, _, api_port = self.api.address.removeprefix("https://").partition(":")
        variables |= {"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": api_port}
        self.api.pods[f"secrets/{name}"] = {}
        with (home / "log").open("wb") as log:
            process = subprocess.Popen(
                [sys.executable, "-c", ENTRY_POINT, str(account), *map(localize, container["args"])],
                env=clean_environment(home) | variables, cwd=home, stdout=log, stderr=log, stdin=subprocess.DEVNULL,
            )  # fmt: skip
        self.processes.append(process)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)

    def ask(self, port: int, method: str, path: str, body: Any = None, token: str = "") -> tuple[int, Any]:
        """Send a request and return the response's status and body. The status is 0 if there was no response."""
        if port not in self.connections:
            self.connections[port] = http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=self.tls)
        connection = self.connections[port]
        try:
            connection.request(method, f"/v1/{path}", json.dumps(body), {"X-Vault-Token": token})
            with connection.getresponse() as response:
                return response.status, json.loads(response.read() or b"{}")
        except (OSError, http.client.HTTPException):
            connection.close()
            return 0, {}

    def until(self, condition: Callable[[], object]) -> None:
        """Wait for ``condition``, failing with the nodes' logs on timeout or if a node exits."""
        until(
            condition,
            problem=lambda: "\n".join(path.read_text() for path in self.directory.glob("*/log")),
            unless=lambda: any(process.poll() is not None for process in self.processes),
        )

    def log_in(self) -> str:
        """Wait until the first pod has initialized itself, and return a token of the user admin."""
        password = self.secrets["caveau-keys"]["admin.password"].decode()
        responses: list[tuple[int, Any]] = []

        def logged_in() -> bool:
            responses.append(self.ask(self.ports[0], "PUT", "auth/userpass/login/admin", {"password": password}))
            return responses[-1][0] == 200

        self.until(logged_in)
        return responses[-1][1]["auth"]["client_token"]

    def labels(self, name: str) -> list[str]:
        """Return the value of a label for each pod, in order."""
        return [self.api.pods[f"secrets/caveau-{number}"].get(name, "") for number in range(len(self.ports))]


@pytest.fixture(scope="module")
def api() -> Iterator[Api]:
    with kubernetes_api() as api_server:
        yield api_server


@pytest.fixture
def cluster(api, tmp_path) -> Iterator[Cluster]:
    api.pods.clear()
    with contextlib.ExitStack() as stack:
        nodes = Cluster(tmp_path, api, stack)
        yield nodes
        for connection in nodes.connections.values():
            connection.close()


def test_a_server_without_any_values_grows_to_three_and_five_nodes(cluster):
    cluster.install(render({}))
    (port,) = cluster.ports
    token = cluster.log_in()
    assert cluster.ask(port, "POST", "sys/mounts/kv", {"type": "kv"}, token)[0] == 204
    assert cluster.ask(port, "POST", "kv/a", {"x": "y"}, token)[0] == 204
    autopilot_config = {"server_stabilization_time": "1s"}
    assert cluster.ask(port, "POST", "sys/storage/raft/autopilot/configuration", autopilot_config, token)[0] == 204

    for values in ({"replicas": 3}, {"server": {"ha": {"enabled": True, "replicas": 5}}}):
        cluster.install(render(values))
        for port in cluster.ports:
            cluster.until(lambda port=port: cluster.ask(port, "GET", "kv/a", token=token)[0] == 200)
            assert cluster.ask(port, "GET", "kv/a", token=token)[1]["data"] == {"x": "y"}

    def labels_are_correct() -> bool:  # the first pod still has its old configuration
        is_leader = [cluster.ask(port, "GET", "sys/leader")[1].get("is_self") for port in cluster.ports[1:]]
        active = ["true" if leader else "false" for leader in is_leader]
        return cluster.labels("vault-sealed")[1:] == ["false"] * 4 and cluster.labels("vault-active")[1:] == active

    cluster.until(labels_are_correct)

    def voters() -> int:
        listed = cluster.ask(cluster.ports[0], "GET", "sys/storage/raft/configuration", token=token)[1]
        return [server["voter"] for server in listed["data"]["config"]["servers"]].count(True)

    cluster.until(lambda: voters() == 5)
    if "true" not in cluster.labels("vault-active"):
        assert cluster.ask(cluster.ports[0], "PUT", "sys/step-down", token=token)[0] == 204
    cluster.until(lambda: "true" in cluster.labels("vault-active") and labels_are_correct())
    terminating = cluster.labels("vault-active").index("true")
    cluster.processes[terminating].terminate()
    cluster.until(
        lambda: (
            "true" in cluster.labels("vault-active")[:terminating] + cluster.labels("vault-active")[terminating + 1 :]
        )
    )
    # Requests still arrive here until Kubernetes has updated the active node's Service.
    assert cluster.ask(cluster.ports[terminating], "POST", "kv/a", {"x": "z"}, token)[0] == 204


def test_a_server_on_postgresql_grows_to_three_pods_and_survives_the_loss_of_the_active_one(cluster, postgresql):
    values = {"postgresql": {"secretName": "caveau-database"}}
    url_file = f"{postgresql.url(postgresql.create_database())}?sslmode=disable\n"  # as an editor saves it
    cluster.secrets["caveau-database"] = {"uri": url_file.encode()}
    cluster.install(render(values))
    token = cluster.log_in()
    assert cluster.ask(cluster.ports[0], "POST", "sys/mounts/kv", {"type": "kv"}, token)[0] == 204

    cluster.install(render(values | {"replicas": 3}))
    for port in cluster.ports:  # a standby that could not reach the cluster port would return 307
        cluster.until(lambda port=port: cluster.ask(port, "POST", "kv/a", {"port": port}, token)[0] == 204)
    cluster.until(lambda: sorted(cluster.labels("vault-active")) == ["false", "false", "true"])

    active = cluster.labels("vault-active").index("true")
    killed = cluster.processes.pop(active)
    killed.kill()
    killed.wait()
    survivors = [number for number in range(3) if number != active]
    cluster.until(lambda: "true" in [cluster.labels("vault-active")[number] for number in survivors])
    for number in survivors:
        cluster.until(lambda port=cluster.ports[number]: (
            cluster.ask(port, "GET", "kv/a", token=token)[1].get("data") == {"port": cluster.ports[-1]}
        ))  # fmt: skip
