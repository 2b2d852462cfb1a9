"""The verification and the repair of a running server, with concurrent changes and with plugins."""

import asyncio
import base64

import pytest
from caveau.common.errors import DamagedEntry
from caveau.engines.kv.secrets import SecretStore
from caveau.framework import RepairRules
from caveau.server.mounts.layout import ROOT
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.damaging import damage, key_ending
from caveau.tests.server.harness import Server, SlowStore

from .test_damaged_entries import data, repair, token_with, verify
from .test_older_versions import snapshot_entry


@pytest.fixture
async def server():
    server = await Server(SlowStore()).start(("kv-v2",))
    yield server
    await server.seal()


async def test_changes_during_a_verification_are_not_reported_as_damage(server):
    async def change(number):
        home = f"home-{number}"
        await server.call("update", f"sys/namespaces/{home}")
        for mount in (f"{home}/sys/mounts/kv", "sys/mounts/kv"):
            await server.call("update", mount, {"type": "kv-v2"})
        for name in "abcd":
            for mount in (f"{home}/kv", "kv", "kv-v2", "kv-v2"):
                await server.call("update", f"{mount}/data/{name}", {"data": {"value": "1"}})
            await server.call("update", f"kv-v2/destroy/{name}", {"versions": [1]})
            await server.call("delete", f"kv-v2/metadata/{name}")
        await server.call("delete", "sys/mounts/kv")
        await server.call("delete", f"sys/namespaces/{home}")

    for number in range(3):
        changing = asyncio.create_task(change(number))
        while not changing.done():
            await server.core.storage_monitor.verify()
            assert server.core.storage_monitor.findings() == []
        await changing


async def test_the_data_of_an_external_plugin_is_replaced_only_on_request(server):
    """Even a plugin with the name of a built-in engine does not get that engine's rules."""
    entry = MountEntry.new("custom/", "kv", registered=True)
    key = f"{ROOT.prefix}{entry.storage_prefix}rule"
    await server.tenant.store.change({ROOT.prefix + entry.key: entry.dump(), key: b"allow"})
    older = {key: base64.b64encode(await server.store.get(key)).decode()}
    await server.tenant.store.change({key: b"deny"})
    await damage(server, key)
    await verify(server)
    assert await repair(server, entries=older, discard=True) == {"rule in custom/": "withheld"}


async def test_a_running_server_rewrites_its_token_salt(server):
    await server.store.commit({await key_ending(server, "/salt"): bytes(60)})
    await verify(server)
    assert list((await repair(server)).values()) == ["repaired"]
    assert await verify(server) == []  # with the same root token


async def test_a_caller_who_may_not_replace_an_entry_does_not_reach_the_handler(server, monkeypatch):
    path, calls = "auth/token/roles/thing", []
    await server.call("update", path)
    token = await token_with(server, path, "create", "update")
    await damage(server, "/thing")
    pipeline = type(server.core.pipeline)
    call_engine = pipeline._call_engine
    monkeypatch.setattr(pipeline, "_call_engine", lambda *arguments: calls.append(1) or call_engine(*arguments))
    with pytest.raises(DamagedEntry):
        await server.call("update", path, {"orphan": True}, token)
    assert calls == []


@pytest.mark.parametrize(
    ("rules", "action"), [(RepairRules(data=("meta",)), "restored"), (RepairRules(grants=("",)), "withheld")]
)
async def test_an_engine_declares_which_entries_need_no_consent(server, monkeypatch, rules, action):
    monkeypatch.setattr(SecretStore, "repair_rules", rules)
    await server.call("update", "kv-v2/data/wifi", {"data": {"value": "1"}})
    older = await snapshot_entry(server, "metadata/wifi")
    await server.call("update", "kv-v2/data/wifi", {"data": {"value": "2"}})
    await damage(server, "metadata/wifi")
    await verify(server)
    assert await repair(server, entries=older) == {"kv-v2/wifi, metadata": action}


@pytest.mark.parametrize("has_snapshot", [True, False])
async def test_repaired_metadata_neither_hides_nor_overwrites_newer_versions(server, has_snapshot):
    async def read(version):
        return (await data(server, "kv-v2/data/wifi", data={"version": version}))["data"]

    await server.call("update", "kv-v2/metadata/wifi", {"custom_metadata": {"owner": "ann"}})
    await server.call("update", "kv-v2/data/wifi", {"data": {"value": "1"}})
    older = await snapshot_entry(server, "metadata/wifi")
    for value in "23":
        await server.call("update", "kv-v2/data/wifi", {"data": {"value": value}})
    await damage(server, "metadata/wifi")
    await verify(server)
    actions = await repair(server, **({"entries": older} if has_snapshot else {"discard": True}))
    assert actions == {"kv-v2/wifi, metadata": "rebuilt"}
    assert await read(0) is None
    assert bool((await server.call("read", "kv-v2/metadata/wifi")).data["custom_metadata"]) == has_snapshot

    assert (await server.call("update", "kv-v2/data/wifi", {"data": {"value": "4"}})).data["version"] == 4
    await server.call("update", "kv-v2/undelete/wifi", {"versions": [1, 2, 3]})
    assert [(await read(version))["value"] for version in (1, 2, 3, 4)] == [*"1234"]
    await server.call("delete", "kv-v2/metadata/wifi")
    assert not [key for key in await server.keys_stored() if "/versions/wifi/" in key]
