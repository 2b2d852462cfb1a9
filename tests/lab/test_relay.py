"""A relayed link delivers data late, complete and in order."""

import asyncio
import random
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from math import inf

import pytest
from caveau.lab.links import free_port
from caveau.lab.relay import Relays
from caveau.lab.shape import Link
from caveau.lab.tcp_model import MIN_RTO_SECONDS, SEGMENT_BYTES, TcpModel


class ScriptedRandom(random.Random):
    """A random generator that returns the given draws, and afterwards values that cause no loss and no jitter."""

    def __init__(self, *draws: float) -> None:
        super().__init__()
        self._draws = list(draws)

    def random(self) -> float:
        return self._draws.pop(0) if self._draws else 1.0

    def uniform(self, low: float, high: float) -> float:
        return low + (high - low) * (self._draws.pop(0) if self._draws else 0.5)


def test_a_delay():
    line = TcpModel(Link(0.010), ScriptedRandom())
    assert [line.delivery_time(now, 100) for now in (1.0, 1.5)] == [pytest.approx(1.010), pytest.approx(1.510)]


def test_jitter_goes_both_ways_and_never_overtakes():
    line = TcpModel(Link(0.010, 0.005), ScriptedRandom(0.0, 1.0, 0.0))
    leaves = [line.delivery_time(now, 100) for now in (1.0, 2.0, 2.001)]
    assert leaves == [pytest.approx(1.005), pytest.approx(2.015), pytest.approx(2.015)]
    assert leaves[2] > leaves[1]  # timers with the same deadline fire in any order


def test_a_lost_packet_stalls_later_ones_until_it_is_retransmitted():
    line = TcpModel(Link(0.010, 0, 0.1), ScriptedRandom(0.5, 0.11, 0.5, 0.09))
    assert line.delivery_time(1.0, SEGMENT_BYTES) == pytest.approx(1.010)
    assert line.delivery_time(1.1, SEGMENT_BYTES) == pytest.approx(1.110 + MIN_RTO_SECONDS + 0.020)
    assert line.delivery_time(1.2, SEGMENT_BYTES) == pytest.approx(1.110 + MIN_RTO_SECONDS + 0.020)


def test_every_packet_of_a_message_may_be_lost():
    line = TcpModel(Link(0, 0, 0.1), ScriptedRandom(0.5, 1.0, 1.0, 0.0))
    assert line.delivery_time(1.0, 2 * SEGMENT_BYTES + 1) == pytest.approx(1.0 + MIN_RTO_SECONDS)


def test_a_loss_within_a_message_takes_a_round_trip():
    line = TcpModel(Link(0.010, 0, 0.1), ScriptedRandom(0.5, 0.0, 0.0, 1.0))
    assert line.delivery_time(1.0, 3 * SEGMENT_BYTES) == pytest.approx(1.010 + 0.020)


def test_eof_waits_for_earlier_data():
    line = TcpModel(Link(0.010, 0.005), ScriptedRandom(1.0, 0.0))
    assert line.delivery_time(1.0, 100) < line.delivery_time(1.0, 0)


def test_after_a_cut_the_sender_retries_with_exponential_backoff():
    """Linux retransmits after 0.2, 0.6, 1.4 and 3.0 seconds."""
    line = TcpModel(Link(), ScriptedRandom())
    assert not line.change(Link(cut=True), False, 1.0)
    assert [line.delivery_time(now, 100) for now in (2.0, 3.0)] == [inf, inf]
    assert line.change(Link(), False, 4.0)
    assert line.delivery_time(4.0, 100) == pytest.approx(2.0 + 3.0, abs=1e-6)


def test_without_acknowledgements_a_sender_stops():
    """This matches Linux, as observed between network namespaces when one direction is a black hole."""
    line = TcpModel(Link(), ScriptedRandom(), acks_blocked=True)
    assert [line.delivery_time(now, 100) for now in (1.0, 1.1, 1.3)] == [pytest.approx(1.0), pytest.approx(1.1), inf]


