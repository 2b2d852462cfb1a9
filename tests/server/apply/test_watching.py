"""A server that watches a directory of declarative configuration."""

import asyncio
import os
from pathlib import Path

from caveau.server.apply.internal_api import InternalApi
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving
from caveau.tests.server.subscribing import subscribed

from .watched import FILES, MINUTES, WatchedDirectory


async def test_a_new_checkout_is_applied(watched: WatchedDirectory):
    await watched.check_out(FILES)
    status = await watched.poll()
    assert (status["state"], status["changed_by_hand"], len(status["changes"])) == ("same", False, 3)
    assert await watched.password() == "hunter2"
    await watched.check_out(FILES.replace("hunter2", "hunter3"))
    assert (await watched.poll())["changes"] == [{"action": "update", "name": "shop/db", "fields": ["password"]}]
    assert await watched.password() == "hunter3"


async def test_files_that_are_still_changing_wait(watched: WatchedDirectory):
    await watched.check_out(FILES)
    await watched.watcher.poll()
    await watched.check_out(FILES.replace("hunter2", "hunter3"))
    await watched.watcher.poll()
    assert await watched.password() == ""
    await watched.poll()
    assert await watched.password() == "hunter3"


async def test_manual_drift_is_corrected_and_reported(watched: WatchedDirectory):
    await watched.check_out(FILES)
    await watched.poll()
    async with serving(watched.server) as client, subscribed(client, "applied/*") as subscriber:
        await watched.introduce_drift()
        await watched.server.policy("eve", 'path "*" { capabilities = ["sudo"] }')
        assert (await watched.poll())["changed_by_hand"] is False
        status = await watched.poll(after=5 * MINUTES)
        assert (status["state"], status["changed_by_hand"]) == ("same", True)
        assert {change["name"] for change in status["changes"]} == {"shop/db", "sys/policies/acl/eve"}
        assert await watched.password() == "hunter2"
        ((kind, event),) = await subscriber.types_and_metadata(1)
        assert (kind, event["changes"], event["names"]) == ("applied/drift", "2", "shop/db, sys/policies/acl/eve")
    # The changes remain visible to operators.
    assert (await watched.poll(after=5 * MINUTES))["changes"] == status["changes"]


async def test_a_server_can_only_report(tmp_path: Path):
    watched = WatchedDirectory(await Server().start(("kv-v2",)), tmp_path, mode="report")
    await watched.check_out("kv-v2/db: {user: '${user}'}")
    status = await watched.poll()
    assert (status["state"], status["changes"]) == (
        "different", [{"action": "create", "name": "kv-v2/db", "fields": ["user"]}],
    )  # fmt: skip
    gauges = {key.name: amount for key, amount in watched.server.core.metrics.all_gauges()}
    assert gauges["apply.changes"] == 1
    await watched._api.write("kv-v2/data/db", {"data": {"user": "app"}})
    status = await watched.poll(after=5 * MINUTES)
    assert (status["state"], status["changes"]) == ("same", [])


async def test_errors_in_the_files_change_nothing_and_are_reported(watched: WatchedDirectory):
    await watched.check_out(FILES)
    await watched.poll()
    await watched.check_out("owns: [sys/policies/acl]\nshop/db: {password: new\n")
    status = await watched.poll()
    assert (status["state"], status["changes"][0]["action"]) == ("failing", "create")
    assert status["problems"][0].startswith("home.yaml:3: ")
    assert await watched.password() == "hunter2"
    await watched.check_out(FILES)
    assert (await watched.poll())["state"] == "same"


async def test_only_the_active_node_of_a_cluster_applies_them(tmp_path: Path):
    async with cluster() as two:
        nodes = [WatchedDirectory(node, tmp_path) for node in two.nodes]
        await nodes[0].check_out(FILES)
        for node in reversed(nodes):
            await node.settle()
        assert [node.watcher.status.state for node in nodes] == ["same", "waiting"]
        two.set_leader(1)
        await two.wait_until_settled()
        await two.nodes[1].ask("POST", "shop/data/db", {"data": {"password": "eve"}})
        for node in nodes:
            await node.settle()
        assert [node.watcher.status.state for node in nodes] == ["waiting", "same"]
        assert [change["name"] for change in nodes[1].watcher.status.changes] == ["shop/db"]


async def test_the_files_cannot_reveal_others_on_the_machine(watched: WatchedDirectory, tmp_path: Path):
    await asyncio.to_thread((tmp_path / "unseal.key").write_text, "key")
    await watched.check_out(FILES + 'shop/key: {key: "@../unseal.key"}\n')
    assert (await watched.poll())["problems"] == [
        "home.yaml:6: key starts with @, so it refers to a file, but that file is outside the configuration directory"
    ]


async def test_a_config_map_in_a_pod(watched: WatchedDirectory, tmp_path: Path):
    def mount(number: int, text: str) -> None:
        """Update the volume as Kubernetes does, by replacing the ``..data`` link that the files' links point into."""
        (tmp_path / "current" / f"..{number}").mkdir(parents=True)
        (tmp_path / "current" / f"..{number}" / "home.yaml").write_text(text)
        (tmp_path / "new").symlink_to(f"..{number}")
        os.replace(tmp_path / "new", tmp_path / "current" / "..data")

    await asyncio.to_thread(mount, 1, FILES)
    await asyncio.to_thread(os.symlink, "..data/home.yaml", tmp_path / "current" / "home.yaml")
    assert (await watched.poll())["state"] == "same"
    await asyncio.to_thread(mount, 2, FILES.replace("hunter2", "hunter3"))
    assert (await watched.poll())["state"] == "same"
    assert await watched.password() == "hunter3"


async def test_a_namespace_has_files_of_its_own(tmp_path: Path):
    server = await Server().start()
    await server.call("update", "sys/namespaces/team")
    watched = WatchedDirectory(server, tmp_path, namespace="team")
    await watched.check_out(FILES)
    await watched.settle()
    assert await InternalApi(server.core.handle, server.root).read("sys/applied/status") == {"folders": []}
    team = InternalApi(server.core.handle, server.root, "team/")
    assert ((await team.read("sys/applied/status")) or {})["folders"][0]["state"] == "same"
    assert await team.read("shop/data/db")


async def test_a_sealed_server_waits(watched: WatchedDirectory):
    await watched.check_out(FILES)
    await watched.server.seal()
    await watched.watcher.poll()
    await watched.server.unseal()
    assert (await watched.status())["state"] == "waiting"
    assert (await watched.poll())["state"] == "same"
