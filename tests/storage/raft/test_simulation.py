"""The first seeds of the search for violations of Raft's guarantees. ``simulate.py`` runs thousands."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from .bugs import BUGS
from .simulate import main
from .simulator import FAULT_PROFILES, simulate

pytestmark = pytest.mark.heavy


def check(*arguments, **options):
    """Run a simulation that must have no violation, and return it."""
    world = simulate(*arguments, **options)
    if path := os.environ.get("CAVEAU_TIMELINE"):
        world.write_timeline(Path(path))
    assert not world.violations, f"{world.describe()}. To see it, run this test with CAVEAU_TIMELINE=timeline.html"
    return world


def seeds_with_profile(name):
    return range(list(FAULT_PROFILES).index(name), 100 * len(FAULT_PROFILES), len(FAULT_PROFILES))


def test_three_nodes_make_progress_despite_faults() -> None:
    world = check(0, 3)
    assert world.counts["writes"]
    assert world.counts["reads"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, len(FAULT_PROFILES)))
def test_each_fault_profile(seed: int) -> None:
    """``simulate`` also requires progress after the faults have ended."""
    check(seed, 5 if seed % 3 == 1 else 3)


@pytest.mark.slow
def test_a_single_node_cluster_grows() -> None:
    """In any one run, a slow disk or link may keep the learners from catching up."""
    worlds = [check(seed, 1, profile={"change": 0.1}) for seed in range(4)]
    assert any(world.counts["promote: done"] for world in worlds)


@pytest.mark.slow
def test_a_seed_reproduces_its_run() -> None:
    """The result must not depend on the hash seed of the process."""
    code = "from caveau.tests.storage.raft.simulator import simulate\n" + (
        "print(*(simulate(seed, 5, 300).trace() for seed in (0, 2, 6, 9)))"
    )
    traces = [
        subprocess.run(
            [sys.executable, "-c", code],
            env=os.environ | {"PYTHONHASHSEED": hash_seed}, capture_output=True, text=True, check=True,
        ).stdout.split()
        for hash_seed in ("1", "2")
    ]  # fmt: skip
    assert len(set(traces[0])) == 4
    assert traces[0] == traces[1]


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "nodes"), [(0, 3), (4, 5)])
def test_nodes_that_lose_their_log_or_have_a_damaged_state_recover(seed: int, nodes: int) -> None:
    profile = {"lose log": 0.01, "damage state": 0.02, "restart": 0.1, "link": 0.1, "change": 0.0}
    world = check(seed, nodes, 1500, profile)
    assert world.counts["logs recovered"]
    assert world.counts["states damaged"]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(40))
def test_safety_holds_however_many_nodes_lose_their_log(seed: int) -> None:
    check(seed, 3 + seed % 3, profile={"lose log": 0.004, "restart": 0.2, "link": 0.1, "unlimited damage": 1})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "profile", "nodes", "violation"),
    [
        ("second-vote", "elections", 5, "two votes in a term"),
        ("commit-by-counting", "figure 8", 3, "a leader lacks a committed entry"),
        ("long-lease", "isolation", 3, "stale read"),
    ],
)
def test_the_search_finds_a_deliberate_bug(bug: str, profile: str, nodes: int, violation: str) -> None:
    """Only the seeds of one profile are tried, to save time. Any change to Raft may change which of them fails."""
    runs = ((seed, simulate(seed, nodes, raft_class=BUGS[bug])) for seed in seeds_with_profile(profile))
    seed, world = next((seed, world) for seed, world in runs if world.violations)
    assert violation in world.violations
    check(seed, nodes, world.steps + 50)


@pytest.mark.slow
def test_a_failing_seed_is_replayed_on_the_timeline(tmp_path, capsys) -> None:
    page = tmp_path / "timeline.html"
    seed = next(
        seed
        for seed in seeds_with_profile("elections")
        if main(["--seed", str(seed), "--bug", "second-vote", "--page", str(page)])
    )
    output = capsys.readouterr().out
    assert f"--seed {seed} --page timeline.html --bug second-vote" in output
    assert re.search(r"two votes in a term: on n\d at [\d.]+ s", output)[0] in page.read_text()
    assert '["vote","n' in page.read_text()
