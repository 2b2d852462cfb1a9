"""Runs the chart's pods as local processes, scaling from one node to three and then five.

They get the files, environment variables and arguments that Kubernetes would give them.
"""

import base64
import contextlib
import http.client
import json
import re
import shutil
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

from .rendered import Objects, hook, pod, render

pytestmark = [pytest.mark.peer, pytest.mark.slow]

SETUP = {"setup": {"enabled": True}}
RECORD = "secrets/configmaps/caveau-initialized"

# The image's entry point, patched to read the pod's service account files from another directory.
ENTRY_POINT = """
import runpy, sys
from pathlib import Path
from caveau.cli.main import main
from caveau.common.host import pod
from caveau.server.process import registration
pod.SERVICE_ACCOUNT_DIRECTORY = Path(sys.argv.pop(1))
registration._PROPAGATION_SECONDS = 60.0
if sys.argv[1] == "server":
    sys.exit(main(sys.argv[1:]))
runpy.run_module("caveau.installer.chart_hook", run_name="__main__")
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
        if not self.ports:
            assert self.run_hook(objects) == ""
            self.tls.load_verify_locations(cadata=self.secrets["caveau-tls"]["ca.crt"].decode())
        for number in range(len(self.ports), objects["StatefulSet/caveau"]["spec"]["replicas"]):
            self.ports.append(free_port())
            self.start(objects, number)
        for port in self.ports:
            self.until(lambda port=port: self.ask(port, "GET", "sys/seal-status")[0] == 200)

    def command(self, *arguments: str) -> tuple[list[str], dict[str, str]]:
        """Return the command and the environment of a container that has a service account."""
        account = self.directory / "account"
        if not account.exists():
            account.mkdir()
            (account / "ca.crt").write_text(self.api.ca)
            (account / "token").write_text(self.api.token("secrets", "caveau"))
            (account / "namespace").write_text("secrets")
        host, _, port = self.api.address.removeprefix("https://").partition(":")
        variables = clean_environment(self.directory) | {
            "KUBERNETES_SERVICE_HOST": host,
            "KUBERNETES_SERVICE_PORT": port,
        }
        return [sys.executable, "-c", ENTRY_POINT, str(account), *arguments], variables

    def run_hook(self, objects: Objects) -> str:
        """Run the hook that creates the Secrets, and return its error message."""
        argv, variables = self.command(json.dumps(hook(objects)))
        result = subprocess.run(argv, env=variables, cwd=self.directory, capture_output=True, text=True, check=False)
        for path, secret in self.api.documents.items():
            if secret["kind"] == "Secret":
                self.secrets[Path(path).name] = {
                    name: base64.b64decode(value) for name, value in secret["data"].items()
                }
        assert bool(result.returncode) == bool(result.stderr)
        return result.stderr

    def replace_pod(self, objects: Objects, *, loses_data: bool) -> None:
        """Kill the only pod, and wait until its successor responds."""
        process = self.processes.pop()
        process.kill()
        process.wait()
        if loses_data:
            shutil.rmtree(self.directory / "0" / "data")
        self.start(objects, 0)
        self.install(objects)

    def start(self, objects: Objects, number: int) -> None:
        """Start one pod as a process, with its volumes, addresses and service account mapped to local ones."""
        name, home, port = f"caveau-{number}", self.directory / str(number), self.ports[number]
        spec, container = pod(objects)
        local_paths = {}  # Local paths, by mount path in the pod.
        for mount in container["volumeMounts"]:
            local_paths[mount["mountPath"]] = path = home / mount["name"]
            path.mkdir(parents=True, exist_ok=True)
            (volume,) = [candidate for candidate in spec["volumes"] if candidate["name"] == mount["name"]] or [{}]
            for file, content in self.secrets.get(volume.get("secret", {}).get("secretName"), {}).items():
                (path / file).write_bytes(content)

        def localize(text: str) -> str:
            text = text.replace(
                '.secrets.svc"\n    auto_join_scheme', f'"\n    auto_join_port = {self.ports[0]}\n    auto_join_scheme'
            )
            text = text.replace('"caveau-internal"', '"127.0.0.1"').replace("0.0.0.0:8200", f"127.0.0.1:{port}")
            text = text.replace(f"{name}.caveau-internal.secrets.svc:8201", f"127.0.0.1:{port + 1}")
            text = text.replace(', local_mount_point = "/backups"', "")
            text = text.replace("https://kubernetes.default.svc", self.api.address)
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
        argv, inherited = self.command(*map(localize, container["args"]))
        self.api.pods[f"secrets/{name}"] = {}
        with (home / "log").open("wb") as log:
            process = subprocess.Popen(
                argv, env=inherited | variables, cwd=home, stdout=log, stderr=log, stdin=subprocess.DEVNULL,
            )  # fmt: skip
        self.processes.append(process)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)

    def ask(self, port: int, method: str, path: str, body: Any = None, token: str = "") -> tuple[int, Any]:
        """Send a request and return the response's status and body. The status is 0 if there was no response."""
        if port not in self.connections:
            self.connections[port] = http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=self.tls)
        connection = self.connections[port]
        content = body if isinstance(body, bytes) else json.dumps(body)
        try:
            connection.request(method, f"/v1/{path}", content, {"X-Vault-Token": token})
            with connection.getresponse() as response:
                return response.status, json.loads(response.read() or b"{}")
        except OSError, http.client.HTTPException:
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


