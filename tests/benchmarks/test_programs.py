"""Smoke tests for the benchmark scripts. Timings are not checked, because they are meaningful only on an idle
machine.
"""

import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from caveau.tests.support.tools import find, require
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.timing

BENCHMARKS = Path(__file__).parents[2] / "benchmarks"


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    "program",
    ["beside", "bodies", "clusters", "compare", "expiry", "large_secrets", "memory",
     "operations", "pki", "pods", "revocation", "soak", "sync", "transit"],
)  # fmt: skip
def test_quick_run_succeeds(program: str) -> None:
    require("wrk", "postgres")
    # As root, PostgreSQL runs as another user, who cannot enter ``tmp_path``.
    command = [sys.executable, str(BENCHMARKS / f"{program}.py"), "--quick", "--dir", tempfile.gettempdir()]
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.usefixtures("postgresql")  # skips the test if PostgreSQL is not installed
@pytest.mark.parametrize("program", ["postgresql_failover", "postgresql_load"])
def test_quick_run_next_to_vault_prints_a_table(program: str) -> None:
    command = [sys.executable, str(BENCHMARKS / f"{program}.py"), "--quick", "--vault", find("vault")]
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "\n|---|---|---|---|" in result.stdout


@pytest.mark.slow
def test_ctrl_c_stops_the_zones_benchmark_immediately(tmp_path: Path) -> None:
    command = [sys.executable, str(BENCHMARKS / "zones.py")]
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, stderr=subprocess.PIPE, env=environment, start_new_session=True) as zones:
        until(lambda: zones.poll() is not None or list(tmp_path.glob("*/n1/data")))  # the second node is starting
        os.killpg(zones.pid, signal.SIGINT)
        try:
            _, stderr = zones.communicate(timeout=60)
        finally:
            zones.kill()
    assert (zones.returncode, stderr) == (130, b"")
    assert list(tmp_path.iterdir()) == []
