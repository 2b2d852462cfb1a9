from __future__ import annotations

from caveau.lab.experiments.language import read
from caveau.lab.experiments.outcomes import Outcome, summary


def test_what_was_wrong_in_many_runs():
    experiment = read("expect wait < 1s")
    stale, expected = "a read found an older value than was acknowledged", "expect wait < 1s"
    outcomes = [Outcome(1, {"wait": 2.0}, [expected, stale]), Outcome(2, {"wait": 0.5}, [])]
    assert summary(experiment, outcomes, "run")[-2:] == [
        f"{expected}: not in 1 of them: run 1",
        f"{stale}: in 1 of them: run 1",
    ]
