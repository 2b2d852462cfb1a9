"""The progress checks find nodes with deliberate bugs, and the search shrinks and explains what they find."""

import re

import pytest
from caveau.cli.main import main
from caveau.lab import search_command
from caveau.lab.experiments.run_summary import describe_run
from caveau.lab.simulation.search import Trial
from caveau.lab.simulation.wires import SimulatedTransport
from caveau.storage.raft.transport.messages import AppendEntries

LARGE_WRITES = "at 1s: writers = 1 of 8KB every 1s"


@pytest.fixture
def break_sending(monkeypatch):
    """Return a function that makes leaders send each large entry ``copies`` times to ``peers``."""
    send = SimulatedTransport.send

    def install(peers, copies):
        def faulty_send(transport, peer, message):
            is_large = isinstance(message, AppendEntries) and any(len(each.command) > 8000 for each in message.entries)
            for _ in range(copies if is_large and peer in peers else 1):
                send(transport, peer, message)

        monkeypatch.setattr(SimulatedTransport, "send", faulty_send)

    return install


@pytest.mark.parametrize(
    ("peers", "copies", "violations"),
    [
        ("n3", 1, []),
        ("n3", 3, ["the same data was sent many times"]),
        ("n3", 0, ["a follower did not catch up"]),
        ("n2 n3", 0, ["writes stopped although a quorum could communicate"]),
    ],
)
def test_a_lack_of_progress_is_a_violation(break_sending, peers, copies, violations):
    break_sending(peers, copies)
    run = Trial.simulate(1, f"{LARGE_WRITES}\nat 9s: end\nexpect progress").run
    assert [each.description for each in run.violations if "recover" not in each.description] == violations


@pytest.mark.parametrize(
    ("statements", "flags", "exit_code", "message"),
    [
        ("", "-seed=1", 0, "Warning: the same data was sent many times"),
        ("expect progress", "-seed=1", 1, "\nthe same data was sent many times"),
        ("expect progress", "", 1, "works only in a simulation"),
        ("expect progress\nelection = 2s", "-seed=1", 1, "requires the default rules, timeouts, clocks and batching"),
    ],
)
def test_a_lack_of_progress_fails_a_file_only_on_request(
    break_sending, tmp_path, capsys, statements, flags, exit_code, message
):
    break_sending("n3", 3)
    path = tmp_path / "experiment.txt"
    path.write_text(f"{LARGE_WRITES}\nat 3s: end\n{statements}")
    assert main(["lab", *flags.split(), str(path)]) == exit_code
    assert message in "\n" + "".join(capsys.readouterr())


def test_the_search_expects_progress():
    assert "expect progress" in search_command.random_experiment(0)


def test_no_progress_is_expected_without_a_quorum():
    assert Trial.simulate(1, "at 1s: kill followers\nat 20s: end\nexpect progress").run.violations == []


def test_a_failure_is_shrunk_to_a_file_that_repeats_it(break_sending, monkeypatch, tmp_path, capsys):
    break_sending("n3", 3)
    experiments = {1: "at 1s: end", 2: f"rtt = 3ms\n{LARGE_WRITES}\nat 2s for 100ms: pause n2\nat 3s: end"}
    monkeypatch.setattr(search_command, "random_experiment", lambda seed: f"{experiments[seed]}\nexpect progress")
    path = tmp_path / "found.txt"
    assert main(["lab", "-search", str(path)]) == 1
    assert path.read_text().splitlines() == ["# Run this experiment with -seed=2", LARGE_WRITES, "expect progress"]
    found = capsys.readouterr()
    assert "experiment 2 of 1000" in found.err
    assert re.search(r"sent many times: [\d.]+ KB sent to n3, [\d.]+ KB needed", found.out)
    assert main(["lab", "-seed=2", str(path)]) == 1
    assert capsys.readouterr().out in found.out
    assert main(["lab", "-search", str(path)]) == 1
    assert "must be a new file" in capsys.readouterr().err


def test_the_worst_value_of_a_measurement_is_found(monkeypatch, capsys):
    monkeypatch.setattr(search_command, "random_experiment", lambda seed: f"at 0.1s for {seed}00ms: pause all")
    assert main(["lab", "-search", "-runs=2", "-maximize=wait"]) == 0
    assert "for 200ms: pause all" in capsys.readouterr().out
    assert main(["lab", "-search", "-maximize=wiat"]) == 1
    assert "did you mean wait?" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "basis"),
    [
        ("at 1s: pause n1", "800 ms for the minimum"),
        ("at 1s: kill n1", "500 ms for the lease, because the leader's connection had closed"),
        ("rtt = 200ms\nat 1s: pause n1", "s for the leader's round trips"),
    ],
)
def test_the_report_explains_the_length_of_a_timeout(text, basis):
    assert basis in "".join(describe_run(Trial.simulate(1, text).run))
