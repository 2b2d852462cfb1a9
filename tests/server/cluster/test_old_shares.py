"""A rekey locks out the old shares, and the other nodes of a cluster keep working."""

import asyncio
import contextlib
import os
import signal

import pytest
import requests
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.snapshots import unpack
from caveau.storage.snapshots.state import open_reader
from caveau.tests.server.seal.old_keys import readable_entries
from caveau.tests.support.installation import RAFT, Nodes, paused
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow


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


def test_old_shares_and_an_old_snapshot_do_not_open_a_new_snapshot(tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        api = nodes.start("a")
        api.write("cubbyhole/bank", {"pin": "earlier PIN"})
        old_seal, entries = ShamirSeal(bytes.fromhex(nodes.key)), snapshot_entries(api, tmp_path / "old")
        nodes.rekey()
        api.write("cubbyhole/bank", {"pin": "later PIN"})
        entries += snapshot_entries(api, tmp_path / "new")
    readable = b"".join(value for _, value in asyncio.run(readable_entries(old_seal, entries)))
    assert b"earlier PIN" in readable
    assert b"later PIN" not in readable


def test_a_standby_follows_rekeys_even_while_it_is_unreachable(nodes):
    check_unreachable_standby(nodes)


def check_unreachable_standby(nodes, leader_program=CAVEAU):
    nodes.start("a", leader_program)
    standby = nodes.start("b")
    assert not nodes.rekey()
    nodes.assert_serves(standby)
    with paused(standby):
        nodes.rekey()
        nodes.rekey()
    nodes.assert_serves(standby)


def test_a_standby_follows_a_rekey(nodes):
    check_standby(nodes)


def check_standby(nodes, standby_program=CAVEAU):
    nodes.start("a")
    standby = nodes.start("b", standby_program)
    assert not nodes.rekey()
    nodes.assert_serves(standby)


def test_a_node_that_was_killed_after_a_rekey_starts(tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        api = nodes.start("a")
        nodes.rekey()
        until(lambda: "removed from the Raft log" in api.server.log.read_text())
        os.kill(api.server.pid, signal.SIGKILL)
        nodes.close()
        api = nodes.start("a")
        api.write("sys/unseal", {"key": nodes.key})
        nodes.assert_serves(api)
        assert not api.read("sys/problems")["problems"]


def test_a_raft_node_that_was_stopped_needs_the_old_shares_and_then_the_new_ones(tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        nodes.start("a")
        os.kill(nodes.start("b").server.pid, signal.SIGKILL)
        old_key = nodes.key
        nodes.rekey()
        standby = nodes.start("b")
        standby.call("POST", "sys/unseal", {"key": old_key})
        until(lambda: standby.call("GET", "sys/seal-status").body["sealed"], problem=standby.server.log.read_text)
        standby.write("sys/unseal", {"key": nodes.key})
        nodes.assert_serves(standby)


def test_a_node_joins_with_the_new_share_although_the_log_starts_with_the_old_one(tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        api = nodes.start("a")
        for _ in range(40):
            api.write("cubbyhole/large", {"value": "x" * 10_000})
        nodes.rekey()
        assert not nodes.start("b").require("GET", "sys/seal-status").body["sealed"]
