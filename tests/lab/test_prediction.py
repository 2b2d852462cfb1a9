"""The latency model, on inputs with known results."""

import random

import pytest
from caveau.lab.prediction import Baseline, predict, quantile


def constant_samples(*parts: float) -> list[list[float]]:
    """Return one single-valued distribution for each of ``parts``."""
    return [[part] for part in parts]


def single_value(values: list[float]) -> float:
    """Assert that all values are equal, and return that value."""
    assert max(values) - min(values) < 1e-12
    return values[0]


def test_a_single_node_commit_takes_one_write():
    assert single_value(predict(Baseline(constant_samples(0.003), []), 10)) == 0.003


def test_a_majority_of_three_waits_for_the_faster_follower():
    parts = Baseline(constant_samples(0.001, 0.002, 0.002), constant_samples(0.010, 0.020))
    assert single_value(predict(parts, 10)) == pytest.approx(0.012)


def test_a_majority_of_five_waits_for_the_second_follower():
    parts = Baseline(constant_samples(*[0.001] * 5), constant_samples(0.040, 0.010, 0.030, 0.020))
    assert single_value(predict(parts, 10)) == pytest.approx(0.021)


def test_a_follower_is_fast_only_with_both_its_link_and_its_disk():
    parts = Baseline(constant_samples(0.001, 0.050, 0.002), constant_samples(0.001, 0.020))
    assert single_value(predict(parts, 10)) == pytest.approx(0.022)


def test_a_slow_leader_disk_matters_only_if_it_completes_the_quorum():
    parts = Baseline(constant_samples(0.050, 0.001, 0.001), constant_samples(0.010, 0.010))
    assert single_value(predict(parts, 10)) == pytest.approx(0.011)
    parts = Baseline(constant_samples(0.050, 0.001, 0.001), constant_samples(0.010, 0.100))
    assert single_value(predict(parts, 10)) == pytest.approx(0.050)


@pytest.mark.parametrize(("nodes", "median"), [(3, 0.2929), (5, 0.3857), (7, 0.4214)])
def test_the_fastest_of_several_are_faster_than_one(nodes, median):
    """Medians of order statistics of uniform distributions: those of Beta(1, 2), Beta(2, 3) and Beta(3, 4)."""
    even = [n / 1000 for n in range(1001)]
    parts = Baseline(constant_samples(*[0.0] * nodes), [even] * (nodes - 1))
    assert quantile(predict(parts, 20_000), 0.5) == pytest.approx(median, abs=0.01)


def test_the_same_parts_give_the_same_prediction():
    rng = random.Random(3)
    drawn = [[rng.random() for _ in range(50)] for _ in range(5)]
    parts = Baseline(drawn[:3], drawn[3:])
    assert predict(parts, 100) == predict(parts, 100)


def test_adding_parts_merges_their_samples():
    both = Baseline(constant_samples(1.0, 2.0), constant_samples(3.0)) + Baseline(
        constant_samples(4.0, 5.0), constant_samples(6.0)
    )
    assert both == Baseline([[1.0, 4.0], [2.0, 5.0]], [[3.0, 6.0]])


@pytest.mark.parametrize(
    "parts", [((), ()), (constant_samples(1.0, 1.0), ()), (([],), ()), (constant_samples(1.0, 1.0), ([],))]
)
def test_incomplete_parts_are_rejected(parts):
    with pytest.raises(ValueError, match="each follower's"):
        Baseline(*parts)


def test_quantiles():
    assert [quantile([4.0, 1.0, 3.0, 2.0], q) for q in (0, 0.5, 1)] == [1.0, 2.5, 4.0]
    assert quantile([7.0], 0.99) == 7.0
    with pytest.raises(ValueError, match="without values"):
        quantile([], 0.5)
