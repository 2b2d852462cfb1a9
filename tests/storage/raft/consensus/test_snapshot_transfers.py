"""The leader's side of InstallSnapshot, and transfers that something interrupts."""

import hashlib

import pytest
from caveau.common.errors import StorageDamaged, StoreError
from caveau.storage.raft.consensus import install_snapshot
from caveau.storage.raft.transport.messages import (
    DamageReport,
    InstallSnapshot,
    InstallSnapshotResponse,
    StaleTermResponse,
)

from .node import Node, append_requests, entry, of_type
from .test_install_snapshot import DATA, FIRST_CHUNK, LAST_CHUNK, next_offset

WANTS_SNAPSHOT = DamageReport(state_damaged=True, log_incomplete=False, wants_snapshot=True)
HEALTHY = DamageReport(state_damaged=False, log_incomplete=False, wants_snapshot=False)


class Leader(Node):
    """A leader whose snapshots have two chunks. ``open_snapshots`` holds those that it has not closed."""

    def __init__(self):
        super().__init__(max_trailing_entries=5)
        self.state_machine.padding = install_snapshot._CHUNK_BYTES
        self.open_snapshots, create = [], self.state_machine.create_snapshot

        def create_snapshot():
            source = create()
            source.close = lambda: self.open_snapshots.remove(source)
            self.open_snapshots.append(source)
            return source

        self.state_machine.create_snapshot = create_snapshot
        self.win_election()
        self.replicate()

    def write(self, count):
        """Commit entries with the help of ``b``, and compact the log."""
        for _ in range(count):
            self.propose()
        self.replicate()
        for _ in range(2):  # a flush may have to finish first
            self.run_background()
            self.run_cycle()

    def chunks(self):
        """Run until nothing is left to do, and return the chunks that were sent to ``c``."""
        sent = []
        for _ in range(3):
            sent += self.run_cycle()
            self.run_background()
        return [chunk for peer, chunk in of_type(InstallSnapshot, sent) if peer == "c"]

    def acknowledge(self, chunk):
        self.step("c", InstallSnapshotResponse(chunk.term, chunk.transfer_id, chunk.offset + len(chunk.data)))

    def start_transfer(self):
        """Let ``c`` request a snapshot, and return the first chunk."""
        self.step("c", WANTS_SNAPSHOT)
        [chunk] = self.chunks()
        return chunk

    def wait(self, seconds):
        """Let time pass without losing the quorum."""
        self.now += seconds
        self.receive_response("b", self.raft.log.last_index + 1)


@pytest.fixture
def leader():
    return Leader()


def test_a_follower_that_needs_compacted_entries_gets_a_snapshot_and_then_the_log(leader):
    leader.raft.on_connection_change("c", False)
    leader.write(20)
    leader.raft.on_connection_change("c", True)
    follower, chunks = Node(), []
    while sent := leader.chunks():
        chunks += sent
        follower.step("b", *sent)
        [(_, response)] = follower.advance_time(0)
        leader.step("c", response)
    assert (len(chunks), leader.open_snapshots) == (2, [])
    assert (follower.state_machine.index, follower.state_machine.rows) == (22, leader.state_machine.rows)
    leader.propose()
    assert append_requests(leader.run_cycle(), "c")[-1][1][-1] == 23


def test_heartbeats_do_not_abort_the_transfer_to_a_follower_with_a_conflicting_log(leader):
    """A deposed leader's log can end among the entries that the new leader still has."""
    leader.raft.on_connection_change("c", False)
    leader.step("b", StaleTermResponse(2))
    leader.win_election()
    leader.write(20)
    follower = Node()
    follower.receive_append(*(entry(i, 2) for i in range(2, leader.raft.log.last_index)), prev=1, prev_term=0, term=2)
    follower.run_cycle()
    leader.raft.on_connection_change("c", True)
    for _ in range(20):
        leader.wait(leader.timeouts.heartbeat * 1.1)  # for each round trip
        leader.run_background()
        for message in [message for peer, message in leader.run_cycle() if peer == "c"]:
            follower.step("b", message)
            for _, response in follower.advance_time(0):
                leader.step("c", response)
    assert follower.state_machine.index == leader.state_machine.index


