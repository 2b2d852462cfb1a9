"""Helpers that apply declarative configuration to an in-process server."""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from caveau.server.apply.api import ApiError
from caveau.server.apply.applier import Applier
from caveau.server.apply.entry import DeclaredConfig
from caveau.server.apply.files import load
from caveau.server.apply.internal_api import InternalApi
from caveau.tests.server.harness import Server


class Stopped(BaseException):
    """Simulates that the process exited."""


class CountingApi(InternalApi):
    """An API client that counts writes, and raises ``Stopped`` before write number ``last``."""

    def __init__(self, server: Server, last: int = -1) -> None:
        super().__init__(server.core.handle, server.root)
        self.writes = 0
        self.last = last

    async def _request(self, op: str, path: str, data: Mapping[str, Any]) -> dict[str, Any] | None:
        if op in ("update", "delete") and not path.endswith("/compare"):
            if 0 <= self.last <= self.writes:
                raise Stopped
            self.writes += 1
        return await super()._request(op, path, data)


class ApplyHarness:
    """A configuration directory, and the server that it is applied to."""

    def __init__(self, server: Server, folder: Path) -> None:
        self.server = server
        self._directory = folder
        self._files: dict[str, str] = {}

    def file(self, name: str, text: str) -> ApplyHarness:
        """Add or replace a configuration file, and return ``self`` for chaining."""
        self._files[name] = text
        return self

    async def plan(self, **variables: Any) -> list[str]:
        """Return the planned changes, such as ``create sys/mounts/kv`` or ``update auth/userpass/users/ann:
        password``.
        """
        plan = await Applier(CountingApi(self.server), await self.load(variables)).plan()
        assert plan.problems == []
        return [_format_change(change) for change in plan.changes]

    async def losses(self) -> dict[str, str]:
        """Return what each planned deletion would lose, by object name."""
        plan = await Applier(CountingApi(self.server), await self.load({})).plan()
        return {change.name: change.loses for change in plan.changes if change.action == "delete"}

    async def apply(self, last: int = -1, **variables: Any) -> list[str]:
        """Apply the files and return the changes, stopping before write number ``last``. Raises an error if any object
        is rejected.
        """
        changes: list[str] = []
        files = await self.load(variables)
        applier = Applier(CountingApi(self.server, last), files, lambda change: changes.append(_format_change(change)))
        plan = await applier.plan()
        if problems := plan.problems + await applier.apply(plan):
            raise ApiError("\n".join(map(str, problems)), 400)
        return changes

    async def rejections(self) -> list[tuple[str, str]]:
        """Apply the files, and return the objects that the server rejects, with the reasons."""
        applier = Applier(CountingApi(self.server), await self.load({}))
        plan = await applier.plan()
        return [(problem.name, problem.reason) for problem in plan.problems + await applier.apply(plan)]

    async def read(self, path: str, token: str = "") -> dict[str, Any] | None:
        return await InternalApi(self.server.core.handle, token or self.server.root).read(path)

    async def list(self, path: str) -> list[str]:
        return list(await InternalApi(self.server.core.handle, self.server.root).list(path))

    async def load(self, variables: Mapping[str, Any] = {}) -> DeclaredConfig:
        """Write the files to the directory and parse them."""

        def load_() -> DeclaredConfig:
            for name, text in self._files.items():
                path = self._directory / name
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(text)
            return load(self._directory, variables)

        return await asyncio.to_thread(load_)


def _format_change(change: Any) -> str:
    return f"{change.action} {change.name}" + (f": {', '.join(change.fields)}" if change.action == "update" else "")
