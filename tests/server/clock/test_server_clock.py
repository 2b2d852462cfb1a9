"""When the time is in doubt, and which time counts meanwhile."""

from __future__ import annotations

import math

import pytest
from caveau.framework.clock import JUMP_SECONDS, FakeClock, as_clock, running_job
from caveau.server.clock.server_clock import CONFIRM_COMMAND, SETTLE_SECONDS, ClockRecord, ServerClock

DAY = 86400.0
YEAR = 365 * DAY


@pytest.fixture
def system():
    return FakeClock(1_800_000_000.0)


@pytest.fixture
def clock(system):
    return ServerClock(system)


def test_time_that_passes_and_small_corrections_are_trusted(system, clock):
    for move, seconds in [(system.advance, YEAR), (system.step, JUMP_SECONDS - 1), (system.step, 1 - JUMP_SECONDS)] * 3:
        move(seconds)
        assert (clock.time(), clock.earliest(), clock.doubt(), clock.is_in_doubt) == (system.now, system.now, 0, False)


@pytest.mark.parametrize("jump", [YEAR, -YEAR, JUMP_SECONDS, -JUMP_SECONDS])
def test_both_times_count_after_a_jump(system, clock, jump, caplog):
    before = system.now
    system.step(jump)
    assert clock.is_in_doubt
    system.advance(10)
    assert (clock.earliest(), clock.time()) == tuple(sorted([before + 10, before + jump + 10]))
    assert clock.doubt() == abs(jump)
    assert caplog.text.count(CONFIRM_COMMAND) == 1


@pytest.mark.parametrize("jump", [YEAR, -YEAR])
@pytest.mark.parametrize("end", ["corrected", "steady", "confirmed"])
def test_the_doubt_ends(system, clock, jump, end):
    system.step(jump)
    assert clock.is_in_doubt
    system.advance(SETTLE_SECONDS - 1)
    assert clock.is_in_doubt
    {"corrected": lambda: system.step(-jump), "steady": lambda: system.advance(1), "confirmed": clock.confirm}[end]()
    assert (clock.is_in_doubt, clock.time(), clock.earliest()) == (False, system.now, system.now)


def test_a_clock_that_keeps_jumping_is_never_trusted(system, clock):
    before = system.now
    for _ in range(5):
        system.step(DAY)
        assert clock.is_in_doubt
        system.advance(SETTLE_SECONDS - 1)
    assert clock.earliest() == before + 5 * (SETTLE_SECONDS - 1)


def test_a_clock_that_has_not_been_set_is_ignored_however_steady_it_is(system, clock):
    before = system.now
    system.step(100 - before)
    assert clock.is_in_doubt
    system.advance(DAY)
    assert (clock.is_in_doubt, clock.earliest(), clock.time(), clock.doubt()) == (True, before + DAY, before + DAY, 0)


@pytest.mark.parametrize(("downtime", "is_in_doubt"), [(0, False), (DAY - 1, False), (YEAR, True), (-DAY, True)])
def test_a_start_compares_the_time_with_the_stored_one(system, clock, downtime, is_in_doubt):
    stored = system.now - downtime
    clock.continue_from(ClockRecord(stored), max_gap=DAY)
    assert (clock.is_in_doubt, clock.time()) == (is_in_doubt, max(stored, system.now))


def test_a_clock_that_was_set_before_the_unseal_is_trusted_if_it_matches_the_stored_time(system, clock):
    system.step(YEAR)
    assert clock.is_in_doubt
    clock.continue_from(ClockRecord(system.now - 60), max_gap=DAY)
    assert not clock.is_in_doubt


def test_a_penalty_ends_if_it_began_while_the_clock_was_ahead(system, clock):
    before = clock.moment()
    system.step(DAY)
    during = clock.moment()
    system.advance(5)
    assert (clock.age_of(before), clock.age_of(during)) == (5, 5)
    system.step(-DAY)
    assert (clock.age_of(before), clock.age_of(during)) == (5, math.inf)


def test_only_a_running_job_has_a_deadline_that_is_due_early(system, clock):
    with running_job(system.now + DAY):
        assert [clock.is_due(system.now + days * DAY) for days in (0, 0.5, 1)] == [True, False, True]
    assert not clock.is_due(system.now + DAY)


def test_a_plugin_test_may_pass_any_object_with_a_time():
    class Plain:
        zone = "UTC"

        def time(self):
            return 5

    clock = as_clock(Plain())
    assert (clock.time(), clock.monotonic(), clock.earliest(), clock.is_in_doubt, clock.zone) == (
        5,
        5,
        5,
        False,
        "UTC",
    )
