"""Migration from the storage of a real OpenBao with auto-unseal: a Raft directory after a crash, and PostgreSQL."""

import asyncio
import os
import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import hvac
import pytest
from caveau.server.config import ServerConfig, load
from caveau.server.core import Core
from caveau.server.offline.adoption.report import Report
from caveau.server.offline.adoption.run import adopt
from caveau.server.process.parts import make_auto_seals, make_seal, make_store
from caveau.storage.vault_data import Unreadable, old_store_from_config
from caveau.tests.support.peers import bao_binary, server_at
from caveau.tests.support.postgresql import Cluster
from caveau.tests.support.waiting import until

from .test_run import config, sqlite

pytestmark = pytest.mark.peer

LISTENER = """
listener "tcp" {
  address = "127.0.0.1:$PORT"
  tls_disable = true
}
api_addr = "http://127.0.0.1:$PORT"
cluster_addr = "https://127.0.0.1:8201"  # only announced: there is no other node
"""
SEAL = f"""
seal "static" {{
  current_key_id = "one"
  current_key = "{"5a" * 32}"
}}
"""
RAFT = f"""{LISTENER}{SEAL}
storage "raft" {{
  path = "$HOME/raft"
  node_id = "old"
}}
"""


@contextmanager
def run_openbao(home: Path, text: str, token: str = "") -> Iterator[tuple[hvac.Client, int]]:
    """Run OpenBao with its data in ``home``, and yield a client and the process ID. Initialize it unless a ``token`` is
    given.
    """
    with server_at(home, [bao_binary()], text) as server:
        client = hvac.Client(server.address, token=token)
        if not token:
            init = client.sys.initialize(None, None, recovery_shares=1, recovery_threshold=1)
            client.token = init["root_token"]
        until(lambda: client.sys.read_health_status().status_code == 200)
        yield client, server.pid


def read_policy(new: ServerConfig, name: str) -> str:
    """Start the new server with auto-unseal, and return the text of a policy."""

    async def read() -> str:
        physical, seal = await asyncio.to_thread(make_store, new.storage), make_seal(new)
        await physical.open()
        core = Core(new, physical, seal)
        try:
            await core.start()
            root = core.unsealed()
            stored_policy = await root.policies.get(root.store, name)
            return "" if stored_policy is None else stored_policy.text
        finally:
            await core.stop()
            await physical.close()
            await seal.close()

    return asyncio.run(read())


def migrate(home: Path, new: ServerConfig) -> Report:
    """Migrate the server that is configured in ``home`` to the storage of ``new``."""
    old = load([str(home / "server.hcl")], {})
    assert old.storage is not None
    store = old_store_from_config(old.storage.type, old.storage.options)
    seals = list(make_auto_seals(old.seals).values())
    return adopt(store, new, lambda *_: (), seals, told=lambda *_: None)  # type: ignore[arg-type]


@pytest.mark.slow
def test_a_raft_directory_after_a_crash_with_auto_unseal(tmp_path: Path) -> None:
    home, data = tmp_path, tmp_path / "raft"
    data.mkdir()
    with run_openbao(home, RAFT) as (client, _):
        client.sys.create_or_update_policy("app", 'path "first" {}')
        token = client.token
    shutil.copy(data / "vault.db", tmp_path / "older.db")
    with run_openbao(home, RAFT, token) as (client, pid):
        client.sys.create_or_update_policy("app", 'path "second" {}')
        with pytest.raises(Unreadable, match="stop the old server"):
            migrate(home, config(sqlite(tmp_path)))
        client.sys.create_or_update_policy("large", "# " + "x" * 600_000 + '\npath "large" {}')
        os.kill(pid, signal.SIGKILL)
    shutil.copy(tmp_path / "older.db", data / "vault.db")  # The Raft log is now ahead of the state machine.
    new = config(sqlite(tmp_path), *load([str(home / "server.hcl")], {}).seals)
    report = migrate(home, new)
    assert report.last_write == pytest.approx(time.time(), abs=120)
    assert not report.warnings
    assert read_policy(new, "app") == 'path "second" {}'
    assert read_policy(new, "large").endswith('path "large" {}')
    (data / "raft" / "raft.db").unlink()
    with pytest.raises(Unreadable, match="Copy the whole directory"):
        migrate(home, config(sqlite(tmp_path / "other"), *new.seals))


def test_postgresql(tmp_path: Path, postgresql: Cluster) -> None:
    database = postgresql.create_database()
    url = postgresql.url(database)
    text = f'{LISTENER}{SEAL}\nstorage "postgresql" {{\n  connection_url = "{url}"\n}}\n'
    with run_openbao(tmp_path, text) as (client, _):
        client.sys.create_or_update_policy("app", 'path "first" {}')
        with pytest.raises(Unreadable, match="a server still uses the old database: stop the old server first"):
            migrate(tmp_path, config(sqlite(tmp_path)))
    # A session stays listed until its PostgreSQL process has noticed that the client is gone.
    until(lambda: not postgresql.psql(f"SELECT 1 FROM pg_stat_activity WHERE datname = '{database}'"))
    new = config(sqlite(tmp_path), *load([str(tmp_path / "server.hcl")], {}).seals)
    migrate(tmp_path, new)
    assert read_policy(new, "app") == 'path "first" {}'
