"""``caveau lab`` from the command line."""

import csv
import json
import os
import signal
import subprocess
import sys
from dataclasses import asdict

import pytest
from caveau.cli.main import main
from caveau.storage.raft.interface import CommitParts, CommitTrace, FollowerTrace
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.support.tools import require
from caveau.tests.support.waiting import until

FOLLOWER = FollowerTrace(0.005, 0.001, 0.0, 0.001)
PARTS = CommitParts(network=0.004, disk=0.001, waiting=0.0001)
COMMIT = asdict(
    CommitTrace(1, 300, 0.0001, 0.0, 0.001, 0.004, 0.0, 0.0051, {"b": FOLLOWER}, PARTS, 0.0001, FOLLOWER, 2)
)


@pytest.mark.slow
def test_a_running_cluster(capsys, tmp_path):
    with serving(StubResponse(200, {"data": {"commits": [COMMIT] * 3}})) as stub:
        code = main(["lab", "-running", f"-address={stub.address}", f"-pictures={tmp_path}"])
    output = capsys.readouterr().out
    assert code == 0
    assert output.startswith("A commit takes 5.1 ms: 4.0 on the network, 1.0 on the disk, 0.1 waiting")
    assert "a network that is twice as fast would save 2.0 ms." in output
    assert "the last 3 commits" in output
    assert "A commit takes" in (tmp_path / "commit.svg").read_text()
    assert stub.requests[0].path == "/v1/sys/storage/raft/commits"


@pytest.mark.slow
def test_json_output(capsys, tmp_path):
    with serving(StubResponse(200, {"data": {"commits": [COMMIT]}})) as stub:
        assert main(["lab", "-running", "-format=json", f"-address={stub.address}", f"-pictures={tmp_path}"]) == 0
    assert json.loads(capsys.readouterr().out) == [COMMIT]
    assert (tmp_path / "index.html").exists()


def test_csv_output(tmp_path):
    path = tmp_path / "commits.csv"
    with serving(StubResponse(200, {"data": {"commits": [COMMIT] * 3}})) as stub:
        assert main(["lab", "-running", f"-csv={path}", f"-address={stub.address}"]) == 0
    with path.open(newline="") as file:
        rows = [{name: float(text) for name, text in row.items()} for row in csv.DictReader(file)]
    assert [(row["index"], row["bytes"]) for row in rows] == [(1, 300)] * 3
    assert (rows[0]["latency_ms"], rows[0]["fsync_ms"], rows[0]["round_trip_ms"]) == (5.1, 1.0, 5.0)
    assert sum(rows[0][f"{part}_ms"] for part in ("network", "disk", "program", "waiting")) == pytest.approx(5.1)


def test_a_standby_has_no_commit_traces(capsys):
    with serving(StubResponse(200, {"data": {"commits": []}})) as stub:
        assert main(["lab", "-running", f"-address={stub.address}"]) == 2
    assert "Run the command against the active node" in capsys.readouterr().err


def test_a_server_that_measures_no_causes(capsys):
    old = {name: value for name, value in COMMIT.items() if name != "parts"}
    with serving(StubResponse(200, {"data": {"commits": [old]}})) as stub:
        assert main(["lab", "-running", f"-address={stub.address}"]) == 2
    assert "Upgrade it" in capsys.readouterr().err


def test_a_server_without_a_cluster(capsys):
    with serving(StubResponse(404, {"errors": ["unsupported path"]})) as stub:
        assert main(["lab", "-running", f"-address={stub.address}"]) == 2
    assert 'it does not use storage "raft"' in capsys.readouterr().err


