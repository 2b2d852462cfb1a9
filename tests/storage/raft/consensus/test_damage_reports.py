"""What a damaged node reports to its peers, and how long they believe it."""

from math import inf

import pytest
from caveau.storage.raft.log.wal import mark_incomplete
from caveau.storage.raft.transport.messages import DamageReport

from .node import Node

HEALTHY = DamageReport(state_damaged=False, log_incomplete=False, wants_snapshot=False)
WANTS_SNAPSHOT = DamageReport(state_damaged=True, log_incomplete=False, wants_snapshot=True)
BACKING_OFF = DamageReport(state_damaged=True, log_incomplete=False, wants_snapshot=False)


def reports(sent):
    return [(peer, message) for peer, message in sent if isinstance(message, DamageReport)]


def to_all(report):
    return [("b", report), ("c", report)]


def repair(node):
    """Damage the state machine, and replace it with a snapshot."""
    node.raft.damage.found_in_state = True
    node.raft.damage.on_snapshot_installed()


def assert_backoff(node, seconds):
    """Damage the state machine, and check that the node wants a snapshot after exactly ``seconds``."""
    node.raft.damage.found_in_state = True
    node.now += seconds - 0.25
    assert not node.raft.damage.wants_snapshot
    node.now += 0.25
    assert node.raft.damage.wants_snapshot


def test_a_healthy_node_reports_nothing():
    node = Node()
    assert reports(node.run_cycle() + node.advance_time(60)) == []
    assert node.raft.damage.next_deadline() == inf


def test_a_report_is_repeated_until_the_node_has_reported_that_it_is_healthy():
    node = Node()
    damage = node.raft.damage
    damage.found_in_state = True
    assert damage.next_deadline() == node.now + 0.5
    assert reports(node.run_cycle()) == to_all(WANTS_SNAPSHOT)
    assert reports(node.advance_time(0.25)) == []
    assert reports(node.advance_time(0.25)) == to_all(WANTS_SNAPSHOT)
    damage.on_snapshot_installed()
    assert damage.next_deadline() == node.now + 0.5
    assert reports(node.run_cycle()) == to_all(HEALTHY)
    assert reports(node.advance_time(60)) == []
    assert damage.next_deadline() == inf


def test_a_changed_report_is_sent_immediately_but_a_reconnection_does_not_cause_one():
    node = Node()
    repair(node)
    node.now += 0.75
    node.raft.damage.found_in_state = True
    assert reports(node.run_cycle()) == to_all(BACKING_OFF)
    assert reports(node.advance_time(0.25)) == to_all(WANTS_SNAPSHOT)
    for is_connected in (False, True):
        node.raft.on_connection_change("b", is_connected)
    assert reports(node.run_cycle()) == []


def test_a_peer_that_connects_for_the_first_time_gets_the_report_immediately():
    node = Node()
    node.raft.on_connection_change("c", False)
    node.raft.damage.found_in_state = True
    assert reports(node.run_cycle()) == [("b", WANTS_SNAPSHOT)]
    node.raft.on_connection_change("c", True)
    assert reports(node.run_cycle()) == [("c", WANTS_SNAPSHOT)]


def test_the_driver_is_notified_once_when_damage_appears_and_once_when_it_is_repaired():
    node, changes = Node(), []
    damage = node.raft.damage
    damage.on_change = lambda: changes.append(damage.state_damaged)
    node.run_cycle()
    damage.found_in_state = True
    node.advance_time(1)
    damage.on_snapshot_installed()
    node.advance_time(1)
    assert changes == [True, False]


def test_a_node_without_its_files_requests_no_snapshot_while_it_queries_its_peers():
    node = Node()
    mark_incomplete(node.disk)
    node.recover()
    node.raft.on_connection_change("b", True)
    assert reports(node.run_cycle()) == [("b", DamageReport(True, log_incomplete=True, wants_snapshot=False))]


def test_the_pause_between_repairs_doubles_up_to_an_hour_and_is_reset_after_two():
    node = Node()
    for doublings in range(14):
        repair(node)
        assert_backoff(node, min(2**doublings, 3600))
    node.now += 3599
    repair(node)
    assert_backoff(node, 3600)
    node.now += 3600
    repair(node)
    assert_backoff(node, 1)


def test_a_snapshot_that_was_no_repair_does_not_delay_one():
    node = Node()
    node.raft.damage.on_snapshot_installed()
    node.raft.damage.found_in_state = True
    assert node.raft.damage.wants_snapshot


def test_a_report_expires_after_ten_seconds_although_a_snapshot_was_sent():
    node = Node()
    damage = node.raft.damage
    node.step("b", WANTS_SNAPSHOT)
    assert (damage.of_peer("b"), damage.of_peer("c")) == (WANTS_SNAPSHOT, HEALTHY)
    node.now += 9.75
    for peer in "bc":
        damage.on_snapshot_sent(peer)
    assert (damage.of_peer("b"), damage.of_peer("c")) == (BACKING_OFF, HEALTHY)
    node.now += 0.25
    assert damage.of_peer("b") == HEALTHY


@pytest.mark.parametrize(("disconnected", "report"), [("b", HEALTHY), ("c", WANTS_SNAPSHOT)])
def test_a_report_is_discarded_when_its_sender_disconnects(disconnected, report):
    node = Node()
    node.step("b", WANTS_SNAPSHOT)
    node.raft.on_connection_change(disconnected, False)
    assert node.raft.damage.of_peer("b") == report
