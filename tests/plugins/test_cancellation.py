"""A call is cancelled when its client disconnects, unless that could lose a credential."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest
import pytest_asyncio
from caveau.plugins import cancellation
from caveau.plugins.engine import engine_factory
from caveau.plugins.process import ProcessPool
from caveau.plugins.storage import PluginStorage
from caveau.server.mounts.mounts import MountEntry
from caveau.server.namespaces.mount_system import MountSystem
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server, enable
from caveau.tests.server.overhttp import serving

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest.fixture(scope="module")
def spec():
    return rooms()


@pytest_asyncio.fixture(loop_scope="module", scope="module")
async def server(spec):
    server = await Server().start()
    server.core.own_engines["rooms"] = engine_factory(spec, ProcessPool())
    await enable(server.tenant, MountEntry.new("rooms/", "rooms"))
    yield server
    await server.seal()


@pytest.fixture(autouse=True)
def check_continuously(monkeypatch):
    monkeypatch.setattr(cancellation, "CHECK_INTERVAL_SECONDS", 0.001)


async def test_the_plugin_sees_the_cancellation(server, monkeypatch):
    call_started, track_call = asyncio.Event(), PluginStorage.track_call

    def signal_start(storage, transaction):
        call_started.set()
        return track_call(storage, transaction)

    monkeypatch.setattr(PluginStorage, "track_call", signal_start)
    async with serving(server) as client:
        host, port = client.listener.address.rsplit(":", 1)
        _, writer = await asyncio.open_connection(host, int(port))
        writer.write(f"GET /v1/rooms/fail/hang HTTP/1.1\r\nHost: x\r\nX-Vault-Token: {server.root}\r\n\r\n".encode())
        await call_started.wait()
        assert "cancellations" not in (await server.call("read", "rooms/counts")).data
        writer.close()
        async with asyncio.timeout(30):  # less than the timeout of the call
            while "cancellations" not in (await server.call("read", "rooms/counts")).data:
                pass


async def test_a_credential_gets_its_lease_although_the_client_has_disconnected(server, monkeypatch):
    connection, transact = SimpleNamespace(disconnected=False), MountSystem.transact

    async def disconnect_at_first_write(system, work):
        connection.disconnected = True
        await asyncio.sleep(2 * cancellation.CHECK_INTERVAL_SECONDS)  # timers fire in order, so a check runs first
        return await transact(system, work)

    monkeypatch.setattr(MountSystem, "transact", disconnect_at_first_write)
    for _ in range(2):  # the second time, the client is gone from the start, and the path is known to issue leases
        issued = await server.call("read", "rooms/key/attic", connection=connection)
        await server.call("update", "sys/leases/lookup", {"lease_id": issued.lease_id})


async def test_a_write_is_never_cancelled(server, monkeypatch):
    monkeypatch.setattr(cancellation, "CHECK_INTERVAL_SECONDS", 0)
    await server.call("update", "rooms/room/attic", {"floor": 3}, connection=SimpleNamespace(disconnected=True))
    assert (await server.call("read", "rooms/room/attic")).data["floor"] == 3
