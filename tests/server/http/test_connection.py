"""HTTP connections: pipelining, ``Expect: 100-continue``, and clients that are slow or disconnect early."""

import asyncio
import socket
import struct

import pytest
from caveau.server.http.connection import Connection
from caveau.server.http.listeners import Listener
from caveau.server.http.response import HttpResponse, StreamingResponse
from caveau.tests.server import overhttp
from caveau.tests.server.harness import Server
from caveau.tests.server.sockets import GET, both_loops, dial, exchange, hello, plain, send_get, serving
from caveau.tests.support.waiting import eventually


class CommitGate:
    """Blocks the server's commits until ``open`` is called."""

    def __init__(self, server: Server) -> None:
        self._open = asyncio.Event()
        self._commit = server.core.physical.commit
        server.core.physical.commit = self._late  # type: ignore[method-assign]
        self.waiting = asyncio.Event()

    async def _late(self, batch: object) -> None:
        self.waiting.set()
        await self._open.wait()
        await self._commit(batch)  # type: ignore[arg-type]

    def open(self) -> None:
        self._open.set()


@pytest.fixture
async def server():
    server = await Server().start(("kv-v1",))
    yield server
    await server.core.stop()


def head(server: Server, *headers: str, version: str = "1.1", path: str = "/v1/kv-v1/a") -> bytes:
    """Build the request line and headers of a POST request."""
    lines = [f"POST {path} HTTP/{version}", "Host: x", f"X-Vault-Token: {server.root}", *headers]
    return "\r\n".join([*lines, "", ""]).encode()


BODY = b'{"k":"v"}'
EXPECT_CONTINUE = "Expect: 100-continue"


@pytest.mark.parametrize(
    ("framing", "body"), [("Content-Length: 9", BODY), ("Transfer-Encoding: chunked", b"9\r\n%b\r\n0\r\n\r\n" % BODY)]
)
async def test_expect_100_continue_gets_a_100(server, framing, body):
    async with overhttp.serving(server) as http:
        for _ in range(3):
            assert (await http.send(head(server, framing, EXPECT_CONTINUE))).status == 100
            assert (await http.send(body)).status == 204


async def test_no_100_is_sent_after_the_body_or_for_http_1_0(server):
    async with overhttp.serving(server) as http:
        length = f"Content-Length: {len(BODY)}"
        for _ in range(3):
            assert (await http.send(head(server, length, EXPECT_CONTINUE) + BODY)).status == 204
        pending = asyncio.create_task(http.send(head(server, length, EXPECT_CONTINUE, version="1.0")))
        await eventually(
            lambda: any(connection.in_flight_request(0) for connection in http.listener._server.connections)
        )
        http._writer.write(BODY)
        assert (await pending).status == 204


@pytest.mark.parametrize(
    ("path", "length", "status"), [("/v1/kv-v1/a", 1 << 40, 413), ("/nowhere", 9, 404), ("/v1/sys/health", 9, 405)]
)
async def test_no_100_is_sent_for_a_body_that_will_not_be_read(server, path, length, status):
    async with overhttp.serving(server) as http:
        response = await http.send(head(server, f"Content-Length: {length}", EXPECT_CONTINUE, path=path))
        assert (response.status, response.headers["connection"]) == (status, "close")


@pytest.mark.parametrize("wrong", [b"xyz\r\n", b"2\r\nabcd\r\n", b"-2\r\nab\r\n"])
async def test_a_malformed_chunked_body_is_rejected(server, wrong):
    async with overhttp.serving(server) as http:
        assert (await http.send(head(server, "Transfer-Encoding: chunked", EXPECT_CONTINUE))).status == 100
        assert (await http.send(b"3\r\nabc\r\n" + wrong)).errors == ["malformed HTTP request"]


async def test_pipelined_requests_are_served_in_order(server):
    async with overhttp.serving(server) as http:
        gate = CommitGate(server)
        head = f"Host: x\r\nX-Vault-Token: {server.root}\r\n"
        write = f'POST /v1/kv-v1/a HTTP/1.1\r\n{head}Content-Length: 9\r\n\r\n{{"k":"v"}}'
        pending = asyncio.create_task(http.send(write.encode()))
        await gate.waiting.wait()
        http._writer.write(f"GET /v1/kv-v1/a HTTP/1.1\r\n{head}\r\n".encode())
        for _ in range(20):
            await asyncio.sleep(0)
        gate.open()
        assert (await pending).status == 204
        response = await http.send(b"")
        assert response.json["data"] == {"k": "v"}


