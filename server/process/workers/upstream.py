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

import asyncio
import errno
import os
import socket
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from typing import Any, Final

import orjson

from ....common.logs import log_levels
from .entries import RemoteStorage
from .shared_changes import SharedChanges

_MAX_MESSAGE_BYTES: Final = 60_000
_POLL_INTERVAL_SECONDS = 0.25


def receive_messages(control: socket.socket) -> Iterator[tuple[list[Any], int]]:
    """Yield the pending messages, each with its file descriptor or -1. An empty message means that the peer has
    exited.
    """
    while True:
        try:
            text, files, _, _ = socket.recv_fds(control, _MAX_MESSAGE_BYTES, 1)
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
        self, control: socket.socket, changes: SharedChanges, entries: RemoteStorage, term: int, position: int
    ) -> None:
        """``position`` is the offset in ``changes`` at which to start reading."""
        self._control, self.changes, self.entries = control, changes, entries
        self._term, self._position = term, position
        self.on_change: Callable[[Collection[str] | None], None]
        self.on_connection: Callable[[int, socket.socket], None]
        self.on_retire: Callable[[], None]
        self.on_stop: Callable[[], None]
        control.setblocking(False)

    def listen(self) -> None:
        """Start processing control messages and polling the change log."""
        asyncio.get_running_loop().add_reader(self._control.fileno(), self._read_messages)
        self._poll_changes()

    def _read_messages(self) -> None:
        """Dispatch the pending messages from the server, and exit if the server has exited."""
        for message, file in receive_messages(self._control):
            match message:
                case ["connection", listener]:
                    self.on_connection(listener, socket.socket(fileno=file))
                case ["levels", levels]:
                    log_levels.restore(levels)
                case ["retire"]:
                    self.on_retire()
                case ["end"]:
                    self.on_stop()
                case []:
                    os._exit(0)  # a worker cannot serve requests without the server

    def _poll_changes(self) -> None:
        """Read the change log periodically, even without requests, so that its records are not overwritten unread."""
        self.read_changes()
        asyncio.get_running_loop().call_later(_POLL_INTERVAL_SECONDS, self._poll_changes)

    def read_changes(self) -> None:
        """Read new records from the change log, and pass the changed keys to ``on_change``."""
        if self.changes.end != self._position:
            self._position, keys = self.changes.read(self._position)
            self.on_change(keys)

    @property
    def is_up_to_date(self) -> bool:
        """Whether, after reading the change log, this worker has seen all changes and is of the current generation."""
        self.read_changes()
        changes = self.changes
        return changes.end == self._position and changes.term == self._term

    def send(self, *message: Any, file: int = -1) -> None:
        """Send a message to the server, optionally with a file descriptor. Raises OSError if it is too long or cannot
        be sent.
        """
        text = orjson.dumps(message, default=str)
        if len(text) > _MAX_MESSAGE_BYTES:
            raise OSError(errno.EMSGSIZE, os.strerror(errno.EMSGSIZE))
        socket.send_fds(self._control, [text], [file] if file >= 0 else [])

    def try_send(self, *message: Any, file: int = -1) -> None:
        """Send a message on a best-effort basis, ignoring errors."""
        with suppress(OSError):
            self.send(*message, file=file)

    def open_connection(self, *purpose: Any) -> socket.socket:
        """Open a new connection to the server, announced by the message ``purpose``. Raises OSError on failure."""
        local_socket, remote_socket = socket.socketpair()
        with remote_socket:
            self.send(*purpose, file=remote_socket.fileno())
        return local_socket
