"""What becomes of a proposal, and what the leader does while its own disk is busy."""

import pytest
from caveau.common.errors import OutcomeUnknown, StoreError
from caveau.storage.raft.consensus.commit_timing import CommitTiming
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.interface import CommitParts, FollowerTrace, NotLeader
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry

from .node import Node, append_requests


@pytest.fixture
def leader():
    node = Node()
    node.win_election()
    node.replicate("bc")
    return node


def propose_rows(node, rows, **fields):
    outcome = []
    command = commands.encode_batch(rows)
    node.raft.propose(Proposal(command, lambda index, error: outcome.append(error or index), rows=rows, **fields))
    return outcome


def test_a_proposal_completes_when_it_is_applied(leader):
    outcome = propose_rows(leader, {"key": b"value"}, term=leader.raft.term)
    leader.run_cycle()
    assert (outcome, len(leader.raft.proposals)) == ([], 1)
    leader.replicate()
    assert (outcome, len(leader.raft.proposals), leader.state_machine.rows) == ([3], 0, {"key": b"value"})


def test_a_proposal_for_another_term_is_not_appended(leader):
    outcome = propose_rows(leader, {"key": b"value"}, term=leader.raft.term + 1)
    leader.run_cycle()
    assert ([type(error) for error in outcome], leader.raft.log.last_index) == ([NotLeader], 2)


def test_a_follower_rejects_proposals():
    node = Node()
    outcome = node.propose()
    node.run_cycle()
    assert ([type(error) for error in outcome], node.raft.log.last_index) == ([NotLeader], 1)


def test_a_proposal_whose_entry_another_leader_replaces_does_not_succeed(leader):
    outcome = leader.propose()
    leader.run_cycle()
    leader.receive_append(Entry(commands.NO_OP, 3, 5), prev=2, prev_term=leader.raft.term, term=5, commit=3)
    leader.run_cycle()
    assert ([type(error) for error in outcome], leader.raft.log.last_applied) == ([OutcomeUnknown], 3)


def test_a_stopping_leader_tells_which_proposals_may_still_commit(leader):
    appended = leader.propose()
    leader.run_cycle()
    queued, stopping = leader.propose(), StoreError("the node is stopping")
    leader.raft.fail(stopping)
    assert ([type(error) for error in appended], queued) == ([OutcomeUnknown], [stopping])


def test_the_followers_can_commit_before_the_leader_has_synced(leader):
    outcome = leader.propose()
    leader.raft.begin_cycle()
    for peer in "bc":
        leader.receive_response(peer, 4)
    leader.raft.finish_cycle(leader.raft.commit())
    assert (outcome, leader.raft.log.is_durable) == ([3], False)


def test_only_a_leader_sends_heartbeats_while_it_waits_for_the_disk(leader):
    follower = Node()
    for node in (leader, follower):
        node.raft.send_heartbeats()
    assert (append_requests(leader.sent), follower.sent) == ([(2, [])], [])


def test_a_new_leader_abandons_the_restore_that_its_predecessor_began():
    node = Node()
    node.state_machine.staging_index = 1
    node.win_election()
    node.replicate()
    node.run_cycle()
    assert node.raft.log.entries[-1].command == commands.DROP


def test_a_restore_invalidates_every_cached_key():
    node = Node()
    node.receive_append(Entry(commands.RESTORE, 2, 1), prev=1, prev_term=0, term=1, commit=2)
    node.run_cycle()
    assert node.listener.events[-1] == ("applied", 2, None)


@pytest.mark.parametrize(
    ("follower", "parts"),
    [
        (FollowerTrace(10.0, 3.0, 2.0, 6.0), CommitParts(network=4.0, disk=3.0, program=1.0, waiting=2.0)),
        (FollowerTrace(10.0, 700.0, 0.0, 1.0), CommitParts(network=9.0, disk=1.0)),  # the entry was resent
    ],
)
def test_only_what_the_decisive_follower_has_measured_is_explained(follower, parts):
    slower = FollowerTrace(20.0, 19.0, 0.0, 19.0)
    timing = CommitTiming(
        durable_at=1.0, acknowledgements=[(10.0, follower), (20.0, slower)], quorum_size=2, committed_at=10.0
    )
    trace = timing.trace(1, 1, 10.0, 0.0, {})
    assert (trace.parts, trace.quorum_follower) == (parts, follower)
