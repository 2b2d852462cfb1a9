"""The set of worker processes stays correct while workers exit and are replaced."""

from types import SimpleNamespace

import pytest
from caveau.server.config import ServerConfig
from caveau.server.process.workers import forkserver
from caveau.server.process.workers.pool import WorkerPool
from caveau.storage.raft.interface import Configuration, Server


def test_a_worker_that_exited_before_a_reload_is_not_replaced_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    started: list[int] = []

    def start(team: WorkerPool, number: int, namespaces: object) -> None:
        started.append(number)
        team._workers[number] = object()

    monkeypatch.setattr(forkserver, "start", lambda *_: None)
    monkeypatch.setattr(WorkerPool, "_start_worker", start)
    team = WorkerPool(ServerConfig(worker_processes=2))
    team._namespaces = namespaces = object()
    team._start_missing_workers(namespaces)  # Simulate a reload just after worker 1 exited.
    team._start_missing_workers(namespaces)
    assert started == [0, 1]


@pytest.mark.parametrize(("voters", "alone"), [("a", True), ("ab", False), ("b", False)])
def test_workers_skip_the_leadership_check_only_if_their_own_node_is_the_sole_voter(monkeypatch, voters, alone):
    """A leader that removes itself from two voters leads until that is committed, but the other can elect itself."""
    monkeypatch.setattr(forkserver, "start", lambda *_: None)
    pool = WorkerPool(ServerConfig(worker_processes=1))
    pool._core = SimpleNamespace(role=SimpleNamespace(node="a"))
    pool.on_configuration_change(Configuration(tuple(Server(id_, f"{id_}:8201") for id_ in voters), 2))
    assert pool._changes.alone is alone
