"""Finds out how long data has waited in a socket. Only Linux tells.

The nodes of a cluster share the processors with the relay between them. A node that goes on working after it has sent a
message keeps the relay waiting, but would not hold up a real link.
"""

from __future__ import annotations

import asyncio
import socket
import struct
import sys
import time

_STAMPS = 35  # SO_TIMESTAMPNS
_STAMP = struct.Struct("@ll")  # struct timespec
_BUFFER = memoryview(bytearray(256 << 10))  # for all connections: each empties it at once


class Receiver(asyncio.BufferedProtocol):
    """One side of a TCP connection. Subclasses implement ``arrived``."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None
        self._arrival = 0.0  # of the data that is being read, in seconds since the epoch; 0: not known

    def arrived(self, data: bytes, waited: float) -> None:
        """``waited``: for how many seconds all of ``data`` has been there."""
        raise NotImplementedError

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if sys.platform == "linux":
            self._socket = transport.get_extra_info("socket").dup()
            self._socket.setsockopt(socket.SOL_SOCKET, _STAMPS, 1)

    def connection_lost(self, error: Exception | None) -> None:
        if self._socket is not None:
            self._socket.close()

    def get_buffer(self, sizehint: int) -> memoryview:
        """The event loop cannot read the time, so look at the data first. It then reads just as much."""
        self._arrival = 0.0
        if self._socket is None:
            return _BUFFER
        try:
            size, notes, _, _ = self._socket.recvmsg_into([_BUFFER], socket.CMSG_SPACE(_STAMP.size), socket.MSG_PEEK)
        except OSError:  # there is no data
            return _BUFFER
        for _, _, stamp in notes:
            seconds, nanoseconds = _STAMP.unpack(stamp)
            self._arrival = seconds + nanoseconds / 1e9
        return _BUFFER[:size] if size else _BUFFER

    def buffer_updated(self, nbytes: int) -> None:
        self.arrived(bytes(_BUFFER[:nbytes]), max(time.time() - self._arrival, 0.0) if self._arrival else 0.0)
