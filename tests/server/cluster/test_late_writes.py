"""A forwarded write is executed in the leadership term for which it was sent, or never."""

from __future__ import annotations

import asyncio

import pytest
from caveau.server.http.client_presence import ClientPresence
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.support.waiting import eventually

pytestmark = pytest.mark.simulated

SECRET = "kv-v2/data/a"


@pytest.fixture
async def three():
    async with cluster(3) as nodes:
        yield nodes


class Delay:
    """Holds the next request that is forwarded to ``node``, as the socket of a paused node does."""

    def __init__(self, node):
        self.arrived, self._released, self._handled = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._link, self._handle = node.link, node.link.handle_forwarded
        node.link.handle_forwarded = self._hold

    async def _hold(self, request, request_id):
        self._link.handle_forwarded = self._handle
        self.arrived.set()
        await self._released.wait()
        try:
            return await self._handle(request, request_id)
        finally:
            self._handled.set()

    async def end(self):
        self._released.set()
        await self._handled.wait()


def write(node, value, **headers):
    return asyncio.ensure_future(node.ask("POST", SECRET, {"data": {"v": value}}, **headers))


async def stored(node):
    """Return the value of the secret, and its number of versions."""
    data = (await node.ask("GET", SECRET)).json["data"]
    return data["data"]["v"], data["metadata"]["version"]


@pytest.mark.parametrize("leader_at_wake", [0, 1])
async def test_a_failed_write_stays_failed_even_if_its_connection_seems_open(three, monkeypatch, leader_at_wake):
    a, _, c = three.nodes
    delay = Delay(a)
    failed = write(c, "failed")
    await delay.arrived.wait()
    three.set_leader(1)
    assert (await failed).status == 503
    assert (await write(c, "acknowledged")).status == 200
    three.set_leader(leader_at_wake)
    await three.wait_until_settled()
    monkeypatch.setattr(ClientPresence, "require_waiting", lambda connection: None)  # the reset was lost
    monkeypatch.setattr("caveau.server.http.client_presence.has_peer_closed", lambda descriptor: False)
    await delay.end()
    assert await stored(c) == ("acknowledged", 1)


@pytest.mark.parametrize("successor", [0, 1, 2])
async def test_a_write_that_reaches_a_former_leader_is_sent_again_by_its_standby(three, successor):
    a, _, c = three.nodes
    delay = Delay(a)
    response = write(c, "once")
    await delay.arrived.wait()
    three.set_leader(successor)
    await delay.end()
    assert (await response).status == 200
    assert await stored(c) == ("once", 1)
    assert a.link.connections == 0


async def test_a_write_is_dropped_if_its_client_leaves_the_standby(three):
    a, b, c = three.nodes
    delay = Delay(a)
    abandoned = write(c, "abandoned")
    await delay.arrived.wait()
    abandoned.cancel()
    await c.client.close()
    await eventually(lambda: not c.client.listener.connections)
    assert (await write(b, "acknowledged")).status == 200
    await delay.end()
    assert await stored(b) == ("acknowledged", 1)


async def test_a_write_that_waits_for_an_election_is_dropped_if_its_client_leaves(three, monkeypatch):
    _, b, c = three.nodes
    waiting, elected = asyncio.Event(), asyncio.Event()

    async def read_index():
        waiting.set()
        await elected.wait()

    monkeypatch.setattr(c.engine, "read_index", read_index)
    three.set_leader(None)
    abandoned = write(c, "abandoned")
    await waiting.wait()
    abandoned.cancel()
    await c.client.close()
    three.set_leader(1)
    assert (await write(b, "acknowledged")).status == 200
    elected.set()
    await c.client.listener.stop(60)  # waits for the request
    assert await stored(b) == ("acknowledged", 1)


async def test_an_unknown_outcome_is_reported_when_the_term_has_ended(three):
    """Until then, a commit that is on its way could take effect after the client has checked."""
    a, _, c = three.nodes
    delay = Delay(a)
    response = write(c, "in doubt")
    await delay.arrived.wait()
    c.core.role._forwarder.reset(graceful=False)  # the connection breaks
    assert not (await asyncio.wait({response}, timeout=3))[0]
    three.set_leader(1)
    async with asyncio.timeout(0.5):
        assert (await response).headers["x-caveau-outcome"] == "unknown"
    await delay.end()


async def test_a_client_cannot_choose_the_term(three):
    for node in three.nodes:
        assert (await write(node, "v", x_caveau_term="999")).status == 200
