"""Runs a child process with secrets in its environment, and restarts it when they change."""

from __future__ import annotations

import logging
import os
import signal
import subprocess
import time
from collections.abc import Callable, MutableMapping
from queue import SimpleQueue
from threading import Event, RLock, Thread
from typing import Protocol

from ..common.logs.logs import values
from .errors import format_error
from .inheritance import InheritedInput, InheritedSignals, check_environment, foreground_group
from .process_tree import ProcessTree, is_in_group, send_signal

_log = logging.getLogger("caveau.agent.exec")

_KILL_TIMEOUT_SECONDS = 30.0
"""As in Vault, the child process is killed if it has not exited after this time."""
_EXIT_POLL_SECONDS = 0.1


def exit_code(status: int) -> int:
    """Convert a status that is negative for a signal, as a shell does."""
    return status if status >= 0 else 128 - status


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

    ``on_exit`` receives its status, which is negative for a signal, if it exits on its own. After that, a change starts
    it again only with ``reruns``. If restarts are disabled, it is sent ``change_signal`` when the secrets change.
    """

    def __init__(
        self, config: Child, on_exit: Callable[[int], None], change_signal: int = 0, *, reruns: bool = False
    ) -> None:
        self._config, self._on_exit = config, on_exit
        self._change_signal, self._reruns = change_signal, reruns
        self.inherited_signals = InheritedSignals(change_signal, config.restart_stop_signal)
        self._input = InheritedInput()
        # A shell does not forward signals, so its commands get them too. A process group of its own also covers those
        # in the background, but could not read from a terminal.
        self._uses_shell = config.command[:2] == ("/bin/sh", "-c")
        self._has_own_group = self._uses_shell and foreground_group() is None
        self.variables: MutableMapping[str, str] = {}
        self._applied_variables: dict[str, str] | None = None
        self._updates: SimpleQueue[dict[str, str] | None] = SimpleQueue()
        self._process: subprocess.Popen[bytes] | None = None
        self._terminated: subprocess.Popen[bytes] | None = None  # the last child that the supervisor has stopped
        self._is_input_split = False
        self._kills = True
        self._starting = RLock()  # A child already runs, and can be sent signals, before Popen returns.
        self._stopped = Event()
        self.final_status: int | None = None
        """The child's status after ``stop``, or None if it had not started yet or was being restarted."""

    @property
    def is_running(self) -> bool:
        """Whether there is a child that has neither exited nor been told to."""
        with self._starting:
            process = self._process
        return process is not None and process is not self._terminated and process.returncode is None

    def update(self, *, force: bool = False) -> None:
        """Start or restart the child process if the variables have changed, or with ``force``."""
        if force or self.variables != self._applied_variables:
            self._applied_variables = dict(self.variables)
            self._updates.put(self._applied_variables)

    def stop(self, *, kills: bool = True) -> None:
        """Stop the child and its descendants, and wait for them. Without ``kills``, the child has no time limit."""
        self._kills = kills
        self._updates.put(None)
        self._stopped.wait(_KILL_TIMEOUT_SECONDS + 1 if kills else None)

    def run(self) -> None:
        """Start and restart the child process until ``stop`` is called."""
        try:
            while (variables := self._updates.get()) is not None:
                self._apply(variables)
            self._terminate()
            self.final_status = self._process.returncode if self._process else None
        finally:
            self._stopped.set()

    def _apply(self, variables: dict[str, str]) -> None:
        if self._process and self._config.restart_on_secret_changes == "never":
            _log.info("secrets have changed, but the child process is not restarted")
            if self._change_signal:
                self.signal(self._change_signal)
            return
        if self.is_running:
            try:
                check_environment(variables)
            except ValueError as error:
                _log.error("the child process keeps its previous values: %s", error)
                return
            _log.warning(
                'secrets have changed, restarting the child process; for a job that must finish, use "caveau exec"'
            )
            self._terminate()
            self._is_input_split = self._input.may_be_consumed()
        elif self._process:
            if not self._reruns:
                return
            _log.warning('secrets have changed, running the command again; to run it only once, use "caveau exec"')
        self._process = None
        # Stopping can be slow. Meanwhile, newer secrets or a shutdown request may have arrived.
        if self._updates.empty():
            self._start(variables)

    def _start(self, variables: dict[str, str]) -> None:
        command = self._config.command
        try:
            check_environment(variables)
            with self._starting:
                self._process = subprocess.Popen(  # noqa: S603
                    command,
                    env=os.environ | variables,
                    close_fds=False,  # Only inherited descriptors stay open, because Python marks its own.
                    process_group=0 if self._has_own_group else None,
                    preexec_fn=self.inherited_signals.restore,
                )
        except (OSError, ValueError) as error:
            _log.error("failed to start the child process", extra=values(program=command[0], error=format_error(error)))
            self._on_exit(1)
            return
        _log.info("started the child process", extra=values(pid=self._process.pid))
        Thread(target=self._watch, args=(self._process,), daemon=True).start()

    def signal(self, number: int) -> set[int]:
        """Send a signal to the child unless it has exited, and return the IDs of the processes that it was sent to."""
        with self._starting:
            process = self._process
        if process is None or process.returncode is not None:
            return set()
        pids = {process.pid} | (ProcessTree(process.pid).members if self._uses_shell else set())
        if self._has_own_group:
            pids = {pid for pid in pids if is_in_group(pid, process.pid)}
        send_signal({-process.pid} if self._has_own_group else pids, number)
        return pids

    def _watch(self, process: subprocess.Popen[bytes]) -> None:
        """Wait for a process, and report its status unless the supervisor stopped it."""
        status = process.wait()
        if process is self._terminated or process is not self._process:
            return
        _log.info("the child process exited", extra=values(code=status))
        if status == 0 and self._is_input_split:
            _log.error('the child process was restarted, so it may have missed a part of its input; use "caveau exec"')
            status = 1
        self._on_exit(status)

    def _terminate(self) -> None:
        """Stop the child and its descendants if it is running, and kill them after a timeout.

        A descendant gets the signal only after its parent has exited, so that a server can stop its own workers.
        """
        if (process := self._process) is None or not self.is_running:
            return
        self._terminated = process
        _log.info("stopping the child process", extra=values(pid=process.pid))
        tree, number = ProcessTree(process.pid), self._config.restart_stop_signal
        signalled, deadline = self.signal(number), time.monotonic() + _KILL_TIMEOUT_SECONDS
        while (is_alive := process.poll() is None) or tree.members:
            if is_alive and not self._kills:
                deadline = time.monotonic() + _KILL_TIMEOUT_SECONDS
            if time.monotonic() >= deadline:
                _log.warning("the child process did not exit in time, killing it", extra=values(pid=process.pid))
                send_signal(tree.members - self.signal(signal.SIGKILL), signal.SIGKILL)
                break
            time.sleep(_EXIT_POLL_SECONDS)
            tree.refresh()
            send_signal(tree.roots - signalled, number)
            signalled |= tree.roots
        process.wait()
