"""The experiments in the documentation produce the documented results."""

from __future__ import annotations

import re

import pytest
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
    assert run.violations == []


def test_page_documents_every_statement_and_measure():
    for name, example in EXAMPLES.items():
        assert f"`{name}" in PAGE
        parse_experiment(f"nodes = 5\nat 1s: {example.partition(', or ')[0]}")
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
