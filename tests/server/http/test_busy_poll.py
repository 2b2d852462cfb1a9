"""The event loop busy-polls for the next request only if the client sent its previous one quickly."""

from __future__ import annotations

import pytest
from caveau.server.http import busy_poll as busy_poll


class Loop:
    """A fake event loop that runs callbacks one microsecond apart until none are left."""

    def __init__(self, clock):
        self.clock, self.waiting, self.turns = clock, [], 0

    def call_soon(self, work):
        self.waiting.append(work)

    def run(self):
        while self.waiting:
            self.turns += 1
            self.clock[0] += 1e-6
            self.waiting.pop(0)()


@pytest.fixture
def clock(monkeypatch):
    now = [1000.0]
    monkeypatch.setattr(busy_poll, "perf_counter", lambda: now[0])
    return now


def served(clock, cpus, monkeypatch, *pauses):
    """Return the number of loop iterations spent polling after each response, for a client that pauses for these
    times.
    """
    monkeypatch.setattr(busy_poll, "processors", lambda: cpus)
    loop = Loop(clock)
    poller, turns = busy_poll.BusyPoll(loop), []
    for pause in pauses:
        clock[0] += pause
        poller.came(poller)
        loop.turns = 0
        poller.answered()
        loop.run()
        turns.append(loop.turns)
    return turns


def test_the_loop_waits_for_a_client_that_comes_back_soon(clock, monkeypatch):
    first, second, third = served(clock, 2, monkeypatch, 1, 50e-6, 1)
    assert (first, third) == (0, 0)
    assert 190 < second < 210


def test_the_loop_sometimes_tries_to_wait_for_a_slower_client(clock, monkeypatch):
    turns = served(clock, 2, monkeypatch, *[400e-6] * 20)
    assert [number for number, polled in enumerate(turns) if polled] == [8, 17]


def test_the_only_processor_is_left_to_the_client(clock, monkeypatch):
    assert served(clock, 1, monkeypatch, 50e-6, 50e-6, 50e-6) == [0, 0, 0]


def test_the_server_is_crowded_until_it_had_one_client_for_a_while(clock):
    poller = busy_poll.BusyPoll(Loop(clock))
    crowded = []
    for client, pause in (("a", 1), ("a", 0.05), ("b", 0.05), ("b", 0.2), ("a", 0.01)):
        clock[0] += pause
        poller.came(client)
        crowded.append(poller.crowded)
    assert crowded == [True, True, True, False, True]


def test_the_loop_does_not_wait_while_a_request_is_being_answered(clock, monkeypatch):
    monkeypatch.setattr(busy_poll, "processors", lambda: 2)
    loop = Loop(clock)
    poller = busy_poll.BusyPoll(loop)
    poller.answered()
    poller.came(poller)
    poller.answered()
    assert loop.waiting
    poller.came(poller)
    loop.run()
    assert loop.turns == 1
