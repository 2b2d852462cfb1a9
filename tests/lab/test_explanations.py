"""The text report alone explains the outcome of a run."""

import pytest
from caveau.lab.experiments.outcomes import Outcome, summarize_runs
from caveau.lab.explanations import WORDINGS, explain
from caveau.lab.table import outcome_rows
from caveau.storage.raft.consensus.reasons import Reason
from caveau.storage.raft.transport.messages import AppendEntries, RequestVote
from caveau.tests.lab.simulation.test_statements import measured, report, simulate
from caveau.tests.storage.raft.consensus.node import Node

CASES = {
    "isolated follower": (
        "at 100ms for 4.3s: partition n3 | others; at 8s: end; writers = 0",
        "n3 starts a pre-vote for term 2, but no election, because it gets only 1 of the 2 required votes: "
        "no response from n1 and n2 (",
        "n1 rejects a delayed PreVote from n3 because it is the leader itself",
        "TCP has retransmitted the last messages",
    ),
    "removed server": (
        "pre-vote = off; leases = off; drop NodeRemoved AppendEntries n1 -> n3; at 10ms: remove n3; "
        "at 200ms: timeout n3; at 300ms: end",
        "n1 steps down and adopts the higher term 2 from n3, which has sent RequestVote although n1 does not list it",
        "n3 starts an election at term 2, but gets only 1 of the 2 required votes: rejected by n1 and n2",
        "no node that could campaign reached its election timeout",
    ),
    "split vote": (
        "pre-vote = off; at 10ms: pause n1; at 600ms: timeout n2 n3; at 700ms: end",
        "n2 rejects RequestVote from n3 because it has already voted for itself in term 2",
        "No leader from 0.01 s to the end (690 ms), after n1 was paused: ",
        "n2 and n3 lost votes to another candidate.",
    ),
    "recovering voter": (
        "at 10ms: kill n1; at 10ms: corrupt-disk n2; at 4s: end",
        "n2 ignores PreVote from n3 because it has lost data, and waits for responses from all other voters",
        "n2 could not campaign while recovering",
    ),
    "recovery from a snapshot": (
        "at 300ms: kill n1; at 300ms: corrupt-disk n2; at 2.5s: restart n1; at 5s: end",
        "required votes: ignored by n2; no response from n1",
        "2.80 s  n1 starts at term 1, and its log ends at entry",
        "n2 installs a snapshot up to entry",
        "cannot be compared: a snapshot has replaced its log before entry",
        "The safety checks found no violation.",
    ),
    "missed promotion": (
        "at 10ms: add n4; after 30ms when n1 appends a configuration: drop AppendEntries n1 -> n4; "
        "at 200ms: kill n1; at 1.5s: end",
        "starts an election at term 2 (its configuration requires 3 of n1, n2, n3 and n4)",
        ", although it is a learner in its own configuration",
    ),
    "inherited configuration": (
        "nodes = 4; writers = 0; at 10ms: remove n4; when n1 appends a configuration: drop AppendEntriesResponse "
        "others -> n1; at 50ms: kill n1; at 1.5s: end",
        "n1 appends a configuration: voters n1 n2 n3 (entry 9)",
        "commits the configuration in entry 9",
    ),
    "configuration that two leaders commit": (
        "nodes = 4; writers = 0; at 10ms: remove n4; after 10ms when n1 commits: kill it; at 1.5s: end",
        "commits the configuration",
    ),
    "removal that ends a recovery": (
        "nodes = 5; at 10ms: kill n5; at 100ms: corrupt-disk n2; at 3s: remove n5; at 4s: end",
        "waits for responses from all other voters: it has heard from n1, n3 and n4 (",
        "n2 stops waiting because n1, n3 and n4 responded",
        "Voters in the last committed configuration: n1, n2, n3 and n4.",
    ),
    "vote with the log of another node": (
        "at 10ms: drop AppendEntries n1 -> n3; at 300ms: kill n1; at 300ms: corrupt-disk n2; at 2.5s: restart n1; "
        "drop PreVote n1 -> others; at 6s: end",
        ", which another voter reported when n2 had lost data",
    ),
    "slow disks": (
        "writers = 0; at 10ms: disk-delay n2 n3 = 2s; at 10ms: pause n1; at 600ms: timeout n2; at 5s: end",
        "0.60 s  n2 starts an election at term 2",
        "2.60 s  n2 has waited 2.0 s for an fsync",
        "it still counts the votes of term 2",
        "n2 campaigned after 590 ms; n2 and n3 waited for a slow fsync; then n2 won term 2.",
    ),
    "interrupted snapshot": (
        "at 10ms for 300ms: kill n3; at 10ms for 100ms: writers = 3 of 512KB every 200ms; at 200ms: snapshot all; "
        "when n3 receives InstallSnapshot: kill n1; at 800ms: end",
        "n3 receives the first of 13 chunks of a snapshot from n1",
    ),
    "sole voter": (
        "nodes = 2; at 10ms: remove n1; when any appends a configuration for 100ms: kill it; at 1s: end",
        "n2 becomes leader at term 3 with its own vote",
        "has no other voter, and applies even before it is committed",
    ),
    "uncommitted removal": (
        "at 10ms: remove n3; when n1 appends a configuration: kill all; at 100ms: end",
        "Voters in the last committed configuration: n1, n2 and n3.",
    ),
    "candidate during a lease": (
        "pre-vote = off; at 10ms: timeout n3; at 15ms: end",
        "within the lease of 500 ms, and ignores the candidate's term",
    ),
    "postponed removal": (
        "at 10ms for 1s: pause n2; at 700ms: remove n3; at 1.2s: end",
        "n1 has postponed the removal of n3 for 3",
    ),
    "late vote": (
        "at 5ms for 200ms: pause n3; at 10ms: transfer n2; at 300ms: end",
        "n1 votes for n2\n",
        "n3 votes for n2 in term 2, whose election is already decided",
    ),
    "dead target": (
        "at 10ms: transfer n2; when n1 sends TimeoutNow: kill n2; at 1.8s: transfer n2; at 1.9s: end",
        "n1 aborts the transfer and resumes writes because no vote request from n2 has arrived",
        "n1 rejects the transfer because node n2 is not a connected voter",
    ),
    "dead candidate": (
        "nodes = 5; at 10ms: transfer n2; when n2 sends RequestVote: kill it; at 50ms: end",
        "gets only 1 of the 3 required votes: granted, but never received from n",
        "; stopped before asking n",
    ),
    "stuck learner": ("pause n4; at 10ms: add n4; at 1.2s: end", "the learner n4 has not caught up"),
    "dead leader": (
        "at 10ms: kill n1; at 20ms: transfer n2; at 1s: end",
        "n1 starts no transfer because it is not running",
        "after n1 was killed: n2 and n3 saw the connection close, which shortens the timeout; ",
    ),
    "stalled disk": (
        "kill n3; at 10ms: disk-delay n1 = 5s; at 4.5s: end",
        "n1 sends no heartbeats because it has waited 4.0 s for its disk",
    ),
    "warm-up": ("partition n1 | others; at 10ms: end", "The first leader was lost during the warm-up"),
    "last voter": ("nodes = 1; at 10ms: remove n1; at 200ms: end", "membership change: no other voter is connected"),
}


