"""Counters, timings and gauges, and their aggregation over intervals."""

import math
import statistics

import pytest
from caveau.framework.metrics import INTERVAL, Key, Metrics, Summary, quantile, value


@pytest.fixture
def metrics():
    return Metrics()


def test_a_series_is_known_by_its_name_and_labels(metrics):
    metrics.count("token.creation", method="userpass", namespace="root")
    metrics.count("token.creation", 2, namespace="root", method="userpass")
    metrics.count("token.creation", method="approle")
    assert {counter.key: counter.value for counter in metrics.all_counters()} == {
        Key("token.creation", (("method", "userpass"), ("namespace", "root"))): 3,
        Key("token.creation", (("method", "approle"),)): 1,
    }


def test_a_timing_sums_up_every_value(metrics):
    timing = metrics.timing("core.handle_request")
    for milliseconds in range(1, 1001):
        timing.observe(milliseconds / 1000)
    (series,) = metrics.all_timings()
    assert (series.count, round(series.total, 6)) == (1000, 500.5)
    summary = series.current
    assert (summary.low, summary.high, round(summary.mean, 6)) == (0.001, 1.0, 0.5005)
    assert metrics.timing("core.handle_request") is timing


def test_quantiles_are_of_recent_values():
    values = [float(number) for number in range(1, 101)]
    assert [quantile(values, share) for share in (0.5, 0.9, 0.99, 1.0)] == [50, 90, 99, 100]
    assert math.isnan(quantile([], 0.5))
    assert quantile([7.0], 0.01) == 7.0


def test_the_deviation_is_that_of_a_sample():
    recent = (2.0, 4.0, 4.0, 5.0, 9.0)
    assert Summary(5, 24.0, 2.0, 9.0, recent).deviation == pytest.approx(statistics.stdev(recent))
    assert Summary(1, 2.0, 2.0, 2.0, (2.0,)).deviation == 0.0


def test_an_interval_has_only_what_happened_in_it(metrics):
    timing, counter = metrics.timing("t"), metrics.counter("c")
    timing.observe(5.0)
    counter.add(3)
    metrics.end_interval(10.0)
    timing.observe(1.0)
    counter.add(1)
    assert (timing.last.count, timing.last.high, counter.last) == (1, 5.0, 3)
    assert (timing.current.count, timing.current.high, counter.current) == (1, 1.0, 1)
    metrics.end_interval(20.0)
    assert (timing.last.count, timing.last.low, counter.last) == (1, 1.0, 1)
    metrics.end_interval(30.0)
    assert (timing.last, counter.last) == (Summary(), 0)
    assert (timing.count, counter.value) == (2, 4)  # since the start


def test_quantiles_drop_values_after_two_intervals(metrics):
    timing = metrics.timing("t")
    timing.observe(5.0)
    metrics.end_interval(10.0)
    assert timing.last.recent + timing.current.recent == (5.0,)
    metrics.end_interval(20.0)
    assert timing.last.recent + timing.current.recent == ()


def test_gauges_are_evaluated_on_read(metrics):
    mounts = ["a"]
    metrics.gauge("mounts", lambda: len(mounts), type="auth")
    mounts.append("b")
    assert list(metrics.all_gauges()) == [value("mounts", 2, type="auth")]
    metrics.gauge("mounts", lambda: 7.0, type="auth")
    assert [gauge.value for gauge in metrics.all_gauges()] == [7.0]


def test_external_counters_are_evaluated_on_read(metrics):
    hits = {"n": 5}
    metrics.counts("cache", lambda: [value("cache.hit", hits["n"])])
    metrics.end_interval(10.0)
    hits["n"] = 7
    (counter,) = metrics.all_counters()
    assert (counter.value, counter.last, counter.current) == (7, 5, 2)


def test_dropped_gauges_are_gone(metrics):
    metrics.gauges("leases", lambda: [value("expire.num_leases", 1)])
    metrics.drop("leases")
    metrics.drop("never there")
    assert metrics.all_gauges() == []


def _turn_for_a_day(metrics):
    for _ in range(round(86_400 / INTERVAL) + 1):
        metrics.end_interval(0)


def test_series_of_former_mounts_are_dropped_after_a_day_without_values(metrics):
    metrics.observe("route.read.former-", 0.1)
    metrics.count("token.creation", mount_point="auth/former/")
    used = metrics.timing("route.read.secret-"), metrics.counter("token.creation", mount_point="auth/token/")
    metrics.end_interval(0)
    assert len(metrics.all_timings()) == len(metrics.all_counters()) == 2
    _turn_for_a_day(metrics)
    assert (*metrics.all_timings(), *metrics.all_counters()) == used


def test_counters_that_are_kept_elsewhere_stay_without_changes(metrics):
    metrics.counts("cache", lambda: [value("cache.hit", 5)])
    metrics.end_interval(0)
    _turn_for_a_day(metrics)
    (counter,) = metrics.all_counters()
    assert (counter.value, counter.last) == (5, 0)


def test_fold_adds_up_all_observations(metrics):
    timing = metrics.timing("barrier.put")
    timing.observe(1.0)
    timing.observe_equal(2.0, 3)
    metrics.flush()
    assert (timing.count, timing.total) == (4, 7.0)


def test_a_counter_that_is_reset_never_goes_negative(metrics):
    hits = {"n": 5}
    metrics.counts("cache", lambda: [value("cache.hit", hits["n"])])
    metrics.end_interval(10.0)
    hits["n"] = 2
    (counter,) = metrics.all_counters()
    assert counter.current == 2
    metrics.end_interval(20.0)
    assert counter.last == 2


def test_equal_observations_are_counted_together(metrics):
    timing = metrics.timing("audit.file-.log_request")
    timing.observe_equal(0.5, 100)
    timing.observe_equal(2.0, 0)
    assert (timing.current.count, timing.current.total, timing.current.high) == (100, 50.0, 0.5)
