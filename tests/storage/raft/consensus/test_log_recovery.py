"""A node that may have lost its entries, its term and its vote, and the peers that help it to recover."""

import pytest
from caveau.storage.raft.consensus.election import LogDiverged
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import INCOMPLETE_MARKER, mark_incomplete
from caveau.storage.raft.transport.messages import (
    DamageReport,
    MatchIndexCheck,
    PreVote,
    RecoveryRequest,
    RecoveryResponse,
    TimeoutNow,
)

from .node import THREE_VOTERS, Node, append_requests, append_responses, entry, make_configuration, message_types


class RecoveringNode(Node):
    """Has applied entry 2 in term 1, and has then restarted with a log that is marked as incomplete."""

    def __init__(self, configuration=THREE_VOTERS):
        super().__init__(configuration)
        self.configuration = configuration
        self.receive_append(entry(2), prev=1, prev_term=0, term=1, commit=2)
        self.run_cycle()
        mark_incomplete(self.disk)
        self.reconnect()

    def reconnect(self):
        self.recover()
        for server in self.configuration.servers[1:]:
            self.raft.on_connection_change(server.id, True)
        self.now += 1  # the lease that a restarted node assumes has expired
        self.request_id = self.last_request_id()

    def last_request_id(self):
        return [message.request_id for _, message in self.run_cycle() if isinstance(message, RecoveryRequest)][-1]

    def receive_positions(self, peers, term=3, last_index=4, last_term=2, incomplete=False, previous=None):
        latest, previous = map(commands.encode_configuration, (self.configuration, previous or self.configuration))
        for peer in peers:
            self.step(
                peer, RecoveryResponse(self.request_id, term, last_index, last_term, incomplete, latest, previous)
            )

    def start_second_round(self, **first_responses):
        self.random /= 2  # for a new request ID
        self.receive_positions([server.id for server in self.configuration.servers[1:]], **first_responses)
        self.request_id = self.last_request_id()


def test_it_neither_votes_nor_acknowledges_until_all_other_voters_have_responded():
    node = RecoveringNode(make_configuration("abcde"))
    node.start_second_round()
    node.receive_positions("bcd")
    assert node.raft.recovery.responders == ["b", "c", "d"]
    assert not node.grants_vote(term=9, last_term=8, last_index=99)
    node.receive_append(entry(3), prev=2, prev_term=1, term=3)
    assert append_responses(node.run_cycle()) == []
    assert node.raft.leader.id == "b"  # so that it can forward requests
    node.receive_positions("e")
    node.receive_append(entry(3), prev=2, prev_term=1, term=3)
    assert append_responses(node.run_cycle()) == [(4, True)]


def test_it_does_not_help_a_deposed_leader_or_vote_again_in_the_highest_term():
    node = RecoveringNode()
    node.start_second_round(term=2)
    node.receive_positions("b", term=2)
    node.receive_positions("c", term=5)
    node.receive_append(entry(3), prev=2, prev_term=1, term=2)
    assert append_responses(node.run_cycle()) == []
    assert not node.grants_vote("b", term=5)
    assert node.grants_vote("b", term=6)


def test_it_votes_only_for_a_log_that_reaches_the_most_up_to_date_one():
    """Entry 9 may be committed although it is in no response of the first round: the leader c has counted this node's
    forgotten acknowledgement and a later one from b, and has then lost power before its own flush."""
    node = RecoveringNode()
    node.start_second_round(last_index=4)
    assert not node.grants_vote("c", term=4, last_index=4)
    node.receive_positions("b", last_index=9)
    node.receive_positions("c", last_index=4)
    assert not node.grants_vote("c", term=4, last_index=8)
    assert node.grants_vote("b", term=4, last_index=9)


def test_the_first_round_still_counts_if_a_peer_loses_its_log_before_the_second():
    node = RecoveringNode(make_configuration("abcde"))
    node.random /= 2
    node.receive_positions("bcd")
    node.receive_positions("e", term=5, last_index=9)
    node.request_id = node.last_request_id()
    node.receive_positions("bcd")
    node.receive_positions("e", incomplete=True)
    assert not node.grants_vote("b", term=5, last_index=9)
    assert not node.grants_vote("b", term=6, last_index=8)
    assert node.grants_vote("b", term=6, last_index=9)


