"""Test harness for a server that watches a configuration directory."""

import asyncio
import os
from pathlib import Path
from typing import Any

from caveau.server.apply.internal_api import InternalApi
from caveau.server.apply.watcher import Watcher
from caveau.server.config import ApplyConfig
from caveau.tests.server.harness import Server

FILES = """
owns: [sys/policies/acl]
sys/mounts/shop: {type: kv-v2}
shop/db: {user: "${user}", password: hunter2}
sys/policies/acl/shop: {policy: 'path "shop/*" { capabilities = ["read"] }'}
"""
MINUTES = 60.0


class WatchedDirectory:
    """A server and its watched directory, which the symbolic link ``current`` points to."""

    def __init__(self, server: Server, base_dir: Path, **config: Any) -> None:
        self.server = server
        self._api = InternalApi(server.core.handle, server.root)
        self._base_dir = base_dir
        self._checkouts = 0
        settings = {"variables": {"user": "app"}, **config}
        self._config = ApplyConfig(path=str(base_dir / "current"), **settings)
        core = server.core
        self.watcher = Watcher(
            self._config, core.clock, core.metrics, lambda: core.namespaces, core.unsealed, core.handle
        )
        server.core.watched_directories.append(self.watcher.status)

    async def check_out(self, text: str) -> None:
        """Replace the directory atomically, as git-sync does."""
        await asyncio.to_thread(self._check_out, text)

    def _check_out(self, text: str) -> None:
        self._checkouts += 1
        directory = self._base_dir / str(self._checkouts)
        directory.mkdir()
        (directory / "home.yaml").write_text(text)
        (self._base_dir / "new").symlink_to(directory)
        os.replace(self._base_dir / "new", self._base_dir / "current")

    async def change(self, *files: tuple[str, str]) -> None:
        """Write files to the directory, given as name and text. An empty text deletes the file."""

        def change_() -> None:
            for name, text in files:
                path = self._base_dir / "current" / name
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(text) if text else path.unlink()

        await asyncio.to_thread(change_)

    async def poll(self, after: float = 0.0) -> dict[str, Any]:
        """Advance the clock by ``after`` seconds, let the watcher apply the files, and return its status."""
        self.server.clock.advance(after)
        await self.settle()
        return await self.status()

    async def wait(self, minutes: int) -> dict[str, Any]:
        """Let ``minutes`` pass while the watcher polls at its configured interval, and return its status."""
        await self.settle()
        for _ in range(int(minutes * MINUTES / self._config.interval)):
            self.server.clock.advance(self._config.interval)
            await self.settle()
        return await self.status()

    async def settle(self) -> None:
        """Poll twice, because the watcher applies files only if they are unchanged between two polls."""
        await self.watcher.poll()
        await self.watcher.poll()

    async def status(self) -> dict[str, Any]:
        response = await self._api.read("sys/applied/status")
        assert response is not None
        (status,) = response["folders"]
        return status

    async def password(self) -> str:
        """Return the password in the secret ``shop/db``, or an empty string if the secret does not exist."""
        response = await self._api.read("shop/data/db")
        return response["data"]["password"] if response else ""

    async def introduce_drift(self) -> None:
        await self._api.write("shop/data/db", {"data": {"user": "app", "password": "eve"}})
