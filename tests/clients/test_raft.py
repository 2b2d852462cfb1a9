"""The operator commands of ``bao`` and ``caveau``, and hvac, against a cluster of two server processes."""

import contextlib
import http.client
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import hvac
import pytest
from caveau.tests.support import forked_commands
from caveau.tests.support.peers import CAVEAU, Server, _run_from_config, bao_binary, free_port
from caveau.tests.support.waiting import until

from .conftest import run

pytestmark = pytest.mark.slow

CONFIG = """
storage "raft" {
  path = "$HOME/data"
  node_id = "NODE"
  performance_multiplier = 10  # a busy machine is no reason to elect another leader
}
listener "tcp" {
  address = "127.0.0.1:$PORT"
  cluster_address = "127.0.0.1:0"
  tls_disable = true
}
"""


class Nodes:
    """Two servers, of which the first is initialised and unsealed, and the second has not joined yet."""

    def __init__(self, first: Server, second: Server) -> None:
        self.first, self.second = first, second
        self.client = hvac.Client(url=first.address)
        init_response = self.client.sys.initialize(secret_shares=1, secret_threshold=1)
        self.key, self.token = init_response["keys"][0], init_response["root_token"]
        self.client.token = self.token
        self.client.sys.submit_unseal_key(self.key)

    def run(self, command: str, *arguments: str, at: Server | None = None, program: str = "caveau") -> Any:
        """Run a command against the server ``at`` (by default the first) and return its exit code, stdout and
        stderr.
        """
        argv = [bao_binary()] if program == "bao" else forked_commands.cli()
        address = (at or self.first).address
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("BAO_", "VAULT_", "CAVEAU_"))}
        inherited["CAVEAU_TRY_SETTINGS"] = "loopback"
        environment = {f"{p}_{k}": v for p in ("BAO", "VAULT") for k, v in (("ADDR", address), ("TOKEN", self.token))}
        result = subprocess.run(
            [*argv, *command.split(), *arguments], env=inherited | environment, capture_output=True, text=True
        )
        return result.returncode, result.stdout, result.stderr

    def voters(self) -> set[str]:
        servers = self.client.sys.read_raft_config()["data"]["config"]["servers"]
        return {server["node_id"] for server in servers if server["voter"]}

    def health(self, server: Server) -> int:
        with contextlib.closing(http.client.HTTPConnection(server.netloc, timeout=60)) as connection:
            connection.request("GET", "/v1/sys/health")
            return connection.getresponse().status


@pytest.fixture
def nodes() -> Iterator[Nodes]:
    with (
        _run_from_config(CAVEAU, CONFIG.replace("NODE", "first")) as first,
        _run_from_config(CAVEAU, CONFIG.replace("NODE", "second")) as second,
    ):
        cluster = Nodes(first, second)
        try:
            yield cluster
        finally:
            cluster.client.adapter.close()


@pytest.mark.parametrize("program", ["caveau", pytest.param("bao", marks=pytest.mark.peer)])
def test_cluster_is_built_inspected_and_shrunk_with_the_cli(nodes: Nodes, program: str) -> None:
    run = nodes.run
    assert run("operator raft autopilot set-config", "-server-stabilization-time=1s", program=program)[0] == 0
    config = json.loads(run("operator raft autopilot get-config", "-format=json", program=program)[1])
    assert config["server_stabilization_time"] == "1s"
    code, out, _ = run("operator raft join", nodes.first.address, at=nodes.second, program=program)
    assert (code, out.split()) == (0, ["Key", "Value", "---", "-----", "Joined", "true"])
    run("operator unseal", nodes.key, at=nodes.second, program=program)
    until(lambda: nodes.voters() == {"first", "second"})
    code, out, _ = run("operator raft list-peers", program=program)
    assert [line.split()[0] + line.split()[2] for line in out.splitlines()[2:]] == ["firstleader", "secondfollower"]
    assert run("operator raft list-peers", at=nodes.second, program=program)[1] == out
    until(lambda: json.loads(run("operator raft autopilot state", "-format=json", program=program)[1])["Healthy"])

    def members() -> list[tuple[str, bool]]:
        listed = json.loads(run("operator members", "-format=json", program=program)[1])["Nodes"]
        return [(node["api_address"], node["active_node"]) for node in listed]

    # The list omits a node that responds late, which happens on a busy machine.
    until(lambda: members() == [(nodes.first.address, True), (nodes.second.address, False)], problem=members)
    assert run("operator raft demote", "second", program=program)[0] == 0
    assert nodes.voters() == {"first"}
    assert run("operator raft promote", "second", program=program)[0] == 0
    assert run("operator step-down", program=program)[0] == 0
    until(lambda: nodes.health(nodes.second) == 200)
    # The first node has to request the new leader's address.
    until(lambda: nodes.second.address in run("status", program=program)[1])
    assert "standby" in run("status", program=program)[1]
    assert run("operator raft remove-peer", "first", at=nodes.second, program=program)[0] == 0
    code, out, _ = run("operator raft list-peers", at=nodes.second, program=program)
    assert [line.split()[0] for line in out.splitlines()[2:]] == ["second"]