def test_a_follower_that_waits_for_a_snapshot_gets_only_the_regular_heartbeats(leader):
    leader.raft.on_connection_change("c", False)
    leader.write(20)
    leader.raft.on_connection_change("c", True)
    leader.chunks()
    leader.receive_response("c", 2, success=False)
    assert not append_requests(leader.run_cycle(), "c")


def test_a_damaged_follower_gets_one_snapshot_for_each_request(leader):
    leader.acknowledge(leader.start_transfer())
    [last] = leader.chunks()
    leader.acknowledge(last)
    assert (leader.chunks(), leader.open_snapshots) == ([], [])


def test_a_lost_chunk_is_sent_again_and_hashed_once(leader):
    first = leader.start_transfer()
    for _ in range(2):  # on a slow link, it is still in transit
        leader.wait(60)
        leader.step("c", WANTS_SNAPSHOT)
        assert leader.chunks() == []
    leader.receive_response("c", 3)  # to a later request
    leader.run_cycle()
    leader.wait(4)
    assert leader.chunks() == []
    leader.wait(2)
    leader.run_cycle()  # The next cycle finds this read in progress.
    assert leader.chunks() == [first]
    leader.acknowledge(first)
    [last] = leader.chunks()
    assert last.sha256 == hashlib.sha256(first.data + last.data).digest()


def test_a_duplicate_response_does_not_duplicate_a_chunk(leader):
    first = leader.start_transfer()
    for count in (1, 0):
        leader.acknowledge(first)
        assert len(leader.chunks()) == count


@pytest.fixture
def first_chunk(leader):
    """The start of a transfer to ``c``, which lags and has just lost its connection."""
    leader.write(20)
    leader.wait(0.2)
    [first] = leader.chunks() + leader.chunks()
    leader.raft.on_connection_change("c", False)
    return first


def test_a_transfer_resumes_after_a_reconnect(leader, first_chunk):
    leader.wait(30)
    assert leader.chunks() == []
    leader.raft.on_connection_change("c", True)
    leader.run_cycle()
    leader.acknowledge(first_chunk)  # while the leader reads that chunk again
    [last] = leader.chunks()
    assert (last.transfer_id, last.offset) == (first_chunk.transfer_id, len(first_chunk.data))


def test_the_snapshot_for_a_follower_that_stays_away_is_released(leader, first_chunk):
    leader.wait(61)
    assert (leader.chunks(), leader.open_snapshots) == ([], [])


@pytest.mark.parametrize(("peer", "term", "transfer_id"), [("b", 1, 1), ("c", 0, 1), ("c", 1, 2)])
def test_a_response_to_another_transfer_is_ignored(leader, peer, term, transfer_id):
    first = leader.start_transfer()
    assert (first.term, first.transfer_id) == (1, 1)
    leader.step(peer, InstallSnapshotResponse(term, transfer_id, first.size))
    assert (leader.chunks(), leader.raft.replication.match_index("c"), len(leader.open_snapshots)) == ([], 0, 1)


@pytest.mark.parametrize("stage", ["creating", "reading", "waiting"])
@pytest.mark.parametrize("interrupt", [
    lambda leader: leader.raft.on_connection_change("c", False),
    lambda leader: leader.step("c", HEALTHY),
    lambda leader: leader.step("b", StaleTermResponse(5)),
    lambda leader: setattr(leader.raft.damage, "found_in_state", True),
], ids=["disconnected", "no longer needed", "deposed", "damaged"])  # fmt: skip
def test_an_interrupted_transfer_stops_and_releases_its_snapshot(leader, stage, interrupt):
    leader.step("c", WANTS_SNAPSHOT)
    leader.advance_time(0)
    for _ in range(["creating", "reading", "waiting"].index(stage)):
        leader.run_background()
    leader.sent.clear()
    interrupt(leader)
    assert (leader.chunks(), leader.open_snapshots) == ([], [])


def test_no_snapshot_is_sent_during_a_restore(leader):
    leader.step("c", WANTS_SNAPSHOT)
    leader.run_cycle()
    leader.state_machine.staging_index = 2
    assert (leader.chunks(), leader.open_snapshots) == ([], [])
    leader.state_machine.staging_index = 0
    assert len(leader.chunks()) == 1


def test_a_leader_that_finds_damage_in_its_snapshot_reports_it_instead_of_sending_it(leader):
    error, reported = StorageDamaged("a page is unreadable"), []

    def create_snapshot():
        raise error

    leader.state_machine.create_snapshot, leader.raft.damage.on_damaged_snapshot = create_snapshot, reported.append
    leader.step("c", WANTS_SNAPSHOT)
    assert (leader.chunks(), reported, leader.raft.damage.state_damaged) == ([], [error], True)


