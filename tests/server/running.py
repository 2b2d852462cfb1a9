"""Runs ``caveau server`` as a child process."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from caveau.tests.support.forked import Forked
from caveau.tests.support.waiting import until

STARTED = "==> Caveau server started!"


class ServerProcess:
    """A server process. ``out`` and ``log`` are its standard output and standard error.

    By default the server is forked from a running process, which is much faster. With ``whole``, it starts in a new
    interpreter, as it does for a user. ``stdout`` is a file descriptor that receives the output instead of ``out``.
    ``wrapper`` is a command prefix, to which the server command is appended. ``launch`` replaces Python's arguments
    ``-m caveau``.
    """

    def __init__(
        self,
        home: Path,
        *arguments: str,
        whole: bool = False,
        environ: dict[str, str] | None = None,
        stdout: int | None = None,
        wrapper: tuple[str, ...] = (),
        launch: Sequence[str] = (),
    ) -> None:
        self.out_file, self.log_file = home / "out", home / "log"
        excluded_prefixes = ("BAO_", "VAULT_", "CAVEAU_")
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(excluded_prefixes)}
        environment = inherited | {"HOME": str(home), "CAVEAU_TRY_SETTINGS": "loopback"} | (environ or {})
        self.out_file.write_bytes(b"")
        self.log_file.write_bytes(b"")
        self.process: subprocess.Popen[bytes] | Forked
        if not (whole or wrapper or launch or stdout is not None):
            self.process = Forked(["server", *arguments], self.out_file, self.log_file, home, environment)
            return
        with self.out_file.open("ab") as out, self.log_file.open("ab") as log:
            self.process = subprocess.Popen(
                [*wrapper, sys.executable, *(launch or ("-m", "caveau")), "server", *arguments],
                stdout=out if stdout is None else stdout, stderr=log, stdin=subprocess.DEVNULL, cwd=home,
                env=environment,
            )  # fmt: skip

    @property
    def out(self) -> str:
        return self.out_file.read_text()

    @property
    def log(self) -> str:
        return self.log_file.read_text()

    def wait_for(self, condition) -> None:
        """Wait until ``condition`` holds. Fails if the process exits."""
        until(
            condition,
            problem=lambda: f"exit status {self.process.poll()}\n{self.out}\n{self.log}",
            unless=lambda: self.process.poll() is not None,
        )

    def started(self) -> ServerProcess:
        """Wait until the server has started, and return ``self``."""
        self.wait_for(lambda: STARTED in self.out)
        return self

    def end(self, number: int = signal.SIGTERM) -> int:
        """Send a signal, wait for the process to exit, and return its exit code."""
        self.process.send_signal(number)
        return self.process.wait(120)


def port_of(run: ServerProcess) -> int:
    """Return the listener port from the server's startup output."""
    match = re.search(r'addr: "127\.0\.0\.1:(\d+)"', run.out)
    assert match, run.out
    return int(match[1])
