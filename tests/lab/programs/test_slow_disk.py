"""Delaying the fsync calls of a process."""

import subprocess
import sys

import pytest
from caveau.lab.child_process import python_command

CONCURRENT_SYNCS_SCRIPT = """
import os, sys, threading, time
file = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
while True:
    threads = [threading.Thread(target=os.fdatasync, args=[file]) for _ in range(20)]
    began = time.monotonic()
    [thread.start() for thread in threads]
    [thread.join() for thread in threads]
    print(time.monotonic() - began, flush=True)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can hold up a sync")
def test_syncs_are_delayed_concurrently_while_the_disk_is_slow(tmp_path):
    command = [
        *python_command("programs.slow_disk", "0.1"),
        sys.executable,
        "-Sc",
        CONCURRENT_SYNCS_SCRIPT,
        str(tmp_path / "file"),
    ]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert float(process.stdout.readline()) >= 0.1
        assert any(float(line) < 2 for line in process.stdout)  # One sync after another could never be this quick.
        process.stdin.write("0\n")
        process.stdin.flush()
        assert any(float(line) < 0.1 for line in process.stdout)
        process.kill()


def test_unsupported_platform(monkeypatch):
    from caveau.lab.programs import slow_disk

    monkeypatch.setattr(slow_disk, "_MACHINES", {"riscv64": slow_disk.Machine(0, 0, (0, 0))})
    monkeypatch.setattr(slow_disk, "exit_with_parent", lambda: None)
    with pytest.raises(SystemExit, match="disk-delay cannot be used here: only supported on Linux on riscv64"):
        slow_disk.main("0.1", "true")