def test_it_campaigns_only_after_it_has_caught_up_even_across_a_restart():
    node = RecoveringNode()
    node.start_second_round()
    node.receive_positions("bc")
    node.receive_append(entry(3, 2), prev=2, prev_term=1, term=3)
    node.step("b", TimeoutNow(3))
    assert message_types(node.advance_time(9) + node.advance_time(9)) & {PreVote} == set()
    assert node.raft.term == 3
    node.reconnect()
    node.start_second_round()
    node.receive_positions("bc")
    node.receive_append(entry(4, 2), prev=3, prev_term=2, term=3)
    assert PreVote in message_types(node.run_cycle() + node.advance_time(9))
    assert INCOMPLETE_MARKER not in node.disk.names()


def test_a_response_to_a_request_from_before_a_restart_is_ignored():
    node = RecoveringNode()
    old_request_id, node.random = node.request_id, 0.25
    node.reconnect()
    node.request_id = old_request_id
    node.random = 0.5  # so that a second round would have the old ID too
    for _ in range(2):
        node.receive_positions("bc")
    assert node.raft.recovery.is_querying


def test_two_of_three_nodes_cannot_recover_from_the_third():
    node = RecoveringNode()
    for _ in range(3):
        node.receive_positions("b")
        node.receive_positions("c", incomplete=True)
    assert node.raft.recovery.is_querying


def test_two_of_five_nodes_recover_after_a_second_round():
    node = RecoveringNode(make_configuration("abcde"))
    for is_querying in (True, False):
        node.random /= 2
        node.receive_positions("bcd")
        node.receive_positions("e", incomplete=True)
        assert node.raft.recovery.is_querying is is_querying
        if is_querying:
            node.request_id = node.last_request_id()


@pytest.mark.parametrize(
    ("latest", "previous", "recovers"),
    [
        (make_configuration("ab"), None, True),
        (make_configuration("ab", "c"), None, False),  # c may have been promoted
        (make_configuration("ab"), THREE_VOTERS, False),  # the removal of c may never be committed
        (make_configuration("a", "b"), None, False),  # it has committed entries alone
    ],
)
def test_whether_one_response_is_enough_depends_on_the_configuration(latest, previous, recovers):
    node = RecoveringNode(make_configuration("ab"))
    node.configuration = latest
    for _ in range(2):  # both rounds have the same request ID here
        node.receive_positions("b", previous=previous)
    assert node.raft.recovery.is_querying is not recovers


def test_a_leader_resends_the_entries_that_a_recovering_node_had_acknowledged():
    leader = Node()
    leader.win_election()
    leader.receive_response("b", 3)
    leader.step("b", RecoveryRequest(7))
    members = commands.encode_configuration(THREE_VOTERS)
    assert ("b", RecoveryResponse(7, 1, 2, 1, False, members, members)) in leader.run_cycle()
    leader.receive_response("b", 2, success=False)
    assert append_requests(leader.run_cycle()) == [(1, [2])]


@pytest.mark.parametrize("report", [DamageReport(True, False, False), DamageReport(False, True, False)])
def test_leadership_is_transferred_to_a_healthy_voter(report):
    leader = Node()
    leader.win_election()
    for peer in "bc":
        leader.receive_response(peer, 3)
    leader.step("c", report)
    leader.run_cycle()
    leader.raft.leadership_transfer.start(None, lambda error: None)
    assert ("b", TimeoutNow(1)) in leader.run_cycle()


def test_a_node_with_a_damaged_state_machine_campaigns_after_all_healthy_ones():
    node = Node()
    node.raft.damage.found_in_state = True
    node.receive_append(prev=1, prev_term=0, term=1)
    assert PreVote not in message_types(node.advance_time(node.timeouts.election + node.timeouts.jitter))
    assert PreVote in message_types(node.advance_time(3))


def test_a_second_leader_is_noticed_on_the_paths_of_recovery_too():
    node = Node()
    node.win_election()
    with pytest.raises(LogDiverged, match="b and this node are both leader"):
        node.step("b", MatchIndexCheck(term=1, match_index=1))
    node.raft.damage.log_incomplete = True  # nothing is applied yet, so the state machine counts as a placeholder
    with pytest.raises(LogDiverged, match="b and this node are both leader"):
        node.receive_append(prev=1, prev_term=0, term=1)
