"""The child processes of a lab cluster."""

import asyncio
import json
import signal
import sys
from pathlib import Path
from typing import Any

from ..framework.concurrency.tasks import shield

_MAX_LINE_BYTES = 64 << 20
_COMMAND_TIMEOUT_SECONDS = 120.0


class ChildProcess:
    """A process whose standard error goes to a log file."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self._process: asyncio.subprocess.Process | None = None

    async def start(self, command: list[str]) -> None:
        """Start ``command`` in its own session, with a pipe for standard input and its output appended to the log file.
        Standard output is piped instead if ``captures_stdout`` is set.
        """
        with self._log.open("ab") as log:
            self._process = await asyncio.create_subprocess_exec(
                *command,
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE if self.captures_stdout else log,
                stderr=log,
                limit=_MAX_LINE_BYTES,
                start_new_session=True,  # Ctrl-C goes only to the lab, which then stops its processes
            )

    # whether standard output carries responses instead of going to the log
    captures_stdout = False

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.returncode is None

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    def signal(self, number: signal.Signals) -> None:
        if self._process is not None and self._process.returncode is None:
            self._process.send_signal(number)

    def send_line(self, line: str) -> None:
        """Write a line to the process's standard input."""
        if self.running and self._process is not None and self._process.stdin is not None:
            self._process.stdin.write(line.encode() + b"\n")

    async def wait(self) -> None:
        """Wait for the process to exit."""
        if self._process is not None:
            await self._process.wait()

    async def stop(self) -> None:
        """Kill the process with SIGKILL, and wait for it to exit."""
        self.signal(signal.SIGKILL)
        await self.wait()

    def log_tail(self) -> str:
        """Return the end of the process's log."""
        return self._log.read_text(errors="replace")[-2000:]


class CommandProcess(ChildProcess):
    """A ``lab.process`` child, which accepts commands as JSON lines."""

    captures_stdout = True

    def __init__(self, log: Path) -> None:
        super().__init__(log)
        self._lock = asyncio.Lock()

    async def call(self, method: str, **arguments: Any) -> Any:
        """Call a method of the node and return its result. Raises RuntimeError with the node's error.

        The response is read even if the caller is cancelled, because it would otherwise be mistaken for that of the
        next command.
        """
        exchange = asyncio.ensure_future(self._exchange({"do": method} | arguments))
        # retrieve the error even if nobody waits
        exchange.add_done_callback(lambda done: done.cancelled() or done.exception())
        return await shield(exchange)

    async def _exchange(self, command: dict[str, Any]) -> Any:
        """Send one command to the process as a JSON line, and return its result. Raises RuntimeError if the process
        reports an error or has exited.
        """
        process = self._process
        assert process is not None
        assert process.stdin is not None
        assert process.stdout is not None
        async with self._lock, asyncio.timeout(_COMMAND_TIMEOUT_SECONDS):
            process.stdin.write(json.dumps(command).encode() + b"\n")
            line = await process.stdout.readline()
        if not line:
            raise RuntimeError(f"the node process exited: {self.log_tail()}")
        response = json.loads(line)
        if "error" in response:
            raise RuntimeError(response["error"])
        return response["answer"]


def python_command(module: str, *arguments: str) -> list[str]:
    """Return the command line that runs a module of this package."""
    return [sys.executable, "-m", f"{__package__}.{module}", *arguments]