def test_a_leader_that_cannot_create_a_snapshot_keeps_leading_and_tries_again_later(leader, caplog):
    def fail():
        raise StoreError("the disk is full")

    create, leader.state_machine.create_snapshot = leader.state_machine.create_snapshot, fail
    leader.step("c", WANTS_SNAPSHOT)
    assert (leader.chunks(), leader.raft.is_leader, leader.raft.damage.state_damaged) == ([], True, False)
    assert caplog.text.count("the disk is full") == 1
    leader.state_machine.create_snapshot = create
    for seconds, chunks in ((14, 0), (2, 1)):
        leader.wait(seconds)
        leader.step("c", WANTS_SNAPSHOT)
        assert len(leader.chunks()) == chunks


def test_compaction_keeps_the_entries_that_follow_a_snapshot_in_transit(leader):
    first = leader.start_transfer()
    leader.write(20)
    assert leader.raft.log.first_index == first.last_included_index == 2


def test_a_follower_writes_one_chunk_in_each_cycle():
    node = Node()
    node.step("b", FIRST_CHUNK)
    assert next_offset(node, LAST_CHUNK) == len(FIRST_CHUNK.data)
    assert next_offset(node, LAST_CHUNK) == len(DATA)


def test_a_follower_does_not_acknowledge_a_snapshot_that_it_failed_to_store(caplog):
    def install(*_):
        raise OSError("No space left on device")

    node = Node()
    node.state_machine.install = install
    next_offset(node, FIRST_CHUNK)
    node.step("b", LAST_CHUNK)
    assert (node.advance_time(0), node.raft.log.last_index) == ([], 1)
    assert "No space left on device" in caplog.text
    assert next_offset(node, LAST_CHUNK) == 0


def test_a_damaged_follower_replays_its_log_after_an_older_snapshot():
    node = Node()
    node.receive_append(*(entry(index, 2) for index in range(2, 12)), prev=1, prev_term=0, term=2, commit=11)
    node.run_cycle()
    node.raft.damage.found_in_state = True
    for chunk in (FIRST_CHUNK, LAST_CHUNK):
        node.step("b", chunk)
        node.advance_time(0)
    assert node.state_machine.rows == {"key": b"value", "k10": b"2", "k11": b"2"}
    assert not node.raft.damage.state_damaged


@pytest.mark.parametrize("has_stored_chunk", [False, True])
def test_a_long_log_is_not_kept_for_a_follower_that_stores_nothing(leader, has_stored_chunk):
    leader.replicate("bc")
    leader.propose(5 << 20)  # fills the window
    leader.replicate()
    leader.write(20)
    assert leader.raft.log.first_index == 1
    leader.wait(61)
    leader.write(20)
    assert leader.raft.log.first_index > 30
    leader.wait(0.2)
    [first] = leader.chunks() + leader.chunks()
    if has_stored_chunk:  # it may take minutes to install a large snapshot
        leader.acknowledge(first)
        leader.chunks()
    leader.wait(61)
    leader.write(20)
    assert (leader.raft.log.first_index <= first.last_included_index) is has_stored_chunk


def test_chunks_follow_the_speed_of_the_link_and_keep_their_hash_when_they_are_cut_differently(leader):
    leader.state_machine.padding = 4 << 20
    chunk = leader.start_transfer()
    leader.raft.replication.progress["c"].min_round_trip_seconds = 0.01
    data, sizes = chunk.data, []
    for seconds in (0.01, 0.03, 0.01, 0.01, 0.01, 0.05):
        leader.wait(seconds)
        leader.acknowledge(chunk)
        [chunk] = leader.chunks()
        data += chunk.data
        sizes.append(len(chunk.data) >> 10)
    assert sizes == [256, 256, 512, 1024, 1024, 512]
    leader.step("c", InstallSnapshotResponse(chunk.term, chunk.transfer_id, 0))  # it has restarted
    while not chunk.sha256:
        [chunk] = leader.chunks()
        data = data[: chunk.offset] + chunk.data
        leader.acknowledge(chunk)
    assert chunk.sha256 == hashlib.sha256(data).digest()
