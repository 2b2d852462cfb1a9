"""The problems of a server process, as ``caveau status`` and the metrics show them."""

import os
import re
import signal
import subprocess
import sys

import hvac
import pytest
from caveau.tests.server.cluster.postgresql_servers import Servers
from caveau.tests.server.running import ServerProcess, port_of
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.timing, pytest.mark.slow]


class Node:
    def __init__(self, home, settings):
        home.mkdir()
        self.home, self.file, self.client = home, home / "caveau.hcl", hvac.Client()
        self.config = (
            f'storage "sqlite" {{ path = "{home}/caveau.db" }}\n'
            f'listener "tcp" {{\n address = "127.0.0.1:0"\n tls_disable = true\n'
            f" telemetry {{ unauthenticated_metrics_access = true }}\n}}\n{settings}\n"
        )
        self.file.write_text(self.config)

    def start(self):
        self.run = ServerProcess(self.home, f"-config={self.file}", whole=True).started()
        self.client.url = f"http://127.0.0.1:{port_of(self.run)}"

    def initialize(self):
        shares = "recovery" if "seal " in self.config else "secret"
        result = self.client.adapter.put("v1/sys/init", json={f"{shares}_shares": 1, f"{shares}_threshold": 1})
        self.client.token, self.keys = result["root_token"], result["keys"]
        self.client.sys.submit_unseal_keys(self.keys)

    def count(self, kind):
        metrics = self.client.adapter.get("v1/sys/metrics", params={"format": "prometheus"}).text
        return float(re.findall(rf'core_problems{{.*kind="{kind}".*}} (\S+)', metrics)[0])

    def status(self, token, **variables):
        environment = {"HOME": str(self.home), "VAULT_ADDR": self.client.url, "VAULT_TOKEN": token, **variables}
        command = sys.executable, "-m", "caveau", "status"
        return subprocess.run(command, env=os.environ | environment, cwd=self.home, capture_output=True, text=True)


@pytest.fixture
def start(tmp_path):
    nodes = []

    def start(settings=""):
        node = Node(tmp_path / f"node{len(nodes)}", settings)
        node.start()
        nodes.append(node)
        node.initialize()
        return node

    yield start
    for node in nodes:
        node.client.adapter.close()
        node.run.end()


def appears(node, kind):
    until(lambda: node.count(kind), problem=lambda: node.run.log)


def clears(node, kind):
    until(lambda: not node.count(kind), problem=lambda: node.run.log)


def test_status_explains_a_failed_reload(start):
    node = start()
    node.file.write_text(node.config + "listener {")
    node.run.process.send_signal(signal.SIGHUP)
    appears(node, "reload")
    # The command gives up on the list if the server is slow.
    status = until(lambda: "Cause" in (run := node.status(node.client.token, VAULT_WRAP_TTL="1m")).stderr and run)
    assert status.returncode == 0
    assert re.search(r"not reloaded.*\n  Cause: .*caveau.hcl.*\n  Since:  20.*\n  To do:  Fix", status.stderr)
    wrapping_token = node.client.sys.wrap({"a": "b"})["wrap_info"]["token"]
    for token in ("", "wrong", wrapping_token):
        status = node.status(token)
        assert (status.returncode, "caveau.hcl" in status.stderr) == (0, False)
        assert "has 1 problem. See its log, or" in status.stderr
    assert node.client.sys.unwrap(wrapping_token)["data"] == {"a": "b"}
    node.file.write_text(node.config)
    node.run.process.send_signal(signal.SIGHUP)
    clears(node, "reload")
    assert node.status(node.client.token).stderr == ""


def test_status_gives_advice_without_a_token(start, tmp_path):
    node = start()
    (tmp_path / "usb").touch()
    schedule = {"storage_type": "local", "path_prefix": str(tmp_path / "usb/backups"), "interval": "1h"}
    node.client.write_data("sys/storage/raft/snapshot-auto/config/hourly", data=schedule)
    appears(node, "storage_backup")
    assert "caveau operator verify" in node.status("").stderr


def test_declarative_configuration(start, tmp_path):
    (tmp_path / "files").mkdir()
    (file := tmp_path / "files/a.yaml").write_text("sys/mounts/kv: [")
    node = start(f'apply "{file.parent}" {{}}')
    appears(node, "apply")
    file.write_text("sys/mounts/kv: {type: kv}")
    clears(node, "apply")


def test_worker(start):
    node = start("worker_processes = 1")
    (pid,) = until(lambda: re.findall(r"worker process (\d+) is ready", node.run.log))
    with open(f"/proc/{pid}/stat") as stat:
        fork_server = int(stat.read().rpartition(")")[2].split()[1])
    os.kill(fork_server, signal.SIGSTOP)
    try:
        os.kill(int(pid), signal.SIGKILL)
        node.run.wait_for(lambda: "exited unexpectedly" in node.run.log)
        appears(node, "worker")
    finally:
        os.kill(fork_server, signal.SIGCONT)
    clears(node, "worker")


@pytest.mark.long
def test_transit_seal(start):
    kms = start()
    kms.client.sys.enable_secrets_engine("transit")
    kms.client.secrets.transit.create_key("unseal")
    kms.client.sys.create_or_update_policy("seal", 'path "transit/*" { capabilities = ["update", "read"] }')
    token = kms.client.auth.token.create(policies=["seal"], no_default_policy=True, period="1h")["auth"]["client_token"]
    node = start(
        f'seal "transit" {{\n address = "{kms.client.url}"\n token = "{token}"\n'
        ' key_name = "unseal"\n mount_path = "transit"\n}'
    )
    appears(node, "seal_token")
    kms.client.sys.create_or_update_policy("seal", 'path "*" { capabilities = ["update", "read"] }')
    clears(node, "seal_token")

    node.run.end()
    kms.client.sys.seal()
    node.start()
    appears(node, "unseal")
    assert "See its log" in node.status("").stderr
    kms.client.sys.submit_unseal_keys(kms.keys)
    clears(node, "unseal")


@pytest.mark.long
def test_auto_unseal_after_another_server_has_initialized_postgresql(start, postgresql, tmp_path, request):
    kms, policy = start().client, 'path "transit/*" { capabilities = ["update", "read"] }'
    kms.sys.enable_secrets_engine("transit")
    kms.secrets.transit.create_key("unseal")
    kms.sys.create_or_update_policy("seal", policy)
    servers = Servers(tmp_path, postgresql.url(postgresql.create_database()))
    request.addfinalizer(servers.kill_all)
    seal = f'address = "{kms.url}"\n key_name = "unseal"\n mount_path = "transit"'
    first, second = (
        servers.launch(f'seal "transit" {{\n {seal}\n token = "{token}"\n}}').started()
        for token in (kms.token, kms.auth.token.create(policies=["seal"])["auth"]["client_token"])
    )
    kms.sys.delete_policy("seal")
    shares = {"recovery_shares": 1, "recovery_threshold": 1}
    servers.token = servers.call(first, "POST", "sys/init", shares)["root_token"]
    until(lambda: servers.call(second, "GET", "sys/seal-status").get("problem_count"))
    kms.sys.create_or_update_policy("seal", policy)
    servers.wait_for_problems(second)
