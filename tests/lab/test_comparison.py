"""Statistical significance of differences between runs."""

import random

import pytest
from caveau.lab.comparison import compare, mann_whitney


def test_matches_reference_values():
    """Exact values: 2 / C(10, 5), and the example of SciPy's mannwhitneyu."""
    assert mann_whitney([1, 2, 3, 4, 5], [6, 7, 8, 9, 10]).p_value == pytest.approx(2 / 252, abs=0.004)
    difference = mann_whitney([19, 22, 16, 29, 24], [20, 11, 17, 12])
    assert difference.p_value == pytest.approx(1 / 9, abs=0.01)
    assert difference.higher == pytest.approx(3 / 20)


def test_equal_values_never_differ():
    assert mann_whitney([1.0] * 9, [1.0] * 9).p_value == 1.0


def test_correction_for_multiple_comparisons():
    rng = random.Random(4)
    noise = {f"noise {n}": [rng.random() for _ in range(10)] for n in range(6)}
    other = {name: [rng.random() for _ in range(10)] for name in noise}
    low, high = [float(n) for n in range(10)], [float(n) for n in range(6, 16)]
    alone = compare({"wait": low}, {"wait": high})["wait"]
    among = compare({"wait": low} | noise, {"wait": high} | other)
    assert alone.is_significant
    assert alone.p_value < among["wait"].p_value <= 7 * alone.p_value + 1e-9
    assert not any(among[name].is_significant for name in noise)
