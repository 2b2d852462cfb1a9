"""The main loop of ``caveau run``: decides with which values the command starts, and when it starts again."""

from __future__ import annotations

import contextlib
import logging
import os
import signal
import time
from collections.abc import Callable, Mapping
from math import inf
from queue import Empty, SimpleQueue
from threading import Thread
from typing import NamedTuple

from ...cli.durations import SECOND, format_go
from ...cli.errors import CommandError
from ...framework.host.systemd import notify_systemd
from ..errors import format_error
from ..supervisor import Supervisor
from .files import EnvFile
from .offline_copies import OfflineCopies
from .selection import Delivery, Selection
from .watcher import Failure, Secrets, Watcher

_log = logging.getLogger("caveau.agent.run")

_SERVER_WAIT_SECONDS = 3.5  # With the startup on a slow host, the command starts within five seconds.
_SIGNAL_POLL_SECONDS = 0.5  # A signal that is delivered to another thread does not wake the main one.


class Program(NamedTuple):
    """The command. With ``watches``, ``caveau run`` continues after it has exited successfully."""

    command: tuple[str, ...]
    change_signal: int
    watches: bool
    is_machine: bool
    restart_stop_signal: int = signal.SIGTERM

    @property
    def restart_on_secret_changes(self) -> str:
        return "never" if self.change_signal else "always"


class Runner:
    """``to_environment`` converts the values to the command's environment variables."""

    def __init__(
        self,
        program: Program,
        selection: Selection,
        copies: OfflineCopies | None,
        env_files: Mapping[str, EnvFile],
        to_environment: Callable[[dict[str, str]], dict[str, str]],
    ) -> None:
        self._program, self._selection, self._copies = program, selection, copies
        self._env_files, self._to_environment = env_files, to_environment
        self._events: SimpleQueue[Secrets | Failure | int] = SimpleQueue()  # A number is the exit code.
        self._supervisor = Supervisor(program, self._on_exit, self._prepare, program.change_signal)
        self._secrets: Secrets = {}
        self._outage = ""  # the error that made the command start from copies, until a secret is read
        self._delivery: Delivery | None = None  # None until the command starts

    def run(self, watcher: Watcher) -> int:
        """Return the exit code. Raises CommandError if the command cannot start with all of its secrets."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: self._events.put(0))
        signal.signal(signal.SIGHUP, lambda *_: self._supervisor.signal(signal.SIGHUP))

        def watch() -> None:
            for event in watcher.watch():
                self._events.put(event)

        for work in (watch, self._supervisor.run):
            Thread(target=self._run_thread, args=(work,), daemon=True).start()
        try:
            if (code := self._start()) is not None:
                return code
            while not isinstance(event := self._next_event(inf), int):
                self._update(event)
            return event
        finally:
            notify_systemd("STOPPING=1")
            self._supervisor.stop()

    def _run_thread(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception:
            _log.exception("unexpected error")
            self._events.put(1)

    def _next_event(self, deadline: float) -> Secrets | Failure | int | None:
        while (remaining := deadline - time.monotonic()) > 0:
            with contextlib.suppress(Empty):
                return self._events.get(timeout=min(remaining, _SIGNAL_POLL_SECONDS))
        return None

    def _start(self) -> int | None:
        """Start the command after the first round of reads, or return an exit code.

        After a failure, the round continues until the deadline, because the server may still deny another secret.
        """
        deadline = time.monotonic() + _SERVER_WAIT_SECONDS if self._copies else inf
        failure: Failure | None = None
        while len(self._secrets) < len(self._selection.paths):
            match self._next_event(deadline):
                case int(code):
                    return code
                case Failure() as event:
                    if not self._copies:
                        raise CommandError(event.message, event.exit_code)
                    failure = failure if failure and failure.is_denial else event
                case _ if failure and failure.is_denial:
                    raise CommandError(failure.message, failure.exit_code)
                case None:
                    deadline = inf  # Without a copy, a slow server is better than none.
                    with contextlib.suppress(OSError):
                        self._use_copies(failure.message if failure else "The server has not responded yet.")
                case secrets:
                    self._secrets = secrets
                    if failure:
                        try:
                            self._use_copies(failure.message)
                        except OSError as error:
                            message = f"{failure.message}\nCannot start without the server: {format_error(error)}"
                            raise CommandError(message, failure.exit_code) from None
        delivery = self._selection.apply(self._secrets)
        self._selection.check_skipped()
        notify_systemd("READY=1")
        if self._program.is_machine:  # Container runtimes would pass the socket on, and wait for a notification.
            os.environ.pop("NOTIFY_SOCKET", None)
        self._deliver(delivery)
        return None

    def _use_copies(self, reason: str) -> None:
        """Complete the secrets with offline copies. Raises OSError, and changes nothing, if one is missing."""
        assert self._copies is not None
        loaded = {path: self._copies.load(path) for path in self._selection.paths if path not in self._secrets}
        self._outage = reason
        _log.warning("%s", _one_line(reason))
        for path, (fields, seconds) in loaded.items():
            age = f"{format_go(int(seconds) * SECOND)} old" if seconds >= 0 else "newer than this host's clock"
            _log.warning("using the offline copy of %s, which is %s", path, age)
            self._secrets[path] = fields

    def _update(self, event: Secrets | Failure | None) -> None:
        """Handle an event while the command runs. After an error, it keeps its last values."""
        if isinstance(event, Failure):
            _log.log(logging.DEBUG if event.message == self._outage else logging.ERROR, "%s", _one_line(event.message))
        elif event:
            self._outage = ""
            self._secrets |= event
            try:
                self._deliver(self._selection.apply(self._secrets))
            except CommandError as error:
                _log.error("%s", error)

    def _deliver(self, delivery: Delivery) -> None:
        if delivery != self._delivery:
            self._delivery, self._supervisor.variables = delivery, delivery.variables
            self._supervisor.update(force=True)

    def _prepare(self, variables: dict[str, str]) -> dict[str, str]:
        assert self._delivery is not None
        for path, text in self._delivery.env_files.items():
            self._env_files[path].write(text)
        return self._to_environment(variables)

    def _on_exit(self, code: int) -> None:
        if code or not self._program.watches:
            self._events.put(code)


def _one_line(message: str) -> str:
    """Shorten an error, which may contain a proxy's whole error page."""
    return " ".join(message.split())[:400]
