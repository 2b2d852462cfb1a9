"""Open-loop writers, membership changes, disk faults, dropped messages, forced timeouts and switches."""

import re
from math import inf
from pathlib import Path

import caveau
import pytest
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.measures import MEASURES
from caveau.lab.experiments.run_summary import describe_run
from caveau.lab.simulation.switches import raft_without
from caveau.lab.simulation.world import simulate_run
from caveau.storage.raft.consensus.election import Election
from caveau.storage.raft.consensus.raft import Raft
from caveau.storage.raft.consensus.replication import Replication


def simulate(*lines, violations=()):
    run = simulate_run(parse_experiment("\n".join(lines)), 1)
    assert [violation.description for violation in run.violations] == list(violations)
    return run


def measured(run, name):
    return MEASURES[name].evaluate(run)


def final_states(run):
    return {state.node: state for state in run.states}


def report(run):
    return "\n".join(describe_run(run))


def test_a_winner_leads_even_if_it_never_commits():
    run = simulate("drop AppendEntries n2 -> others", "at 100ms: kill n1", "at 620ms: timeout n2", "at 700ms: end")
    assert "n2 becomes leader at term 2" in report(run)
    assert measured(run, "elections") == 1
    assert final_states(run)["n2"].commit < final_states(run)["n2"].last


def test_only_an_open_loop_writer_shows_a_stall_in_its_p99():
    stall = "at 500ms for 2500ms: pause all", "at 4s: end"
    closed_loop, open_loop = simulate("writers = 1 every 5ms", *stall), simulate("writers = 50/s", *stall)
    assert measured(closed_loop, "p99") < 0.01
    assert "The p99 hides a stall of 2.5 s" in report(closed_loop)
    assert measured(open_loop, "p99") == pytest.approx(2.46, abs=0.03)
    assert measured(open_loop, "writes") == 200
    assert "hides" not in report(open_loop)


def test_open_loop_writes_wait_for_the_next_leader():
    run = simulate("writers = 50/s", "at 500ms: kill n1", "at 2s: end")
    (elected_at,) = (turn.at for turn in run.leader_changes if turn.leader == turn.node)
    assert measured(run, "wait") == pytest.approx(elected_at - 0.5, abs=0.03)
    assert sorted(round(write.began * 50) for write in run.writes if write.entry) == list(range(100))


def test_open_loop_writes_that_are_never_acknowledged_count():
    dead = simulate("writers = 50/s", "at 800ms: kill all", "at 1s: end")
    assert measured(dead, "median") < 0.01
    assert measured(dead, "p99") == inf
    assert measured(simulate("writers = 50/s", "rtt = 100ms", "at 1s: end"), "p99") < 0.11  # some are still in flight


def test_open_loop_writes_before_the_measurement_do_not_count():
    run = simulate("writers = 50/s", "at 1ms for 300ms: pause all", "at 510ms: measure", "at 1s: end")
    assert measured(run, "wait") < 0.01


def test_the_leader_is_removed_and_added_again():
    run = simulate("at 100ms: remove leader", "at 1s: add n1", "at 4s: end")
    assert re.search(r"becomes leader.*voters n2 n3 \(.*n1 learns that it was removed.*learners n1", report(run), re.S)
    assert [state.voters for state in final_states(run).values()] == [["n2", "n3", "n1"]] * 3


def test_a_node_that_is_cut_off_is_not_promoted():
    run = simulate("partition n4 | others", "at 100ms: add n4", "at 1s: end")
    assert (final_states(run)["n1"].learners, final_states(run)["n4"].role) == (["n4"], "non-member")


@pytest.mark.parametrize(
    ("fault", "steps"),
    [
        ("corrupt-disk", "n1 may have lost entries.*sends a snapshot to n1.*n1 has recovered its log"),
        ("lose-disk", r"voters n2 n3 \(.*learners n1.*voters n2 n3 n1"),
    ],
)
def test_a_leader_with_a_damaged_disk_gets_its_data_back(fault, steps):
    run = simulate("writers = 1 every 200ms", f"at 500ms: {fault} leader", "at 12s: end")
    assert re.search(steps, report(run), re.S)
    assert next(state for state in run.states if state.cause == "start" and state.at > 0).last == 1
    assert final_states(run)["n1"].role == "follower"
    assert final_states(run)["n1"].commit >= run.writes[-2].entry


def test_a_damaged_node_does_not_wait_for_its_snapshot_to_be_resent():
    run = simulate("writers = 1 every 200ms", "at 500ms: corrupt-disk n3", "at 3s: end")
    assert "n3 has recovered its log" in report(run)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lines", "violations"),
    [
        (("at 100ms: lose-disk n1 n2",), ()),
        pytest.param(("at 100ms: corrupt-disk n1 n2",), (), marks=pytest.mark.long),
        (("nodes = 1", "at 100ms: corrupt-disk n1"), ("n1 has halted",)),
    ],
)
def test_a_cluster_that_loses_most_of_its_disks_does_not_recover(lines, violations):
    simulate(*lines, "at 1s: end", violations=(*violations, "the cluster did not recover"))


