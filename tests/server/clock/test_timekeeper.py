"""When the stored record of the clock is not written, and what a standby does about its skew."""

from unittest.mock import AsyncMock, Mock

import pytest
from caveau.common.clock import FakeClock
from caveau.server.clock.server_clock import ClockRecord, ServerClock
from caveau.server.clock.timekeeper import Timekeeper
from caveau.tests.support.waiting import eventually


async def test_a_clock_that_notices_no_jumps_has_no_record():
    clock, view = FakeClock(), Mock()
    timekeeper = Timekeeper(clock)
    timekeeper.start_on_standby(view)
    await timekeeper.tick()
    assert timekeeper.confirm(view) == clock.time()
    assert view.mock_calls == []


async def test_a_node_that_was_never_active_stores_no_record_when_it_stops():
    timekeeper = Timekeeper(ServerClock(FakeClock()))
    await timekeeper.stop()
    assert timekeeper.stored_time == 0


@pytest.mark.parametrize(
    ("skew", "cause"), [(None, ""), (9, ""), (420, "420 seconds ahead of"), (-10, "10 seconds behind")]
)
async def test_a_standby_reports_its_skew(skew, cause):
    system = FakeClock()
    timekeeper, leader_time = Timekeeper(ServerClock(system)), AsyncMock(return_value=skew and system.now - skew)
    timekeeper.start_on_standby(leader_time)
    await eventually(lambda: leader_time.await_count)
    assert timekeeper.skew == (skew or 0)
    assert timekeeper.skew_problems() == ({"": f"this node's clock is {cause} the active node's"} if cause else {})
    await timekeeper.stop()
    assert timekeeper.skew_problems() == {}


@pytest.mark.parametrize("is_right", [False, True])
async def test_a_corrected_standby_judges_tokens_as_the_active_node_does(is_right):
    system = FakeClock()
    clock, before = ServerClock(system), system.now
    record = ClockRecord(before - 7200 if is_right else before)
    clock.continue_from(record)
    system.step(-7200)
    timekeeper, leader_time = Timekeeper(clock), AsyncMock(return_value=system.now if is_right else before)
    timekeeper._record = record
    timekeeper.start_on_standby(leader_time)
    await eventually(lambda: leader_time.await_count)
    assert clock.latest() == (system.now if is_right else before)
    await timekeeper.stop()
