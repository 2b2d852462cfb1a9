"""gRPC over HTTP/2, between two of our connections in memory, and with peers that violate the protocol."""

import asyncio

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.formats.protobuf import Message, field
from caveau.plugins import http2, rpc
from caveau.plugins.http2 import Connection
from caveau.plugins.proto import Method
from caveau.plugins.proto.struct import Struct
from caveau.plugins.rpc import RpcError, Service, Status, call
from hypothesis import given
from hypothesis import strategies as st

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
SETTINGS, PING, GOAWAY = 4, 6, 7


class Payload(Message):
    data: bytes = field(1)
    length: int = field(2)


METHOD = Method("/test/Method", Payload, Payload)


class Pipe:
    """One direction of a connection in memory, which delivers data in chunks of ``chunk_size`` bytes."""

    def __init__(self, sender: Connection, receiver: Connection, chunk_size: int = 1 << 16) -> None:
        self.sender, self.receiver, self.chunk_size = sender, receiver, chunk_size
        self.closed = False

    def write(self, data: bytes) -> None:
        for offset in range(0, len(data), self.chunk_size):
            asyncio.get_running_loop().call_soon(self._deliver, data[offset : offset + self.chunk_size])

    def _deliver(self, data: bytes) -> None:
        if not self.closed:
            self.receiver.data_received(data)

    def is_closing(self) -> bool:
        return self.closed

    def abort(self) -> None:
        if not self.closed:
            self.closed = True
            asyncio.get_running_loop().call_soon(self.sender.connection_lost, None)


def connect(server: Connection, chunk_size: int = 1 << 16) -> Connection:
    """Return a client that is connected to ``server``."""
    client = Connection()
    for sender, receiver in ((client, server), (server, client)):
        sender.connection_made(Pipe(sender, receiver, chunk_size))
    return client


def client_of(handler, chunk_size: int = 1 << 16) -> Connection:
    return connect(Service({METHOD: handler}).create_connection(), chunk_size)


