"""``caveau lab -vary``."""

from __future__ import annotations

import csv
import json

import pytest
from caveau.cli.main import main


@pytest.fixture
def experiment(tmp_path):
    path = tmp_path / "load.txt"
    path.write_text("rtt = 4ms\ndisk-delay = 10ms\nwriters = 1\nat 500ms: end\n")
    return str(path)


@pytest.mark.parametrize(
    ("variation", "medians_ms"),
    [("disk-delay=5ms,20ms", [9, 24]), ("rtt=2ms, 30ms", [12, 40]), ("nodes=1,3", [10, 14]),
     ("writers=10/s,500/s", [14, 26]), ("disk-delay followers=0,30ms", [4, 34])],
)  # fmt: skip
def test_each_value_overrides_the_file(capsys, experiment, variation, medians_ms):
    assert main(["lab", "-seed=1", "-format=json", f"-vary={variation}", experiment]) == 0
    rows = json.loads(capsys.readouterr().out)["rows"]
    assert [row["median"] * 1000 for row in rows] == pytest.approx(medians_ms, abs=2)


@pytest.mark.slow
def test_the_table_the_csv_file_and_the_chart_agree(capsys, tmp_path):
    path = tmp_path / "rows.csv"
    assert main(["lab", "-seed=1", "-vary=rtt=30ms,90ms", f"-csv={path}", f"-pictures={tmp_path}"]) == 0
    heading, *rows = (line.split() for line in capsys.readouterr().out.splitlines()[:3])
    assert (heading[0], [(row[0], row[3]) for row in rows]) == ("rtt", [("30ms", "31"), ("90ms", "91")])
    with path.open(newline="") as file:
        assert [round(float(row["network_ms"])) for row in csv.DictReader(file)] == [30, 90]
    assert "91 ms" in (tmp_path / "variation.svg").read_text()


@pytest.mark.slow
def test_real_nodes_can_run_without_batching(capsys, tmp_path):
    path = tmp_path / "load.txt"
    path.write_text("nodes = 1\nwriters = 8\nat 300ms: end\n")
    assert main(["lab", "-format=json", "-vary=batching=on,off", f"-disk={tmp_path}", str(path)]) == 0
    batched, single = json.loads(capsys.readouterr().out)["rows"]
    assert batched["shared"] > 2 > single["shared"] == 1


def test_an_unmet_expectation_names_its_value(capsys, tmp_path):
    path = tmp_path / "load.txt"
    path.write_text("expect median < 10ms\nat 500ms: end\n")
    assert main(["lab", "-seed=1", "-vary=rtt=1ms,20ms", str(path)]) == 1
    assert capsys.readouterr().out.endswith("\n\nWith rtt = 20ms: expect median < 10ms\n")


@pytest.mark.parametrize(
    ("flags", "message"),
    [(["-vary=rtt"], "2 to 30 values"), (["-vary=rtt=1ms"], "2 to 30 values"), (["-vary=rtt=1ms,,2ms"], "2 to 30"),
     (["-vary=rtt=1ms,2"], "has no unit"), (["-vary=rrt=1ms,2ms"], "rtt"), (["-vary=rtt=1ms,2ms", "-runs=2"], "-runs"),
     (["-vary=leases=on,off"], "-seed")],
)  # fmt: skip
def test_nothing_runs_with_an_invalid_variation(capsys, flags, message):
    assert main(["lab", *flags]) == 1
    error = capsys.readouterr().err
    assert message in error
    assert " ...\n" not in error
