"""A few simulated clusters under faults. ``simulate.py`` runs thousands.

CI uses the same seeds every time. Elsewhere, some seeds change every day.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from .simulator import simulate

ROUNDS = int(os.environ.get("CAVEAU_SIMULATIONS", "6"))
ROOT = Path(__file__).parents[3]
FIRST_SEED = 1000 if "CAVEAU_CI" in os.environ else int(time.time() / 86400) * 1000


@pytest.mark.parametrize("seed", range(4))
def test_three_nodes(seed: int) -> None:
    world = simulate(seed, 3)
    assert world.acked
    assert world.counts["reads"]


@pytest.mark.parametrize("seed", range(2))
def test_five_nodes(seed: int) -> None:
    simulate(seed, 5)


@pytest.mark.slow
@pytest.mark.parametrize("number", range(ROUNDS))  # not the seeds: processes collect different tests at midnight
def test_seeds_of_the_day(number: int) -> None:
    """``simulate`` raises on a violation. Progress is not asserted, because a few runs lose every leader too soon."""
    simulate(FIRST_SEED + number, 3)
    if number % 2:
        simulate(FIRST_SEED + number, 5)


@pytest.mark.slow
def test_a_single_node_cluster_grows() -> None:
    """In any one run, a slow disk or link may keep the learners from catching up."""
    worlds = [simulate(seed, 1, profile={"change": 0.1}) for seed in range(4)]
    assert any(world.counts["promote: done"] for world in worlds)


@pytest.mark.slow
def test_a_seed_reproduces_its_run() -> None:
    """The result must not depend on the hash seed of the process."""
    code = f"from {simulate.__module__} import simulate\n" + (
        "print(*(simulate(seed, 5, 800).trace.hexdigest() for seed in range(4)))"
    )
    traces = [
        subprocess.run(
            [sys.executable, "-c", code],
            cwd=ROOT, env=os.environ | {"PYTHONHASHSEED": hash_seed}, capture_output=True, text=True, check=True,
        ).stdout.split()
        for hash_seed in ("1", "2")
    ]  # fmt: skip
    assert len(traces[0]) == 4
    assert traces[0] == traces[1]


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "nodes"), [(0, 3), (4, 5)])
def test_nodes_that_lose_their_log_or_have_a_damaged_state_recover(seed: int, nodes: int) -> None:
    profile = {"lose log": 0.01, "damage state": 0.02, "restart": 0.1, "link": 0.1, "change": 0.0}
    world = simulate(seed, nodes, 1500, profile)
    assert world.counts["logs recovered"]
    assert world.counts["states damaged"]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(40))
def test_safety_holds_however_many_nodes_lose_their_log(seed: int) -> None:
    simulate(seed, 3 + seed % 3, profile={"lose log": 0.004, "restart": 0.2, "link": 0.1, "unlimited damage": 1})
