"""A write is executed even without its client, unless it waited for a node while the cluster continued."""

import asyncio

import pytest
from caveau.common.clock import SystemClock
from caveau.server.http.accept_queue import AcceptQueue
from caveau.server.http.listening_sockets import BACKLOG
from caveau.storage.raft.interface import MembershipRefused, NotLeader
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.simulation.plugin import also_real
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
async def test_a_failed_write_stays_failed(three, leader_at_wake):
    a, _, c = three.nodes
    delay = Delay(a)
    failed = write(c, "failed")
    await delay.arrived.wait()
    three.set_leader(1)
    assert (await failed).status == 503
    assert (await write(c, "acknowledged")).status == 200
    three.set_leader(leader_at_wake)
    await three.wait_until_settled()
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


@pytest.fixture
def pause(monkeypatch):
    """Return a function that lets some seconds pass without running the event loop, as a suspended machine does."""

    def pause(seconds):
        monotonic = SystemClock.monotonic
        monkeypatch.setattr(SystemClock, "monotonic", staticmethod(lambda: monotonic() + seconds))

    return pause


async def accepts_writes_again(node):
    await asyncio.sleep(1.5)  # simulated
    return (await write(node, "later")).status == 200


@pytest.mark.parametrize("leaders", [[1], [None, 1], [1, 0], [None, None, 0]])
async def test_a_replaced_leader_rejects_the_writes_that_waited_in_its_sockets(three, pause, leaders):
    a, _, _ = three.nodes
    assert (await write(a, "acknowledged")).status == 200
    pause(1)
    for leader in leaders:
        three.set_leader(leader)
    response = await write(a, "late")
    assert (response.status, response.headers["x-caveau-outcome"]) == (503, "unknown")
    assert await stored(a) == ("acknowledged", 1)
    assert await accepts_writes_again(a)


async def test_a_replaced_leader_rejects_a_write_that_it_has_held_for_long(three, monkeypatch):
    a, _, _ = three.nodes
    delay, dispatch = asyncio.Event(), a.core.role._dispatch

    async def dispatch_later(*request):
        await delay.wait()
        return await dispatch(*request)

    monkeypatch.setattr(a.core.role, "_dispatch", dispatch_later)
    response = write(a, "late")
    await eventually(lambda: list(a.client.listener.in_flight_requests(0)))
    three.set_leader(1)
    await asyncio.sleep(10)  # simulated
    delay.set()
    assert (await response).status == 503


async def test_a_node_that_is_named_as_the_leader_before_it_is_ready_is_not_replaced(three, pause):
    a, _, _ = three.nodes
    pause(60)
    a.engine.notify(lambda listener: listener.on_follower(three.log.term + 1, a.engine.server))
    three.set_leader(0)
    assert (await write(a, "v")).status == 200


async def test_a_leader_that_succeeds_itself_rejects_nothing(three, pause):
    a, _, _ = three.nodes
    pause(60)
    a.engine.notify(lambda listener: listener.on_follower(three.log.term, None))
    three.set_leader(0)
    assert (await write(a, "v")).status == 200


async def test_a_leader_is_still_protected_after_a_failed_handover(three, monkeypatch, pause):
    a, _, _ = three.nodes

    async def refuse():
        raise MembershipRefused("no other voter is connected")

    monkeypatch.setattr(a.engine, "transfer_leadership", refuse)
    with pytest.raises(MembershipRefused):
        await a.core.role.step_down()
    pause(1)
    three.set_leader(1)
    assert (await write(a, "late")).status == 503


@pytest.mark.parametrize(("peers", "status"), [("replaced it", 503), ("unreachable", 503), ("follow it", 200)])
async def test_a_leader_that_is_paused_during_a_step_down_hands_over_only_if_it_still_leads(
    three, monkeypatch, pause, peers, status
):
    a, _, _ = three.nodes

    async def ask_peers():
        if peers == "unreachable":
            raise NotLeader(None)
        if peers == "replaced it":
            three.set_leader(1)
        return a.engine.last_applied

    pause(1)
    with monkeypatch.context() as woken:
        woken.setattr(type(a.engine), "has_lease", False)
        woken.setattr(a.engine, "fetch_read_index", ask_peers)
        await a.core.role.step_down()
    assert (await write(a, "waited")).status == status


async def test_a_leader_that_was_replaced_while_it_was_sealed_rejects_nothing(three, pause):
    a, _, _ = three.nodes
    await a.core.seal.seal()
    pause(1)
    three.set_leader(1)
    await a.unseal()
    assert (await write(a, "v")).status == 200


@pytest.mark.parametrize("is_elected", [False, True])
async def test_a_paused_standby_rejects_writes_but_serves_reads(three, pause, is_elected):
    a, _, c = three.nodes
    assert (await write(a, "acknowledged")).status == 200
    pause(4)
    if is_elected:
        three.set_leader(2)
    assert (await write(c, "late")).status == 503
    assert await stored(c) == ("acknowledged", 1)
    assert await accepts_writes_again(c)


@pytest.mark.parametrize(("node", "seconds"), [(0, 60), (2, 2.5)])
async def test_a_paused_leader_and_a_slow_standby_execute_writes(three, pause, node, seconds):
    pause(seconds)
    assert (await write(three.nodes[node], "v")).status == 200


async def test_a_replaced_leader_that_was_running_forwards_new_writes(three):
    three.set_leader(1)
    assert (await write(three.nodes[0], "v")).status == 200


async def test_a_busy_machine_does_not_prolong_the_rejections(three, pause):
    pause(4)
    for _ in range(20):
        await asyncio.sleep(0.1)  # simulated
        pause(1)
    assert (await write(three.nodes[2], "v")).status == 200


@pytest.mark.parametrize("is_refilled", [False, True])
async def test_the_rejections_last_until_the_backlog_is_accepted(three, pause, monkeypatch, is_refilled):
    queues = set()
    with monkeypatch.context() as busy:
        busy.setattr(AcceptQueue, "is_empty", lambda queue: bool(queues.add(queue)))
        pause(1)
        three.set_leader(1)
        await asyncio.sleep(30)  # simulated
        assert (await write(three.nodes[0], "late")).status == 503
        if is_refilled:
            for queue in queues:
                queue.accepted += BACKLOG + 1
        else:
            busy.undo()
        assert await accepts_writes_again(three.nodes[0])


@also_real
@pytest.mark.parametrize("node", [0, 2])
async def test_a_write_is_executed_although_its_client_has_left(three, node):
    host, port = three.nodes[node].client.listener.address.rsplit(":", 1)
    _, client = await asyncio.open_connection(host, int(port))
    head = f"POST /v1/{SECRET} HTTP/1.1\r\nHost: h\r\nX-Vault-Token: {three.nodes[0].root}\r\nContent-Length: 11"
    client.write(head.encode() + b'\r\n\r\n{"data":{}}')
    client.close()

    async def is_stored():
        return (await three.nodes[1].ask("GET", SECRET)).status == 200

    await eventually(is_stored)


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


async def test_a_second_replacement_gets_the_full_time_for_its_backlog(three, pause):
    a, _, _ = three.nodes
    assert (await write(a, "acknowledged")).status == 200
    pause(1)
    three.set_leader(1)
    three.set_leader(0)
    await asyncio.sleep(0.9)  # simulated; the first rejection is about to end
    pause(1)
    three.set_leader(1)
    await asyncio.sleep(0.5)
    assert (await write(a, "late")).status == 503
    assert await accepts_writes_again(a)