async def test_a_pipelined_list_request_is_parsed_as_list(server):
    async with overhttp.serving(server) as http:
        await http.send(head(server, f"Content-Length: {len(BODY)}") + BODY)
        get = head(server).replace(b"POST", b"GET")
        responses = [
            await http.send(data) for data in (get + get.replace(b"GET", b"LIST").replace(b"/a", b"") + get, b"", b"")
        ]
        assert [response.json["data"] for response in responses] == [{"k": "v"}, {"keys": ["a"]}, {"k": "v"}]


@both_loops
async def test_a_handler_that_fails_returns_500_in_json(caplog):
    async def broken(_request):
        raise RuntimeError("secret detail")

    async with serving(plain(), broken) as listener:
        response = await send_get(listener)
    assert b" 500 " in response.splitlines()[0]
    assert response.endswith(b'{"errors":["internal error"]}\n')
    assert b"secret detail" not in response
    assert "failed to handle a request" in caplog.text


def connections(listener: Listener) -> list[Connection]:
    return [connection for connection in listener._server.connections if connection.transport is not None]


def has_received(listener: Listener, *, part: bool) -> bool:
    """Return whether all complete requests have been served and, if ``part`` is set, part of another has arrived."""
    return [(connection.idle, connection._parser.between_requests) for connection in connections(listener)] == [
        (not part, not part)
    ]


def pass_time(listener: Listener, seconds: float) -> None:
    """Run the connection timeouts as if ``seconds`` had passed."""
    for connection in connections(listener):
        connection._arriving_since = connection._arriving_since and connection._arriving_since - seconds
        connection.check_timeouts(asyncio.get_running_loop().time(), listener.config)


@pytest.mark.parametrize(
    ("data", "expected"),
    [(b"", b""), (b"GET / HT", b"HTTP/1.1 408"), (GET[:-2], b"HTTP/1.1 408"), (b"L", b"HTTP/1.1 408")],
)
@both_loops
async def test_slow_headers_are_cut_off(data, expected):
    """Only a client that has started a request gets a 408. Others might mistake it for the response to their next
    request.
    """
    async with serving(plain()) as listener:
        reader, writer = await dial(listener)
        writer.write(data)
        await eventually(lambda: has_received(listener, part=bool(data)))
        pass_time(listener, 11)
        assert (await reader.read())[:12] == expected
        writer.close()


@both_loops
async def test_dripping_headers_do_not_buy_time():
    async with serving(plain(http_read_header_timeout=100)) as listener:
        reader, writer = await dial(listener)
        for count in (1, 2):
            assert not reader.at_eof()
            writer.write(b"GET / HTTP/1.1\r\n" if count == 1 else b"X-A: 1\r\n")
            await eventually(
                lambda count=count: [connection._parser._lines for connection in connections(listener)] == [count]
            )
            pass_time(listener, 60)
        assert (await asyncio.wait_for(reader.read(), 60)).startswith(b"HTTP/1.1 408")
        writer.close()


POST = b"POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\n\r\nabc"
CHUNKED = b"POST /x HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"


@pytest.mark.parametrize("part", [b"", b"GET / HT"])
@pytest.mark.parametrize(
    "packets",
    [[GET], [GET + GET], [POST], [POST + POST], [POST + GET], [POST[:-2], POST[-2:]], [POST[:9], POST[9:]], [CHUNKED],
     [CHUNKED[:-1], CHUNKED[-1:]], [CHUNKED[:-9], CHUNKED[-9:]], [GET + CHUNKED], [CHUNKED + POST], [GET * 40]],
)  # fmt: skip
@both_loops
async def test_connections_are_cut_off_after_whole_requests_only_if_another_has_begun(packets, part):
    request_count, handled = b"".join(packets).count(b"Host"), []

    async def counted(request):
        handled.append(request)
        return await hello(request)

    async with serving(plain(), counted) as listener:
        reader, writer = await dial(listener)
        for packet in (*packets[:-1], packets[-1] + part):
            writer.write(packet)
            await asyncio.sleep(0.005)
        await eventually(lambda: len(handled) == request_count and has_received(listener, part=bool(part)))
        pass_time(listener, 11)
        if not part:
            writer.write(GET.replace(b"Host", b"Connection: close\r\nHost"))
        response = await asyncio.wait_for(reader.read(), 60)
        assert (response.count(b"HTTP/1.1 200"), response.count(b"HTTP/1.1 408")) == (
            (request_count, 1) if part else (request_count + 1, 0)
        )
        writer.close()


