"""When a request that a service has temporarily rejected is retried."""

from email.utils import formatdate

import pytest
from caveau.framework.clients.retries import AwsRetries, Retries


class FakeClockRetries(Retries):
    """A retry policy with a fake clock that advances by each delay."""

    time = 100.0

    def _now(self):
        return self.time

    def all(self, *response):
        """Return all delays until the policy gives up, if every attempt gets the same response."""
        pauses = []
        while (pause := self.next_delay(*response)) is not None:
            pauses.append(pause)
            self.time += pause
        return pauses


@pytest.mark.parametrize(("response", "pauses"), [
    ((200,), []),
    ((500,), []),
    ((503,), []),  # the service is down and sends no Retry-After
    ((503, "2"), [2] * 6),
    ((429, "3"), [3] * 4),
    ((429, "15"), []),  # exceeds the time limit
    ((429, "0"), [0] * 6),
])  # fmt: skip
def test_retry_after_is_honoured(response, pauses):
    assert FakeClockRetries(15).all(*response) == pauses


def test_retry_after_as_a_date(monkeypatch):
    monkeypatch.setattr("caveau.common.backoff.system_time", lambda: 1_800_000_000.0)
    assert FakeClockRetries(8).all(429, formatdate(1_800_000_006, usegmt=True)) == [6]


@pytest.mark.parametrize("retry_after", ["", "soon", "-1", "²"])
def test_exponential_backoff_without_a_valid_retry_after(retry_after):
    pauses = FakeClockRetries(60).all(429, retry_after)
    assert len(pauses) == 6
    for pause, longest in zip(pauses, (0.25, 0.5, 1, 2, 4, 8), strict=True):
        assert longest / 2 <= pause <= longest


def test_all_attempts_together_have_a_time_limit():
    retries = FakeClockRetries(3)
    assert sum(retries.all(429)) < 3
    assert 0 < retries.remaining_seconds < 3


@pytest.mark.parametrize(("status", "code", "is_retried"), [
    (400, "Throttling", True),
    (503, "RequestLimitExceeded", True),
    (404, "NoSuchEntity", True),  # the role may have been created a moment ago
    (400, "InvalidInstanceID.NotFound", True),
    (500, "", True),
    (0, "", True),  # no response
    (507, "XMinioStorageFull", False),
    (403, "AccessDenied", False),
    (200, "", False),
])  # fmt: skip
def test_the_aws_error_code_decides_whether_to_retry(status, code, is_retried):
    response = f"<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>".encode()
    assert (AwsRetries(15).next_delay(status, "", response) is not None) == is_retried
