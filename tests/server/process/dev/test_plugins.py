"""A dev server registers the plugins in its plugin directory automatically."""

import shutil

import pytest
from caveau.server.process.dev.dev import register_plugins
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server

pytestmark = pytest.mark.peer


@pytest.fixture
def directory(tmp_path):
    shutil.copy(rooms().path, tmp_path / "rooms")
    (tmp_path / "notes.txt").write_text("no program")
    (tmp_path / "broken").write_text("#!/bin/false\n")
    (tmp_path / "broken").chmod(0o700)
    return tmp_path


async def test_every_working_plugin_is_registered(directory, caplog):
    server = await Server(plugin_directory=str(directory)).start()
    await register_plugins(server.core, server.root)
    catalog = (await server.call("read", "sys/plugins/catalog")).data["detailed"]
    assert [(plugin["type"], plugin["name"]) for plugin in catalog if "sha256" in plugin] == [("secret", "rooms")]
    assert "failed to register plugin broken" in caplog.text
    await server.call("update", "sys/mounts/rooms", {"type": "rooms"})
    await server.seal()
