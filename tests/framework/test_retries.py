"""When a request that a service has temporarily rejected is retried."""

from __future__ import annotations

import time
from email.utils import formatdate

import pytest
from caveau.framework.retries import AwsRetries, Retries


class Waiting(Retries):
    """A retry policy with a fake clock that advances by each delay."""

    time = 100.0

    def _now(self):
        return self.time

    def all(self, *response):
        """Return all delays until the policy gives up, if every attempt gets the same response."""
        pauses = []
        while (pause := self.pause(*response)) is not None:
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
def test_the_service_says_when_to_come_back(response, pauses):
    assert Waiting(15).all(*response) == pauses


def test_a_date_to_come_back():
    (pause,) = Waiting(8).all(429, formatdate(time.time() + 6, usegmt=True))
    assert 4 < pause <= 6


@pytest.mark.parametrize("retry_after", ["", "soon", "-1", "²"])
def test_otherwise_the_pauses_grow(retry_after):
    pauses = Waiting(60).all(429, retry_after)
    assert len(pauses) == 6
    for pause, longest in zip(pauses, (0.25, 0.5, 1, 2, 4, 8), strict=True):
        assert longest / 2 <= pause <= longest


def test_all_attempts_together_have_a_time_limit():
    retries = Waiting(3)
    assert sum(retries.all(429)) < 3
    assert 0 < retries.left < 3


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
def test_aws_says_in_its_answer_whether_it_is_worth_another_attempt(status, code, is_retried):
    response = f"<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>".encode()
    assert (AwsRetries(15).pause(status, "", response) is not None) == is_retried
