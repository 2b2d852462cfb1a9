"""Runs the commands of a documentation page in a single shell and compares their output with the page.

HTML comments in a page, which readers do not see, give instructions to the test:

    <!-- file: NAME -->      the next fenced block is the content of this file
    <!-- exit: N -->         the last command of the next console block exits with this code instead of 0
    <!-- run: COMMAND -->    the text tells readers to run this in another terminal. Longer commands are functions
                             in a file in this directory that is named after the page, such as moving.sh
    <!-- run -->             the next fenced block is a script that readers copy as a whole
    <!-- include: PAGE -->   readers have already run the commands of that page, as the text tells them to
    <!-- capture: NAME = RE --> group 1 of RE in the output of the last console block's last command
                             replaces the ``...`` of ``NAME=...`` in later commands

A ``console`` block contains commands after ``$ ``, continuation lines after ``> ``, and each command's output below it.
If it shows none, a write must not warn. ``...`` matches any text or, on its own line, any lines. Fixed addresses and
paths in the page are replaced by those of the test's own server and directory.
"""

import contextlib
import os
import re
import selectors
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from caveau.tests.support import forked_commands
from caveau.tests.support.forked import Forked
from caveau.tests.support.waiting import until

TIMEOUT_SECONDS = 300  # One step can be a function with dozens of commands.
DEV_STARTED = "Development mode should NOT"
_END_MARKER = "-- done"
_DIRECTIVE_OR_BLOCK = re.compile(
    r"<!-- (?P<kind>file|exit|capture|run)(?:: (?P<value>.+?))? -->|^```(?P<language>\S*)\n(?P<body>.*?)^```$",
    re.S | re.M,
)
_SERVER = re.compile(r"caveau (server -dev [^\n;]+) >(\w\S*) 2>&1 &")
_PLAIN_WRITE = re.compile(r"caveau (write|secrets|auth|policy) [^>;]*")
_PLACEHOLDER = re.compile(r"\b(\w+)=(?:hvs)?\.{3}(?!\S)")


@dataclass(slots=True)
class Command:
    """A shell command from a page, with the output lines that the page shows and its expected exit status."""

    text: str
    expected_output: list[str] = field(default_factory=list)
    status: int = 0


@dataclass(frozen=True, slots=True)
class File:
    name: str
    content: str


@dataclass(frozen=True, slots=True)
class Capture:
    name: str
    pattern: str


def parse_steps(page: str) -> Iterator[Command | File | Capture]:
    """Yield the commands, files and captures of a page, in order."""
    file, script, status = "", False, 0
    for match in _DIRECTIVE_OR_BLOCK.finditer(page):
        kind, value = match["kind"], match["value"]
        if kind == "capture":
            yield Capture(*value.split(" = ", 1))
        elif kind == "exit":
            status = int(value)
        elif kind == "file":
            file = value
        elif kind == "run":
            script = not value
            if value:
                yield Command(value)
        elif script:
            yield Command(match["body"])
            script = False
        elif file:
            yield File(file, match["body"])
            file = ""
        elif match["language"] == "console":
            commands = list(_parse_commands(match["body"]))
            commands[-1].status, status = status, 0
            yield from commands


def _parse_commands(block: str) -> Iterator[Command]:
    command: Command | None = None
    for line in block.splitlines():
        if line.startswith("$ "):
            if command:
                yield command
            command = Command(line[2:])
        elif command is None:
            raise ValueError(f"a console block begins with a command: {block}")
        elif line.startswith("> ") and not command.expected_output:
            command.text += "\n" + line[2:]
        else:
            command.expected_output.append(line)
    if command:
        yield command


def matches(shown: list[str], output: str) -> bool:
    """Return whether ``output`` matches the lines that the page shows."""
    if not shown:
        return True
    pattern = ""
    for line in shown:
        if line.strip() == "...":
            pattern += r"(?:[^\n]*\n)*"
        else:
            text = re.sub(r"\s+", " ", line.strip())
            pattern += re.escape(text).replace(re.escape("..."), r"[^\n]*").replace(r"\ ", r"[ \t]+") + "\n"
    output = re.sub(r"\b(subject|issuer)=CN=", r"\1=CN = ", output)  # Older releases of OpenSSL use this format.
    lines = "".join(re.sub(r"[ \t]+", " ", line.strip()) + "\n" for line in output.strip("\n").splitlines())
    return re.fullmatch(pattern, lines) is not None


