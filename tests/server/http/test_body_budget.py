"""Allocation of memory to request bodies. The sizes are tiny; think of each byte as a megabyte."""

from __future__ import annotations

import asyncio
import random

import pytest
from caveau.server.http import body_budget
from caveau.server.http.body_budget import BodyBudget, Busy


@pytest.fixture(autouse=True)
def patience(monkeypatch):
    """Make the timeouts so long that no test depends on timing."""
    monkeypatch.setattr(body_budget, "_PAUSE", 1000.0)
    monkeypatch.setattr(body_budget, "_PATIENCE", 1_000_000)


@pytest.fixture
def checks(monkeypatch, patience):
    """Check progress on every event loop iteration, so that a body counts as slow if nothing arrived since the last
    one.
    """
    monkeypatch.setattr(body_budget, "_PAUSE", 0.0)
    monkeypatch.setattr(body_budget, "_STEP", 1)


async def turns(count: int = 10) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


def asked(budget: BodyBudget, client: str, size: int, stop=lambda error: None) -> asyncio.Task:
    """Request memory for a body in a background task."""
    return asyncio.create_task(budget.share(client, size, stop))


async def test_bodies_get_memory_in_the_order_in_which_they_came():
    budget = BodyBudget(100)
    first = await budget.share("a", 60, print)
    large, small = asked(budget, "b", 50), asked(budget, "c", 10)
    await turns()
    assert not large.done()
    assert not small.done()
    first.end()
    await large
    await small


async def test_a_client_with_many_bodies_delays_only_itself():
    budget = BodyBudget(100)
    tasks = [asked(budget, "a", 10) for _ in range(50)]
    await turns()
    assert [task.done() for task in tasks] == [True] * 2 + [False] * 48
    for other in "bcd":
        (await budget.share(other, 25, print)).end()
    for task in tasks:
        (await task).end()


async def test_a_body_that_is_larger_than_the_memory_waits_until_it_is_alone():
    budget = BodyBudget(100)
    first = await budget.share("a", 10, print)
    huge = asked(budget, "b", 1000)
    await turns()
    assert not huge.done()
    first.end()
    await huge


async def test_who_sends_nothing_more_gives_the_rest_back(checks):
    budget = BodyBudget(100)
    silent = [await budget.share(client, 25, print) for client in "abcd"]
    for share in silent:
        await share.hold(5)
    other = await budget.share("e", 25, print)
    for share in silent:
        await share.hold(25)  # A slow client can still continue.
        await share.complete()
        share.end()
    other.end()


async def test_bodies_that_fill_the_memory_in_part_do_not_wait_for_each_other_forever(checks):
    budget = BodyBudget(100)
    ended = []

    async def send(number: int) -> None:
        share = await budget.share(f"client {number % 7}", 50, print)
        for received in range(1, 51):
            await share.hold(received)
            await asyncio.sleep(0)
            assert budget._all.used <= 100 + 50
        await share.complete()
        share.end()
        ended.append(number)

    await asyncio.gather(*map(send, range(30)))
    assert len(ended) == 30
    assert budget._all.used == 0
    assert not budget._clients


async def test_who_is_silent_for_long_is_given_up_if_others_need_what_has_arrived(checks):
    budget, stopped = BodyBudget(100), []
    for client in "abcd":
        await (await budget.share(client, 25, stopped.append)).hold(25)
    waits = asked(budget, "e", 25)
    while len(stopped) < 4:  # noqa: ASYNC110
        await asyncio.sleep(0)
    assert all(isinstance(error, Busy) and "slowly" in str(error) for error in stopped)
    waits.cancel()


async def test_who_waits_for_too_long_is_told(checks, monkeypatch):
    monkeypatch.setattr(body_budget, "_PATIENCE", 3)
    budget = BodyBudget(100)
    complete = await budget.share("a", 100, print)
    await complete.hold(100)
    await complete.complete()
    with pytest.raises(Busy, match="max_total_request_size"):
        await budget.share("b", 1, print)
    second_body = asked(budget, "a", 1)
    await turns()
    assert not second_body.done()  # It keeps waiting while its own client is using the memory for another body.
    complete.end()
    (await second_body).end()
    (await budget.share("b", 100, print)).end()


async def test_memory_is_given_back_however_bodies_end(checks):
    """Clients disconnect while waiting, while sending, and after sending."""
    rng, budget = random.Random(1), BodyBudget(100)

    async def send(client: str, size: int) -> None:
        share = await budget.share(client, size, print)
        try:
            for received in range(size + 1):
                await share.hold(received)
                await asyncio.sleep(0)
            await share.complete()
            await asyncio.sleep(0)
        finally:
            share.end()

    tasks = []
    for _ in range(300):
        tasks.append(asyncio.create_task(send(rng.choice("abcdefgh"), rng.randint(1, 60))))
        await turns(rng.randint(0, 3))
        if rng.random() < 0.5:
            rng.choice(tasks).cancel()
    ended = await asyncio.gather(*tasks, return_exceptions=True)
    assert {type(outcome) for outcome in ended} <= {type(None), asyncio.CancelledError, Busy}
    assert ended.count(None) > 50
    assert budget._all.used == budget._waiting == 0
    assert not budget._clients