@pytest.fixture
def api() -> Iterator[Api]:
    with kubernetes_api() as api_server:
        yield api_server


@pytest.fixture
def cluster(api, tmp_path) -> Iterator[Cluster]:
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


def test_a_server_without_any_values_has_a_recovery_key_and_snapshots(cluster):
    cluster.install(render({}))
    (port,), token = cluster.ports, cluster.log_in()
    nonce = cluster.ask(port, "PUT", "sys/generate-root/attempt", {}, token)[1]["nonce"]
    share = {"nonce": nonce, "key": cluster.secrets["caveau-keys"]["recovery.key"].decode()}
    assert cluster.ask(port, "PUT", "sys/generate-root/update", share, token)[1]["complete"]
    cluster.until(lambda: list(cluster.directory.glob("0/data/data/snapshots/*.snap")))

    schedule = "sys/storage/raft/snapshot-auto/config/daily"
    assert cluster.ask(port, "DELETE", schedule, token=token)[0] < 300
    cluster.replace_pod(render({}), loses_data=False)
    assert cluster.ask(port, "GET", schedule, token=cluster.log_in())[0] == 404


@pytest.mark.parametrize(("values", "has_pod"), [({"replicas": 3}, False), ({"seal": {"generate": True}}, True)])
def test_the_hook_creates_no_recovery_key_that_no_server_would_adopt(cluster, api, values, has_pod):
    if has_pod:  # a server with key shares, which Argo CD renders like a new one
        api.documents["secrets/pods/caveau-0"] = {"kind": "Pod", "spec": {"volumes": [{"name": "data"}]}}
    assert cluster.run_hook(render(values)) == ""
    assert cluster.secrets["caveau-keys"].keys() == {"unseal.key", "admin.password"}


def test_the_hook_neither_replaces_a_key_nor_hides_its_loss(cluster, api):
    objects = render(SETUP)
    assert cluster.run_hook(objects) == ""
    created = dict(cluster.secrets)
    assert cluster.run_hook(objects) == ""
    assert cluster.secrets == created
    assert api.documents.pop("secrets/secrets/caveau-keys")["immutable"] is True
    api.documents[RECORD] = {"kind": "ConfigMap"}
    assert "caveau-keys is missing" in cluster.run_hook(objects)
    assert "secrets/secrets/caveau-keys" not in api.documents


def test_a_pod_that_initializes_itself_again_reports_the_loss_until_it_is_acknowledged(cluster, api):
    cluster.install(render({}))
    cluster.until(lambda: RECORD in api.documents)
    (port,), recorded = cluster.ports, api.documents[RECORD]["data"]

    def reports_loss() -> bool:
        return "caveau-initialized" in str(cluster.ask(port, "GET", "sys/problems", token=token))

    cluster.replace_pod(render({}), loses_data=True)
    token = cluster.log_in()
    cluster.until(reports_loss)
    assert api.documents[RECORD]["data"] == recorded
    assert cluster.ask(port, "DELETE", "sys/storage/lost-writes", token=token)[0] == 204
    cluster.until(lambda: api.documents[RECORD]["data"] != recorded)
    assert not reports_loss()


