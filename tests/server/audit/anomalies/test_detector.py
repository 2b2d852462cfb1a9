"""The detector finds planted anomalies in synthetic traffic, using bounded memory."""

import orjson
import pytest
from caveau.benchmarks.anomalies import distinct_accesses, score
from caveau.common.clock import rfc3339
from caveau.server.audit.anomalies import detector as module
from caveau.server.audit.anomalies.access import Access
from caveau.server.audit.anomalies.detector import Detector, detect_anomalies

START = 1_750_000_000.0


def test_precision_and_recall_are_as_stated():
    scores = score(range(2), size=8)
    assert scores.precision >= 0.7, scores.false_positives
    assert scores.recall >= 0.65, scores.missed


def state_size_after(count: int) -> int:
    """Return the serialized size of a detector's state after ``count`` requests, each with its own client and path."""
    detector = Detector()
    for access in distinct_accesses(count):
        if detector.is_period_over(access.time):
            for _ in detector.end_period():
                pass
        detector.observe(access)
    return len(orjson.dumps(list(detector.state())))


def test_memory_does_not_grow_with_the_number_of_requests(monkeypatch):
    for name, value in (("MAX_CLIENTS", 200), ("MAX_KNOWN_VALUES", 2000)):
        monkeypatch.setattr(module, name, value)
    assert state_size_after(30_000) < 1.1 * state_size_after(10_000)


def test_addresses_without_a_token_do_not_displace_clients(monkeypatch: pytest.MonkeyPatch) -> None:
    """Many anonymous clients may read public data, such as a CA certificate."""
    monkeypatch.setattr(module, "_MAX_ANONYMOUS_CLIENTS", 2)
    monkeypatch.setattr(module, "MAX_KNOWN_VALUES", 10)
    usual = [read(hour * 3600) for hour in range(100)]
    anonymous = [read(hour * 3600 + 1, client="")._replace(address=f"10.1.0.{hour}") for hour in range(100)]
    accesses = sorted([*usual, *anonymous, read(360_000, "new")])
    assert [(finding.kind, finding.identity) for finding in detect_anomalies(accesses)] == [("path", "app")]


def read(time: float, path: str = "a", client: str = "app", **overrides: object) -> Access:
    return Access(
        START + time, "", client, "read", "", f"secret/data/{path}", "secret/", "10.0.0.1", read=True
    )._replace(**overrides)


@pytest.fixture
def usual() -> list[Access]:
    """Four days of an app that reads two secrets each hour."""
    return [read(hour * 3600, path) for hour in range(100) for path in "ab"]


def test_a_new_secret_can_have_new_readers(usual):
    created = read(359_000, "new", "deployer", operation="create", read=False)
    assert list(detect_anomalies([*usual, created, read(360_000, "new")])) == []
    assert [finding.kind for finding in detect_anomalies([*usual, read(360_000, "new")])] == ["path"]


def test_a_rate_is_compared_with_that_client_s_highest(usual):
    burst = [read(360_000 + second / 10) for second in range(120)]
    (finding,) = detect_anomalies([*usual, *burst])
    assert finding.reason == "120 requests in 5 minutes; before, there were never more than 2"
    assert list(detect_anomalies([*usual, *burst[:99]])) == []
    assert list(
        detect_anomalies([*usual, *burst, *(access._replace(time=access.time + 7200) for access in burst)])
    ) == [finding]


def test_when_all_clients_are_busy_none_is_unusual(usual):
    names = [f"app-{number}" for number in range(6)]
    before = sorted(access._replace(name=name) for access in usual for name in names)
    after = sorted(read(360_000 + second / 10, client=name) for second in range(120) for name in names)
    assert list(detect_anomalies([*before, *after])) == []


def test_a_wrong_time_in_a_log_does_not_stop_the_detector(usual):
    wrong = read(1e9, "b")
    anomalies = detect_anomalies([*usual[:50], wrong, *usual[50:], read(360_000, "new")])
    assert [(rfc3339(finding.time), finding.kind) for finding in anomalies] == [("2025-06-19T19:06:40Z", "path")]


def test_denied_anonymous_requests_do_not_displace_clients(usual):
    flood = [
        read(358_000 + n / 100, client="", address=f"10.{n >> 8}.{n & 255}.1", refused=True, read=False)
        for n in range(12_000)
    ]
    assert [finding.kind for finding in detect_anomalies([*usual, *flood, read(360_000, "new")])] == ["path"]
