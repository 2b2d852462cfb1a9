"""Random experiments: no guarantee is ever violated, and every cluster recovers.

``CAVEAU_SIMULATIONS=1000 pytest tests/lab/simulation/test_random.py`` runs more of them.
"""

from __future__ import annotations

import os
import subprocess
import sys

import pytest
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.simulation.schedules import random_experiment
from caveau.lab.simulation.world import simulate_run

pytestmark = pytest.mark.heavy

ROUNDS = int(os.environ.get("CAVEAU_SIMULATIONS", "60"))
KILLED_AS_A_CALL_ENDS = 66025952


@pytest.mark.parametrize("seed", [*range(ROUNDS), KILLED_AS_A_CALL_ENDS])
def test_random_experiments(seed):
    text = random_experiment(seed)
    assert simulate_run(parse_experiment(text), seed).violations == [], text


@pytest.mark.slow
def test_a_seed_reproduces_its_run_whatever_the_hash_seed():
    code = (
        "from caveau.lab.simulation.search import Trial; from caveau.lab.simulation.schedules import random_experiment;"
        "print([Trial.simulate(seed, random_experiment(seed)).run.messages for seed in range(1, 5)])"
    )
    outputs = {
        subprocess.check_output([sys.executable, "-c", code], env=os.environ | {"PYTHONHASHSEED": hash_seed})
        for hash_seed in "12"
    }
    assert len(outputs) == 1
