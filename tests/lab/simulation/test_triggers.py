"""A trigger's statement takes effect at the exact step that the reference names."""

import pytest
from caveau.lab.experiments.language import ExperimentErrors, parse_experiment

from .test_statements import final_states, measured, report, simulate


def sent(run, node, kind):
    return [message for message in run.messages if (message.source, message.kind) == (node, kind)]


@pytest.mark.parametrize(
    ("event", "kind", "count"),
    [("becomes leader", "append", 0), ("becomes candidate", "request", 0), ("sends RequestVote", "request", 1)],
)
def test_a_killed_node_sends_nothing_after_the_event(event, kind, count):
    run = simulate("at 100ms: transfer n2", f"when any {event}: kill it", "at 200ms: end")
    assert final_states(run)["n2"][2:4] == ("down", 2)
    assert [bool(message.received) for message in sent(run, "n2", kind)] == [True] * count
    assert f"trigger: n2 {event}" in report(run)


@pytest.mark.parametrize(("event", "uncommitted"), [("is about to commit", 1), ("commits", 0)])
def test_an_entry_survives_a_crash_around_its_commit_although_the_client_gets_no_response(event, uncommitted):
    run = simulate(f"after 100ms when leader {event}: kill it", "at 1200ms: end")
    old, survivor = final_states(run)["n1"], final_states(run)["n2"]
    assert 0.1 < old.at < 0.16
    assert old.last - old.commit == uncommitted
    assert old.last not in [write.entry for write in run.writes]
    assert max(message.commit for message in sent(run, "n1", "append")) < old.last < survivor.commit
    assert survivor.term_at(old.last) == 1


def test_a_drop_catches_the_first_message_of_a_new_leader():
    run = simulate("at 100ms: transfer n2", "when any becomes leader: drop no-op it -> others", "at 200ms: end")
    assert sent(run, "n2", "append")[0].dropped
    assert final_states(run)["n3"].terms[-1][1] == 1


def test_a_paused_node_continues_where_it_was_held():
    run = simulate("when n1 is about to commit for 200ms 2 times: pause it", "at 600ms: end")
    assert [round(write.ended - write.began, 1) for write in run.writes[:3]] == [0.2, 0.2, 0]
    assert measured(run, "leaderless") == pytest.approx(0.4, abs=0.001)


def test_a_configuration_stays_on_the_leader_and_all_triggers_of_the_event_fire():
    when = "when leader appends a configuration"
    run = simulate("at 50ms: remove n3", f"{when}: pause n3", f"{when}: kill it", "at 200ms: end")
    assert [len(final_states(run)[node].voters) for node in ("n1", "n2")] == [2, 3]
    assert len(run.firings) == 2


def test_a_role_selects_the_node_that_had_it_before_the_event():
    run = simulate(
        "at 50ms: transfer n2",
        "when leader steps down: kill it",
        "when leader receives TimeoutNow: kill it",
        "when follower receives TimeoutNow: snapshot it",
        "at 200ms: end",
    )
    assert [fault.text for fault in run.faults] == ["transfer n2", "snapshot n2", "kill n1"]
    assert "Never triggered: when leader receives TimeoutNow: kill it" in report(run)


def test_nodes_can_still_be_named_it_and_any():
    (trigger,) = parse_experiment("nodes = any it fr\nwhen any commits: kill it").triggers
    assert (trigger.nodes, trigger.statement_for("any").groups) == (("any",), (("it",),))


@pytest.mark.parametrize(("line", "error"), [
    ("when n1 commits", "expected a node, an event, a colon"),
    ("when n9 commits: kill it", "unknown node 'n9'"),
    ("when any become leader: kill it", "did you mean becomes leader"),
    ("when any sends RequestVot: kill it", "did you mean RequestVote"),
    ("when any commits for 1s: timeout it", "happens at one moment"),
    ("at 1s: kill it", "unknown node 'it'"),
    ("at 1s: transfer followers", "needs a single node"),
    ("clock-rate n1 = 0", "not a factor from 0.01 to 10"),
    ("clock-rate n1 = 20%", "not a factor"),
])  # fmt: skip
def test_an_invalid_line_is_explained(line, error):
    with pytest.raises(ExperimentErrors, match=error):
        parse_experiment(line)
