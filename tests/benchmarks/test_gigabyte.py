"""Runs every phase of the gigabyte benchmark on a small data set and checks correctness, not speed."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "benchmarks" / "gigabyte.py"


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_every_phase_completes_with_all_data_intact(tmp_path: Path) -> None:
    results_file = tmp_path / "figures.json"
    command = [sys.executable, str(SCRIPT), "--size", "4", "--dir", str(tmp_path), "--json", str(results_file)]
    result = subprocess.run(command, capture_output=True, text=True)
    assert results_file.exists(), result.stdout + result.stderr
    phases = json.loads(results_file.read_text())
    assert [phase["name"] for phase in phases] == [
        "idle", "snapshot saved", "log compaction", "new node", "scheduled snapshot", "restore",
        "restore into a new cluster", "restart",
    ]  # fmt: skip
    for phase in phases:
        failed = {kind: times["errors"] for kind, times in phase["times"].items() if times["errors"]}
        assert phase["name"] == "restore" or not failed, result.stdout
        assert max(phase["rss"].values()) < 250, result.stdout
    assert not list(tmp_path.glob("caveau-giga-*"))