@pytest.mark.timing
@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_files_are_removed_on_a_signal(tmp_path, number):
    command = [sys.executable, "-m", "caveau", "lab", "-quick", f"-disk={tmp_path}"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as lab:
        assert lab.stderr is not None
        while lab.stderr.readline() != "measuring commits ...\n":
            assert lab.poll() is None
        lab.send_signal(number)
        assert lab.stderr.read() == "Stopped.\n"
    assert lab.returncode == 1
    assert list(tmp_path.iterdir()) == []


@pytest.mark.timing
@pytest.mark.slow
def test_ctrl_c(tmp_path):
    """A terminal sends SIGINT to the whole foreground process group."""
    command = [sys.executable, "-m", "caveau", "lab", "-quick", f"-disk={tmp_path}"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, start_new_session=True) as lab:
        assert lab.stderr is not None
        while lab.stderr.readline() != "measuring commits ...\n":
            assert lab.poll() is None
        os.killpg(lab.pid, signal.SIGINT)
        assert lab.stderr.read() == "\n"  # no traceback of a node or a relay
    assert lab.returncode == 130
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "flag",
    ["-nodes=0", "-nodes=10", "-loss=x", "-loss=nan", "-loss=50%", "-rtt=2s", "-jitter=2ms", "-disk-delay=-1s",
     "-size=0", "-disk=/does/not/exist"],
)  # fmt: skip
def test_invalid_flag_values_are_rejected(capsys, flag):
    assert main(["lab", flag]) == 1
    assert flag.partition("=")[0] in capsys.readouterr().err


# Experiments in a file

FAILOVER = "title = A failure\nat 100ms: kill leader\nat 2s: end\nexpect elections = {}\n"


@pytest.fixture
def failover(tmp_path):
    path = tmp_path / "failover.txt"
    path.write_text(FAILOVER.format(1))
    return path


def test_a_simulated_experiment(capsys, failover, tmp_path):
    page, table = tmp_path / "run.html", tmp_path / "run.csv"
    assert main(["lab", "-seed=1", f"-page={page}", f"-csv={table}", "-rtt=20ms", str(failover)]) == 0
    output = capsys.readouterr().out
    assert output.startswith("A failure\n\n        0.10 s  kill n1\n")
    assert "becomes leader at term 2" in output
    assert "<title>A failure</title>" in page.read_text()
    with table.open(newline="") as file:
        assert min(float(row["latency_ms"]) for row in csv.DictReader(file)) > 20


def test_a_failed_expectation(capsys, failover):
    failover.write_text(FAILOVER.format(0))
    assert main(["lab", "-seed=1", str(failover)]) == 1
    assert "expect elections = 0: not met, measured 1" in capsys.readouterr().out


def test_a_cluster_that_acknowledges_nothing_has_no_latency(capsys, failover, tmp_path):
    failover.write_text("partition n1 | n2 | n3\nat 500ms: end\nexpect p99 < 10s")
    assert main(["lab", "-seed=1", str(failover)]) == 1
    assert "expect p99 < 10s: not met, measured never" in capsys.readouterr().out
    assert main(["lab", "-seed=1", "-format=json", str(failover)]) == 1
    report = tmp_path / "report.json"
    report.write_text(capsys.readouterr().out)
    assert json.loads(report.read_text())["runs"][0]["measures"]["p99"] is None
    assert main(["lab", "-compare", str(report), str(report)]) == 0
    assert ["p99", "never", "never"] in [line.split() for line in capsys.readouterr().out.splitlines()]


def test_files_with_windows_encodings(capsys, tmp_path):
    text, report = tmp_path / "a.txt", tmp_path / "a.json"
    for encoding in ("utf-8-sig", "utf-16"):
        text.write_bytes("title = A node in Zürich\r\nat 100ms: end\r\n".encode(encoding))
        assert main(["lab", "-seed=1", "-format=json", str(text)]) == 0
        report.write_bytes(capsys.readouterr().out.replace("\n", "\r\n").encode(encoding))
        assert json.loads(report.read_text(encoding))["title"] == "A node in Zürich"
        assert main(["lab", "-compare", str(report), str(report)]) == 0
        assert "median of" in capsys.readouterr().out


