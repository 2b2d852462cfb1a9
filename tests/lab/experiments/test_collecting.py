"""Merging the records of all nodes into one run."""

import pytest
from caveau.lab import table
from caveau.lab.experiments.collecting import collect
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.measures import MEASURES
from caveau.lab.experiments.run import Period, Run
from caveau.lab.experiments.run_summary import describe_run

START = 100.0


def build_run(*rows: tuple, values: tuple[float, ...] = (START + 9.0,), text: str = "at 9s: end") -> Run:
    """Build a run from recorded rows. ``values`` are the values stored at the end."""
    result = Run(parse_experiment(text))
    result.writing.append(Period(0.0, 9.0, 0, 0, 256, 0.5))
    result.reading.append(Period(0.0, 9.0, 1000000, 1000000, 0, 0.0))
    collect(result, rows, START, values)
    return result


def write_row(began: float, ended: float, entry: int = 1) -> tuple:
    return ("write", 0, "n1", START + began, START + ended, entry)


def read_row(began: float, value: float) -> tuple:
    return ("read", 1000000, "n2", START + began, START + began + 0.1, 7, 0, START + value)


def test_write_wait_includes_all_retries():
    result = build_run(write_row(0.5, 1.0), write_row(1.5, 3.0, 0), write_row(3.0, 4.5), write_row(5.0, 8.9))
    assert MEASURES["wait"].evaluate(result) == pytest.approx(3.9)
    assert MEASURES["failed"].evaluate(result) == 1
    assert MEASURES["writes"].evaluate(result) == 3


def test_a_writer_without_a_response_waits_until_the_end():
    assert MEASURES["wait"].evaluate(build_run(write_row(0.0, 1.0))) == pytest.approx(7.5)


def test_read_wait_includes_all_retries():
    result = build_run(read_row(0.9, -START), read_row(4.9, -START), read_row(8.8, -START))
    assert MEASURES["read"].evaluate(result) == pytest.approx(0.1)
    assert MEASURES["read-wait"].evaluate(result) == pytest.approx(4.0)


def test_measurement_can_start_later_than_the_experiment():
    rows = (
        write_row(0.0, 4.0),
        write_row(5.0, 6.0),
        write_row(6.5, 8.9),
        read_row(0.9, -START),
        read_row(7.9, -START),
        read_row(8.8, -START),
    )
    result = build_run(*rows, text="at 5s: measure\nat 9s: end")
    figures = {name: measure.evaluate(result) for name, measure in MEASURES.items()}
    assert figures["writes"] == 2
    assert (figures["wait"], figures["p99"], figures["read-wait"]) == pytest.approx((2.4, 2.4, 3.0), abs=0.05)


def test_writes_without_stage_timings_are_exported_as_csv(tmp_path):
    for rows in ((write_row(1.0, 2.5), write_row(3.0, 3.5, 0)), ()):
        table.write(tmp_path / "a.csv", table.run_rows(build_run(*rows)))
        header, *lines = (tmp_path / "a.csv").read_text().splitlines()
        assert header.endswith("latency_ms")
        assert lines == ["0,n1,1000.0,1500.0"] * bool(rows)


def test_a_snapshot_transfer_is_reported_once():
    parts = [("sent", "state", "n1", "n3", START + at, 0.0, 1, 0, 900, 0, True, 0.0) for at in (5.0, 5.1)]
    assert "\n".join(describe_run(build_run(*parts))).count("5.00 s  n1 sends a snapshot to n3") == 1
    assert "5.10 s" not in "\n".join(describe_run(build_run(*parts)))


def test_a_stale_read():
    assert build_run(write_row(1.0, 2.0), read_row(2.1, 1.0)).violations == []
    assert build_run(write_row(1.0, 2.0), read_row(1.9, -START)).violations == []  # it began before the acknowledgement
    (violation,) = build_run(
        write_row(0.5, 0.9), write_row(1.0, 2.0), read_row(2.2, 0.5), read_row(2.1, 0.5)
    ).violations
    assert str(violation) == "a read returned a stale value: at 2.100 s on n2, and 1 more"


def test_a_lost_write():
    assert build_run(write_row(1.0, 2.0), values=(START + 1.0,)).violations == []
    # the second was not acknowledged
    assert build_run(write_row(1.0, 2.0), write_row(2.5, 3.0, 0), values=(START + 1.0,)).violations == []
    (violation,) = build_run(write_row(1.0, 2.0), write_row(2.5, 3.0), values=(START + 1.0,)).violations
    assert str(violation) == "an acknowledged write was lost: at 2.500 s"


@pytest.mark.parametrize(("acknowledged_at", "is_lost"), [(9.1, True), (9.3, False)])
def test_the_final_read_need_not_have_a_write_that_was_in_progress(acknowledged_at, is_lost):
    result = Run(parse_experiment("at 9s: end"))
    collect(result, [write_row(1.0, 2.0), write_row(8.9, acknowledged_at)], START, [START + 1.0], START + 9.2)
    assert bool(result.violations) == is_lost


def test_messages_and_when_they_arrived():
    def message(sent: float, received: float, last: int) -> tuple:
        return ("append", "n1", "n2", sent and START + sent, received and START + received, 1, last, last, 0, True, 0.0)

    result = build_run(
        ("received", *message(0, 0.1, 4)),  # sent before the beginning
        *(("sent", *message(number, 0, number)) for number in (1, 2, 3)),
        *(("received", *message(0, number + 0.5, number)) for number in (1, 3)),
    )
    assert [(sent.last, sent.sent, sent.received) for sent in result.messages] == [(1, 1, 1.5), (2, 2, 0), (3, 3, 3.5)]


def test_a_read_must_not_go_back_behind_an_earlier_read():
    (violation,) = build_run(write_row(1.0, 5.0, 0), read_row(2.0, 1.0), read_row(3.0, 0.5)).violations
    assert str(violation) == "a read returned a stale value: at 3.000 s on n2"
