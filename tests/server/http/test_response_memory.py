"""Large responses share the memory budget of request bodies."""

import asyncio
import contextlib
import random
import socket
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
from caveau.engines.pki.crl_store import CrlStore
from caveau.server.http import body_budget
from caveau.tests.server.cluster.fake import Node, cluster
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import Client, RawResponse, serving
from caveau.tests.support.waiting import eventually

BUDGET = 2_000_000  # one client's responses congest it as soon as two of them differ
SIZE = 1_200_000


def secret(name: str) -> dict[str, str]:
    return {field: random.Random(name + field).randbytes(SIZE // 4).hex() for field in "ab"}


class Readers:
    """Clients that read only when the test says so. Time passes for the budget only in ``wait``."""

    def __init__(self, http: Client, stack: contextlib.AsyncExitStack) -> None:
        self.http, self.server, self._stack = http, http.server, stack
        self.budget = http.server.core.bodies.for_body(SIZE, authenticated=True)
        self.pool = self.budget._global_pool

    async def start(self, path: str, token: str = "", *, waits: bool = False, count: int = 1) -> Client:
        """Send a read, and return when the server is sending its response, or with ``waits``, waits for memory."""
        sending, waiting, connection = len(self.pool.responses), self.budget._waiting, socket.socket()
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
        connection.setblocking(False)
        host, port = self.http.listener.address.rsplit(":", 1)
        await asyncio.get_running_loop().sock_connect(connection, (host, int(port)))
        client = Client(self.server, self.http.listener, *await asyncio.open_connection(sock=connection))
        client._writer.transport.pause_reading()
        self._stack.push_async_callback(client.close)
        request = f"GET /v1/{path} HTTP/1.1\r\nHost: h\r\nX-Vault-Token: {token or self.server.root}\r\n\r\n"
        client._writer.write(count * request.encode())
        if waits:
            await eventually(lambda: self.budget._waiting > waiting)
        elif count == 1:
            await eventually(lambda: len(self.pool.responses) > sending)
        await eventually(lambda: any(self.paused()))
        await eventually(lambda: sum(self.paused()) >= len(self.pool.responses))
        return client

    def paused(self) -> list[bool]:
        return [connection.writing_paused for connection in self.http.listener._server.connections]

    def wait(self, seconds: int) -> None:
        for _ in range(4 * seconds):
            self.budget._check_progress()


@pytest.fixture(autouse=True)
def _manual_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(body_budget, "_CHECK_INTERVAL_SECONDS", 1000.0)


@pytest.fixture
async def readers() -> AsyncIterator[Readers]:
    server = await Server(max_total_request_size=BUDGET).start(("kv", "kv-v2"))
    for name in "abc":
        await server.call("update", f"kv/{name}", secret(name))
    await server.policy("reader", 'path "kv/*" { capabilities = ["read"] }')
    async with serving(server) as http, contextlib.AsyncExitStack() as stack:
        yield Readers(http, stack)
    await server.core.stop()


async def read(client: Client) -> RawResponse:
    client._writer.transport.resume_reading()
    return await client.send(b"")


async def received(client: Client) -> dict[str, str]:
    return (await read(client)).json["data"]


async def is_cut_off(client: Client) -> bool:
    with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
        await read(client)
        return False
    return True


async def test_identical_responses_are_held_once_and_nobody_is_disconnected(readers):
    clients = [await readers.start("kv/a") for _ in range(5)]
    assert SIZE < readers.pool.held < 1.2 * SIZE
    readers.wait(60)
    responses = [(await read(client)).json for client in clients]
    assert [response["data"] for response in responses] == 5 * [secret("a")]
    assert len({response["request_id"] for response in responses}) == 5
    await eventually(lambda: not (readers.pool.held or readers.budget._pieces or readers.budget._clients))


async def test_a_large_read_waits_until_the_longest_stalled_connection_is_closed(readers):
    first = await readers.start("kv/a")
    readers.wait(1)
    second, third = await readers.start("kv/b"), await readers.start("kv/c", waits=True)
    assert (await readers.http.request("GET", "/v1/sys/health")).status == 200
    assert (await readers.http.request("GET", "/v1/auth/token/lookup-self")).status == 200
    other = await readers.server.token(["reader"])
    assert (await readers.http.request("GET", "/v1/kv/c", token=other)).json["data"] == secret("c")
    readers.wait(10)
    assert await received(third) == secret("c")
    assert await received(second) == secret("b")
    assert await is_cut_off(first)


async def test_a_slow_client_that_makes_progress_is_not_disconnected(readers):
    slow, stalled = await readers.start("kv/a"), await readers.start("kv/b")
    held = next(iter(readers.pool.responses))
    waiting = await readers.start("kv/c", waits=True)
    readers.wait(4)
    slow._writer.transport.resume_reading()
    await slow._reader.readexactly(SIZE // 3)
    await eventually(lambda: not held.checks)
    readers.wait(4)
    assert await received(waiting) == secret("c")
    assert await is_cut_off(stalled)
    await slow._reader.readexactly(SIZE - SIZE // 3)


async def test_a_response_that_cannot_be_repeated_never_waits_and_is_closed_last(readers):
    once = await readers.start("kv/a", await readers.server.token(["reader"], num_uses=1))
    readers.wait(1)
    repeatable = await readers.start("kv/b")
    last = await readers.start("kv/c", await readers.server.token(["reader"], num_uses=1))
    readers.wait(30)
    assert await is_cut_off(repeatable)
    assert (await received(once), await received(last)) == (secret("a"), secret("c"))


async def test_a_token_that_is_revoked_while_its_read_waits_gets_nothing(readers):
    token = await readers.server.token(["reader"])
    first = await readers.start("kv/a", token)
    await readers.start("kv/b", token)
    waiting = await readers.start("kv/c", token, waits=True)
    await readers.server.call("update", "auth/token/revoke", {"token": token})
    await received(first)
    assert (await read(waiting)).status == 403


async def test_pipelined_responses_do_not_pile_up(readers):
    await readers.server.call("update", "kv/small", {"a": "x" * 60_000})
    client = await readers.start("kv/small", count=200)
    connections = readers.http.listener._server.connections
    assert max(connection.transport.get_write_buffer_size() for connection in connections) < 300_000
    assert [(await read(client)).status for _ in range(200)] == 200 * [200]


@contextlib.asynccontextmanager
async def forwarding() -> AsyncIterator[tuple[Node, Readers]]:
    """Yield an active node, and the readers of a standby that forwards all reads."""
    async with cluster(max_total_request_size=BUDGET) as two, contextlib.AsyncExitStack() as stack:
        active, standby = two.nodes
        for name in "abc":
            await active.ask("POST", f"kv-v2/data/{name}", {"data": secret(name)})
        standby.core.role.standby_reads = False
        yield active, Readers(standby.client, stack)


async def test_a_forwarded_read_waits_for_the_memory_of_the_standby():
    async with forwarding() as (_, readers):
        first = await readers.start("kv-v2/data/a")
        await readers.start("kv-v2/data/b")
        waiting = await readers.start("kv-v2/data/c", waits=True)
        assert (await received(first))["data"] == secret("a")
        response = await read(waiting)
        assert response.json["data"]["data"] == secret("c")
        assert "x-caveau-repeatable" not in response.headers


async def test_a_forwarded_read_is_repeated_if_the_active_node_gave_up_while_it_waited():
    async with forwarding() as (active, readers):
        first = await readers.start("kv-v2/data/a")
        await readers.start("kv-v2/data/b")
        readers.server.core.role._forwarder.reset(graceful=False)  # a reused connection would be retried anyway
        waiting = await readers.start("kv-v2/data/c", waits=True)
        (held,) = active.core.bodies.for_body(SIZE, authenticated=True)._global_pool.responses
        held.abort()
        await received(first)
        assert (await read(waiting)).status == 200


async def test_a_forwarded_read_does_not_wait_beyond_the_time_limit():
    async with forwarding() as (_, readers):
        await readers.start("kv-v2/data/a")
        await readers.start("kv-v2/data/b")
        waiting = await readers.start("kv-v2/data/c", waits=True)
        listener = readers.http.listener
        for connection in listener._server.connections:
            if connection._request is not None:
                connection.check_timeouts(connection.started_at + 91, replace(listener.config, max_request_duration=90))
        await eventually(lambda: not readers.budget._waiting)
        assert (await read(waiting)).status == 503


@pytest.mark.parametrize("replacement", [secret("c"), {"a": "b"}], ids=["large", "small"])
async def test_a_secret_that_is_replaced_while_its_read_waits_comes_with_its_own_metadata(readers, replacement):
    await readers.server.call("update", "kv-v2/data/c", {"data": secret("b")})
    first = await readers.start("kv/a")
    await readers.start("kv/b")
    waiting = await readers.start("kv-v2/data/c", waits=True)
    await readers.server.call("delete", "kv-v2/metadata/c")
    readers.server.clock.advance(1)
    await readers.server.call("update", "kv-v2/data/c", {"data": replacement})
    await readers.server.call("update", "kv-v2/delete/c", {"versions": [1]})
    await received(first)
    assert (await read(waiting)).status == 404


@pytest.mark.parametrize("num_uses", [0, 1])  # anyone can get a wrapping token, which has one use
async def test_a_public_read_waits_as_anonymous_whatever_its_token(readers, monkeypatch, num_uses):
    async def different_crl(*_):
        return random.randbytes(SIZE)

    await readers.server.call("update", "sys/mounts/pki", {"type": "pki"})
    await readers.server.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    monkeypatch.setattr(CrlStore, "crl", different_crl)
    token = await readers.server.token(["default"], num_uses=num_uses)
    readers.budget = readers.server.core.bodies.for_body(SIZE, authenticated=False)
    readers.pool = readers.budget._global_pool
    first = await readers.start("pki/crl", token)
    await readers.start("pki/crl", token)
    waiting = await readers.start("pki/crl", token, waits=True)
    await read(first)
    assert (await read(waiting)).status == 200


@pytest.mark.parametrize("is_valid", [False, True])
async def test_the_response_of_a_public_path_is_anonymous_on_every_node(monkeypatch, is_valid):
    budgets, hold = [], body_budget.BodyBudget.hold

    def record(budget, *arguments, **options):
        budgets.append(budget)
        return hold(budget, *arguments, **options)

    async with forwarding() as (active, readers):
        await active.ask("POST", "sys/auth/userpass", {"type": "userpass"})
        await active.ask("POST", "auth/userpass/users/ann", {"password": "a"})
        monkeypatch.setattr(body_budget.BodyBudget, "hold", record)
        body = {"password": "a", "x" * 100_000: 1}  # a warning repeats the unknown name
        token = readers.server.root if is_valid else "invalid"
        response = await readers.http.request("POST", "/v1/auth/userpass/login/ann", body, token=token)
        assert (response.status, "x-caveau-anonymous" in response.headers) == (200, False)
        assert budgets == [node.core.bodies.for_body(0, authenticated=False) for node in (active, readers.server)]