@pytest.mark.parametrize("name", CASES)
def test_the_report_gives_each_reason_once(name):
    experiment, *sentences = CASES[name]
    text = report(simulate(*experiment.split(";")))
    assert [text.count(sentence) for sentence in sentences] == [1] * len(sentences), text


def test_a_series_names_the_runs_in_which_a_trigger_never_fired():
    trigger = "when n2 becomes leader: snapshot it"
    runs = [simulate(trigger, f"at 10ms: transfer {node}", "at 50ms: end") for node in ("n2", "n3")]
    outcomes = [Outcome.from_run(run, seed) for seed, run in enumerate(runs, 1)]
    assert summarize_runs(runs[0].experiment, outcomes, "seed")[-2:] == [
        "The safety checks found no violation.",
        f"{trigger}: never triggered in 1 of the runs: seed 2",
    ]
    assert not outcomes[1].failed


def test_a_run_with_a_violation_is_not_called_safe():
    run = simulate(
        "clock-rate n1 = 0.5",
        "readers = 1 on n1 every 10ms",
        "at 50ms: partition n1 | others",
        "at 560ms: timeout n2",
        "at 700ms: end",
        violations=["a read returned a stale value"],
    )
    series = summarize_runs(run.experiment, [Outcome.from_run(run, 1)], "seed")
    assert "no violation" not in "".join([report(run), *series])


def test_every_reason_has_a_sentence_of_its_own():
    raft, append, vote = Node().raft, AppendEntries(1, 1, 1, [], 0, 0, 0.0, 0.5, 0.8), RequestVote(1, 1, 0)
    sentences = {
        explain(raft, reason, "b", append if WORDINGS[reason].rule == "refusal" else vote) for reason in Reason
    }
    assert len(sentences) == len(Reason)


def test_leaderless_adds_up_the_measured_periods_and_is_the_last_column():
    run = simulate("at 100ms for 200ms every 400ms: pause n1", "at 200ms: measure", "at 950ms: end")
    assert report(run).count("No leader from") == 3
    assert measured(run, "leaderless") == pytest.approx(0.1 + 0.2 + 0.05, abs=0.002)
    (row,) = outcome_rows([Outcome.from_run(run, 1)])
    assert list(row)[-3:] == ["elections", "not as expected", "leaderless"]


def test_a_deposed_leader_does_not_count_as_a_leader():
    run = simulate(
        "check-quorum = off", "at 0s: partition n1 | others", "when any becomes leader: kill it", "at 2s: end"
    )
    assert measured(run, "leaderless") == pytest.approx(2 - run.firings[0].at, abs=0.001)
