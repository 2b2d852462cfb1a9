"""Verifies a snapshot in a subprocess with a lower priority.

Verification is slow and CPU-bound. In a thread of the server, it would hold the GIL while requests wait.

The subprocess reads a line of JSON from its standard input, unpacks the file, and writes a line to its standard output.
After another line of input it checks the state, and writes another line. It exits when the server does, because its
standard input is then closed.
"""

import asyncio
import base64
import os
import sqlite3
import subprocess
import sys
import threading
from collections.abc import Callable, Collection, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

import orjson

from ...common.errors import CaveauError, InvalidRequest, RequestTooLarge, StoreError
from ...common.host.swap import is_memory_locked, lock_memory
from ...framework.concurrency.tasks import shield
from ..encryption.barrier import Barrier
from ..sqlite_file.schema import convert
from ..sqlite_file.table import sqlite_store_error
from .archive import Archive, unpack
from .state import State

_ERRORS = {kind.__name__: kind for kind in (InvalidRequest, RequestTooLarge, StoreError)}
_LOCK_FLAG = "--lock-memory"
_NICENESS = 5  # at 19, a busy machine starves the process, and a restore times out


async def verify_snapshot(
    file: Path,
    directory: Path,
    *,
    precheck: Callable[[Archive], object] = lambda archive: None,
    root_key: bytes = b"",
    skip_keys: Collection[str] = (),
) -> Archive:
    """Unpack ``file`` into ``directory``, verify all of its contents, and convert a state in an older format.

    With a ``root_key``, also decrypt every entry except those in ``skip_keys``. ``precheck`` is called in a thread
    before the state is verified, and may raise CaveauError. Raises InvalidRequest, RequestTooLarge or StoreError if
    verification fails.
    """
    task = {
        "file": str(file),
        "folder": str(directory),
        "root_key": base64.b64encode(root_key).decode(),
        "but": list(skip_keys),
    }
    starting = asyncio.ensure_future(asyncio.to_thread(_start_subprocess))
    driving: asyncio.Future[Archive] | None = None
    try:
        process = await shield(starting)
        driving = asyncio.ensure_future(asyncio.to_thread(_drive_subprocess, process, task, precheck))
        return await shield(driving)
    finally:  # also if this is cancelled
        await asyncio.wait([starting])
        if not starting.exception():
            starting.result().kill()
            if driving is not None:
                await asyncio.gather(driving, return_exceptions=True)
            await asyncio.to_thread(_reap, starting.result())


def _start_subprocess() -> subprocess.Popen[bytes]:
    """Run this module in a new Python process, with pipes for sending the verification task and reading its results."""
    path = os.pathsep.join(filter(None, sys.path))  # without the working directory
    return subprocess.Popen(  # noqa: S603 - this interpreter, on this module
        [sys.executable, "-P", "-m", __name__, *([_LOCK_FLAG] if is_memory_locked() else [])],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={**os.environ, "PYTHONPATH": path},
    )  # fmt: skip


def _drive_subprocess(
    process: subprocess.Popen[bytes], task: Mapping[str, Any], precheck: Callable[[Archive], object]
) -> Archive:
    """Take the subprocess through both steps, calling ``precheck`` in between, and return the unpacked archive."""
    with process:
        reply = _exchange(process, orjson.dumps(task))
        sealed = base64.b64decode(reply["sealed"])
        archive = Archive(reply["meta"], Path(reply["state"]), reply["sums"].encode(), sealed)
        precheck(archive)
        _exchange(process, b"")
        return archive


def _reap(process: subprocess.Popen[bytes]) -> None:
    """Close the pipes to a killed process, and wait for it to exit."""
    with process:
        pass


def _exchange(process: subprocess.Popen[bytes], line: bytes) -> dict[str, Any]:
    """Send a line to the subprocess and return its reply. Raises the error that it reports, or StoreError if it
    exited.
    """
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        process.stdin.write(line + b"\n")
        process.stdin.flush()
    except BrokenPipeError:
        raw = b""
    else:
        raw = process.stdout.readline()
    if not raw:
        raise StoreError(f"the snapshot verification process exited unexpectedly, with the status {process.wait()}")
    reply: dict[str, Any] = orjson.loads(raw)
    if "error" in reply:
        raise _ERRORS.get(reply["kind"], StoreError)(reply["error"])
    return reply


# Code that runs in the subprocess


def _unpack(task: Mapping[str, Any]) -> dict[str, Any]:
    """Unpack the snapshot, and return the fields of its ``Archive`` as JSON values."""
    archive = unpack(Path(task["file"]), Path(task["folder"]))
    sealed = base64.b64encode(archive.sealed).decode()
    return {"meta": archive.meta, "state": str(archive.state), "sums": archive.sums.decode(), "sealed": sealed}


def _verify_state(state: str, task: Mapping[str, Any]) -> dict[str, Any]:
    """Verify the unpacked state, and convert it to the current format."""
    path = Path(state)
    asyncio.run(_decrypt_all(State(path), base64.b64decode(task["root_key"]), frozenset(task["but"])))
    try:
        with closing(sqlite3.connect(path, isolation_level=None)) as connection:
            convert(connection)
    except sqlite3.Error as error:
        raise sqlite_store_error(path, error) from error
    return {}


async def _decrypt_all(state: State, root_key: bytes, skip_keys: Collection[str]) -> None:
    """Decrypt every entry except ``skip_keys`` if there is a root key, and close the state."""
    if root_key:
        barrier = Barrier(state)
        await barrier.unseal(root_key)
        for key, entry in state.entries():
            if key not in skip_keys:
                barrier.decrypt(key, entry)
    await state.close()


def _run_step(work: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    """Run a step and write its result or error to standard output. Exit if it fails, or if the server has exited."""
    try:
        reply = work()
    except CaveauError as error:
        reply = {"kind": type(error).__name__, "error": str(error)}
    try:
        os.write(1, orjson.dumps(reply) + b"\n")
    except BrokenPipeError:
        os._exit(1)
    if "error" in reply:
        os._exit(1)
    return reply


def _exit_with_server() -> None:
    """Block until standard input is closed, which means that the server has exited, and then exit."""
    os.read(0, 1)
    os._exit(1)


def main() -> None:
    """Run the verification subprocess: read the task from standard input, unpack the snapshot, wait for another line
    from the server, and then verify the unpacked state.
    """
    os.nice(_NICENESS)
    if _LOCK_FLAG in sys.argv:  # before the task arrives, which can contain the root key
        lock_memory()
    with open(0, "rb", buffering=0, closefd=False) as server:
        if not (line := server.readline()).endswith(b"\n"):  # the server exited before it sent the task
            os._exit(1)
        task = orjson.loads(line)
        unpacked = _run_step(lambda: _unpack(task))
        server.readline()
    threading.Thread(target=_exit_with_server, daemon=True).start()
    _run_step(lambda: _verify_state(unpacked["state"], task))
    os._exit(0)


if __name__ == "__main__":
    main()
