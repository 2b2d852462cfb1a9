"""Merging the records of all nodes into one run."""

from __future__ import annotations

import pytest
from caveau.lab import table
from caveau.lab.experiments.collecting import collect
from caveau.lab.experiments.language import read
from caveau.lab.experiments.measures import MEASURES
from caveau.lab.experiments.run import Period, Run
from caveau.lab.experiments.story import story

START = 100.0


def run(*rows: tuple, values: tuple[float, ...] = (START + 9.0,), text: str = "at 9s: end") -> Run:
    """Build a run from recorded rows. ``values`` are the values stored at the end."""
    result = Run(read(text))
    result.writing.append(Period(0.0, 9.0, 0, 0, 256, 0.5))
    result.reading.append(Period(0.0, 9.0, 1000000, 1000000, 0, 0.0))
    collect(result, rows, START, values)
    return result


def write(began: float, ended: float, entry: int = 1) -> tuple:
    return ("write", 0, "n1", START + began, START + ended, entry)


def read_(began: float, value: float) -> tuple:
    return ("read", 1000000, "n2", START + began, START + began + 0.1, 7, 0, START + value)


def test_a_writer_waits_with_all_its_attempts():
    result = run(write(0.5, 1.0), write(1.5, 3.0, 0), write(3.0, 4.5), write(5.0, 8.9))
    assert MEASURES["wait"].of(result) == pytest.approx(3.9)
    assert MEASURES["failed"].of(result) == 1
    assert MEASURES["writes"].of(result) == 3


def test_a_writer_who_never_gets_an_answer_waits_until_the_end():
    assert MEASURES["wait"].of(run(write(0.0, 1.0))) == pytest.approx(7.5)


def test_a_reader_waits_with_all_its_attempts():
    result = run(read_(0.9, -START), read_(4.9, -START), read_(8.8, -START))
    assert MEASURES["read"].of(result) == pytest.approx(0.1)
    assert MEASURES["read-wait"].of(result) == pytest.approx(4.0)


def test_figures_can_begin_later_than_the_experiment():
    rows = write(0.0, 4.0), write(5.0, 6.0), write(6.5, 8.9), read_(0.9, -START), read_(7.9, -START), read_(8.8, -START)
    result = run(*rows, text="at 5s: measure\nat 9s: end")
    figures = {name: measure.of(result) for name, measure in MEASURES.items()}
    assert figures["writes"] == 2
    assert (figures["wait"], figures["p99"], figures["read-wait"]) == pytest.approx((2.4, 2.4, 3.0), abs=0.05)


def test_the_writes_of_a_program_that_does_not_tell_its_stages_are_a_table_too(tmp_path):
    for rows in ((write(1.0, 2.5), write(3.0, 3.5, 0)), ()):
        table.write(tmp_path / "a.csv", table.performed(run(*rows)))
        header, *lines = (tmp_path / "a.csv").read_text().splitlines()
        assert header.endswith("latency_ms")
        assert lines == ["0,n1,1000.0,1500.0"] * bool(rows)


def test_a_node_that_gets_all_data_is_named_once():
    parts = [("sent", "state", "n1", "n3", START + at, 0.0, 1, 0, 900, 0, True, 0.0) for at in (5.0, 5.1)]
    assert "\n".join(story(run(*parts))).count("5.00 s  n1 sends all data to n3") == 1
    assert "5.10 s" not in "\n".join(story(run(*parts)))


def test_a_stale_read():
    assert run(write(1.0, 2.0), read_(2.1, 1.0)).wrong == []
    assert run(write(1.0, 2.0), read_(1.9, -START)).wrong == []  # it began before the acknowledgement
    (violation,) = run(write(0.5, 0.9), write(1.0, 2.0), read_(2.2, 0.5), read_(2.1, 0.5)).wrong
    assert str(violation) == "a read found an older value than was acknowledged: at 2.100 s on n2, and 1 more"


def test_a_lost_write():
    assert run(write(1.0, 2.0), values=(START + 1.0,)).wrong == []
    # the second was not acknowledged
    assert run(write(1.0, 2.0), write(2.5, 3.0, 0), values=(START + 1.0,)).wrong == []
    (violation,) = run(write(1.0, 2.0), write(2.5, 3.0), values=(START + 1.0,)).wrong
    assert str(violation) == "a write was acknowledged, and is lost: at 2.500 s"


def test_messages_and_when_they_arrived():
    def message(sent: float, received: float, last: int) -> tuple:
        return ("append", "n1", "n2", sent and START + sent, received and START + received, 1, last, last, 0, True, 0.0)

    result = run(
        ("received", *message(0, 0.1, 4)),  # sent before the beginning
        *(("sent", *message(number, 0, number)) for number in (1, 2, 3)),
        *(("received", *message(0, number + 0.5, number)) for number in (1, 3)),
    )
    assert [(sent.last, sent.sent, sent.received) for sent in result.messages] == [(1, 1, 1.5), (2, 2, 0), (3, 3, 3.5)]