def frame(frame_type: int, flags: int, stream_id: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes((frame_type, flags)) + stream_id.to_bytes(4) + payload


async def echo(request: Payload) -> Payload:
    return Payload(data=request.data, length=len(request.data))


@pytest.mark.parametrize("length", [0, 1, 16384, 65535, 65536, 3 << 20])
@pytest.mark.parametrize("chunk_size", [1000, 1 << 16])
async def test_messages_of_any_size_arrive(length, chunk_size):
    response = await call(client_of(echo, chunk_size), METHOD, Payload(data=bytes(length)), 60)
    assert (len(response.data), response.length) == (length, length)


async def test_more_calls_than_the_stream_limit_share_a_connection():
    client = client_of(echo)
    await call(client, METHOD, Payload(), 60)  # now the client knows the limit
    requests = [Payload(data=number.to_bytes(2) * 4500) for number in range(http2.MAX_INBOUND_STREAMS + 20)]
    responses = await asyncio.gather(*(call(client, METHOD, request, 60) for request in requests))
    assert [response.data for response in responses] == [request.data for request in requests]


async def test_a_stream_that_is_not_read_stalls_its_sender_and_no_other_stream():
    async def send_two_windows(stream):
        stream.send_headers([(b":status", b"200")])
        await stream.send_data(bytes(2 * http2.STREAM_WINDOW_BYTES), end_stream=True)
        finished.append(stream.id)

    async def count_bytes(stream):
        total = 0
        while data := await stream.receive():
            total += len(data)
        return total

    finished, client = [], connect(Connection(send_two_windows))
    first, second = [await rpc.start_streaming_call(client, METHOD) for _ in range(2)]
    assert await count_bytes(second) == 2 * http2.STREAM_WINDOW_BYTES
    assert finished == [second.id]
    assert await count_bytes(first) == 2 * http2.STREAM_WINDOW_BYTES


async def test_oversized_requests_are_rejected_without_using_up_the_connection_window(monkeypatch):
    monkeypatch.setattr(rpc, "MAX_MESSAGE_BYTES", 1000)
    monkeypatch.setattr(http2, "_CONNECTION_WINDOW_BYTES", 1 << 17)
    client = client_of(echo)
    for _ in range(5):
        with pytest.raises(RpcError) as raised:
            await call(client, METHOD, Payload(data=bytes(1 << 18)), 60)
        assert raised.value.code == Status.RESOURCE_EXHAUSTED
    assert (await call(client, METHOD, Payload(data=b"x"), 60)).length == 1


async def test_errors_have_a_status_and_a_message():
    async def fail(request):
        raise InvalidRequest("50% of the ümlauts\nare wrong")

    client = client_of(fail)
    with pytest.raises(RpcError, match="50% of the ümlauts\nare wrong") as raised:
        await call(client, METHOD, Payload(), 60)
    assert raised.value.code == Status.UNKNOWN
    with pytest.raises(RpcError, match="has no method /test/Other") as raised:
        await call(client, Method("/test/Other", Payload, Payload), Payload(), 60)
    assert raised.value.code == Status.UNIMPLEMENTED


async def test_an_error_message_that_ends_in_a_space_does_not_close_the_connection():
    async def fail(request):
        raise InvalidRequest(" no such user: ")  # gRPC does not escape spaces, in Go as here

    client = client_of(fail)
    with pytest.raises(RpcError) as raised:
        await call(client, METHOD, Payload(), 60)
    assert (raised.value.code, str(raised.value), client.is_open) == (Status.UNKNOWN, " no such user: ", True)


async def test_a_ping_is_acknowledged_on_an_idle_connection(monkeypatch):
    monkeypatch.setattr(http2, "_PING_ACK_DELAY_SECONDS", 0)
    client, written = client_of(echo), asyncio.Queue()
    await call(client, METHOD, Payload(), 60)
    monkeypatch.setattr(Pipe, "write", lambda pipe, data: written.put_nowait(data))
    client.data_received(frame(PING, 0, 0, b"12345678"))
    assert await written.get() == frame(PING, 1, 0, b"12345678")


async def test_a_timeout_cancels_the_handler():
    cancelled = asyncio.Event()

    async def hang(request):
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    with pytest.raises(RpcError, match="no response within"):
        await call(client_of(hang), METHOD, Payload(), 0.1)
    await cancelled.wait()


async def test_calls_fail_when_the_connection_closes():
    async def close_and_hang(request):
        client.close()
        await asyncio.Event().wait()

    client = client_of(close_and_hang)
    for _ in range(2):
        with pytest.raises(RpcError) as raised:
            await call(client, METHOD, Payload(), 60)
        assert raised.value.code == Status.UNAVAILABLE


async def test_goaway_lets_accepted_calls_finish_and_fails_the_others():
    async def go_away(request):
        if request.data == b"accepted":
            client.data_received(frame(GOAWAY, 0, 0, (1).to_bytes(4) + bytes(4) + b"restarting"))
        return request

    client = client_of(go_away)
    calls = (call(client, METHOD, Payload(data=data), 60) for data in (b"accepted", b"too late"))
    accepted, too_late = await asyncio.gather(*calls, return_exceptions=True)
    assert (accepted.data, too_late.code, str(too_late)) == (b"accepted", Status.UNAVAILABLE, "restarting")
    assert not client.is_open


def test_a_struct_keeps_json_values_at_any_depth():
    settings = {"null": None, "zero": 0, "half": 0.5, "no": False, "empty": "", "list": [], "object": {}}
    for _ in range(60):  # the library's own Struct is limited to 33 levels
        settings = {"nested": settings}
    assert Struct.decode(Struct.from_json(settings).encode()).to_json() == settings


frames = st.builds(frame, st.integers(0, 10), st.integers(0, 255), st.integers(0, 9), st.binary(max_size=40))


@given(st.lists(frames | st.binary(max_size=40), max_size=12), st.booleans())
def test_arbitrary_input_affects_only_its_connection(chunks, as_server):
    async def receive() -> None:
        connection = Service({METHOD: echo}).create_connection() if as_server else Connection()
        connection.connection_made(Pipe(connection, Connection()))
        for data in [PREFACE if as_server else b"", frame(SETTINGS, 0, 0, b""), *chunks]:
            connection.data_received(data)

    asyncio.run(receive())
