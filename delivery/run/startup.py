"""Decides with which values a program starts: those of the server, or the offline copies."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import Callable, Iterable, Sequence
from math import inf
from queue import Empty, SimpleQueue
from threading import Thread

from ...agent.errors import format_error
from ...cli.errors import CommandError
from ...common.durations import SECOND, format_go
from ..offline_copies import OfflineCopies
from .watcher import Failure, Secrets

_log = logging.getLogger("caveau.agent.run")
_SIGNAL_POLL_SECONDS = 0.5  # A signal that is delivered to another thread does not wake the main one.


class Events(SimpleQueue[Secrets | Failure | int]):
    """What other threads report to the main one. A number is the exit status, which is negative for a signal."""

    def start_thread(self, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            except Exception:
                _log.exception("unexpected error")
                self.put(1)

        Thread(target=run, daemon=True).start()

    def follow(self, source: Iterable[Secrets | Failure]) -> None:
        def forward() -> None:
            for event in source:
                self.put(event)

        self.start_thread(forward)

    def next(self, deadline: float = inf) -> Secrets | Failure | int | None:
        while (remaining := deadline - time.monotonic()) > 0:
            with contextlib.suppress(Empty):
                return self.get(timeout=min(remaining, _SIGNAL_POLL_SECONDS))
        return None


class Startup:
    """``outage`` is the error that made the program start from copies, if it did."""

    def __init__(self, paths: Sequence[str], copies: OfflineCopies | None) -> None:
        self._paths, self._copies = paths, copies
        self._secrets: Secrets = {}
        self.outage = ""

    def wait(self, events: Events, seconds: float, advice_if_slow: str) -> Secrets | int:
        """Return all secrets after the first round of reads, or an exit status. Raises CommandError if one is missing.

        After a failure, the round continues until the deadline, because the server may still deny another secret.
        """
        deadline = time.monotonic() + seconds if self._copies else inf
        too_slow = f"The server has not responded yet. {advice_if_slow}"
        failure: Failure | None = None
        while len(self._secrets) < len(self._paths):
            match events.next(deadline):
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
                        self._use_copies(failure.message if failure else too_slow)
                case secrets:
                    self._secrets = secrets
                    if failure:
                        try:
                            self._use_copies(failure.message)
                        except OSError as error:
                            message = f"{failure.message}\nCannot start without the server: {format_error(error)}"
                            raise CommandError(message, failure.exit_code) from None
        return self._secrets

    def _use_copies(self, reason: str) -> None:
        """Complete the secrets with offline copies. Raises OSError, and changes nothing, if one is missing."""
        assert self._copies is not None
        loaded = {path: self._copies.load(path) for path in self._paths if path not in self._secrets}
        self.outage = reason
        _log.warning("%s", one_line(reason))
        for path, (fields, seconds) in loaded.items():
            age = f"{format_go(int(seconds) * SECOND)} old" if seconds >= 0 else "newer than this host's clock"
            _log.warning("using the offline copy of %s, which is %s", path, age)
            self._secrets[path] = fields


def one_line(message: str) -> str:
    """Shorten an error, which may contain a proxy's whole error page."""
    return " ".join(message.split())[:400]
