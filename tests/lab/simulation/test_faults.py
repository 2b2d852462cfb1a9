"""The faults that only a simulation supports have their effect, and the checks notice bugs that are no variants."""

import random

import pytest
from caveau.lab.experiments.run_summary import describe_run
from caveau.lab.simulation.disk import SimulatedFile
from caveau.lab.simulation.machine import State
from caveau.lab.simulation.search import Trial
from caveau.storage.raft.consensus import replication
from caveau.storage.raft.consensus.append_sender import AppendSender


def simulate(statements, seed=1):
    return Trial.simulate(seed, f"writers = 1 every 100ms; {statements}".replace("; ", "\n")).run


def violations(statements):
    return "\n".join(map(str, simulate(statements).violations))


@pytest.mark.parametrize(
    ("statements", "event"),
    [
        ("at 0.1s: stall n1 -> others", "n1 steps down"),
        ("at 0.1s: disconnect n1 | n2", "n1 and n2 reconnect"),
        ("at 0.1s: corrupt-state n2", "n1 sends a snapshot to n2"),
        ("at 0.1s: corrupt-state n1", "sends a snapshot to n1"),
        ("at 0.1s: corrupt-disk n2; stress = reordering, erratic-disks, duplicates", "n2 has recovered its log"),
        ("at 0s for 0.5s: power-cut n2; at 0.1s: corrupt-disk n2", "n2 has recovered its log"),
        ("at 0s for 2s: power-cut n3; stress = short-log", "n3 installs a snapshot"),
        ("at 0.1s: demote n3; at 1s: promote n3", "n1 appends a configuration: voters n1 n2 n3"),
        ("nodes = 1; at 0s for 10ms: kill n1; when n1 becomes leader for 10ms: pause it", "end of pause n1"),
        ("nodes = 1; at 0.1s: add n2 n3", "last committed configuration: n1, n2 and n3"),
    ],
)
def test_the_cluster_recovers_from_a_fault(statements, event):
    run = simulate(f"{statements}; at 3s: end")
    assert event in "\n".join(describe_run(run))
    assert run.violations == []


def test_a_missing_fsync_is_noticed_without_a_power_cut(monkeypatch):
    monkeypatch.setattr(SimulatedFile, "sync", lambda file: None)
    assert "A follower has entries on disk before it acknowledges them" in violations("at 0.2s: end")


def test_a_lease_that_is_too_long_is_noticed(monkeypatch):
    monkeypatch.setattr(replication, "_CLOCK_DRIFT_FACTOR", 2)
    assert "stale" in violations("readers = 1 every 20ms; at 0.1s: partition n1; at 0.65s: timeout n2; at 1s: end")


def test_a_snapshot_that_loses_data_is_noticed(monkeypatch):
    install = State.install
    monkeypatch.setattr(State, "install", lambda state, *arguments: (install(state, *arguments), state.rows.clear()))
    assert "state machines differ" in violations("at 0s for 0.5s: kill n3; at 0.4s: snapshot n1; at 1s: end")


def test_endless_probing_ends_the_run(monkeypatch):
    reject = AppendSender._handle_rejection

    def never_back_up(sender, peer, progress, rejection):
        reject(sender, peer, progress, rejection)
        if progress.voter:
            sender.probe(progress, sender._log.last_index + 1)

    monkeypatch.setattr(AppendSender, "_handle_rejection", never_back_up)
    assert "in an endless loop" in violations("at 0s for 0.5s: drop AppendEntries n1 -> n3; at 1s: end")


@pytest.mark.long
@pytest.mark.parametrize("seed", range(40))
def test_safety_holds_however_many_nodes_lose_their_log(seed):
    """The cluster may stop for good, which is the safe outcome."""
    rng, nodes = random.Random(seed), 3 + seed % 3
    faults = (": corrupt-disk", " for 1s: partition", ": corrupt-disk", " for 0.5s: power-cut") * 3
    lines = [f"at {rng.uniform(0, 12):.2f}s{fault} n{rng.randint(1, nodes)}" for fault in faults]
    run = simulate("; ".join([f"nodes = {nodes}", "stress = fast-reconnect, short-log", *lines]), seed)
    assert {each.description for each in run.violations} <= {"the cluster did not recover"}
