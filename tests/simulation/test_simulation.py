"""The simulation on which the cluster tests run."""

import asyncio
import secrets
import socket
import threading
import time

import pytest
from caveau.tests.storage.raft.cluster import cluster

from .plugin import also_real
from .simulation import Simulation
from .timeline import recording


async def fail_over(directory):
    async with cluster(directory, "a", "b", "c") as three:
        await three.crash("a")
        await (await three.leader()).propose({"k": b"v"})
    await asyncio.sleep(1)  # for the connections to close
    return secrets.token_hex()


def test_a_seed_reproduces_a_failover_and_its_timeline_shows_it(tmp_path):
    def run(seed, name, page=None):
        (directory := tmp_path / name).mkdir()
        with Simulation(seed).running() as simulation:
            if page is None:
                token = asyncio.run(fail_over(directory))
            else:
                with recording(page, "failover"):
                    token = asyncio.run(fail_over(directory))
        return simulation.trace.hexdigest(), token

    page = tmp_path / "timeline.html"
    first, other = run(1, "first"), run(2, "other")
    assert run(1, "replay", page) == first
    assert not set(first) & set(other)
    assert "becomes leader" in page.read_text()


@pytest.mark.simulated
async def test_all_clocks_follow_the_simulated_time():
    clocks = time.time, time.monotonic, time.perf_counter, asyncio.get_running_loop().time
    before = [clock() for clock in clocks]
    await asyncio.sleep(86_400)
    await asyncio.to_thread(time.sleep, 3600)
    assert [round(clock() - start) for clock, start in zip(clocks, before, strict=True)] == [90_000] * len(clocks)


def test_a_test_that_depends_on_a_real_thread_fails():
    def run():
        with Simulation(0).running() as simulation:
            thread = threading.Thread(target=simulation.loop.call_soon_threadsafe, args=(int,))
            thread.start()
            thread.join()

    with pytest.raises(AssertionError, match="real threads"):
        run()


@pytest.mark.simulated
@also_real
async def test_simulated_sockets_behave_like_real_ones():
    async def echo(reader, writer):
        writer.write(await reader.read())
        writer.close()
        await writer.wait_closed()
        closed.set()

    closed, data = asyncio.Event(), secrets.token_bytes(3 << 20)  # more than fits into the buffers
    async with await asyncio.start_server(echo, "127.0.0.1", 0) as server:
        address = server.sockets[0].getsockname()
        with pytest.raises(OSError, match="already in use"):
            socket.create_server(address)
        reader, writer = await asyncio.open_connection(*address)
        writer.write(data)
        writer.write_eof()
        assert await reader.read() == data
        writer.close()
        await writer.wait_closed()
        await closed.wait()
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(*silent.getsockname())
