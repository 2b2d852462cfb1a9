"""The set of worker processes stays correct while workers exit and are replaced."""

from __future__ import annotations

import pytest
from caveau.server.config import ServerConfig
from caveau.server.process.workers import forkserver
from caveau.server.process.workers.pool import WorkerPool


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