def test_a_range_of_election_timeouts_needs_caveaus_own_nodes(capsys, tmp_path):
    (tmp_path / "a.txt").write_text("election = 150ms to 300ms")
    assert main(["lab", "-program=etcd", str(tmp_path / "a.txt")]) == 1
    assert "cannot be used with -program" in capsys.readouterr().err


def test_comparing_reports_of_many_seeds(capsys, failover, tmp_path):
    failover.write_text(FAILOVER.partition("expect")[0])
    reports = []
    for name, rtt in (("near", "1ms"), ("far", "50ms")):
        assert main(["lab", "-seed=1", "-runs=9", f"-rtt={rtt}", "-format=json", str(failover)]) == 0
        reports.append(tmp_path / f"{name}.json")
        reports[-1].write_text(capsys.readouterr().out)
    assert [run["number"] for run in json.loads(reports[0].read_text())["runs"]] == list(range(1, 10))
    assert main(["lab", "-compare", *map(str, reports)]) == 0
    output = {line.split()[0]: line for line in capsys.readouterr().out.splitlines() if line.startswith("    ")}
    assert "1ms  ->  50ms" in output["rtt"]
    assert output["median"].endswith("higher in 100% of all pairs of runs")
    assert "in 100%" not in output["elections"]


@pytest.mark.slow
def test_an_experiment_on_real_nodes(capsys, failover, tmp_path):
    failover.write_text(
        "rtt = 10ms\nreaders = 1 on n3 every 20ms\nat 200ms for 300ms: pause n2\n"
        "at 600ms for 400ms: partition n1 -> n3\nat 800ms: kill n2\nat 1300ms: end\n"
    )
    assert main(["lab", f"-disk={tmp_path}", "-format=json", str(failover)]) == 0
    report = json.loads(capsys.readouterr().out)
    assert {fault["text"] for fault in report["faults"]} == {"pause n2", "partition n1 -> n3", "kill n2"}
    # A write fails immediately if a busy machine has cost the node its leadership.
    assert all(write["ended"] - write["began"] > 0.01 for write in report["writes"] if write["entry"])
    assert {read["node"] for read in report["reads"]} <= {"n3"}
    assert any(message["received"] > 0 for message in report["messages"])
    assert "CPUs" in report["settings"]["machine"]
    assert [file.name for file in tmp_path.iterdir()] == [failover.name]


@pytest.mark.timing
@pytest.mark.slow
@pytest.mark.parametrize("fault", ["lose-disk", pytest.param("corrupt-disk", marks=pytest.mark.long)])
def test_membership_changes_and_disk_faults_on_real_nodes(capsys, failover, tmp_path, fault):
    """How far the changes get before the end depends on the machine, but the cluster always recovers."""
    failover.write_text(
        "writers = 50/s\ndrop AppendEntriesResponse n3\nat 100ms: timeout n2\nat 200ms: heal\nat 300ms: add n4\n"
        f"at 700ms: {fault} n3\nat 1s: end\n"
    )
    assert main(["lab", f"-disk={tmp_path}", "-format=json", str(failover)]) == 0
    report = json.loads(capsys.readouterr().out)
    assert {state["node"] for state in report["states"]} >= {"n1", "n2", "n3"}
    assert {(message["source"], message["kind"]) for message in report["messages"] if message["dropped"]} <= {
        ("n3", "answer")
    }
    assert {"add n4", f"{fault} n3"} <= {recorded["text"] for recorded in report["faults"]}


@pytest.mark.skipif(sys.platform != "linux", reason="paused processes exit with their parent only on Linux")
def test_no_node_is_left_when_the_lab_is_killed(failover, tmp_path):
    require("ps")
    failover.write_text("nodes = 1\nat 0s: pause n1\nat 60s: end\n")
    command = [sys.executable, "-m", "caveau", "lab", f"-disk={tmp_path}", str(failover)]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as lab:
        until(lambda: "T" in process_states("--ppid", lab.pid).values())
        (node,) = (pid for pid, state in process_states("--ppid", lab.pid).items() if state == "T")
        lab.kill()
    until(lambda: process_states("-p", node).get(node, "Z") == "Z")


