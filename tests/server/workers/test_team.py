"""The set of worker processes stays correct while workers exit and are replaced."""

from __future__ import annotations

import pytest
from caveau.server.config import ServerConfig
from caveau.server.workers import forkserver
from caveau.server.workers.team import Workers


def test_worker_that_all_were_renewed_after_is_not_replaced_besides(monkeypatch: pytest.MonkeyPatch) -> None:
    started: list[int] = []

    def start(team: Workers, number: int, namespaces: object) -> None:
        started.append(number)
        team._team[number] = object()

    monkeypatch.setattr(forkserver, "start", lambda *_: None)
    monkeypatch.setattr(Workers, "_start", start)
    team = Workers(ServerConfig(worker_processes=2))
    team._namespaces = namespaces = object()
    team._fill(namespaces)  # Simulate a reload just after worker 1 exited.
    team._fill(namespaces)
    assert started == [0, 1]
