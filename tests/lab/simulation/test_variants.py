"""Each broken rule has a file that shows it, and the search finds it again."""

from __future__ import annotations

import inspect
import os
import re
from pathlib import Path

import pytest
from caveau.cli.main import main
from caveau.lab import search_command
from caveau.lab.experiments.variants import VARIANTS
from caveau.lab.experiments.vocabulary import SWITCHES
from caveau.lab.simulation.schedules import random_experiment
from caveau.lab.simulation.search import Trial
from caveau.lab.simulation.switches import OVERRIDES
from caveau.lab.simulation.world import silenced_nodes

pytestmark = pytest.mark.heavy

FIRST_VIOLATIONS = {
    "commit-old-term": "a committed entry could be overwritten",
    "unsaved-vote": "a vote was forgotten",
    "ack-before-flush": "a commit had no quorum",
    "vote-for-any-log": "a committed entry was lost",
    "stale-match-index": "a match index was wrong",
    "append-without-check": "two logs do not match",
    "read-without-lease": "a read returned a stale value",
    "two-membership-changes": "a committed entry was lost",
    "early-membership-change": "a committed entry was lost",
}


@pytest.mark.parametrize("rule", [*SWITCHES, *VARIANTS])
def test_an_override_matches_the_function_that_it_replaces(rule):
    """After a renaming, the override would silently leave the rule on."""
    replaced = {}
    for override in OVERRIDES[rule]:
        for name, member in vars(override).items():
            if inspect.isfunction(function := getattr(member, "fget", member)):
                original = getattr(override.__base__, name)
                assert type(original) is type(member)
                original = getattr(original, "fget", original)
                assert inspect.signature(original) == inspect.signature(function)
                replaced[original.__qualname__] = inspect.getfile(original)
    assert replaced
    if variant := VARIANTS.get(rule):
        assert replaced[variant.function].endswith(f"storage/raft/{variant.file}")


@pytest.mark.parametrize("name", VARIANTS)
def test_a_found_file_fails_only_while_its_rule_is_broken(name, capsys):
    path = Path(__file__).with_name("found") / f"{name}.txt"
    seed = re.search(r"-seed=\d+", path.read_text())[0]
    assert main(["lab", seed, str(path)]) == 1, f"replace the file with: caveau lab -search -break={name} {path}"
    output = capsys.readouterr().out
    violation, rule, *_ = output.splitlines()
    assert violation.startswith(f"{FIRST_VIOLATIONS[name]}: ")
    assert VARIANTS[name].function in rule
    assert main(["lab", seed, "-break=none", str(path)]) == 0


@pytest.mark.slow
def test_the_search_adds_the_faults_that_make_a_client_lose_a_write(monkeypatch, capsys):
    text = "disk-delay followers = 20ms\nwriters = 1 every 1s\nat 1s for 10ms: power-cut n3\nat 1.1s: end"
    monkeypatch.setattr(search_command, "random_experiment", lambda seed: text)
    assert main(["lab", "-search", "-break=ack-before-flush"]) == 1
    assert re.search(r"write was lost: .* acknowledged as entry \d+, but n\d led", capsys.readouterr().out)


@pytest.mark.parametrize(
    ("arguments", "text", "message"),
    [
        ("-search -break=unsaved-vot", "", "did you mean unsaved-vote?"),
        ("-break=unsaved-vote", "", "-break requires -search or an experiment file"),
        ("-break=unsaved-vote FILE", "", "break works only in a simulation"),
        ("FILE", "stress = short-log", "stress works only in a simulation"),
        ("FILE", "at 1s: power-cut n1", "power-cut works only in a simulation"),
        ("FILE", "at 1s: stall n1 -> n2", "stall works only in a simulation"),
    ],
)
def test_invalid_uses_are_explained(arguments, text, message, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("FILE").write_text(text)
    assert main(["lab", *arguments.split()]) == 1
    assert message in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", VARIANTS)
def test_the_search_finds_a_broken_rule(name):
    first = int(os.environ.get("CAVEAU_SEED", "1"))
    trials = (Trial.simulate(seed, f"break = {name}\n{random_experiment(seed)}") for seed in range(first, first + 1000))
    with silenced_nodes():
        seed = next(trial.seed for trial in trials if trial.run.violations)
        assert not Trial.simulate(seed, random_experiment(seed)).run.violations