def test_only_the_chosen_messages_are_dropped():
    run = simulate("writers = 0", "at 200ms: drop AppendEntriesResponse n3 -> n1", "at 700ms: heal", "at 1s: end")
    for message in run.messages:
        is_chosen = (message.kind, message.source) == ("answer", "n3") and 0.2 < message.sent < 0.7
        assert (message.dropped, message.received == 0) == (is_chosen, is_chosen)
        assert message.received - message.sent < 0.001  # although all heartbeats look alike
    assert any(message.dropped for message in run.messages)


def test_a_forced_timeout_deposes_the_leader_only_without_leases():
    lines = "writers = 0", "at 200ms: timeout n3", "at 500ms: end"
    with_leases = simulate(*lines)
    assert [message.yes for message in with_leases.messages if message.kind == "would"] == [False, False]
    assert measured(with_leases, "elections") == 0
    assert "n3 becomes leader at term 2" in report(simulate("leases = off", *lines))


def test_without_leases_a_read_takes_a_round_trip():
    lines = "rtt = 20ms", "readers = 1 every 10ms", "at 300ms: end"
    assert measured(simulate(*lines), "read") < 0.001
    assert measured(simulate("leases = off", *lines), "read") > 0.02


def test_only_the_simulation_can_reach_the_switches():
    raft_without(("pre-vote", "leases", "check-quorum", "commit-rule"))
    assert (Raft.election_class, Raft.replication_class) == (Election, Replication)
    root = Path(caveau.__file__).parent
    sources = {
        path.relative_to(root).as_posix(): path.read_text()
        for package in root.iterdir()
        if package.name != "tests" and (package / "__init__.py").exists()
        for path in package.rglob("*.py")
    }

    def users(pattern):
        return {name for name, text in sources.items() if re.search(pattern, text)}

    assert users(r"\braft_without\b|\.switches import|import switches") == {
        "lab/simulation/switches.py",
        "lab/simulation/world.py",
    }
    assert users(r"simulation\.world|\.world import") == {
        "lab/experiment_command.py",
        "lab/vary_command.py",
        "lab/figure16.py",
        "lab/search_command.py",
        "lab/simulation/search.py",
    }
    assert users(r"(election|replication)_class") == {
        "lab/simulation/switches.py",
        "lab/simulation/triggers.py",
        "storage/raft/consensus/raft.py",
    }
    assert users(r"\bcreate_raft\b") == {"lab/traced_raft.py", "storage/raft/driver.py", "storage/raft/node_loop.py"}


def test_a_follower_needs_a_snapshot_only_after_a_forced_compaction():
    outage = "at 100ms for 300ms: kill n3", "at 2.5s: end"
    assert "snapshot" not in report(simulate(*outage))
    text = report(simulate(*outage, "at 350ms: snapshot leader"))
    assert re.search(r"n1 compacts its log.*n3 starts.*n1 sends a snapshot.*n3 installs a snapshot", text, re.S)


@pytest.mark.parametrize(("rate", "earliest", "latest"), [(4, 0.15, 0.41), (0.4, 1.9, 4.1)])
def test_an_election_timeout_follows_the_rate_of_the_clock(rate, earliest, latest):
    run = simulate(f"at 100ms: clock-rate followers = {rate}", "at 200ms: pause n1", f"at {latest + 0.3}s: end")
    assert earliest < measured(run, "leaderless") < latest


def test_the_report_says_which_clock_measured_a_reason():
    cut_off = "at 100ms: partition n1 | others", "at 2s: end"
    slow = report(simulate("clock-rate n1 = 0.5", *cut_off))
    assert re.search(r"1\.[56]\d s  n1 steps down .* for 720 ms", slow)
    assert "measured by its own clock" in slow
    assert "its own clock" not in report(simulate(*cut_off))


def test_the_report_shows_a_term_that_a_node_adopts_without_voting():
    text = report(simulate("pre-vote = off", "leases = off", "at 100ms: partition n1 | n3", "at 2s: end"))
    assert re.search(
        r"n2 adopts the higher term 2 from n3.*n1 steps down and adopts the higher term 2 from n2", text, re.S
    )
    assert "adopts" not in report(simulate("at 100ms: kill n1", "at 2s: end"))


def test_clients_keep_their_pace_on_a_node_with_a_slow_clock():
    assert measured(simulate("clock-rate n1 = 0.5", "at 500ms: end"), "writes") == 10
