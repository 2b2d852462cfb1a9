"""Declared plugins are registered before their mounts are enabled, and are included in exports."""

import asyncio
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server

from .applying import ApplyHarness
from .test_everything import export

pytestmark = pytest.mark.peer

FILE = """
sys/mounts/house: {{type: rooms}}
sys/auth/guests: {{type: guests, config: {{plugin_version: v1.2.0}}}}
house/room/attic: {{floor: 7, tags: [dark, high]}}
sys/plugins/catalog/secret/rooms: {{command: rooms, sha256: {sha256}}}
sys/plugins/catalog/auth/guests: {{command: rooms, args: [auth], sha256: {sha256}, version: v1.2.0}}
"""


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    shutil.copy(rooms().path, tmp_path / "rooms")
    return tmp_path


@pytest.fixture
async def servers(directory: Path) -> AsyncIterator[list[Server]]:
    started = [await Server(plugin_directory=str(directory)).start() for _ in range(2)]
    yield started
    await asyncio.gather(*(server.seal() for server in started))


async def test_plugins_are_registered_before_they_are_mounted(directory: Path, servers: list[Server]):
    old, new = servers
    home = ApplyHarness(old, directory / "files").file("all.yaml", FILE.format(sha256=rooms().sha256))
    assert len(await home.apply()) == 5
    assert (await home.read("house/room/attic"))["tags"] == ["dark", "high"]
    assert await home.plan() == []
    export_harness = await export(old, directory / "export")
    assert await export_harness.plan() == []
    export_harness.server = new
    await export_harness.apply()
    assert (await new.call("read", "house/room/attic")).data["floor"] == 7
    assert (await new.call("read", "sys/auth/guests")).data["running_plugin_version"] == "v1.2.0"
