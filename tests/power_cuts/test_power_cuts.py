"""Starts a real server on the files that a power cut could leave. See docs/development/maintaining.md."""

import os
import platform
from random import Random

import pytest

from .recovery import failures, second_cuts
from .server import Server
from .workload import Workload

pytestmark = [
    pytest.mark.timing,
    pytest.mark.peer,
    pytest.mark.skipif(
        (platform.libc_ver()[0], platform.architecture()[0]) != ("glibc", "64bit"), reason="record.c needs 64-bit glibc"
    ),
]


@pytest.fixture(scope="module", params=["raft", "file"])
def recording(request, tmp_path_factory):
    server = Server(tmp_path_factory.mktemp(request.param), request.param, "static")
    return server, Workload(server, Random(1)).record_life(with_maintenance=False)


def test_the_server_recovers_from_a_sample_of_power_cuts(recording):
    server, trace = recording
    states = [*trace.states(5, random := Random(1))]
    assert failures(server, states) == []
    assert failures(server, second_cuts(server, states[-1], 2, random)) == []


@pytest.mark.parametrize("recording", ["raft"], indirect=True)
def test_a_node_finishes_a_restore_while_it_starts(recording):
    server, trace = recording
    (state,) = trace.states(1, Random(1), after="restore R state-", models=["drop"])
    assert failures(server, [state]) == []


@pytest.mark.parametrize("recording", ["raft"], indirect=True)
def test_a_new_node_keeps_its_generated_id(recording):
    server, trace = recording
    (state,) = trace.states(1, Random(1), after="initialization C log-end", models=["drop"])
    assert state.files[server.root / "data/node-id"]


def test_a_disk_that_ignores_syncs_fails_the_check(recording):
    server, trace = recording
    states = trace.states(1, Random(1), after="writes", models=["drop"], unsynced=("wal", "sqlite3"))
    assert failures(server, states)


@pytest.mark.long
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("seal", ["static", "shamir"])
@pytest.mark.parametrize("storage", ["raft", "file"])
def test_the_server_recovers_from_125_power_cuts(tmp_path, storage, seal):
    random = Random(f"{os.environ.get('CAVEAU_CRASH_SEED')} {storage} {seal}")
    workload = Workload(server := Server(tmp_path, storage, seal), random)
    life, new_machine = workload.record_life(with_maintenance=True), workload.record_new_machine()
    failed = failures(server, life.states(80, random)) + failures(server, new_machine.states(20, random))
    for first in life.states(5, random):
        failed += failures(server, second_cuts(server, first, 5, random))
    assert not failed, "\n".join(failed)
