"""The text and charts of a lab report."""

from dataclasses import replace
from xml.etree import ElementTree

import pytest
from caveau.lab.commit import Commit
from caveau.lab.load import Load
from caveau.lab.replay import Savings
from caveau.lab.shape import Site
from caveau.lab.study import Findings, Forecast
from caveau.lab.text_report import describe

COMMIT = Commit(0.0051, 0.0001, 0.0, 0.0009, 0.0041, 0.0, 0.0049, 0.0009, 0.0, 0.004, 0.0009, 0.0002)
LOADS = [
    Load(writers, 200.0 * writers, [0.0051], 0.009, [COMMIT], writers / 2, 0, Savings(0.00045, 0.002))
    for writers in (1, 64)
]
SLOW = {"leader": replace(COMMIT, latency=0.0254), "follower": COMMIT}
LOSSY = Forecast(0.01, [0.005] * 97 + [0.2] * 3, [0.005] * 100)
FINDINGS = Findings(
    Site(), False, 0.004, LOADS, [Forecast(0.0, [0.0051], [0.0049]), LOSSY],
    {"no failure": 0.009, "a follower dies": 0.012, "the leader dies": 0.64},
    {whose: Load(1, 100.0, [commit.latency], 0.03, [commit]) for whose, commit in SLOW.items()},
    [Load(1, 799.0, [0.0091], 0.02, [replace(COMMIT, latency=0.0091, waiting=0.003)], 2.0, 800)],
)  # fmt: skip


def test_the_summary_comes_first():
    first, picture, advice, crowd, loads, fixed, slow, faults, *_ = describe(FINDINGS)
    assert first == "A commit takes 5.1 ms: 4.0 on the network, 0.9 on the disk, 0.2 in the program."
    assert [line.split()[0] for line in picture.splitlines()] == ["network", "disk", "program"]
    assert (
        advice
        == "Disks that are twice as fast would save 0.45 ms, and a network that is twice as fast would save 2.0 ms."
    )
    assert crowd.startswith("64 concurrent writers achieve 12,800 commits per second.")
    assert loads.splitlines()[-2].split() == ["64", "12,800", "32.0", "5.1", "ms", "5.1", "ms"]
    assert loads.splitlines()[-1].split() == ["800/s", "799", "2.0", "9.1", "ms", "9.1", "ms"]
    assert "9.1 ms: 4.0 on the network, 3.0 waiting for other commits, 1.0 unexplained, 0.9 on the disk" in fixed
    assert slow == (
        "With 20 ms of extra disk latency on one follower, a commit takes 5.1 ms. With the same delay on "
        "the leader, it takes 25 ms."
    )
    assert (
        faults == "When a follower dies, writes stall for at most 12.0 ms. When the leader dies, they stall for 640 ms."
    )


def test_only_one_commit_latency_is_reported():
    forecast = replace(FINDINGS.forecasts[0], measured=[0.0047])
    text = " ".join(describe(replace(FINDINGS, forecasts=[forecast])))
    assert "predict a commit latency of 4.9 ms." in text
    assert "4.7 ms" not in text


def test_prediction_errors_are_explained():
    assert "TCP retransmits a lost packet" in describe(FINDINGS)[-1]
    right = replace(LOSSY, measured=LOSSY.predicted)
    assert "TCP" not in describe(replace(FINDINGS, forecasts=[right]))[-1]
    busy = replace(LOSSY, measured=[0.005] * 97 + [0.012] * 3)  # too short for a retransmission
    assert "TCP" not in describe(replace(FINDINGS, forecasts=[busy]))[-1]


def test_a_busy_machine_is_mentioned():
    assert "Other processes" in describe(replace(FINDINGS, busy=True))[-1]


@pytest.mark.slow
def test_charts_follow_the_theme(tmp_path):
    from caveau.lab.pictures import draw  # matplotlib takes seconds, in each process that collects the tests

    page = draw(tmp_path, FINDINGS, ["a < b"])
    assert "a &lt; b" in page.read_text()
    pictures = sorted(page.parent.glob("*.svg"))
    assert [picture.stem for picture in pictures] == ["commit", "faults", "load", "prediction"]
    for picture in pictures:
        assert f'src="{picture.name}"' in page.read_text()
        text = picture.read_text()
        assert ElementTree.fromstring(text).tag.endswith("svg")
        assert "prefers-color-scheme:dark" in text
        assert "var(--ink)" in text
    assert "A commit takes 5.1 ms" in pictures[0].read_text()
