"""A plugin runs only on the active node of a cluster, whichever node receives the request."""

import asyncio
import shutil
from dataclasses import replace

import pytest
from caveau.plugins.engine import engine_factory
from caveau.plugins.process import ProcessPool
from caveau.server.mounts.mounts import MountEntry
from caveau.server.mounts.plugin_directory import PluginDirectory
from caveau.tests.plugins.building import rooms
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.harness import enable

pytestmark = pytest.mark.peer


@pytest.fixture(scope="module")
def spec():
    return rooms()


async def test_the_plugin_moves_to_the_new_active_node(spec, monkeypatch):
    monkeypatch.setattr("caveau.plugins.engine._UNSEAL_WAIT_SECONDS", 60.0)  # for a busy machine
    async with cluster(2) as nodes:
        pools = []
        for node in nodes.nodes:
            pools.append(ProcessPool())
            node.core.core_engines["rooms"] = engine_factory(spec, pools[-1])
        first = nodes.nodes[0]
        await enable(first.tenant, MountEntry.new("rooms/", "rooms"))
        for node in nodes.nodes:
            assert (await node.ask("POST", "rooms/room/attic", {"floor": 3})).status == 204
            assert (await node.ask("GET", "rooms/room/attic")).json["data"]["floor"] == 3
            assert (await node.ask("GET", "rooms/open/door", token="")).status == 200
            assert "Manage the rooms" in (await node.ask("GET", "rooms/room/attic?help=1")).json["help"]
        assert [len(pool) for pool in pools] == [1, 0]
        nodes.set_leader(1)
        await nodes.wait_until_settled()
        assert (await first.ask("GET", "rooms/room/attic")).json["data"]["floor"] == 3
        assert [len(pool) for pool in pools] == [0, 1]


async def test_only_the_active_node_needs_the_binary(spec, tmp_path):
    await asyncio.to_thread(shutil.copy, spec.path, tmp_path / "rooms")
    async with cluster(2, plugin_directory=str(tmp_path)) as nodes:
        first, second = nodes.nodes
        second.core.config = replace(second.core.config, plugin_directory="")
        second.core.namespaces.plugins.directory = PluginDirectory()  # until it is active
        data = {"command": "rooms", "sha256": spec.sha256}
        assert (await second.ask("POST", "sys/plugins/catalog/secret/rooms", data)).status == 204
        assert (await second.ask("POST", "sys/mounts/rooms", {"type": "rooms"})).status == 204
        await nodes.wait_until_settled()
        for node in (first, second):
            assert (await node.ask("POST", "rooms/room/attic", {"floor": 3})).status == 204
            assert (await node.ask("GET", "rooms/room/attic")).json["data"]["floor"] == 3
            assert "Manage the rooms" in (await node.ask("GET", "rooms/room/attic?help=1")).json["help"]
            assert (await node.ask("GET", "sys/mounts/rooms")).json["data"]["type"] == "rooms"
        nodes.set_leader(1)
        await nodes.wait_until_settled()
        missing = await first.ask("GET", "rooms/room/attic")
        assert (missing.status, "plugin directory is not configured" in missing.errors[0]) == (503, True)
        assert (await first.ask("GET", "kv-v2/config")).status == 200
