"""When the time is in doubt, and which time counts meanwhile."""

import copy
from dataclasses import dataclass
from unittest import mock

import pytest
from caveau.common.clock import JUMP_SECONDS, FakeClock, as_clock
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
def test_only_cleanup_waits_after_a_jump(system, clock, jump, caplog):
    before = system.now
    system.step(jump)
    assert clock.is_in_doubt
    system.advance(10)
    assert (clock.earliest(), clock.time()) == (min(before + 10, system.now), system.now)
    assert clock.doubt() == max(jump, 0)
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


@pytest.mark.parametrize("jump", [YEAR, -YEAR])
def test_a_second_jump_begins_the_hour_again(system, clock, jump):
    doubts = []
    for step in (jump, jump / abs(jump) * DAY, 0):
        system.step(step)
        doubts.append(clock.is_in_doubt)
        system.advance(SETTLE_SECONDS - 1)
    assert (doubts, clock.is_in_doubt) == ([True, True, True], False)


def test_the_doubt_ends_although_the_machine_is_suspended_often(system, clock):
    doubts = []
    for _ in range(9):
        system.step(DAY)
        assert clock.is_in_doubt
        system.advance(SETTLE_SECONDS / 3)
        doubts.append(clock.is_in_doubt)
    assert doubts == [True] * 8 + [False]


def test_only_the_first_jump_after_a_start_counts_as_downtime(system, clock):
    clock.continue_from(ClockRecord(system.now - 2 * DAY, ahead_since=system.now))
    for step in (600, YEAR):
        system.step(step)
        assert clock.is_in_doubt


@pytest.mark.parametrize("age", [0, 30 * DAY])
def test_a_corrected_standby_trusts_its_time_when_it_becomes_active(system, clock, age):
    clock.continue_from(ClockRecord(system.now))
    system.step(-YEAR)
    clock.continue_from(ClockRecord(system.now - age))
    assert (clock.is_in_doubt, clock.latest()) == (False, system.now)


def test_a_standby_adopts_a_setback_that_the_active_node_noticed_first(system, clock):
    clock.continue_from(ClockRecord(before := system.now))
    system.step(-DAY)
    clock.continue_from(ClockRecord(before, behind_since=system.now - 5, set_back_from=before - 5))
    assert (clock.is_in_doubt, clock.latest()) == (True, before - 5)


@pytest.mark.parametrize("jump", [YEAR, -YEAR, 100 - 1_800_000_000.0])
def test_the_time_between_two_starts_counts_towards_the_hour(system, clock, jump):
    system.step(jump)
    doubts = []
    for _ in range(3):
        record, clock = ClockRecord.load(clock.record().dump()), ServerClock(system)
        clock.continue_from(record)
        system.advance(SETTLE_SECONDS / 3)
        doubts.append(clock.is_in_doubt)
    assert doubts == [True, True, False]


def test_a_correction_before_the_first_unseal_expires_no_token(system, clock):
    system.step(-DAY)
    assert clock.is_in_doubt
    clock.continue_from(ClockRecord(system.now - 60))
    assert (clock.is_in_doubt, clock.latest()) == (False, system.now)


@pytest.mark.parametrize(("age", "is_in_doubt"), [(YEAR, False), (-DAY, True)])
def test_after_a_change_of_role_only_a_later_record_is_suspicious(system, clock, age, is_in_doubt):
    clock.continue_from(ClockRecord(system.now))
    clock.continue_from(ClockRecord(system.now - age))
    assert clock.is_in_doubt is is_in_doubt


def test_confirming_a_trusted_time_changes_nothing(clock):
    before = clock.record()
    clock.confirm()
    assert clock.record() == before


@pytest.mark.parametrize("jump", [DAY, -1800])
def test_a_jump_ahead_or_a_small_setback_does_not_change_the_age_of_a_penalty(system, clock, jump):
    moment = clock.moment()
    system.step(jump)
    system.advance(5)
    assert clock.age_of(moment) == 5


@pytest.mark.parametrize(("downtime", "is_in_doubt"), [(0, False), (DAY - 1, False), (YEAR, True), (-DAY, True)])
def test_a_start_compares_the_time_with_the_stored_one(system, clock, downtime, is_in_doubt):
    stored = system.now - downtime
    clock.continue_from(ClockRecord(stored))
    assert (clock.is_in_doubt, clock.time()) == (is_in_doubt, system.now)


def test_a_clock_that_was_set_before_the_unseal_is_trusted_if_it_matches_the_stored_time(system, clock):
    system.step(YEAR)
    assert clock.is_in_doubt
    clock.continue_from(ClockRecord(system.now - 60))
    assert not clock.is_in_doubt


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


def test_a_plugin_test_moves_its_clock_through_the_engine(monkeypatch):
    class Plain:
        now = 1000

        def time(self):
            return self.now

    clock = as_clock(Plain())
    clock.now += 60
    with monkeypatch.context() as patch:
        patch.setattr(clock, "time", lambda: 5)
        assert clock.earliest() == 5
    assert clock.time() == copy.deepcopy(clock).time() == 1060
    del clock.now
    assert clock.time() == 1000


@pytest.mark.parametrize("options", [{}, {"slots": True}, {"frozen": True}, {"slots": True, "frozen": True}])
def test_a_plugin_test_adds_attributes_to_any_clock(options):
    @dataclass(**options)
    class Plain:
        def time(self):
            return 5

    clock = as_clock(Plain())
    clock.calls = 1
    clock.calls += 1
    assert (clock.calls, clock.time()) == (2, 5)
    del clock.calls
    assert not hasattr(clock, "calls")


@pytest.mark.parametrize("slots", [False, True])
def test_undoing_a_patch_restores_the_state_of_a_plugin_tests_clock(monkeypatch, slots):
    @dataclass(slots=slots)
    class Plain:
        now: int

        def time(self):
            return self.now

    clock = as_clock(Plain(5))
    with monkeypatch.context() as patch:
        patch.setattr(clock, "now", 7)
        with mock.patch.object(clock, "now", 9, create=True):
            assert clock.time() == 9
        assert clock.time() == 7
    assert clock.time() == 5


def test_a_confirmation_needs_an_operator_and_ends_with_the_next_jump():
    clock = ServerClock(system := FakeClock())
    for _ in range(2):  # as at each unseal
        clock.continue_from(clock.record())
    assert not clock.is_confirmed
    clock.confirm()
    system.advance(7200)
    assert clock.is_confirmed
    system.step(-7200)
    assert not clock.is_confirmed
