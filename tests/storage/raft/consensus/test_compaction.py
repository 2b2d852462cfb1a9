"""Log compaction (§7 of the Raft paper): when the state machine is flushed, and which entries the log keeps."""

from .node import Node, entry, make_configuration


def follow(node, count):
    """Let the follower ``node`` append and apply ``count`` more entries."""
    log = node.raft.log
    last = log.last_index + count
    entries = [entry(index) for index in range(log.last_index + 1, last + 1)]
    node.receive_append(*entries, prev=log.last_index, prev_term=log.last_term, term=1, commit=last)
    node.run_cycle()


def test_a_long_log_is_cut_to_its_trailing_entries_after_a_checkpoint():
    node = Node(max_trailing_entries=5)
    follow(node, 20)
    assert node.raft.log.first_index == 1
    node.run_background()
    assert (node.raft.log.first_index, node.raft.log.last_index) == (17, 21)
    node.state_machine.crash(power=True)
    assert len(node.state_machine.rows) == 20


def test_uncommitted_entries_do_not_cause_endless_checkpoints():
    node = Node(max_trailing_entries=5)
    node.receive_append(*map(entry, range(2, 22)), prev=1, prev_term=0, term=1)
    for _ in range(3):
        node.run_background()
        node.run_cycle()
    assert node.background == []
    follow(node, 1)
    node.run_background()
    assert node.raft.log.first_index == 18


def test_a_node_without_peers_keeps_only_its_last_entry():
    node = Node(make_configuration("a"), max_trailing_entries=5)
    node.advance_time(1)
    for _ in range(5):
        node.propose()
    node.run_cycle()
    node.run_background()
    node.run_cycle()
    node.run_background()
    assert node.raft.log.first_index == node.raft.log.last_index == 7


def test_a_damaged_node_keeps_its_log_to_replay_it_after_a_snapshot():
    node = Node(max_trailing_entries=5)
    node.raft.damage.found_in_state = True
    follow(node, 20)
    node.run_background()
    assert node.raft.log.first_index == 1


def test_applied_entries_are_flushed_in_the_background_at_intervals():
    node = Node()
    follow(node, 1)
    node.run_background()
    follow(node, 1)
    assert node.background == []
    node.advance_time(0.3)
    node.run_background()
    node.state_machine.crash(power=False)
    assert list(node.state_machine.rows) == ["k2", "k3"]


def test_a_write_buffer_that_is_far_too_full_is_flushed_before_the_next_commit():
    node = Node()
    node.state_machine._room = 1
    follow(node, 20)
    node.run_cycle()
    node.state_machine.crash(power=False)
    assert len(node.state_machine.rows) == 20


def test_a_leader_keeps_a_bounded_log_for_a_member_that_is_offline():
    node = Node()
    node.state_machine.size_bytes = 0
    node.win_election()
    node.replicate("bc")
    node.raft.on_connection_change("c", False)
    for megabytes, is_kept in ((4, True), (15, False)):
        for _ in range(megabytes):
            node.propose(1 << 20)
            node.replicate()
            node.run_background()
        assert (node.raft.log.first_index == 1) is is_kept
        node.run_cycle()
        assert node.background == []  # the long log causes no further checkpoints
