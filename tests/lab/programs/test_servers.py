"""Experiments on clusters of server processes: client behaviour and the detection of violations."""

import asyncio
import json
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from caveau.cli.main import main
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.run import Run
from caveau.lab.links import RelayNetwork
from caveau.lab.perform import perform
from caveau.lab.programs.program import SERVICES, RequestFailed
from caveau.lab.programs.servers import Servers
from caveau.lab.shape import Link
from caveau.lab.simulation.loop import simulate
from caveau.tests.support.tools import require


class FakeProcess:
    """Replaces a child process, which cannot run in simulated time."""

    pid = 0

    def __init__(self, log: Path) -> None:
        self.running = False

    async def start(self, command: list[str]) -> None:
        self.running = True

    async def stop(self) -> None:
        self.running = False

    def send_line(self, line: str) -> None: ...


class FakeProgram:
    """A fake ``Program`` whose nodes share a dictionary. The next node becomes leader as soon as the leader is gone."""

    def __init__(self) -> None:
        self.values: dict[str, str] = {}
        self.system: Servers
        self.forgets = False
        self.stuck = -1

    def command(self, node: int) -> list[str]:
        return ["sleep", "60"]

    async def form_cluster(self) -> None: ...

    async def on_restart(self, node: int) -> None:
        self.stuck = -1

    async def leader_rank(self, node: int) -> float:
        leader = next(number for number in range(3) if self._is_running(number))
        return 1.0 + leader if node == leader else 0.0

    async def write(self, node: int, key: str, value: str) -> None:
        await self._handle_request(node)
        if not self.forgets:
            self.values[key] = value

    async def read(self, node: int, key: str) -> str:
        await self._handle_request(node)
        return self.values.get(key, "")

    async def _handle_request(self, node: int) -> None:
        await asyncio.sleep(0.001)
        if not self._is_running(node) or node == self.stuck:
            raise RequestFailed(node)

    def _is_running(self, node: int) -> bool:
        return self.system._processes[node].running


def run_fake_experiment(folder: Path, text: str, **changes: Any) -> tuple[Run, Servers]:
    """Run an experiment on the fake cluster. ``changes`` are set as attributes of the fake once the cluster is up.

    The time is simulated, because a busy machine could stall for a whole experiment or for a whole fault.
    """

    async def work() -> tuple[Run, Servers]:
        experiment, program = parse_experiment(f"rtt = 0ms\n{text}", "", {}), FakeProgram()
        network = RelayNetwork(3, Link(), SERVICES, plain=True)
        program.system = system = Servers(experiment, program, network, folder)
        try:
            await system.start()
            vars(program).update(changes)
            return await perform(experiment, system, settle_seconds=0.0), system
        finally:
            await system.stop()

    with patch("caveau.lab.programs.servers.Process", FakeProcess):
        return simulate(work())


def test_clients_fail_over_to_another_node(tmp_path):
    run, system = run_fake_experiment(
        tmp_path, "writers = 1 every 5ms\nat 100ms for 60ms: kill leader\nat 500ms: end\n"
    )
    nodes = [write.node for write in run.writes if write.entry]
    assert set(nodes) == {"n1", "n2"}
    assert nodes == sorted(nodes)  # clients never go back to the first
    assert [turn.node for turn in run.leader_changes if turn.at > 0] == ["n2"]
    assert run.violations == []
    assert system._name(1) == "n1"  # the leader is named n1 in the next run


@pytest.mark.parametrize("forgets", [False, True])
def test_an_open_loop_writer_follows_its_schedule(tmp_path, forgets):
    run, _ = run_fake_experiment(tmp_path, "writers = 100/s\nat 500ms: end\n", forgets=forgets)
    due = sorted(write.began - run.writing[0].since for write in run.writes if write.entry)
    assert len(due) >= 50
    assert due == pytest.approx([number / 100 for number in range(len(due))], abs=1e-6)
    assert [wrong.description for wrong in run.violations] == ["an acknowledged write was lost"] * forgets


