"""Runs CEL programs in the process of ``worker.py``."""

import asyncio
import contextlib
import importlib.util
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgpack

from ....common.errors import InvalidRequest
from ....common.host.optional_packages import extra
from ....common.records import record_class

_MAX_TASK_BYTES = 64 << 10
"""Maximum size of a program and of its inputs, in bytes."""


@record_class(frozen=True, slots=True)
class Schema:
    """The types and inputs that programs can use.

    ``messages`` maps each message to the types of its fields: ``string``, ``bytes``, ``int``, ``uint``, ``bool``,
    ``time``, ``map`` (of strings) or the name of a message or enum, followed by ``*`` for a list. ``names`` lists the
    inputs.
    """

    package: str
    messages: Mapping[str, Mapping[str, str]]
    enums: Mapping[str, Mapping[str, int]]
    names: Sequence[str]


@record_class(frozen=True, slots=True)
class Message:
    """A message that a program has returned. Fields without a value are missing in ``value``."""

    name: str
    value: Mapping[str, Any]


class Evaluator:
    """Runs CEL programs in a worker process, one at a time. They must have the form that ``stored_program`` returns."""

    def __init__(self, schema: Schema) -> None:
        self._schema = {"schema": {name: getattr(schema, name) for name in ("package", "messages", "enums")},
                        "names": schema.names}  # fmt: skip
        self._queue = asyncio.Lock()  # so that only one thread waits for programs
        self._process_lock = threading.Lock()  # also held by the thread of a request that was cancelled
        self._process: subprocess.Popen[bytes] | None = None

    async def check(self, program: Mapping[str, Any], *, is_new: bool = True) -> None:
        """Raise InvalidRequest if ``program`` has an error, or if it is new and has a pattern that RE2 rejects."""
        await self._run(program, {"is_new": is_new})

    async def evaluate(
        self, program: Mapping[str, Any], now: float, inputs: Mapping[str, Any]
    ) -> Message | str | bool | None:
        """Evaluate ``program``, and return its result, or None if that has an unsupported type.

        Raises InvalidRequest if the program fails.
        """
        result = await self._run(program, {"now": now, "inputs": inputs})
        return Message(result["message"], result["value"]) if "message" in result else result["value"]

    def close(self) -> None:
        """Stop the worker process, which restarts on demand. This may block for a second."""
        with self._process_lock:
            if self._process is not None:
                self._process.communicate()
                self._process = None

    async def _run(self, program: Mapping[str, Any], extra_fields: Mapping[str, Any]) -> dict[str, Any]:
        """Send a program to the worker with ``extra_fields``, and return the result. Raises InvalidRequest on
        failure.
        """
        variables = [(variable["name"], variable["expression"]) for variable in program.get("variables", ())]
        task = {**self._schema, "expression": program["expression"], "variables": variables, **extra_fields}
        try:
            raw = msgpack.packb(task)
        except OverflowError, ValueError:
            raise InvalidRequest("a number is too large for CEL") from None
        if len(raw) > _MAX_TASK_BYTES:
            raise InvalidRequest(f"a CEL program and its inputs must be at most {_MAX_TASK_BYTES >> 10} KiB together")
        async with self._queue:
            result = await asyncio.to_thread(self._call_with_retry, raw)
        if result is None:
            raise InvalidRequest("the CEL program cannot be run: the worker process failed to start")
        if "error" in result:
            raise InvalidRequest(f"CEL program: {result['error']}")
        return result

    def _call_with_retry(self, raw: bytes) -> dict[str, Any] | None:
        with self._process_lock:
            return self._call_worker(raw) or self._call_worker(raw)  # an idle worker may have exited

    def _call_worker(self, raw: bytes) -> dict[str, Any] | None:
        """Send a task to the worker and return its result, or None if the worker had exited.

        Raises InvalidRequest if the task exceeded its CPU or memory limit.
        """
        process = self._process or self._start()
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            process.stdin.write(len(raw).to_bytes(4) + raw)
            process.stdin.flush()
            size = process.stdout.read(4)
        except BrokenPipeError:
            size = b""
        if size:
            result: dict[str, Any] = msgpack.unpackb(process.stdout.read(int.from_bytes(size)))
            return result
        self._process = None
        with contextlib.suppress(BrokenPipeError), process:  # closes its pipes
            pass
        if process.returncode in (-signal.SIGPROF, -signal.SIGABRT, -signal.SIGSEGV):
            raise InvalidRequest("the CEL program takes too long, or needs too much memory")
        return None

    def _start(self) -> subprocess.Popen[bytes]:
        """Start and return the worker process. Raises MissingExtra if the CEL library is not installed."""
        with extra("cel", "CEL"):
            if importlib.util.find_spec("cel_expr_python") is None:
                raise ImportError
        command = [sys.executable, str(Path(__file__).with_name("worker.py"))]
        paths = {"PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, env=paths, cwd="/")  # noqa: S603
        return self._process
