"""A plugin built with the SDK of Vault 1.12, which lacks newer methods and does not tag its storage calls."""

from dataclasses import replace

import pytest
import pytest_asyncio
from caveau.common.errors import CaveauError, StoreError
from caveau.plugins import PluginSpec
from caveau.plugins.engine import engine_factory
from caveau.plugins.errors import PluginNotStarted
from caveau.plugins.probe import PluginInfo, probe
from caveau.plugins.process import ProcessPool
from caveau.server.mounts.mounts import MountEntry
from caveau.server.namespaces.mount_system import MountSystem
from caveau.tests.plugins.building import build
from caveau.tests.server.harness import Server, enable

pytestmark = [pytest.mark.peer, pytest.mark.asyncio(loop_scope="module")]


@pytest.fixture(scope="module")
def spec():
    return PluginSpec("old", "secret", *build("old_sdk"))


@pytest_asyncio.fixture(loop_scope="module", scope="module")
async def server(spec):
    server = await Server().start()
    server.core.core_engines["old"] = engine_factory(spec, ProcessPool())
    await enable(server.tenant, MountEntry.new("old/", "old"))
    yield server
    await server.seal()


async def test_it_reports_its_type(spec):
    assert await probe(spec) == PluginInfo("secret", "")


async def test_it_stores_data_and_revokes_its_leases(server):
    await server.call("update", "old/item", {"color": "red"})
    assert (await server.call("read", "old/item")).data == {"color": "red"}
    issued = await server.call("read", "old/creds")
    assert (await server.call("list", "old/items")).data == {"keys": ["item"]}  # and no WAL entry
    await server.call("update", "sys/leases/revoke", {"lease_id": issued.lease_id, "sync": True})
    with pytest.raises(CaveauError) as raised:
        await server.call("read", "old/item")
    assert raised.value.status == 404


@pytest.mark.parametrize(("op", "path"), [("update", "item"), ("delete", "item"), ("read", "item"), ("list", "items")])
@pytest.mark.parametrize(("message", "reported"), [("the disk is full", "the disk is full"), ("", "StoreError")])
async def test_every_storage_call_reports_a_failing_store(server, monkeypatch, op, path, message, reported):
    async def fail(*_):
        raise StoreError(message)

    monkeypatch.setattr(MountSystem, "transact", fail)
    with pytest.raises(CaveauError, match=reported) as raised:
        await server.call(op, f"old/{path}", {"color": "blue"})
    assert raised.value.status == (400 if op == "list" else 500)  # the list handler also returns a response


async def test_a_plugin_without_automatic_tls_is_reported_as_too_old(spec):
    with pytest.raises(PluginNotStarted, match=r"too old: it does not support automatic mutual TLS.*Vault 1\.12"):
        await probe(replace(spec, environment=("UNWRAP_TLS_CERTIFICATE=1",)))
