"""Random experiments: no guarantee is ever violated, and every cluster recovers.

``CAVEAU_SIMULATIONS=1000 pytest tests/lab/simulation/test_random.py`` runs more of them.
"""

import os
import subprocess
import sys

import pytest
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.simulation.schedules import random_experiment
from caveau.lab.simulation.world import simulate_run

from .test_statements import measured, simulate

ROUNDS = int(os.environ.get("CAVEAU_SIMULATIONS", "60"))
KILLED_AS_A_CALL_ENDS = """\
nodes = 5
writers = 1 every 300ms
stress = short-log
stress = reordering
rtt = 10ms
at 0.1s for 1.04s: partition n4 | others
at 0.54s: snapshot all
when any becomes candidate: lose-disk it
when any sends InstallSnapshotResponse for 0.51s: drop AppendEntries it
after 0.76s when any steps down for 0.01s 2 times: partition it -> others
at 1.30s for 0.01s: power-cut all
after 1.53s when any sends AppendEntriesResponse for 1s: disk-delay it = 1500ms
at 2.28s for 0.01s: pause n5
after 1.38s when any becomes candidate for 1s: power-cut all
at 4s: end
"""
POWER_CUT_AFTER_A_DEMOTION = """\
at 0.42s: demote n3
at 0.5s: corrupt-disk n2
at 0.55s for 2s: power-cut all
"""
POWER_CUT_AFTER_A_REMOVAL = """\
writers = 2 every 500ms
stress = reordering
at 0.1s for 4s: drop AppendEntries n1 -> n3
at 0.42s: remove n3
at 0.5s: corrupt-disk n2
at 1.50s for 0.01s: power-cut all
"""


@pytest.mark.parametrize("seed", range(ROUNDS))
def test_random_experiments(seed):
    text = random_experiment(seed)
    assert simulate_run(parse_experiment(text), seed).violations == [], text


def test_a_node_is_killed_as_a_call_ends():
    assert simulate_run(parse_experiment(KILLED_AS_A_CALL_ENDS), 66025952).violations == []


@pytest.mark.parametrize(
    ("text", "seed"),
    [(POWER_CUT_AFTER_A_DEMOTION, 64035376), (POWER_CUT_AFTER_A_REMOVAL, 64034645)],
    ids=["demotion", "removal"],
)
def test_one_of_two_remaining_voters_is_repaired_after_a_power_cut(text, seed):
    assert simulate_run(parse_experiment(text), seed).violations == []


@pytest.mark.parametrize("change", ["remove", "demote"])
@pytest.mark.parametrize(
    ("nodes", "fault"), [(3, "corrupt-disk"), (3, "lose-disk"), (4, "kill")], ids=["damaged", "emptied", "dead"]
)
def test_a_leader_is_replaced_if_it_has_reached_only_the_voter_that_leaves(nodes, fault, change):
    statements = [
        f"nodes = {nodes}",
        *(f"at 0.1s: drop AppendEntries n1 -> n{number}" for number in range(2, nodes)),
        f"at 0.15s: {change} n{nodes}",
        f"at 0.3s: {fault} n1",
        "at 5s: end",
    ]
    assert measured(simulate(*statements), "elections") >= 1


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
