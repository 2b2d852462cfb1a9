"""Damages a file of a server, and checks the guarantees of docs/details/repair.md. ``run.py`` prints the table.

No wrong value is served, and the server runs again, automatically or after the one command that its error names. A
cluster loses nothing, and neither does a Raft node that has the end of its log.
Otherwise, a single node reports each loss that its files reveal.
"""

import pytest

from .case import INTACT, REPORTED_LOSS, Case
from .deployment import Deployment
from .faults import DROPPED_FLUSHES, FLIPPED_BIT, MISSING, TRUNCATED, UNREADABLE, ZEROED_PAGE
from .run import SETUPS, seeds_of

pytestmark = [pytest.mark.timing, pytest.mark.slow]

ONE, THREE, SQLITE = SETUPS
LOG, STATE, DATABASE_WAL = ".wal", "state-.sqlite3", "caveau.sqlite3-wal"


@pytest.fixture(scope="module")
def deployments(tmp_path_factory):
    """Return a function that prepares each setup on first use."""
    prepared = {}

    def deployment_of(setup, has_fixed_wal=False, has_schedule=True):
        if (key := (setup, has_fixed_wal, has_schedule)) not in prepared:
            directory = tmp_path_factory.mktemp("corruption")
            deployment = Deployment("caveau", *SETUPS[setup], directory, has_fixed_wal, has_schedule)
            deployment.prepare()
            prepared[key] = deployment
        return prepared[key]

    return deployment_of


def run(case):
    result = case.run()
    assert not result.violations, "\n".join([str(result), *result.transcript])
    return result


@pytest.mark.parametrize(
    ("setup", "fault", "file", "outcome"),
    [
        (ONE, FLIPPED_BIT, LOG, INTACT),
        (ONE, FLIPPED_BIT, "node-id", INTACT),
        (ONE, UNREADABLE, LOG, INTACT),
        (ONE, MISSING, STATE, INTACT),
        (ONE, UNREADABLE, STATE, INTACT),
        (ONE, FLIPPED_BIT, STATE, INTACT),
        (THREE, TRUNCATED, LOG, INTACT),
        (THREE, ZEROED_PAGE, STATE, INTACT),
        (THREE, UNREADABLE, STATE, INTACT),
        (THREE, MISSING, "node-id", INTACT),
        (SQLITE, FLIPPED_BIT, DATABASE_WAL, REPORTED_LOSS),
        (SQLITE, UNREADABLE, DATABASE_WAL, REPORTED_LOSS),
        (SQLITE, DROPPED_FLUSHES, DATABASE_WAL, REPORTED_LOSS),
        (SQLITE, MISSING, DATABASE_WAL, REPORTED_LOSS),
    ],
)
def test_a_server_survives_damage(deployments, setup, fault, file, outcome):
    deployment = deployments(setup, has_fixed_wal=setup == SQLITE)
    assert run(Case(deployment, 1, fault=fault, file=file)).outcome == outcome


@pytest.mark.parametrize(
    ("has_schedule", "fault", "file"),
    [
        (False, MISSING, STATE),
        (False, TRUNCATED, "own-snapshot/.snap"),
        (False, FLIPPED_BIT, LOG),
        (True, TRUNCATED, "snapshots/.snap"),
    ],
)
def test_a_raft_node_survives_two_faults_on_one_day(deployments, has_schedule, fault, file):
    deployment = deployments(ONE, has_schedule=has_schedule)
    assert run(Case(deployment, 1, fault=fault, file=file, has_second_fault=True)).outcome == INTACT


@pytest.mark.long
@pytest.mark.parametrize("seed", range(60))
@pytest.mark.parametrize("has_schedule", [False, True])
def test_a_raft_node_survives_random_damage_and_a_second_fault(deployments, has_schedule, seed):
    run(Case(deployments(ONE, has_schedule=has_schedule), seed, has_second_fault=True))


@pytest.mark.long
@pytest.mark.parametrize(
    ("setup", "seed"), [(setup, seed) for setup in SETUPS for seed in seeds_of(setup, SETUPS, 1000)]
)
def test_a_server_survives_random_damage(deployments, setup, seed):
    run(Case(deployments(setup), seed))
