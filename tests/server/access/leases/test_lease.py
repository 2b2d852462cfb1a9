"""Lease TTL calculation, retry backoff, and the stored lease record."""

from caveau.common.errors import CorruptEntry
from caveau.framework import Lease
from caveau.server.access.leases.lease import LeaseEntry, failure_message, format_lease, lease_lifetime, retry_delay
from hypothesis import given
from hypothesis import strategies as st

seconds = st.integers(0, 10**8)
positive = st.integers(1, 10**8)


@given(ttl=seconds, max_ttl=seconds, default=positive, maximum=positive, increment=seconds, age=seconds, bound=seconds)
def test_a_lease_never_exceeds_its_bounds(ttl, max_ttl, default, maximum, increment, age, bound):
    """The bounds come from the engine or its role, the mount (or the server), and the batch token that owns the
    lease.
    """
    issued, now = 1000.0, 1000.0 + age
    token_expiry = now + bound if bound else 0.0
    lease = Lease("k", ttl, max_ttl, issue_time=issued)
    life = lease_lifetime(lease, (min(default, maximum), maximum), increment, now, token_expiry)
    assert life.ttl >= 0
    assert age + life.ttl <= max(age, min(maximum, max_ttl or maximum))
    assert not bound or life.ttl <= bound
    requested = increment or ttl or min(default, maximum)
    assert life.ttl <= requested
    unconstrained = min(maximum, max_ttl or maximum) - age >= requested and (not bound or bound >= requested)
    assert not unconstrained or life.ttl == requested  # The TTL is capped only if a bound requires it.


@given(failures=st.integers(1, 6), luck=st.floats(0, 1, exclude_max=True))
def test_the_retry_delay_grows_with_each_failure(failures, luck):
    shortest, longest = retry_delay(failures, 0.0), retry_delay(failures, 1.0)
    assert shortest <= retry_delay(failures, luck) <= longest
    assert longest < retry_delay(failures + 1, 0.0)


def test_a_lease_record_round_trips():
    entry = LeaseEntry("db/creds/a/x", "user", 1.5, 2.5, 2.5, 10, 20, False, {"user": "é", "n": [1]}, "t", 3.0, 1.75, 2,
                       "why")  # fmt: skip
    assert LeaseEntry.load(entry.dump()) == entry
    assert (entry.path, entry.irrevocable) == ("db/creds/a", True)


def test_a_non_expiring_lease_reports_a_ttl_of_zero():
    description = format_lease("a/hx", "a", 0.0, 0.0, 0.0, renewable=False, now=5.0)
    assert (description["ttl"], description["expire_time"], description["renewable"]) == (0, None, False)


def test_the_description_of_a_lease():
    assert format_lease("a/x", "a", 0.0, 120.0, 60.0, renewable=True, now=60.5) == {
        "id": "a/x",
        "path": "a",
        "issue_time": "1970-01-01T00:00:00Z",
        "last_renewal": "1970-01-01T00:01:00Z",
        "expire_time": "1970-01-01T00:02:00Z",
        "renewable": True,
        "ttl": 59,
    }
    for now in (120.0, 130.0):
        expired = format_lease("a/x", "a", 0.0, 120.0, 0.0, renewable=True, now=now)
        assert (expired["ttl"], expired["renewable"], expired["last_renewal"]) == (0, False, None)
    assert format_lease("a/x", "a", 0.0, 0.0, 0.0, renewable=True, now=5.0)["renewable"]


def test_an_engine_gets_the_fields_of_its_lease():
    entry = LeaseEntry("db/x", "user", 1.5, 2.5, 2.5, 10, 20, False, {"user": "a"})
    assert entry.to_lease() == Lease("user", 10, 20, False, {"user": "a"}, "db/x", 1.5)


def test_a_lease_that_its_batch_token_shortens_keeps_its_warning():
    lease = Lease("k", 200)
    assert lease_lifetime(lease, (50, 100), 0, 1000.0).ttl == 100
    for bound, ttl in [(1030.5, 30), (1000.5, 0), (900.0, 0)]:
        life = lease_lifetime(lease, (50, 100), 0, 1000.0, bound)
        assert (life.ttl, len(life.warnings)) == (ttl, 1)


def test_the_first_retry_is_after_ten_seconds_and_each_varies_by_a_quarter():
    assert [retry_delay(1, 0.0), retry_delay(1, 1.0), retry_delay(3, 0.5)] == [7.5, 12.5, 40.0]


def test_every_failure_has_a_message():
    errors = [TimeoutError(), OSError("refused"), OSError()]
    assert list(map(failure_message, errors)) == ["no response within 60 seconds", "refused", "OSError"]


def test_the_message_for_a_damaged_entry_omits_its_storage_key():
    message = failure_message(CorruptEntry("role/payroll"))
    assert "failed authentication" in message
    assert "payroll" not in message
