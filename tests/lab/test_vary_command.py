"""``caveau lab -vary``."""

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
    chart = (tmp_path / "variation.svg").read_text()
    for text in ("91 ms", ">p99<", "writers = 1 every 50ms", "simulated from seed 1", "a single run"):
        assert text in chart
    assert "rtt =" not in chart


def test_a_single_run_says_that_it_is_one(capsys, experiment):
    assert main(["lab", "-seed=1", "-vary=nodes=1,3", experiment]) == 0
    output = capsys.readouterr().out
    assert "Each row is a single run" in output
    assert "within the noise" not in output
    assert output.splitlines()[-2].split()[-2:] == ["-", "-"]  # one node has no network to predict


@pytest.mark.slow
def test_repeats_tell_a_difference_from_noise(capsys, tmp_path):
    path, rows_path = tmp_path / "load.txt", tmp_path / "rows.csv"
    path.write_text("nodes = 1\nwriters = 40/s random\nat 1s: end\n")
    flags = "-seed=1", "-runs=8", "-vary=disk-delay=5ms,5.01ms,20ms", f"-csv={rows_path}", f"-pictures={tmp_path}"
    assert main(["lab", *flags, str(path)]) == 0
    ranges = capsys.readouterr().out.split("\n\n")[2].splitlines()
    assert [(line.count("within the noise"), line.count("higher")) for line in ranges[1:]] == [(0, 0), (2, 0), (0, 2)]
    with rows_path.open(newline="") as file:
        rows = list(csv.DictReader(file))
    assert [row["p99_change"] for row in rows] == ["", "within the noise", "higher"]
    assert all(float(row["p99_min_ms"]) < float(row["p99_ms"]) < float(row["p99_max_ms"]) for row in rows)
    chart = (tmp_path / "variation.svg").read_text()
    assert "median of 8 runs" in chart
    assert chart.count(" ms *") == 2


@pytest.mark.parametrize("variation", ["disk-delay=2ms,20ms", "disk-delay all=2ms,20ms"])
def test_a_value_overrides_a_setting_for_all_nodes(capsys, tmp_path, variation):
    path = tmp_path / "load.txt"
    path.write_text("nodes = 1\ndisk-delay all = 9ms\nat 200ms: end\n")
    assert main(["lab", "-seed=1", "-format=json", f"-vary={variation}", str(path)]) == 0
    output = capsys.readouterr()
    assert [row["median"] * 1000 for row in json.loads(output.out)["rows"]] == pytest.approx([3, 21], abs=1)
    assert "Warning" not in output.err


@pytest.mark.parametrize(
    ("text", "variation", "is_overridden"),
    [("disk-delay n1 n2 = 9ms", "disk-delay=1ms,2ms", True), ("at 0s: rtt = 9ms", "rtt=1ms,2ms", True),
     ("writers = 1 of 1KB", "size=1,2", True), ("disk-delay n2 = 9ms", "disk-delay=1ms,2ms", False),
     ("at 0s for 10ms: rtt = 9ms", "size=1,2", False)],
)  # fmt: skip
def test_a_setting_without_effect_is_reported(capsys, tmp_path, text, variation, is_overridden):
    path = tmp_path / "load.txt"
    path.write_text(f"nodes = 2\n{text}\nat 50ms: end\n")
    assert main(["lab", "-seed=1", f"-vary={variation}", str(path)]) == 0
    assert ("has no effect" in capsys.readouterr().err) == is_overridden


def test_semicolons_separate_values_with_commas(capsys, experiment):
    assert main(["lab", "-seed=1", "-format=json", "-vary=writers=1;1, 2 of 1KB", experiment]) == 0
    alone, three = json.loads(capsys.readouterr().out)["rows"]
    assert (three["value"], three["rate"]) == ("1, 2 of 1KB", pytest.approx(3 * alone["rate"], rel=0.1))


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
     (["-vary=rtt=1ms,2"], "has no unit"), (["-vary=rrt=1ms,2ms"], "rtt"), (["-vary=rtt=1ms,2ms", "-runs=0"], "-runs"),
     (["-vary=leases=on,off"], "-seed")],
)  # fmt: skip
def test_nothing_runs_with_an_invalid_variation(capsys, flags, message):
    assert main(["lab", *flags]) == 1
    error = capsys.readouterr().err
    assert message in error
    assert " ...\n" not in error
