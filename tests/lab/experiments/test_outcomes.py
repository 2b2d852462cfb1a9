from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.outcomes import Outcome, summarize_runs


def test_summary_lists_violations_across_runs():
    experiment = parse_experiment("expect wait < 1s")
    stale, expected = "a read returned a stale value", "expect wait < 1s"
    outcomes = [Outcome(1, {"wait": 2.0}, [expected, stale]), Outcome(2, {"wait": 0.5}, [])]
    assert summarize_runs(experiment, outcomes, "run")[-2:] == [
        f"{expected}: not met in 1 of the runs: run 1",
        f"{stale}: in 1 of the runs: run 1",
    ]


def test_a_summary_lists_the_runs_without_progress():
    outcomes = [Outcome(1, {}, []), Outcome(2, {}, [], progress_warnings=["writes stopped"])]
    assert "Warning: writes stopped: in 1 of the runs: seed 2" in summarize_runs(parse_experiment(""), outcomes, "seed")
