"""A follower's handling of InstallSnapshot (figure 13 of the Raft paper)."""

import hashlib
import itertools
from dataclasses import replace

import msgpack
import pytest
from caveau.storage.raft.log import commands
from caveau.storage.raft.transport.messages import InstallSnapshot, InstallSnapshotResponse, StaleTermResponse

from .node import THREE_VOTERS, Node, entry

DATA = msgpack.packb({"rows": {"key": b"value"}})
FIRST_CHUNK = InstallSnapshot(2, 1, 9, 2, commands.encode_configuration(THREE_VOTERS), 1, len(DATA), 0, DATA[:5], b"")
LAST_CHUNK = replace(FIRST_CHUNK, offset=5, data=DATA[5:], sha256=hashlib.sha256(DATA).digest())


def next_offset(node, chunk):
    """Deliver a chunk, and return the offset that the node requests next."""
    node.step("b", chunk)
    ((_, response),) = node.advance_time(0)
    assert isinstance(response, InstallSnapshotResponse)
    return response.next_offset


def test_a_complete_snapshot_replaces_the_state_machine_and_the_log():
    node = Node()
    assert [next_offset(node, chunk) for chunk in (LAST_CHUNK, FIRST_CHUNK, FIRST_CHUNK)] == [0, 5, 5]
    assert node.state_machine.rows == {}
    assert next_offset(node, LAST_CHUNK) == len(DATA)
    assert node.state_machine.rows == {"key": b"value"}
    assert (node.raft.log.first_index, node.raft.log.last_applied, node.raft.replication.commit_index) == (9, 9, 9)


def test_a_snapshot_with_a_wrong_hash_is_requested_again():
    node = Node()
    next_offset(node, FIRST_CHUNK)
    assert next_offset(node, replace(LAST_CHUNK, sha256=bytes(32))) == 0
    assert (node.state_machine.rows, node.raft.log.last_index) == ({}, 1)


def test_a_follower_that_has_the_last_included_entry_keeps_its_log():
    node = Node()
    node.receive_append(*(entry(index, 2) for index in range(2, 12)), prev=1, prev_term=0, term=2)
    node.run_cycle()
    assert next_offset(node, FIRST_CHUNK) == len(DATA)
    assert node.raft.log.last_index == 11


def test_a_transfer_ends_whichever_messages_share_a_cycle():
    unneeded = replace(FIRST_CHUNK, transfer_id=2, last_included_index=1, last_included_term=0)
    messages = FIRST_CHUNK, LAST_CHUNK, replace(FIRST_CHUNK, transfer_id=3), unneeded, "entries"
    for has_begun, *sequence in itertools.product((False, True), messages, messages, messages):
        node = Node()
        if has_begun:
            next_offset(node, FIRST_CHUNK)
        for message in sequence:
            if message == "entries":
                node.receive_append(*(entry(index, 2) for index in range(2, 12)), prev=1, prev_term=0, term=2)
            else:
                node.step("b", message)
        node.advance_time(0)
        next_offset(node, FIRST_CHUNK)
        assert next_offset(node, LAST_CHUNK) == len(DATA)
        node.receive_append(prev=9, prev_term=2, term=2, commit=9)
        node.run_cycle()
        log = node.raft.log
        assert (log.last_applied, log.last_index) == (9, 11 if "entries" in sequence else 9), sequence


def test_a_snapshot_from_an_earlier_term_is_rejected():
    node = Node()
    node.step("c", StaleTermResponse(3))
    node.step("b", FIRST_CHUNK)
    assert node.advance_time(0) == [("b", StaleTermResponse(3))]


def test_a_node_that_crashed_before_it_recorded_the_term_of_a_snapshot_follows_that_leader():
    node = Node()
    node.step("b", replace(LAST_CHUNK, offset=0, data=DATA))
    node.raft.begin_cycle()
    for task in node.raft.take_blocking_tasks():  # the log is flushed only afterwards
        task()
    node.restart()
    assert (node.raft.log.current_term, node.raft.log.last_term) == (0, 2)

    node.receive_append(entry(10, 2), prev=9, prev_term=2, term=2, commit=10)
    node.run_cycle()
    assert node.raft.log.last_applied == 10


@pytest.mark.parametrize(("seconds", "term", "is_kept"), [(300, 2, True), (601, 2, False), (0, 3, False)])
def test_the_file_of_an_abandoned_transfer_is_deleted(seconds, term, is_kept):
    node, closed = Node(), []
    receive = node.state_machine.receive_snapshot

    def receive_snapshot(size):
        sink = receive(size)
        sink.close = lambda: closed.append(sink)
        return sink

    node.state_machine.receive_snapshot = receive_snapshot
    next_offset(node, FIRST_CHUNK)
    node.now += seconds
    node.receive_append(prev=1, prev_term=0, term=term)
    node.run_cycle()
    assert len(closed) == (0 if is_kept else 1)
