"""The real ``bao operator raft snapshot`` saves and restores Caveau, on Raft and on SQLite, as it does OpenBao."""

import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, suppress
from pathlib import Path

import hvac
import pytest
from caveau.tests.support.peers import Server, bao_binary, bao_server_sealed, caveau_server_sealed, clean_environment
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.peer, pytest.mark.slow]

_COMMON_CONFIG = """
listener "tcp" {
  address = "127.0.0.1:$PORT"
  tls_disable = true
}
api_addr = "http://127.0.0.1:$PORT"
disable_mlock = true
"""
RAFT = 'storage "raft" {\n  path = "$HOME"\n  node_id = "a"\n}\ncluster_addr = "https://127.0.0.1:1"' + _COMMON_CONFIG
SQLITE = 'storage "sqlite" {\n  path = "$HOME/data"\n}' + _COMMON_CONFIG
SERVERS = {
    "caveau-raft": lambda: caveau_server_sealed(RAFT),
    "bao-raft": lambda: bao_server_sealed(RAFT),
    "caveau-sqlite": lambda: caveau_server_sealed(SQLITE),
}


Connect = Callable[[Server], hvac.Client]


@pytest.fixture
def connect() -> Iterator[Connect]:
    """A factory for hvac clients, which are closed after the test."""
    with ExitStack() as stack:

        def make(server: Server) -> hvac.Client:
            client = hvac.Client(url=server.address)
            stack.callback(client.adapter.close)
            return client

        yield make


def unseal_and_wait(client: hvac.Client, init_response: dict[str, list[str]]) -> hvac.Client:
    """Unseal the server with the keys in ``init_response``, wait until it is active and return the root client."""
    client.token = init_response["root_token"]
    client.sys.submit_unseal_keys(init_response["keys"][:2])
    # The node must first win its own election.
    until(lambda: isinstance(client.sys.read_health_status(method="GET"), dict))
    return client


def run_bao_snapshot(server: Server, token: str, home: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run ``bao operator raft snapshot`` with the given arguments."""
    environment = clean_environment(home) | {"BAO_ADDR": server.address, "BAO_TOKEN": token}
    return subprocess.run(
        [bao_binary(), "operator", "raft", "snapshot", *arguments],
        env=environment, capture_output=True, text=True,
    )  # fmt: skip


def is_restored(client: hvac.Client) -> bool:
    with suppress(hvac.exceptions.VaultError):
        return bool(client.secrets.kv.v1.read_secret("app", mount_point="kv")["data"] == {"v": "before"})
    return False


@pytest.mark.parametrize("kind", SERVERS)
def test_save_and_restore(connect: Connect, kind: str, tmp_path: Path) -> None:
    start: Callable[[], AbstractContextManager[Server]] = SERVERS[kind]
    file = tmp_path / "a.snap"
    with start() as server:
        init_response = connect(server).sys.initialize(3, 2)
        client, token = unseal_and_wait(connect(server), init_response), init_response["root_token"]
        client.sys.enable_secrets_engine("kv", options={"version": "1"})
        client.secrets.kv.v1.create_or_update_secret("app", {"v": "before"}, mount_point="kv")
        result = run_bao_snapshot(server, token, tmp_path, "save", str(file))
        assert (result.returncode, result.stdout, result.stderr) == (0, "", "")
        client.secrets.kv.v1.create_or_update_secret("app", {"v": "after"}, mount_point="kv")
        rejected = run_bao_snapshot(server, "wrong", tmp_path, "restore", str(file))
        assert rejected.returncode != 0
        assert "permission denied" in rejected.stderr
        assert client.secrets.kv.v1.read_secret("app", mount_point="kv")["data"] == {"v": "after"}
        result = run_bao_snapshot(server, token, tmp_path, "restore", str(file))
        assert (result.returncode, result.stderr) == (0, "")
        if kind == "bao-raft":  # OpenBao responds first, and restores the snapshot in the background.
            until(lambda: is_restored(client), problem=server.log.read_text)
        assert client.secrets.kv.v1.read_secret("app", mount_point="kv")["data"] == {"v": "before"}
    with start() as other:
        theirs = connect(other).sys.initialize(1, 1)
        unseal_and_wait(connect(other), theirs)
        rejected = run_bao_snapshot(other, theirs["root_token"], tmp_path, "restore", str(file))
        assert "use the snapshot-force API to bypass this check" in rejected.stderr
        result = run_bao_snapshot(other, theirs["root_token"], tmp_path, "restore", "-force", str(file))
        assert (result.returncode, result.stderr) == (0, "")
        if kind == "bao-raft":  # Until it is restarted, OpenBao still requires its own previous number of key shares.
            return
        client = unseal_and_wait(connect(other), init_response)
        assert client.secrets.kv.v1.read_secret("app", mount_point="kv")["data"] == {"v": "before"}


def test_hvac(connect: Connect, tmp_path: Path) -> None:
    with caveau_server_sealed(RAFT) as server:
        init_response = connect(server).sys.initialize(3, 2)
        client = unseal_and_wait(connect(server), init_response)
        client.sys.enable_secrets_engine("kv", options={"version": "1"})
        client.secrets.kv.v1.create_or_update_secret("app", {"v": "before"}, mount_point="kv")
        content = client.sys.take_raft_snapshot().content
        client.secrets.kv.v1.create_or_update_secret("app", {"v": "after"}, mount_point="kv")
        assert client.sys.restore_raft_snapshot(content).status_code == 204
        assert client.secrets.kv.v1.read_secret("app", mount_point="kv")["data"] == {"v": "before"}
