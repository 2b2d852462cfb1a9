"""Each broken rule has a file that shows it, and the search finds it again."""

import inspect
import os
import re
from annotationlib import Format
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

BROKEN_RULES = {
    "commit-old-term": "A leader commits by counting replicas only an entry of its own term",
    "unsaved-vote": "A node has its term and its vote on disk",
    "ack-before-flush": "A follower has entries on disk before it acknowledges them",
    "vote-for-any-log": "A node votes only for a candidate whose log is at least as up-to-date",
    "stale-match-index": "A leader's match index covers only what the follower has acknowledged in this term",
    "append-without-check": "A follower accepts entries only from the current leader, and if it has the preceding",
    "read-without-lease": "A leader serves a read only after a majority has confirmed it, or within its lease",
    "two-membership-changes": "A leader changes one voter at a time, and only after the previous change is committed",
    "early-membership-change": "A leader changes the membership only after it has committed an entry of its term",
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
                signatures = [inspect.signature(each, annotation_format=Format.STRING) for each in (original, function)]
                assert signatures[0] == signatures[1]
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
    assert output.startswith(f"Broken rule ({VARIANTS[name].section}): {BROKEN_RULES[name]}")
    assert VARIANTS[name].function in output
    assert main(["lab", seed, "-break=none", str(path)]) == 0


@pytest.mark.slow
def test_the_search_adds_the_faults_that_make_a_client_lose_a_write(monkeypatch, capsys):
    text = "disk-delay followers = 20ms\nwriters = 1 every 1s\nat 1s for 10ms: power-cut n3\nat 1.1s: end"
    monkeypatch.setattr(search_command, "random_experiment", lambda seed: text)
    assert main(["lab", "-search", "-break=ack-before-flush", "-seed=2"]) == 1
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
        seed, _, run = next(trial for trial in trials if trial.run.violations)
        assert run.violations[0].rule.section == VARIANTS[name].section
        assert not Trial.simulate(seed, random_experiment(seed)).run.violations
