"""Statistical significance of differences between runs."""

from __future__ import annotations

import random

import pytest
from caveau.lab.comparison import compare, differ


def test_as_others_compute_it():
    """Exact values: 2 / C(10, 5), and the example of SciPy's mannwhitneyu."""
    assert differ([1, 2, 3, 4, 5], [6, 7, 8, 9, 10]).chance == pytest.approx(2 / 252, abs=0.004)
    difference = differ([19, 22, 16, 29, 24], [20, 11, 17, 12])
    assert difference.chance == pytest.approx(1 / 9, abs=0.01)
    assert difference.higher == pytest.approx(3 / 20)


def test_equal_values_never_differ():
    assert differ([1.0] * 9, [1.0] * 9).chance == 1.0


def test_many_measures_need_more_certainty():
    rng = random.Random(4)
    noise = {f"noise {n}": [rng.random() for _ in range(10)] for n in range(6)}
    other = {name: [rng.random() for _ in range(10)] for name in noise}
    low, high = [float(n) for n in range(10)], [float(n) for n in range(6, 16)]
    alone = compare({"wait": low}, {"wait": high})["wait"]
    among = compare({"wait": low} | noise, {"wait": high} | other)
    assert alone.real
    assert alone.chance < among["wait"].chance <= 7 * alone.chance + 1e-9
    assert not any(among[name].real for name in noise)