def test_a_writer_follows_its_random_arrivals(tmp_path):
    run, _ = run_fake_experiment(tmp_path, "writers = 100/s random\nat 500ms: end\n")
    (period,) = run.writing
    due = sorted(write.began - period.since for write in run.writes if write.entry)
    assert len(due) >= 25
    assert due == pytest.approx(list(map(period.arrivals().due_at, range(len(due)))), abs=1e-6)
    assert due[2] - due[1] != pytest.approx(due[1] - due[0], abs=1e-4)


def test_lost_writes_are_detected(tmp_path):
    run, _ = run_fake_experiment(tmp_path, "writers = 1 every 5ms\nat 50ms: end\n", forgets=True)
    assert [wrong.description for wrong in run.violations] == ["an acknowledged write was lost"]


def test_a_server_that_does_not_recover_is_restarted(capsys, monkeypatch, tmp_path):
    monkeypatch.setattr("caveau.lab.programs.servers._STUCK_SECONDS", 0.0)
    run, _ = run_fake_experiment(tmp_path, "writers = 1 every 5ms\nat 50ms: end\n", stuck=2)
    assert run.violations == []
    assert capsys.readouterr().err == "n3 did not recover automatically; restarting it\n"


def test_a_server_that_cannot_start(monkeypatch, tmp_path):
    monkeypatch.setattr(FakeProgram, "command", lambda self, node: ["sh", "-c", "echo no such flag >&2"])
    monkeypatch.setattr(FakeProgram, "form_cluster", lambda self: asyncio.Event().wait())
    network = RelayNetwork(3, Link(), SERVICES, plain=True)

    async def start() -> None:
        system = Servers(parse_experiment("at 50ms: end\n", "", {}), FakeProgram(), network, tmp_path)
        try:
            await system.start()
        finally:
            await system.stop()

    with pytest.raises(RuntimeError, match="exited: no such flag"):
        asyncio.run(start())


@pytest.mark.timing
@pytest.mark.slow
def test_servers_are_run_alternately_and_compared(capsys, tmp_path):
    require("etcd")
    file, table = tmp_path / "short.txt", tmp_path / "runs.csv"
    file.write_text("at 100ms: end\nexpect elections > 5\n")
    assert main(["lab", "-program=caveau, etcd", "-runs=2", f"-disk={tmp_path}", f"-csv={table}", str(file)]) == 1
    output = capsys.readouterr().out
    assert ["median", "of", "caveau", "etcd"] in [line.split() for line in output.splitlines()]
    assert "etcd fails in 2 of 2 runs: expect elections > 5" in output
    assert "With 2 and 2 runs, no difference can be statistically significant" in output
    rows = [line.split(",")[:2] for line in table.read_text().splitlines()]
    assert rows == [["program", "run"], ["caveau", "1"], ["caveau", "2"], ["etcd", "1"], ["etcd", "2"]]


@pytest.mark.timing
@pytest.mark.slow
@pytest.mark.parametrize("program", ["caveau", "etcd"])
def test_a_real_cluster(capsys, tmp_path, program):
    if program == "etcd":
        require("etcd")
    file = tmp_path / "cut.txt"
    for seconds in (1, 4, 16):  # a busy machine may need longer for a single write and a single read
        file.write_text(
            "rtt = 20ms\ndisk-delay n2 n3 = 15ms\nreaders = 1 on n2 every 20ms\n"
            f"at 300ms for 300ms: partition n3 | others\nat {seconds}s: end\n"
        )
        assert main(["lab", f"-program={program}", f"-disk={tmp_path}", "-format=json", str(file)]) == 0
        report = json.loads(capsys.readouterr().out)
        acknowledged = [write for write in report["writes"] if write["entry"]]
        if acknowledged and any(read["entry"] for read in report["reads"]):
            break
    assert min(write["ended"] - write["began"] for write in acknowledged) > 0.035
    assert any(read["entry"] for read in report["reads"])
    assert report["settings"]["program"] == program
    assert [entry.name for entry in tmp_path.iterdir()] == [file.name]
