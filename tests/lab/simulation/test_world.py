"""Experiments in simulated time."""

import os
import subprocess
import sys

import pytest
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.measures import MEASURES
from caveau.lab.experiments.run import Run
from caveau.lab.perform import perform
from caveau.lab.simulation.world import simulate_run


def measured(run: Run, name: str) -> float:
    return MEASURES[name].evaluate(run)


def test_a_commit_waits_for_the_faster_follower():
    run = simulate_run(parse_experiment("rtt = 10ms\nrtt n3 = 100ms\nwriters = 1 every 50ms\nat 500ms: end"), 1)
    assert 0.010 < measured(run, "median") < 0.013
    assert run.violations == []


def test_a_leader_that_is_cut_off_steps_down_and_another_leads():
    run = simulate_run(
        parse_experiment("writers = 1 every 50ms\nat 200ms: partition leader | others\nat 2500ms: end"), 1
    )
    assert [turn.node for turn in run.leader_changes if turn.leader == turn.node] != ["n1"]
    assert measured(run, "elections") == 1
    assert 0.5 < measured(run, "wait") < 2.0
    assert any(turn.node == "n1" and not turn.leader for turn in run.leader_changes)
    assert run.violations == []


def test_a_killed_and_a_paused_node_come_back():
    run = simulate_run(
        parse_experiment("writers = 1 every 50ms\nat 100ms for 200ms: kill n2\nat 200ms for 300ms: pause n3"), 1
    )
    assert measured(run, "elections") == 0
    assert 0.2 < measured(run, "wait") < 0.5  # without a majority
    assert run.violations == []


def test_a_disk_that_is_slow_for_a_while():
    run = simulate_run(
        parse_experiment("writers = 1 every 50ms\nat 300ms for 300ms: disk-delay all = 80ms\nat 900ms: end"), 1
    )
    slow = [write.ended - write.began > 0.08 for write in run.writes]
    assert slow.index(True) > 3
    assert not any(slow[-3:])


def test_a_leader_killed_during_a_disk_stall_recovers_committed_entries_from_peers():
    text = "writers = 1 every 50ms\nat 100ms for 900ms: disk-delay leader = 2s\nat 1s for 100ms: kill n1\nat 4s: end"
    run = simulate_run(parse_experiment(text), 1)
    acknowledged = max(write.entry for write in run.writes if write.ended < 1)
    sent = [message for message in run.messages if message.kind == "append" and message.target == "n1"]
    assert min(message.first for message in sent if message.last) < acknowledged - 10
    assert run.violations == []


def test_followers_serve_linearizable_reads():
    run = simulate_run(
        parse_experiment("rtt = 20ms\nwriters = 2 every 30ms\nreaders = 2 on followers every 30ms\nat 500ms: end"), 1
    )
    assert {read.node for read in run.reads} == {"n2", "n3"}
    assert min(read.ended - read.began for read in run.reads) > 0.02
    assert run.violations == []


@pytest.mark.parametrize("pause", ["", " every 1ms"])
def test_a_writer_waits_for_its_response(pause):
    run = simulate_run(parse_experiment(f"rtt = 10ms\nwriters = 3{pause}\nat 100ms: end"), 1)
    assert 20 < measured(run, "writes") <= 30


def test_a_seed_determines_the_run():
    """The result is the same in every process, regardless of the iteration order of sets."""
    text = "nodes = 5\nloss = 2%\nat 100ms: kill leader\nat 1500ms: end"
    code = (
        "from caveau.lab.experiments.language import parse_experiment as read; from caveau.lab.simulation.world import "
        "simulate_run as simulated;"
        f"print(simulated(read({text!r}), 3).messages)"
    )
    child_output = subprocess.check_output(
        [sys.executable, "-c", code], env=os.environ | {"PYTHONHASHSEED": "1"}, text=True
    )
    messages = simulate_run(parse_experiment(text), 3).messages
    assert len(messages) > 100
    assert child_output == f"{messages}\n"


@pytest.mark.parametrize(("nodes", "rtt"), [(3, "800ms"), (5, "1s")])
def test_a_new_leader_commits_although_a_round_trip_exceeds_the_initial_timeout(nodes, rtt):
    text = f"nodes = {nodes}\nrtt = {rtt}\nat 1s: kill n1\nat 2s: measure\nat 20s: end"
    run = simulate_run(parse_experiment(text), 1)
    assert measured(run, "elections") == 1
    assert measured(run, "writes") >= 3
    assert run.violations == []


@pytest.mark.parametrize(("fault", "longest"), [("", 0.0), ("at 1900ms for 400ms: pause all", 0.3)])
def test_a_pause_of_a_writer_at_the_start_of_measurement_is_no_stall(fault, longest):
    text = f"writers = 1 every 1s\nreaders = 1 every 1s\n{fault}\nat 1200ms: measure\nat 2800ms: end"
    run = simulate_run(parse_experiment(text), 1)
    assert [MEASURES[name].evaluate(run) for name in ("wait", "read-wait")] == pytest.approx([longest] * 2, abs=0.03)


def test_an_open_loop_writer_starts_again_in_the_next_run_on_the_same_cluster(monkeypatch):
    async def perform_twice(*arguments, **options):
        await perform(*arguments, **options)
        return await perform(*arguments, **options)

    monkeypatch.setattr("caveau.lab.simulation.world.perform", perform_twice)
    run = simulate_run(parse_experiment("writers = 100/s\nat 500ms: end"), 1)
    assert len(run.writes) >= 50
