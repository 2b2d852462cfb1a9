"""The prediction for faster disks and links, against simulations that have them."""

import json
import re
from statistics import fmean

import pytest
from caveau.cli.main import main
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.outcomes import Outcome
from caveau.lab.simulation.hosts import SYNC_SECONDS
from caveau.lab.simulation.world import silenced_nodes, simulate_run

SYNC_MS = fmean(SYNC_SECONDS) * 1000


def simulate(text):
    with silenced_nodes():
        return Outcome.from_run(simulate_run(parse_experiment(text), 1), 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("part", "settings", "milliseconds", "rate"),
    [("disk", "disk-delay = {}ms", 4, 150), ("disk", "disk-delay = {}ms", 20, 100),
     ("disk", "nodes = 1\ndisk-delay = {}ms", 20, 40), ("disk", "batching = off\ndisk-delay = {}ms", 10, 60),
     ("network", "disk-delay = 8ms\nrtt = {}ms", 20, 100)],
)  # fmt: skip
def test_the_median_and_the_p99_of_random_arrivals_are_predicted(part, settings, milliseconds, rate):
    built_in = SYNC_MS if part == "disk" else 0
    slow, fast = (
        simulate(f"{settings.format(total - built_in)}\nwriters = {rate}/s random\nat {300 / rate}s: end")
        for total in (milliseconds, milliseconds / 2)
    )
    assert slow.predicted[part]["median"] == pytest.approx(fast.measures["median"], rel=0.2)
    assert slow.predicted[part]["p99"] == pytest.approx(fast.measures["p99"], rel=0.3)


def lab(capsys, tmp_path, text, *flags):
    path = tmp_path / "load.txt"
    path.write_text(f"rtt = 40ms\ndisk-delay = 59.25ms\nwriters = 1\nat 500ms: end\n{text}")
    assert main(["lab", "-seed=1", *flags, str(path)]) == 0
    return capsys.readouterr().out


@pytest.mark.parametrize("flags", [[], pytest.param(["-runs=2"], marks=pytest.mark.slow)])
def test_a_simulated_run_prints_the_prediction(capsys, tmp_path, flags):
    lines = re.findall(r"with (.+) twice as fast: median (\d+) ms, p99 (\d+) ms", lab(capsys, tmp_path, "", *flags))
    assert [line[0] for line in lines] == ["disks that are", "a network that is"]
    assert [int(number) for line in lines for number in line[1:]] == pytest.approx([70, 70, 80, 80], abs=1)


def test_a_single_node_has_no_network_to_predict(capsys, tmp_path):
    (run,) = json.loads(lab(capsys, tmp_path, "nodes = 1", "-format=json"))["runs"]
    assert run["predicted"] == {"disk": pytest.approx({"median": 0.03, "p99": 0.03}, abs=0.001)}


@pytest.mark.parametrize(
    ("text", "is_explained"), [("loss = 1%", True), ("at 0s: bandwidth = 1MB/s", True), ("at 200ms: kill n3", False)]
)
def test_nothing_is_predicted_that_the_model_does_not_describe(capsys, tmp_path, text, is_explained):
    output = lab(capsys, tmp_path, text)
    assert "Predicted" not in output
    assert ("the traces cannot predict" in output) == is_explained