async def test_slow_bodies_are_cut_off(server):
    async with overhttp.serving(server) as http:
        pending = asyncio.create_task(http.send(head(server, "Content-Length: 10") + b'{"k"'))
        await eventually(lambda: any(connection.in_flight_request(0) for connection in connections(http.listener)))
        pass_time(http.listener, 11)  # more than headers may take
        assert not pending.done()
        pass_time(http.listener, 20)
        assert (await pending).status == 408


@both_loops
async def test_a_slow_handler_applies_backpressure():
    requests, read = [], asyncio.Event()

    async def slow(request):
        requests.append(request)
        await read.wait()
        return HttpResponse(200, b"%d" % len(await request.content.read()))

    async with serving(plain(), slow) as listener:
        reader, writer = await dial(listener)
        writer.write(b"POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 33554432\r\n\r\n" + bytes(32 << 20))
        await eventually(lambda: requests and requests[0].content.total_bytes > 64 << 10)
        await asyncio.sleep(0.05)
        assert requests[0].content.total_bytes < 2 << 20
        read.set()
        assert (await reader.readuntil(b"33554432")).startswith(b"HTTP/1.1 200")
        writer.close()


@both_loops
async def test_a_client_that_leaves_in_the_middle_of_its_body_is_no_error(caplog):
    started, failed = asyncio.Event(), asyncio.Event()

    async def reading(request):
        started.set()
        try:
            return HttpResponse(200, await request.content.read())
        except ConnectionError:
            failed.set()
            raise

    async with serving(plain(), reading) as listener:
        _, writer = await dial(listener)
        writer.write(POST[:-1])
        await started.wait()
        writer.close()
        await failed.wait()
        await eventually(lambda: not connections(listener))
    assert not caplog.records


@both_loops
async def test_a_slow_handler_is_not_cut_off():
    started, release = asyncio.Event(), asyncio.Event()

    async def slow(request):
        started.set()
        await release.wait()
        return await hello(request)

    async with serving(plain(), slow) as listener:
        reader, writer = await dial(listener)
        writer.write(POST)
        await started.wait()
        pass_time(listener, 60)
        release.set()
        assert (await reader.readline()).startswith(b"HTTP/1.1 200")
        writer.close()


@both_loops
async def test_idle_connections_are_closed():
    async with serving(plain(http_idle_timeout=0.1)) as listener:
        assert (await exchange(listener, GET)).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize("waits", [False, True])
@both_loops
async def test_a_client_that_half_closes_gets_all_responses(waits):
    async def handler(request):
        await asyncio.sleep(0.02 * waits)
        return await hello(request)

    async with serving(plain(), handler) as listener:
        reader, writer = await dial(listener)
        writer.write(GET + POST)
        writer.write_eof()
        responses = await asyncio.wait_for(reader.read(), 60)
        assert responses.count(b"HTTP/1.1 200") == 2
        assert responses.endswith(b"hello abc")
        writer.close()


@both_loops
async def test_a_client_that_is_still_sending_receives_the_error(monkeypatch):
    async with serving(plain()) as listener:
        assert (await exchange(listener, GET[:-2] + b"X-A: " + b"a" * (8 << 20))).startswith(b"HTTP/1.1 431")


@both_loops
async def test_clients_that_do_not_read_are_cut_off():
    requested = asyncio.Event()

    async def big(_request):
        requested.set()
        return HttpResponse(200, b"x" * (64 << 20))

    async with serving(plain(http_write_timeout=0.1), big) as listener:
        host, port = listener.address.rsplit(":", 1)
        loop = asyncio.get_running_loop()
        with socket.socket() as client:
            client.setblocking(False)
            await loop.sock_connect(client, (host, int(port)))
            await loop.sock_sendall(client, GET)
            server = listener._server
            await requested.wait()
            await eventually(lambda: not server.connections)


@both_loops
async def test_a_stream_that_ends_after_its_client_has_left_is_no_error(caplog):
    ends = asyncio.Event()

    async def pieces():
        yield b"first"
        await ends.wait()

    async def handler(_request):
        return StreamingResponse(200, pieces())

    async with serving(plain(), handler) as listener:
        reader, writer = await dial(listener)
        writer.write(GET)
        await reader.readuntil(b"first")
        (connection,) = connections(listener)
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        writer.transport.abort()  # A reset tells the server immediately that the client has gone.
        await eventually(lambda: connection.transport is None)
        ends.set()
        await eventually(connection._task.done)
    assert not caplog.records