class Shell:
    """A shell in which the commands of one page run.

    ``replacements`` maps addresses and paths in the page to those that the test uses.
    """

    def __init__(self, directory: Path, replacements: dict[str, str]) -> None:
        self.directory = directory
        self.replacements = replacements
        self._environment: dict[str, str]
        self._process: subprocess.Popen[bytes]
        self._servers: list[Forked] = []

    def __enter__(self) -> Self:
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("BAO_", "VAULT_", "CAVEAU_", "PYTHON"))}
        inherited["CAVEAU_TRY_SETTINGS"] = "loopback"
        path = f"{forked_commands.directory()}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        home = self.directory / "home"  # HOME differs from the working directory, as it does for readers.
        home.mkdir()
        self._environment = inherited | {"HOME": str(home), "PATH": path, "PS1": "", "TERM": "dumb"}
        self._process = subprocess.Popen(
            ["/bin/sh"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, cwd=self.directory,
            env=self._environment, start_new_session=True,
        )  # fmt: skip
        return self

    def __exit__(self, *_: object) -> None:
        """Stop every process that the page started. The shell leads its own process group."""
        for server in self._servers:
            server.terminate()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGTERM)
        try:
            self._process.communicate(timeout=15)
        except subprocess.TimeoutExpired:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.communicate()
        for server in self._servers:
            server.wait(TIMEOUT_SECONDS)

    def localize(self, text: str) -> str:
        """Replace the page's addresses and paths in ``text`` with the test's."""
        for documented, actual in self.replacements.items():
            text = text.replace(documented, actual)
        return text

    def write(self, file: File) -> None:
        path = self.directory / self.localize(file.name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(self.localize(file.content))

    def start_server(self, arguments: str, log: str) -> None:
        """Start ``caveau server`` by forking, which is much faster than starting it from the shell."""
        file = self.directory / log
        words = shlex.split(self.localize(arguments))
        self._servers.append(Forked(words, file, file, self.directory, self._environment))
        self._await_server(file, DEV_STARTED)

    def run(self, text: str) -> tuple[int, str]:
        """Run one command and return its exit status and output, with the page's addresses and paths restored."""
        assert self._process.stdin
        log = re.search(r">(\w\S*) 2>&1 &$", text)  # A background command is assumed to be a server.
        if log:
            (self.directory / log[1]).unlink(missing_ok=True)
        script = f"{{ {self.localize(text)}\n}} </dev/null\nprintf '\\n{_END_MARKER} %s\\n' $?\n"
        self._process.stdin.write(script.encode())
        self._process.stdin.flush()
        status, output = self._read()
        if log:
            self._await_server(self.directory / log[1], DEV_STARTED if " -dev" in text else "started!")
        for documented, actual in self.replacements.items():
            output = output.replace(actual, documented)
        return status, output

    def _read(self) -> tuple[int, str]:
        """Read until the end-of-command marker, and return the exit status and the output."""
        assert self._process.stdout
        output, deadline = b"", time.monotonic() + TIMEOUT_SECONDS
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            while not (match := re.search(rb"\n" + _END_MARKER.encode() + rb" (\d+)\n$", output)):
                if not selector.select(max(0.0, deadline - time.monotonic())):
                    raise TimeoutError(f"no end after {TIMEOUT_SECONDS} seconds: {output.decode()}")
                chunk = os.read(self._process.stdout.fileno(), 65536)
                if not chunk:
                    raise EOFError(f"the shell has ended: {output.decode()}")
                output += chunk
        return int(match[1]), output[: match.start()].decode()

    def _await_server(self, log: Path, ready: str) -> None:
        """Wait until ``ready`` appears in the server's log."""
        until(lambda: ready in log.read_text(), TIMEOUT_SECONDS, log.read_text)


def run(page: str, shell: Shell) -> list[str]:
    """Run a page and return the discrepancies between it and the actual results."""
    problems: list[str] = []
    captured: dict[str, str] = {}
    output = ""
    for number, step in enumerate(parse_steps(page)):
        if isinstance(step, File):
            shell.write(step)
        elif not number and "$!" not in page and (server := _SERVER.fullmatch(getattr(step, "text", ""))):
            shell.start_server(*server.groups())
        elif isinstance(step, Capture):
            match = re.search(step.pattern, output)
            assert match, f"{step.pattern!r} is not in:\n{output}"
            captured[step.name] = match[1]
        else:
            status, output = shell.run(_PLACEHOLDER.sub(lambda match: f"{match[1]}='{captured[match[1]]}'", step.text))
            if status != step.status:
                problems.append(f"$ {step.text}\nends with {status}, not {step.status}:\n{output}")
            elif _PLAIN_WRITE.fullmatch(step.text) and not step.expected_output and "WARNING!" in output:
                problems.append(f"$ {step.text}\nprints a warning that the page does not show:\n{output}")
            elif not matches(step.expected_output, output):
                problems.append(
                    f"$ {step.text}\nthe page shows:\n" + "\n".join(step.expected_output) + f"\nbut it is:\n{output}"
                )
    return problems
