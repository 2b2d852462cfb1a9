"""A snapshot is test-restored in a separate process."""

import asyncio
import gc
import threading
from pathlib import Path
from unittest.mock import MagicMock

import orjson
import pytest
from caveau.common.errors import StoreError
from caveau.storage.snapshots import verification

pytestmark = pytest.mark.usefixtures("real_helpers")


async def test_a_process_that_exits_on_cancellation_logs_no_error(monkeypatch, tmp_path: Path) -> None:
    loop = asyncio.get_running_loop()
    begun, stopped, errors = asyncio.Event(), threading.Event(), []
    loop.set_exception_handler(lambda _, problem: errors.append(problem))

    def follow(*_: object) -> None:
        loop.call_soon_threadsafe(begun.set)
        stopped.wait()
        raise StoreError("the process has ended")

    process = MagicMock()
    process.kill = stopped.set
    monkeypatch.setattr(verification, "_start_subprocess", lambda: process)
    monkeypatch.setattr(verification, "_drive_subprocess", follow)
    task = asyncio.create_task(verification.verify_snapshot(tmp_path / "file", tmp_path))
    await begun.wait()
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()
    del task
    gc.collect()  # The loop reports unretrieved exceptions during garbage collection.
    assert not errors


async def test_no_pipe_stays_open_when_a_trial_is_cancelled_while_its_process_starts(monkeypatch, tmp_path) -> None:
    start, started = verification._start_subprocess, []

    def recording_start() -> object:
        started.append(start())
        return started[0]

    monkeypatch.setattr(verification, "_start_subprocess", recording_start)
    task = asyncio.create_task(verification.verify_snapshot(tmp_path / "file", tmp_path))
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task])
    (process,) = started
    assert process.stdin.closed
    assert process.stdout.closed
    assert process.returncode is not None


@pytest.mark.parametrize("sends_task", [False, True])
def test_the_process_exits_silently_if_the_server_has_exited(capfd, tmp_path: Path, sends_task) -> None:
    with verification._start_subprocess() as process:
        process.stdout.close()
        if sends_task:
            (tmp_path / "file").write_bytes(b"not a snapshot")
            process.stdin.write(orjson.dumps({"file": str(tmp_path / "file"), "folder": str(tmp_path)}) + b"\n")
    assert (process.returncode, capfd.readouterr().err) == (1, "")
