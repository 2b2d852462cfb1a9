"""The control socket between a worker and its server.

A message is a JSON list that starts with its type, and may carry a file descriptor. Messages from the server:

    connection LISTENER     the attached client connection now belongs to this worker
    levels LEVELS           new log levels (``log_levels``)
    retire                  close each connection after its next response, then exit
    end                     finish the current requests and exit

Messages from the worker:

    ready PID               the worker accepts connections
    back LISTENER           the attached client connection belongs to the server again
    audit PATH SALT         the attached connection sends entries for this audit device
    way LISTENER            the attached connection forwards requests to this listener
    log LEVEL NAME TEXT VALUES
    timings [[NAME, LABELS, SCALE, COUNT, TOTAL, LOW, HIGH, RECENT], ...]
    counts [[NAME, LABELS, AMOUNT], ...]
    answered [[ACCESS, COUNT], ...]   completed requests, for anomaly detection
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from typing import Any, Final

import orjson

from ..logs import log_levels
from .entries import Entries
from .shared_changes import SharedChanges

_LONGEST: Final = 60_000
_KEEP_UP_SECONDS = 0.25


def messages(control: socket.socket) -> Iterator[tuple[list[Any], int]]:
    """Yield the pending messages, each with its file descriptor or -1. An empty message means that the peer has
    exited.
    """
    while True:
        try:
            text, files, _, _ = socket.recv_fds(control, _LONGEST, 1)
        except BlockingIOError:
            return
        except OSError:
            text, files = b"", []
        yield orjson.loads(text or b"[]"), files[0] if files else -1
        if not text:
            return


class Upstream:
    """A worker's connection to the server process: the control socket, the shared change log and storage reads."""

    def __init__(
        self, control: socket.socket, changes: SharedChanges, entries: Entries, term: int, position: int
    ) -> None:
        """``position`` is the offset in ``changes`` at which to start reading."""
        self._control, self.changes, self.entries = control, changes, entries
        self._term, self._position = term, position
        self.changed: Callable[[Collection[str] | None], None]
        self.connected: Callable[[int, socket.socket], None]
        self.retired: Callable[[], None]
        self.ended: Callable[[], None]
        control.setblocking(False)

    def listen(self) -> None:
        """Start processing control messages and polling the change log."""
        asyncio.get_running_loop().add_reader(self._control.fileno(), self._hear)
        self._keep_up()

    def _hear(self) -> None:
        """Dispatch the pending messages from the server, and exit if the server has exited."""
        for message, file in messages(self._control):
            match message:
                case ["connection", listener]:
                    self.connected(listener, socket.socket(fileno=file))
                case ["levels", levels]:
                    log_levels.take_over(levels)
                case ["retire"]:
                    self.retired()
                case ["end"]:
                    self.ended()
                case []:
                    os._exit(0)  # a worker cannot serve requests without the server

    def _keep_up(self) -> None:
        """Read the change log periodically, even without requests, so that its records are not overwritten unread."""
        self.read()
        asyncio.get_running_loop().call_later(_KEEP_UP_SECONDS, self._keep_up)

    def read(self) -> None:
        """Read new records from the change log, and pass the changed keys to ``on_change``."""
        if self.changes.end != self._position:
            self._position, keys = self.changes.read(self._position)
            self.changed(keys)

    @property
    def heard(self) -> bool:
        """Whether, after reading the change log, this worker has seen all changes and is of the current generation."""
        self.read()
        changes = self.changes
        return changes.end == self._position and changes.term == self._term

    def tell(self, *message: Any, file: int = -1) -> None:
        """Send a message to the server, optionally with a file descriptor. Raises OSError if it is too long or cannot
        be sent.
        """
        text = orjson.dumps(message, default=str)
        if len(text) > _LONGEST:
            raise OSError(errno.EMSGSIZE, os.strerror(errno.EMSGSIZE))
        socket.send_fds(self._control, [text], [file] if file >= 0 else [])

    def mention(self, *message: Any, file: int = -1) -> None:
        """Send a message on a best-effort basis, ignoring errors."""
        with suppress(OSError):
            self.tell(*message, file=file)

    def connection(self, *purpose: Any) -> socket.socket:
        """Open a new connection to the server, announced by the message ``purpose``. Raises OSError on failure."""
        local_socket, remote_socket = socket.socketpair()
        with remote_socket:
            self.tell(*purpose, file=remote_socket.fileno())
        return local_socket