def test_hvac_joins_reads_and_removes(nodes: Nodes) -> None:
    second = hvac.Client(url=nodes.second.address, token=nodes.token)
    with contextlib.closing(second.adapter):
        assert second.sys.join_raft_cluster(nodes.first.address) == {"joined": True}
        second.sys.submit_unseal_key(nodes.key)
        until(lambda: not second.sys.is_sealed())
        nodes.client.sys.enable_secrets_engine("kv", path="kv", options={"version": "1"})
        second.secrets.kv.v1.create_or_update_secret("a", {"x": "1"}, mount_point="kv")
        assert nodes.client.secrets.kv.v1.read_secret("a", mount_point="kv")["data"] == {"x": "1"}
        # The address is empty if the active node responds late.
        until(lambda: second.sys.read_leader_status()["leader_address"] == nodes.first.address)
        nodes.client.sys.remove_raft_node("second")
        servers = nodes.client.sys.read_raft_config()["data"]["config"]["servers"]
        assert [server["node_id"] for server in servers] == ["first"]


def test_a_machine_joins_with_a_token_from_a_file_unless_it_is_revoked(nodes: Nodes, tmp_path: Path) -> None:
    file = tmp_path / "token"
    arguments = (f"-join-token-file={file}", nodes.first.address)

    def create_token() -> None:
        code, out, error = nodes.run("operator raft join-token", "-ttl=5m", "-format=json")
        assert code == 0, error
        file.write_text(json.loads(out)["data"]["join_token"] + "\n")

    create_token()
    assert nodes.run("operator raft join-token", "-revoke")[0] == 0
    assert "join token is invalid" in nodes.run("operator raft join", *arguments, at=nodes.second)[2]
    create_token()
    assert nodes.run("operator raft join", *arguments, at=nodes.second)[0] == 0
    until(lambda: nodes.health(nodes.second) == 503)  # Sealed, and no longer uninitialized.
    nodes.run("operator unseal", nodes.key, at=nodes.second)
    until(lambda: nodes.health(nodes.second) in (429, 473))


@pytest.mark.peer
def test_the_tutorial_for_a_first_server(tmp_path: Path, environment: dict[str, str]) -> None:
    """Run the tutorial in a shell in which ``vault`` is the ``caveau`` binary."""
    port = free_port()
    (tmp_path / "config.hcl").write_text(f"""
storage "raft" {{
  path    = "./vault/data"
  node_id = "node1"
}}
listener "tcp" {{
  address     = "127.0.0.1:{port}"
  tls_disable = "true"
}}
api_addr = "http://127.0.0.1:{port}"
cluster_addr = "https://127.0.0.1:{port + 1}"
ui = true
""")
    output = run(f"""
        mkdir -p ./vault/data
        vault server -config=config.hcl >server.log 2>&1 &
        trap 'kill $!; wait' EXIT
        export VAULT_ADDR=http://127.0.0.1:{port}
        until curl -s $VAULT_ADDR/v1/sys/health >health; do kill -0 $! || {{ cat server.log; exit 1; }}; sleep 0.1; done
        vault operator init >keys
        for number in 1 2 3; do
            vault operator unseal $(grep "Key $number:" keys | awk '{{print $NF}}')
        done
        until curl -sf $VAULT_ADDR/v1/sys/health >health; do sleep 0.1; done
        vault login $(grep 'Initial Root Token:' keys | awk '{{print $NF}}')
        vault operator raft list-peers
        vault operator raft autopilot set-config -dead-server-last-contact-threshold=10 \
            -server-stabilization-time=30 -cleanup-dead-servers=true -min-quorum=3 2>&1
        vault operator raft autopilot get-config
        vault operator seal
    """, tmp_path, environment)  # fmt: skip
    assert "nodes that restart are not removed" in " ".join(output.split())
    assert "Cleanup Dead Servers                  true" in output
    assert output.endswith("Success! Vault is sealed.\n")
