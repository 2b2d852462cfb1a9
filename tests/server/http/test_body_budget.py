"""Allocation of memory to request bodies. The sizes are tiny; think of each byte as a megabyte."""

import asyncio
import random

import pytest
from caveau.server.http import body_budget
from caveau.server.http.body_budget import BodyBudget, BodyBudgetExhausted


@pytest.fixture(autouse=True)
def long_timeouts(monkeypatch):
    """Make the timeouts so long that no test depends on timing."""
    monkeypatch.setattr(body_budget, "_CHECK_INTERVAL_SECONDS", 1000.0)
    monkeypatch.setattr(body_budget, "_MAX_WAIT_CHECKS", 1_000_000)


@pytest.fixture
def checks(monkeypatch, long_timeouts):
    """Check progress on every event loop iteration, so that a body counts as slow if nothing arrived since the last
    one.
    """
    monkeypatch.setattr(body_budget, "_CHECK_INTERVAL_SECONDS", 0.0)
    monkeypatch.setattr(body_budget, "_MIN_PROGRESS_BYTES", 1)


async def turns(count: int = 10) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


def request_share(budget: BodyBudget, client: str, size: int, stop=lambda error: None) -> asyncio.Task:
    """Request memory for a body in a background task."""
    return asyncio.create_task(budget.acquire(client, size, stop))


async def test_bodies_get_memory_in_the_order_in_which_they_came():
    budget = BodyBudget(100)
    first = await budget.acquire("a", 60, print)
    large, small = request_share(budget, "b", 50), request_share(budget, "c", 10)
    await turns()
    assert not large.done()
    assert not small.done()
    first.release()
    await large
    await small


async def test_a_client_with_many_bodies_delays_only_itself():
    budget = BodyBudget(100)
    tasks = [request_share(budget, "a", 10) for _ in range(50)]
    await turns()
    assert [task.done() for task in tasks] == [True] * 2 + [False] * 48
    for other in "bcd":
        (await budget.acquire(other, 25, print)).release()
    for task in tasks:
        (await task).release()


async def test_a_body_that_is_larger_than_the_memory_waits_until_it_is_alone():
    budget = BodyBudget(100)
    first = await budget.acquire("a", 10, print)
    huge = request_share(budget, "b", 1000)
    await turns()
    assert not huge.done()
    first.release()
    await huge


async def test_a_stalled_client_releases_its_unused_share(checks):
    budget = BodyBudget(100)
    silent = [await budget.acquire(client, 25, print) for client in "abcd"]
    for share in silent:
        await share.record_received(5)
    other = await budget.acquire("e", 25, print)
    for share in silent:
        await share.record_received(25)  # A slow client can still continue.
        await share.complete()
        share.release()
    other.release()


async def test_bodies_that_fill_the_memory_in_part_do_not_wait_for_each_other_forever(checks):
    budget = BodyBudget(100)
    ended = []

    async def send(number: int) -> None:
        share = await budget.acquire(f"client {number % 7}", 50, print)
        for received in range(1, 51):
            await share.record_received(received)
            await asyncio.sleep(0)
            assert budget._global_pool.used <= 100 + 50
        await share.complete()
        share.release()
        ended.append(number)

    await asyncio.gather(*map(send, range(30)))
    assert len(ended) == 30
    assert budget._global_pool.used == 0
    assert not budget._clients


async def test_a_stalled_body_is_aborted_if_others_need_its_memory(checks):
    budget, stopped = BodyBudget(100), []
    for client in "abcd":
        await (await budget.acquire(client, 25, stopped.append)).record_received(25)
    waits = request_share(budget, "e", 25)
    while len(stopped) < 4:  # noqa: ASYNC110
        await asyncio.sleep(0)
    assert all(isinstance(error, BodyBudgetExhausted) and "slowly" in str(error) for error in stopped)
    waits.cancel()


async def test_waiting_too_long_raises_busy(checks, monkeypatch):
    monkeypatch.setattr(body_budget, "_MAX_WAIT_CHECKS", 3)
    budget = BodyBudget(100)
    complete = await budget.acquire("a", 100, print)
    await complete.record_received(100)
    await complete.complete()
    with pytest.raises(BodyBudgetExhausted, match="max_total_request_size"):
        await budget.acquire("b", 1, print)
    second_body = request_share(budget, "a", 1)
    await turns()
    assert not second_body.done()  # It keeps waiting while its own client is using the memory for another body.
    complete.release()
    (await second_body).release()
    (await budget.acquire("b", 100, print)).release()


async def test_memory_is_released_however_bodies_end(checks):
    """Clients disconnect while waiting, while sending, and after sending."""
    rng, budget = random.Random(1), BodyBudget(100)

    async def send(client: str, size: int) -> None:
        share = await budget.acquire(client, size, print)
        try:
            for received in range(size + 1):
                await share.record_received(received)
                await asyncio.sleep(0)
            await share.complete()
            await asyncio.sleep(0)
        finally:
            share.release()

    tasks = []
    for _ in range(300):
        tasks.append(asyncio.create_task(send(rng.choice("abcdefgh"), rng.randint(1, 60))))
        await turns(rng.randint(0, 3))
        if rng.random() < 0.5:
            rng.choice(tasks).cancel()
    ended = await asyncio.gather(*tasks, return_exceptions=True)
    assert {type(outcome) for outcome in ended} <= {type(None), asyncio.CancelledError, BodyBudgetExhausted}
    assert ended.count(None) > 50
    assert budget._global_pool.used == budget._waiting == 0
    assert not budget._clients
