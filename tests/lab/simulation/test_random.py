"""Random experiments: no guarantee is ever violated, and every cluster recovers.

``CAVEAU_SIMULATIONS=1000 pytest tests/lab/simulation/test_random.py`` runs more of them.
"""

from __future__ import annotations

import os

import pytest
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.simulation.schedules import random_experiment
from caveau.lab.simulation.world import simulate_run

pytestmark = pytest.mark.heavy

ROUNDS = int(os.environ.get("CAVEAU_SIMULATIONS", "6"))


@pytest.mark.parametrize("seed", range(ROUNDS))
def test_random_experiments(seed):
    text = random_experiment(seed)
    assert simulate_run(parse_experiment(text), seed).violations == [], text
