"""A rekey locks out the old shares, and the other nodes of a cluster keep working."""

import asyncio
import contextlib
import os
import signal
from dataclasses import replace

import pytest
import requests
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.snapshots import unpack
from caveau.storage.snapshots.state import open_reader
from caveau.tests.server.seal.old_keys import readable_entries
from caveau.tests.support.peers import free_port, server_at
from caveau.tests.support.released import NEWEST, V0_5
from caveau.tests.support.waiting import until

from .comparison import CURRENT, Api, Release, compared_with
from .test_late_writes import paused

pytestmark = [pytest.mark.heavy, pytest.mark.slow]

ONE_SHARE = {"secret_shares": 1, "secret_threshold": 1}
RAFT = 'storage "raft" { path = "$HOME/data" }'
LISTENER = """
listener "tcp" {
  address     = "127.0.0.1:$PORT"
  tls_disable = true
}
api_addr = "http://127.0.0.1:$PORT"
"""


class Nodes(contextlib.ExitStack):
    """Servers with one key share. On Raft, only the first one votes."""

    def __init__(self, folder, storage):
        super().__init__()
        self.folder, self.storage, self.ports, self.first = folder, storage, {}, None

    def start(self, release, name):
        is_new, port = name not in self.ports, self.ports.setdefault(name, free_port())
        (self.folder / name).mkdir(exist_ok=True)
        server = self.enter_context(server_at(self.folder / name, release.command, self.storage + LISTENER, port))
        if self.first is None:
            keys = Api(server).write("sys/init", ONE_SHARE).body
            self.key, self.first = keys["keys"][0], Api(replace(server, token=keys["root_token"]))
        elif is_new and self.storage == RAFT:
            leader = {"leader_api_addr": self.first.server.address, "non_voter": True}
            Api(server).write("sys/storage/raft/join", leader)
        api = Api(replace(server, token=self.first.server.token))
        if is_new:
            api.write("sys/unseal", {"key": self.key})
            self.assert_serves(api)
        return api

    def rekey(self):
        nonce = self.first.write("sys/rekey/init", ONE_SHARE).body["nonce"]
        reply = self.first.write("sys/rekey/update", {"key": self.key, "nonce": nonce})
        self.key = reply.body["keys"][0]
        return reply.warnings

    def assert_serves(self, api):
        value = {"value": os.urandom(8).hex()}
        # A standby can briefly redirect while it and the leader have different CAs, and then nothing is written.
        until(lambda: api.call("POST", "cubbyhole/a", value).status < 300, problem=api.server.log.read_text)
        until(lambda: api.call("GET", "cubbyhole/a").body.get("data") == value, problem=api.server.log.read_text)


@pytest.fixture(params=["raft", pytest.param("postgresql", marks=pytest.mark.peer)])
def nodes(request, tmp_path):
    storage = RAFT
    if request.param == "postgresql":
        postgresql = request.getfixturevalue("postgresql")
        url = postgresql.url(postgresql.create_database())
        storage = (
            f'storage "postgresql" {{\n connection_url = "{url}"\n ha_enabled = true\n performance_multiplier = 3\n}}'
        )
    with Nodes(tmp_path, storage) as nodes:
        yield nodes


def snapshot_entries(api, folder):
    folder.mkdir()
    url, headers = f"{api.server.address}/v1/sys/storage/raft/snapshot", {"X-Vault-Token": api.server.token}
    (folder / "snapshot").write_bytes(requests.get(url, headers=headers, timeout=120).content)
    with contextlib.closing(open_reader(unpack(folder / "snapshot", folder).state)) as state:
        return state.execute("SELECT k, v FROM entries").fetchall()


@compared_with(V0_5)
def test_old_shares_and_an_old_snapshot_do_not_open_a_new_snapshot(release, tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        api = nodes.start(release, "a")
        api.write("cubbyhole/bank", {"pin": "earlier PIN"})
        old_seal, entries = ShamirSeal(bytes.fromhex(nodes.key)), snapshot_entries(api, tmp_path / "old")
        nodes.rekey()
        api.write("cubbyhole/bank", {"pin": "later PIN"})
        entries += snapshot_entries(api, tmp_path / "new")
    readable = b"".join(value for _, value in asyncio.run(readable_entries(old_seal, entries)))
    assert b"earlier PIN" in readable
    with release.fixed():
        assert b"later PIN" not in readable


@compared_with(NEWEST, long=True)
def test_a_standby_follows_rekeys_even_while_it_is_unreachable(release, nodes):
    nodes.start(release, "a")
    standby = nodes.start(Release(CURRENT), "b")
    assert not nodes.rekey()
    nodes.assert_serves(standby)
    with paused(standby):
        nodes.rekey()
        nodes.rekey()
    nodes.assert_serves(standby)


@compared_with(NEWEST, long=True)
def test_a_standby_of_either_release_follows_a_rekey(release, nodes):
    nodes.start(Release(CURRENT), "a")
    standby = nodes.start(release, "b")
    assert not nodes.rekey()
    nodes.assert_serves(standby)


@compared_with(NEWEST, long=True)
def test_either_release_opens_the_files_of_a_node_that_was_killed_after_a_rekey(release, tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        api = nodes.start(Release(CURRENT), "a")
        nodes.rekey()
        until(lambda: "removed from the Raft log" in api.server.log.read_text())
        os.kill(api.server.pid, signal.SIGKILL)
        nodes.close()
        api = nodes.start(release, "a")
        api.write("sys/unseal", {"key": nodes.key})
        nodes.assert_serves(api)
        assert not api.read("sys/problems")["problems"]


def test_a_raft_node_that_was_stopped_needs_the_old_shares_and_then_the_new_ones(tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        nodes.start(Release(CURRENT), "a")
        os.kill(nodes.start(Release(CURRENT), "b").server.pid, signal.SIGKILL)
        old_key = nodes.key
        nodes.rekey()
        standby = nodes.start(Release(CURRENT), "b")
        standby.call("POST", "sys/unseal", {"key": old_key})
        until(lambda: standby.call("GET", "sys/seal-status").body["sealed"], problem=standby.server.log.read_text)
        standby.write("sys/unseal", {"key": nodes.key})
        nodes.assert_serves(standby)


@compared_with(V0_5)
def test_a_node_joins_with_the_new_share_although_the_log_starts_with_the_old_one(release, tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        api = nodes.start(release, "a")
        for _ in range(40):
            api.write("cubbyhole/large", {"value": "x" * 10_000})
        nodes.rekey()
        assert not nodes.start(release, "b").require("GET", "sys/seal-status").body["sealed"]
