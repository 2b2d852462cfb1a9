"""The main loop of ``caveau run``: passes new values and signals to the command."""

from __future__ import annotations

import logging
import os
import signal
from collections.abc import Callable, Mapping
from typing import NamedTuple

from ...agent.errors import format_error
from ...agent.supervisor import Supervisor
from ...cli.errors import CommandError
from ...common.host.systemd import notify_systemd
from ..offline_copies import OfflineCopies
from .files import EnvFile
from .selection import Selection
from .signals import block_signals, next_signal
from .startup import Events, Startup, one_line
from .variables import Delivery, VariableBuilder
from .watcher import Failure, Secrets, Watcher

_log = logging.getLogger("caveau.agent.run")

_SERVER_WAIT_SECONDS = 3.5  # With the startup on a slow host, the command starts within five seconds.


class Program(NamedTuple):
    """The command. With ``watches``, ``caveau run`` continues after it has exited successfully.

    With ``is_service``, a requested stop is a success, however the command exits. Many daemons exit with 143, for
    which systemd would mark their unit as failed.
    """

    command: tuple[str, ...]
    change_signal: int
    watches: bool
    is_machine: bool
    is_service: bool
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
        self._builder = VariableBuilder(selection)
        self._env_files, self._to_environment = env_files, to_environment
        self._events = Events()
        self._supervisor = Supervisor(program, self._on_exit, program.change_signal, reruns=program.watches)
        self._secrets: Secrets = {}
        self._outage = ""  # the error that made the command start from copies, until a secret is read
        self._delivery: Delivery | None = None  # None until the command starts
        self._are_files_current = False
        self._is_interrupted = self._is_stopping = False

    def run(self, watcher: Watcher) -> int:
        """Return the exit status, negative for a signal. Raises CommandError if the command cannot start."""
        block_signals()
        self._events.follow(watcher.watch())
        self._events.start_thread(self._supervisor.run)
        self._events.start_thread(self._handle_signals)
        try:
            status = self._serve()
        finally:
            notify_systemd("STOPPING=1")
            self._supervisor.stop(kills=self._program.is_service)
        if self._is_stopping and self._program.is_service:
            return 0
        final_status = self._supervisor.final_status
        return final_status if self._is_stopping and final_status is not None else status

    def _serve(self) -> int:
        startup = Startup(self._selection.paths, self._copies)
        secrets = startup.wait(self._events, _SERVER_WAIT_SECONDS, 'For a job, use "caveau exec", which waits longer.')
        if isinstance(secrets, int):
            return secrets
        self._secrets, self._outage = secrets, startup.outage
        delivery = self._builder.build(secrets)
        self._builder.check_skipped()
        notify_systemd("READY=1")
        if self._program.is_machine:  # Container runtimes would pass the socket on, and wait for a notification.
            os.environ.pop("NOTIFY_SOCKET", None)
        self._deliver(delivery)
        while not isinstance(event := self._events.next(), int):
            self._update(event)
        return event

    def _handle_signals(self) -> None:
        while True:
            number, is_from_terminal = next_signal()
            if is_from_terminal and number in self._supervisor.inherited_signals.ignored:
                continue  # A script has started this process in the background.
            if not self._is_stopping and self._requests_stop(number, is_from_terminal):
                self._is_stopping = True
                self._events.put(-number)
                continue
            self._is_interrupted |= number in (signal.SIGINT, signal.SIGQUIT)
            if not is_from_terminal:
                self._supervisor.signal(number)

    def _requests_stop(self, number: int, is_from_terminal: bool) -> bool:
        if number in (signal.SIGINT, signal.SIGQUIT) and self._supervisor.is_running:
            # The command decides what Ctrl-C means. psql, for example, only cancels its query.
            # But as a script's background job, it ignores SIGINT, so "kill -INT" would have no effect.
            is_ignored = number in self._supervisor.inherited_signals.ignored
            return number == signal.SIGINT and (self._program.is_service or is_ignored) and not is_from_terminal
        return number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)

    def _update(self, event: Secrets | Failure | None) -> None:
        """Handle an event while the command runs. After an error, it keeps its last values until the next round."""
        if isinstance(event, Failure):
            _log.log(logging.DEBUG if event.message == self._outage else logging.ERROR, "%s", one_line(event.message))
        elif event:
            self._outage = ""
            self._secrets |= event
            try:
                self._deliver(self._builder.build(self._secrets))
            except CommandError as error:
                _log.error("%s. The command keeps its previous values.", error)

    def _deliver(self, delivery: Delivery) -> None:
        """Write the files, and only then start or restart the command. Raises CommandError."""
        if delivery == self._delivery and self._are_files_current:
            return
        self._are_files_current = False  # After a partial write, even the previous values must be written again.
        try:
            for path, text in delivery.env_files.items():
                self._env_files[path].write(text)
            self._supervisor.variables = self._to_environment(delivery.variables)
        except (OSError, ValueError) as error:
            raise CommandError(f"Cannot write the secrets to their files: {format_error(error)}", 1) from None
        self._supervisor.update(force=delivery != self._delivery)
        self._delivery, self._are_files_current = delivery, True

    def _on_exit(self, status: int) -> None:
        if status or self._is_interrupted or not self._program.watches:
            self._events.put(status)