def process_states(*selectors: object) -> dict[int, str]:
    """Return the states of the processes that the ``ps`` options select, keyed by PID."""
    command = ["ps", "-o", "pid=,stat=", *map(str, selectors)]
    output = subprocess.run(command, capture_output=True, text=True).stdout
    return {int(pid): state[0] for pid, state in map(str.split, output.splitlines())}


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (["failover.txt"], "failover.txt:2: unknown statement 'hello'"),
        (["nothing.txt"], "nothing.txt cannot be read"),
        (["-nodes=99", "failover.txt"], "-nodes: the number of nodes must be from 1 to 9"),
        (["-runs=0", "-seed=1", "fine.txt"], "-runs must be from 1"),
        (["-runs=2", "-seed=1", "-page=a.html", "fine.txt"], "-page shows a single run"),
        (["-quick", "fine.txt"], "-quick cannot be used with an experiment file"),
        (["-seed=1"], "-seed requires an experiment file"),
        (["-program=etcd"], "-program requires an experiment file"),
        (["-program=zookeeper", "fine.txt"], "-program must be one of caveau, etcd, openbao, vault"),
        (["-program=etcd", "-seed=1", "fine.txt"], "-seed cannot be combined with -program"),
        (["-program=etcd,", "fine.txt"], "or a comma-separated list of them"),
        (
            ["-program=caveau,etcd", "-page=a.html", "fine.txt"],
            "-page and -netem cannot be used with more than one -program",
        ),
        (["-netem", "-seed=1", "fine.txt"], "-seed cannot be combined with -netem"),
        (["unsafe.txt"], "commit-rule = off is unsafe, so it works only in a simulation"),
        (["-program=caveau", "unsafe.txt"], "works only in a simulation"),
        (["-program=caveau", "add.txt"], "add cannot be used with -program"),
        (["-compare", "fine.txt"], "-compare needs two reports"),
        (["-compare", "fine.txt", "fine.txt"], "fine.txt is not an experiment report"),
        (["fine.txt", "fine.txt"], "Only one experiment file"),
    ],
)
def test_invalid_experiment_arguments_are_rejected(capsys, tmp_path, monkeypatch, arguments, cause):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "failover.txt").write_text("nodes = 3\nhello\n")
    (tmp_path / "fine.txt").write_text("")
    (tmp_path / "unsafe.txt").write_text("commit-rule = off")
    (tmp_path / "add.txt").write_text("at 1s: add n4")
    assert main(["lab", *arguments]) == 1
    assert cause in capsys.readouterr().err


@pytest.mark.parametrize(("text", "flags", "error"), [
    ("when any commits: kill it", [], "a trigger works only in a simulation"),
    ("clock-rate n1 = 2", [], "clock-rate works only in a simulation"),
    ("check-quorum = off", [], "works only in a simulation"),
    ("expect leaderless < 1s", ["-program=caveau"], "leaderless cannot be measured with -program"),
    ("", ["-figure16"], "accepts only -runs"),
])  # fmt: skip
def test_a_feature_is_rejected_where_it_would_have_no_effect(capsys, failover, text, flags, error):
    failover.write_text(text)
    assert main(["lab", *flags, str(failover)]) == 1
    assert error in capsys.readouterr().err


@pytest.mark.slow
def test_figure_16_needs_no_file(capsys, monkeypatch, tmp_path):
    for panel in ("RANDOMNESS", "SCALE"):
        monkeypatch.setattr(f"caveau.lab.figure16.{panel}", ((150, 300),))
    assert main(["lab", "-figure16", "-runs=1", f"-pictures={tmp_path}"]) == 0
    timeouts, trials, median, *_ = capsys.readouterr().out.splitlines()[1].split()
    assert (timeouts, trials) == ("150-300", "1")
    assert 75 < int(median) < 310
    assert (tmp_path / "figure16.png").read_bytes().startswith(b"\x89PNG")