@asynccontextmanager
async def run_relay(link: Link, handler: Callable[..., object] | None) -> AsyncIterator[tuple[int, Relays]]:
    """Run a relay in front of a server, and yield its port and the relays. Without ``handler``, there is no server."""
    server_port, relay_port = free_port(), free_port()
    server = await asyncio.start_server(handler, "127.0.0.1", server_port) if handler else None  # type: ignore[arg-type]
    relays = Relays([("127.0.0.1", relay_port, "127.0.0.1", server_port, 0, 1)], random.Random(1))
    relays.change({(0, 1): link, (1, 0): link})
    await relays.start()
    try:
        yield relay_port, relays
    finally:
        if server is not None:
            server.close()
        relays.close()
        await asyncio.sleep(0)  # Let the close callbacks run.


async def test_a_connection_takes_the_delay_there_and_back():
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for _ in range(2):
            writer.write(await reader.readexactly(5))
        writer.close()

    async with run_relay(Link(0.05), echo) as (port, relays):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        loop = asyncio.get_running_loop()
        began = loop.time()
        writer.write(b"hello")
        assert await reader.readexactly(5) == b"hello"
        assert loop.time() - began >= 0.1
        relays.change({(0, 1): Link(0.2), (1, 0): Link(0.2)})  # applies to open connections too
        began = loop.time()
        writer.write(b"again")
        assert await reader.readexactly(5) == b"again"
        assert loop.time() - began >= 0.4
        writer.close()


async def test_a_bandwidth_limit_delays_more_data_than_the_relay_buffers():
    data = random.Random(5).randbytes(6 << 20)

    async def handle(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(data)
        writer.close()

    async with run_relay(Link(bandwidth=20 << 20), handle) as (port, _):
        began = asyncio.get_running_loop().time()
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        assert await reader.read() == data
        assert asyncio.get_running_loop().time() - began >= 0.25
        writer.close()


async def test_all_bytes_arrive_in_order_before_eof():
    data = random.Random(5).randbytes(1 << 20)

    async def handle(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for at in range(0, len(data), 7001):
            writer.write(data[at : at + 7001])
            await asyncio.sleep(0)
        writer.close()

    async with run_relay(Link(0.005, 0.005), handle) as (port, _):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        assert await reader.read(-1) == data
        writer.close()


async def test_blocked_data_arrives_when_the_link_heals():
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.append(await reader.readline())
        writer.close()

    received: list[bytes] = []
    async with run_relay(Link(), handle) as (port, relays):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        relays.change({(0, 1): Link(cut=True)})
        writer.write(b"hello\n")
        await asyncio.sleep(0.05)
        assert not received
        relays.change({(0, 1): Link()})
        assert await reader.read() == b""
        assert received == [b"hello\n"]
        writer.close()


async def test_the_connection_closes_without_a_server():
    async with run_relay(Link(0.001), None) as (port, _):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        assert await reader.read() == b""
        writer.close()


CLIENT_SCRIPT = """
import socket, sys
sys.stdin.readline()
with socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as connection:
    connection.sendall(b"hello\\n")
    print(connection.recv(9).decode().strip())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells who opened a connection")
async def test_nodes_that_share_an_address():
    """Each process uses the link of its node."""

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connected.set()
        writer.write(await reader.readline())
        writer.close()

    connected = asyncio.Event()
    server_port, relay_port = free_port(), free_port()
    server = await asyncio.start_server(echo, "127.0.0.1", server_port)
    relays = Relays([("127.0.0.1", relay_port, "127.0.0.1", server_port, -1, 2)], random.Random(1))
    relays.change({(1, 2): Link(cut=True)})
    await relays.start()
    outputs = []
    for node in (0, 1):
        pipe = asyncio.subprocess.PIPE
        client = await asyncio.create_subprocess_exec(
            sys.executable, "-c", CLIENT_SCRIPT, str(relay_port), stdin=pipe, stdout=pipe
        )
        relays.register_processes({client.pid: node})
        connected.clear()
        outputs.append(asyncio.create_task(client.communicate(b"\n")))
        await connected.wait()
        if node == 0:
            assert (await outputs[0])[0] == b"hello\n"
    await asyncio.wait(outputs[1:], timeout=0.1)
    assert not outputs[1].done()
    relays.change({(1, 2): Link()})
    assert (await outputs[1])[0] == b"hello\n"
    relays.close()
    server.close()
    await asyncio.sleep(0)
