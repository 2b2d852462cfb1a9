"""A relayed link delivers data late, complete and in order."""

from __future__ import annotations

import asyncio
import random
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from math import inf

import pytest
from caveau.lab.line import RESEND, SEGMENT, Line
from caveau.lab.links import free_port
from caveau.lab.relay import Relays
from caveau.lab.shape import Link


class Chance(random.Random):
    """A random generator that returns the given draws, and afterwards values that cause no loss and no jitter."""

    def __init__(self, *draws: float) -> None:
        super().__init__()
        self._draws = list(draws)

    def random(self) -> float:
        return self._draws.pop(0) if self._draws else 1.0

    def uniform(self, low: float, high: float) -> float:
        return low + (high - low) * (self._draws.pop(0) if self._draws else 0.5)


def test_a_delay():
    line = Line(Link(0.010), Chance())
    assert [line.leaves(now, 100) for now in (1.0, 1.5)] == [pytest.approx(1.010), pytest.approx(1.510)]


def test_jitter_goes_both_ways_and_never_overtakes():
    line = Line(Link(0.010, 0.005), Chance(0.0, 1.0, 0.0))
    leaves = [line.leaves(now, 100) for now in (1.0, 2.0, 2.001)]
    assert leaves == [pytest.approx(1.005), pytest.approx(2.015), pytest.approx(2.015)]
    assert leaves[2] > leaves[1]  # timers with the same deadline fire in any order


def test_what_is_lost_stalls_all_behind_it_until_it_is_sent_again():
    line = Line(Link(0.010, 0, 0.1), Chance(0.5, 0.11, 0.5, 0.09))
    assert line.leaves(1.0, SEGMENT) == pytest.approx(1.010)
    assert line.leaves(1.1, SEGMENT) == pytest.approx(1.110 + RESEND + 0.020)
    assert line.leaves(1.2, SEGMENT) == pytest.approx(1.110 + RESEND + 0.020)


def test_every_packet_of_a_message_may_be_lost():
    line = Line(Link(0, 0, 0.1), Chance(0.5, 1.0, 1.0, 0.0))
    assert line.leaves(1.0, 2 * SEGMENT + 1) == pytest.approx(1.0 + RESEND)


def test_a_loss_within_a_message_takes_a_round_trip():
    line = Line(Link(0.010, 0, 0.1), Chance(0.5, 0.0, 0.0, 1.0))
    assert line.leaves(1.0, 3 * SEGMENT) == pytest.approx(1.010 + 0.020)


def test_the_end_waits_for_what_was_said_before_it():
    line = Line(Link(0.010, 0.005), Chance(1.0, 0.0))
    assert line.leaves(1.0, 100) < line.leaves(1.0, 0)


def test_after_a_cut_the_sender_tries_again_after_twice_the_time():
    """Linux retransmits after 0.2, 0.6, 1.4 and 3.0 seconds."""
    line = Line(Link(), Chance())
    assert not line.change(Link(cut=True), False, 1.0)
    assert [line.leaves(now, 100) for now in (2.0, 3.0)] == [inf, inf]
    assert line.change(Link(), False, 4.0)
    assert line.leaves(4.0, 100) == pytest.approx(2.0 + 3.0, abs=1e-6)


def test_without_acknowledgements_a_sender_stops():
    """This matches Linux, as observed between network namespaces when one direction is a black hole."""
    line = Line(Link(), Chance(), deaf=True)
    assert [line.leaves(now, 100) for now in (1.0, 1.1, 1.3)] == [pytest.approx(1.0), pytest.approx(1.1), inf]


@asynccontextmanager
async def relayed(link: Link, handler: Callable[..., object] | None) -> AsyncIterator[tuple[int, Relays]]:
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

    async with relayed(Link(0.05), echo) as (port, relays):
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


async def test_all_bytes_arrive_in_order_and_then_the_end():
    data = random.Random(5).randbytes(1 << 20)

    async def handle(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for at in range(0, len(data), 7001):
            writer.write(data[at : at + 7001])
            await asyncio.sleep(0)
        writer.close()

    async with relayed(Link(0.005, 0.005), handle) as (port, _):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        assert await reader.read(-1) == data
        writer.close()


async def test_what_is_cut_off_arrives_when_the_link_works_again():
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.append(await reader.readline())
        writer.close()

    received: list[bytes] = []
    async with relayed(Link(), handle) as (port, relays):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        relays.change({(0, 1): Link(cut=True)})
        writer.write(b"hello\n")
        await asyncio.sleep(0.05)
        assert not received
        relays.change({(0, 1): Link()})
        assert await reader.read() == b""
        assert received == [b"hello\n"]
        writer.close()


async def test_nobody_behind_it():
    async with relayed(Link(0.001), None) as (port, _):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        assert await reader.read() == b""
        writer.close()


ASK = """
import socket, sys
sys.stdin.readline()
with socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as connection:
    connection.sendall(b"hello\\n")
    print(connection.recv(9).decode().strip())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells who opened a connection")
async def test_a_program_whose_nodes_share_an_address():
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
            sys.executable, "-c", ASK, str(relay_port), stdin=pipe, stdout=pipe
        )
        relays.recognize({client.pid: node})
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
