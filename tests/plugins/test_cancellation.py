"""A login is cancelled when its client disconnects. Other calls are not, because that could lose a credential."""

import asyncio

import pytest
import pytest_asyncio
from caveau.plugins import cancellation
from caveau.plugins.engine import engine_factory
from caveau.plugins.process import ProcessPool
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server, enable
from caveau.tests.server.overhttp import serving

pytestmark = [pytest.mark.peer, pytest.mark.asyncio(loop_scope="module")]


@pytest.fixture(scope="module")
def specs():
    return {"rooms": rooms(), "guests": rooms("auth")}


@pytest_asyncio.fixture(loop_scope="module", scope="module")
async def server(specs):
    server = await Server().start()
    server.core.core_engines |= {name: engine_factory(spec, ProcessPool()) for name, spec in specs.items()}
    await enable(server.tenant, MountEntry.new("guests/", "guests", "auth"))
    await enable(server.tenant, MountEntry.new("rooms/", "rooms"))
    yield server
    await server.seal()


@pytest.fixture(autouse=True)
def check_continuously(monkeypatch):
    monkeypatch.setattr(cancellation, "CHECK_INTERVAL_SECONDS", 0.001)


async def test_the_plugin_sees_the_cancellation_of_a_login(server):
    async def counts():
        return (await server.call("read", "auth/guests/counts")).data or {}

    async with serving(server) as client, asyncio.timeout(30):  # less than the timeout of the call
        host, port = client.listener.address.rsplit(":", 1)
        _, writer = await asyncio.open_connection(host, int(port))
        writer.write(b"PUT /v1/auth/guests/login/hang HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}")
        while "hanging" not in await counts():
            pass
        assert "cancellations" not in await counts()
        writer.close()
        while "cancellations" not in await counts():
            pass


class LeavingClient:
    """A connection that its client has closed."""

    disconnected = True


async def test_a_credential_gets_its_lease_although_the_client_has_disconnected(server, monkeypatch):
    monkeypatch.setattr(cancellation, "CHECK_INTERVAL_SECONDS", 0)
    issued = await server.call("read", "rooms/key/attic", connection=LeavingClient())
    await server.call("update", "sys/leases/lookup", {"lease_id": issued.lease_id})


async def test_a_write_is_never_cancelled(server, monkeypatch):
    monkeypatch.setattr(cancellation, "CHECK_INTERVAL_SECONDS", 0)
    await server.call("update", "rooms/room/attic", {"floor": 3}, connection=LeavingClient())
    assert (await server.call("read", "rooms/room/attic")).data["floor"] == 3
