"""The retry policy that all repeated requests share."""

from email.utils import formatdate

import pytest
from caveau.common.backoff import Backoff
from caveau.common.clock import system_time


def test_delays_grow_to_the_limit_and_stay_there():
    assert [Backoff(1, 5).delay(failures, jitter=1) for failures in (1, 2, 3, 4, 10**6)] == [1, 2, 4, 5, 5]


def test_clients_that_failed_together_do_not_retry_together():
    delays = {Backoff(10, 10).delay(1) for _ in range(100)}
    assert 6 <= min(delays) < max(delays) <= 10


@pytest.mark.parametrize(("header", "seconds"), [("90", 90), ("0", 1), ("soon", 1), ("-5", 1), ("9" * 400, 86_400)])
def test_retry_after_only_extends_the_delay_and_to_at_most_a_day(header, seconds):
    assert Backoff(1, 5).delay(1, header, jitter=1) == seconds


def test_retry_after_can_be_a_date():
    assert 3000 < Backoff(1, 5).delay(1, formatdate(system_time() + 3600, usegmt=True)) <= 3600


@pytest.mark.parametrize(("failing", "longest"), [(-5, 60), (60, 120), (180, 240), (10**6, 600)])
def test_the_delay_can_grow_with_the_duration_of_a_failure(failing, longest):
    assert 0.6 * longest <= Backoff(60, 600).delay_after(failing) <= longest
