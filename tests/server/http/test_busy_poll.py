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


def polling_turns(clock, cpus, monkeypatch, *pauses):
    """Return the number of loop iterations spent polling after each response, for a client that pauses for these
    times.
    """
    monkeypatch.setattr(busy_poll, "available_cpus", lambda: cpus)
    loop = Loop(clock)
    poller, turns = busy_poll.BusyPoll(loop), []
    for pause in pauses:
        clock[0] += pause
        poller.on_request()
        loop.turns = 0
        poller.on_response()
        loop.run()
        turns.append(loop.turns)
    return turns


def test_the_loop_waits_for_a_client_that_comes_back_soon(clock, monkeypatch):
    first, second, third = polling_turns(clock, 2, monkeypatch, 1, 50e-6, 1)
    assert (first, third) == (0, 0)
    assert 190 < second < 210


def test_the_loop_sometimes_tries_to_wait_for_a_slower_client(clock, monkeypatch):
    turns = polling_turns(clock, 2, monkeypatch, *[400e-6] * 20)
    assert [number for number, polled in enumerate(turns) if polled] == [8, 17]


def test_there_is_no_polling_on_a_single_cpu(clock, monkeypatch):
    assert polling_turns(clock, 1, monkeypatch, 50e-6, 50e-6, 50e-6) == [0, 0, 0]


def test_the_loop_does_not_poll_while_a_request_is_in_flight(clock, monkeypatch):
    monkeypatch.setattr(busy_poll, "available_cpus", lambda: 2)
    loop = Loop(clock)
    poller = busy_poll.BusyPoll(loop)
    poller.on_response()
    poller.on_request()
    poller.on_response()
    assert loop.waiting
    poller.on_request()
    loop.run()
    assert loop.turns == 1
