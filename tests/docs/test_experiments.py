"""The experiments in the documentation produce the documented results."""

from __future__ import annotations

import re

import pytest
from caveau.lab.experiments.experiment import SWITCHES
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.measures import MEASURES
from caveau.lab.experiments.run_summary import describe_run, unmet_expectations
from caveau.lab.experiments.statements import EXAMPLES
from caveau.lab.simulation.world import simulate_run
from caveau.tests.docs.test_docs import ROOT

PAGE = (ROOT / "docs" / "experiments.md").read_text()
EXPERIMENTS = re.findall(r"^```text\n(.*?)^```$", PAGE, re.S | re.M)


@pytest.mark.parametrize("text", EXPERIMENTS, ids=lambda text: text.partition("\n")[0].removeprefix("title = "))
def test_experiment_meets_its_expectations(text):
    run = simulate_run(parse_experiment(text), 1)
    assert run.experiment.expectations
    assert not unmet_expectations(run), describe_run(run)
    assert bool(run.violations) == ("commit-rule = off" in text)


def run_documented(title, *replacements):
    """Run the documented experiment with this title and these replacements. Returns the run and its report."""
    (text,) = (text for text in EXPERIMENTS if text.startswith(f"title = {title}"))
    for old, new in replacements:
        assert old in text
        text = text.replace(old, new)
    run = simulate_run(parse_experiment(text), 1)
    return run, "\n".join(describe_run(run))


@pytest.mark.slow
def test_figure_8_loses_a_committed_entry_without_the_commit_rule():
    _, report = run_documented("Figure 8")
    documented = PAGE.partition("The output includes these lines:\n\n```\n")[2].partition("```")[0].splitlines()
    assert len(documented) == 4
    for line in documented:
        assert re.sub(r"\d\.\d+ s", "", line) in re.sub(r"\d\.\d+ s", "", report)
    assert "n1 has halted: after the experiment" in report


@pytest.mark.slow
def test_figure_8_is_safe_with_the_commit_rule():
    rule_on = "commit-rule = off", "commit-rule = on"
    run, report = run_documented("Figure 8", rule_on)
    assert "n2 overwrites entry 11 of its log\n" in report
    assert not [state for state in run.states if state.commit >= 11 and state.term_at(11) == 1]
    assert run.violations == []
    run, report = run_documented("Figure 8", rule_on, ("at 3s for 1s: drop no-op n1 -> others", ""))
    assert [state for state in run.states if state.commit >= 11 and state.term_at(11) == 1]
    assert "becomes leader at term 4" not in report
    assert run.violations == []


def test_a_rejoining_node_deposes_the_leader_only_without_pre_vote():
    _, report = run_documented("A node rejoins without pre-vote")
    assert re.search(r"end of partition.*n1 steps down and adopts the higher term \d from n3", report, re.S)
    assert "n3 becomes leader" not in report
    run, _ = run_documented("A node rejoins without pre-vote", ("pre-vote = off", "pre-vote = on"))
    assert {state.term for state in run.states} == {1}


def test_a_membership_change_in_the_minority_is_overwritten():
    run, report = run_documented("A node is added during a partition")
    assert "n1 appends a configuration: voters n1 n2 n3 n4 n5, learners n6" in report
    assert "n1 commits the configuration" not in report
    assert re.search(r"(n[345] commits the configuration.*){2}end of partition.*n1 overwrites", report, re.S)
    assert {" ".join(state.voters) for state in {state.node: state for state in run.states}.values()} == {
        "n1 n2 n3 n4 n5 n6"
    }


def test_page_documents_every_statement_and_measure():
    for name, example in EXAMPLES.items():
        assert f"`{name}" in PAGE
        parse_experiment(f"nodes = 5\nat 1s: {example.partition(', or ')[0]}")
    for name in SWITCHES:
        assert f"`{name} = off`" in PAGE
    for name, measure in MEASURES.items():
        assert f"`{name}`" in PAGE, measure.text


def test_the_election_happens_as_the_page_about_raft_shows_it():
    """Node names and times may differ from those on the page."""
    blocks = re.findall(r"^```.*?\n(.*?)^```$", (ROOT / "docs" / "raft.md").read_text(), re.S | re.M)
    text, _, documented = blocks[:3]
    actual = "\n\n".join(describe_run(simulate_run(parse_experiment(text), 1)))

    def events(timeline: str) -> list[str]:
        return re.findall(r" s  (?:n\d )?(\w+)", timeline)

    assert events(documented) == events(actual) == ["kill", "starts", "votes", "becomes"]
