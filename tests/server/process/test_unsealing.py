"""Auto-unseal is retried until it succeeds."""

from types import SimpleNamespace
from typing import Any

import pytest
from caveau.common.errors import StoreError
from caveau.framework.problems import Problems
from caveau.server.process import process


class Core:
    """A fake core that raises each of ``failures`` in turn before it unseals."""

    def __init__(self, *failures: Exception) -> None:
        self._failures = iter(failures)
        self.sealed = True
        self.problems = Problems()

    async def start(self) -> None:
        if (failure := next(self._failures, None)) is not None:
            raise failure
        self.sealed = False


async def test_unsealing_is_retried_after_any_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    async def initialize(core: Core) -> None:
        pass

    monkeypatch.setattr(process, "_UNSEAL_RETRY_SECONDS", (0.0, 0.0))
    core: Any = Core(StoreError("the database is away"), OSError(28, "No space left on device"))
    server: Any = SimpleNamespace(initialize=initialize)
    await process._Process.retry_unseal(server, core)
    assert not core.sealed