def test_the_setup_waits_for_a_snapshot_or_a_fresh_start_after_a_loss(cluster, api):
    cluster.install(render(SETUP))
    (port,), token = cluster.ports, cluster.log_in()
    assert cluster.ask(port, "GET", "auth/kubernetes/config", token=token)[0] == 200
    assert cluster.ask(port, "POST", "secret/data/a", {"data": {"x": "y"}}, token)[0] == 200
    nonce = cluster.ask(port, "PUT", "sys/generate-root/attempt", {}, token)[1]["nonce"]
    share = {"nonce": nonce, "key": cluster.secrets["caveau-keys"]["recovery.key"].decode()}
    assert cluster.ask(port, "PUT", "sys/generate-root/update", share, token)[1]["complete"]
    cluster.until(lambda: RECORD in api.documents and list(cluster.directory.glob("0/backups/snapshots/*.snap")))
    schedule = "sys/storage/raft/snapshot-auto/config/daily"
    assert cluster.ask(port, "POST", schedule, {"retain": 99}, token)[0] < 300
    cluster.connections[port].request("GET", "/v1/sys/storage/raft/snapshot", headers={"X-Vault-Token": token})
    snapshot = cluster.connections[port].getresponse().read()

    exposed = render(SETUP | {"ingress": {"enabled": True, "host": "caveau.localhost"}})
    cluster.replace_pod(exposed, loses_data=True)
    assert cluster.ask(port, "GET", "sys/health")[0] == 501
    assert cluster.ask(port, "PUT", "sys/init", {})[0] == 503
    assert cluster.ask(port, "PUT", "sys/storage/raft/join", {"leader_api_addr": api.address})[0] == 503
    sidecar = http.client.HTTPSConnection("127.0.0.1", port, source_address=("127.0.0.6", 0), context=cluster.tls)
    with contextlib.closing(sidecar):
        sidecar.request("PUT", "/v1/sys/storage/raft/snapshot-force", snapshot, {"X-Forwarded-For": "127.0.0.1"})
        assert sidecar.getresponse().status == 403
    assert cluster.ask(port, "PUT", "sys/storage/raft/snapshot-force", snapshot)[0] == 204
    cluster.until(
        lambda: "https://caveau.localhost" in str(cluster.ask(port, "GET", "sys/config/address", token=token))
    )
    assert cluster.ask(port, "GET", "secret/data/a", token=token)[1]["data"]["data"] == {"x": "y"}
    assert cluster.ask(port, "GET", schedule, token=token)[1]["data"]["retain"] == 99

    cluster.replace_pod(exposed, loses_data=True)
    del api.documents[RECORD]
    token = cluster.log_in()
    cluster.until(lambda: RECORD in api.documents)
    assert cluster.ask(port, "GET", "secret/data/a", token=token)[0] == 404
    assert "lost_writes" not in str(cluster.ask(port, "GET", "sys/problems", token=token)[1]["data"])


def test_a_new_unseal_key_replaces_the_generated_one(cluster):
    cluster.install(render(SETUP))
    (port,), token = cluster.ports, cluster.log_in()
    cluster.secrets["new"] = {"unseal.key": b"ab" * 32}
    for previous in ("caveau-keys", ""):
        seal = {"secretName": "new", "keyId": 2, "previousSecretName": previous}
        cluster.replace_pod(render(SETUP | {"seal": seal}), loses_data=False)
        cluster.until(lambda: cluster.ask(port, "GET", "sys/key-status", token=token)[1].get("term") == 2)


def test_the_setup_of_three_pods_creates_one_cluster(cluster):
    cluster.install(render(SETUP | {"replicas": 3}))
    token = cluster.log_in()
    for port in cluster.ports:
        cluster.until(lambda port=port: cluster.ask(port, "GET", "secret/config", token=token)[0] == 200)


def test_the_first_pod_does_not_initialize_next_to_a_cluster_without_a_record(cluster, api):
    objects = render(SETUP | {"replicas": 3})
    objects["StatefulSet/caveau"]["spec"]["replicas"] = 1
    api.pods["secrets/caveau-2"] = {"vault-initialized": "true"}
    cluster.install(objects)
    assert cluster.ask(cluster.ports[0], "GET", "sys/health")[0] == 501
    assert cluster.ask(cluster.ports[0], "PUT", "sys/storage/raft/snapshot-force", b"")[0] == 503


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
