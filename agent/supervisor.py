"""Runs a child process with secrets in its environment, and restarts it when they change."""

from __future__ import annotations

import contextlib
import logging
import os
import signal
import subprocess
from collections.abc import Callable, MutableMapping
from queue import SimpleQueue
from threading import Event, Thread
from typing import Protocol

from ..server.telemetry.logs.logs import values
from .errors import format_error

_log = logging.getLogger("caveau.agent.exec")

_KILL_TIMEOUT_SECONDS = 30.0
"""As in Vault, the child process is killed if it has not exited after this time."""


def parse_signal(raw: object) -> signal.Signals:
    """Parse a signal name in any case, with or without the ``SIG`` prefix. Raises ValueError if it is unknown."""
    name = str(raw).strip().upper()
    try:
        return signal.Signals["SIG" + name.removeprefix("SIG")]
    except KeyError:
        raise ValueError(f"{name[:32]!r} is not a signal: use a name such as SIGTERM") from None


class Child(Protocol):
    """The settings of the agent's ``exec`` block."""

    @property
    def command(self) -> tuple[str, ...]: ...
    @property
    def restart_on_secret_changes(self) -> str: ...
    @property
    def restart_stop_signal(self) -> int: ...


class Supervisor:
    """Supervises the child process.

    ``on_exit`` receives its exit code if it exits on its own. ``to_environment`` converts the secrets to environment
    variables. If restarts are disabled, it is sent ``change_signal`` when the secrets change.
    """

    def __init__(
        self,
        config: Child,
        on_exit: Callable[[int], None],
        to_environment: Callable[[dict[str, str]], dict[str, str]] = dict,
        change_signal: int = 0,
    ) -> None:
        self._config, self._on_exit = config, on_exit
        self._to_environment, self._change_signal = to_environment, change_signal
        self.variables: MutableMapping[str, str] = {}
        self._applied_variables: dict[str, str] | None = None
        self._updates: SimpleQueue[dict[str, str] | None] = SimpleQueue()
        self._process: subprocess.Popen[bytes] | None = None
        self._stopped = Event()

    def update(self, *, force: bool = False) -> None:
        """Start or restart the child process if the variables have changed, or with ``force``."""
        if force or self.variables != self._applied_variables:
            self._applied_variables = dict(self.variables)
            self._updates.put(self._applied_variables)

    def stop(self) -> None:
        """Stop the child process, and wait for it to exit."""
        self._updates.put(None)
        self._stopped.wait(_KILL_TIMEOUT_SECONDS + 1)

    def run(self) -> None:
        """Start and restart the child process until ``stop`` is called."""
        try:
            while (variables := self._updates.get()) is not None:
                if self._process is not None and self._config.restart_on_secret_changes == "never":
                    _log.info("secrets have changed, but the child process is not restarted")
                    self._to_environment(variables)
                    if self._change_signal:
                        self.signal(self._change_signal)
                    continue
                self._terminate()
                # Stopping can be slow. Meanwhile, newer secrets or a shutdown request may have arrived.
                if self._updates.empty() and not self._start(variables):
                    self._on_exit(1)
            self._terminate()
        finally:
            self._stopped.set()

    def _start(self, variables: dict[str, str]) -> bool:
        """Start the child process, and return whether that succeeded."""
        command = self._config.command
        try:
            environment = os.environ | self._to_environment(variables)
            # A shell does not forward signals, so it gets its own process group.
            self._process = subprocess.Popen(command, env=environment, process_group=0 if self._uses_shell else None)  # noqa: S603
        except (OSError, ValueError) as error:
            _log.error("failed to start the child process", extra=values(program=command[0], error=format_error(error)))
            return False
        _log.info("started the child process", extra=values(pid=self._process.pid))
        Thread(target=self._watch, args=(self._process,), daemon=True).start()
        return True

    def signal(self, number: int) -> None:
        """Forward a signal to the child process, if it is running."""
        if self._process is not None:
            self._signal(self._process, number)

    @property
    def _uses_shell(self) -> bool:
        return self._config.command[:2] == ("/bin/sh", "-c")

    def _watch(self, process: subprocess.Popen[bytes]) -> None:
        """Wait for a process, and report its exit code unless the supervisor stopped it."""
        code = process.wait()
        if process is self._process:  # it exited on its own
            _log.info("the child process exited", extra=values(code=code))
            self._on_exit(code if code >= 0 else 128 - code)

    def _terminate(self) -> None:
        """Stop the child process if it is running, and kill it after a timeout."""
        process, self._process = self._process, None
        if process is None or process.poll() is not None:
            return
        _log.info("stopping the child process", extra=values(pid=process.pid))
        self._signal(process, self._config.restart_stop_signal)
        try:
            process.wait(_KILL_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            _log.warning("the child process did not exit in time, killing it", extra=values(pid=process.pid))
            self._signal(process, 9)
            process.wait()

    def _signal(self, process: subprocess.Popen[bytes], number: int) -> None:
        """Send a signal to the child, or to its process group if it runs in a shell. Do nothing if it has exited."""
        with contextlib.suppress(ProcessLookupError):
            if self._uses_shell:
                os.killpg(process.pid, number)
            else:
                process.send_signal(number)
