"""What Linux reports about a socket: how long its data has waited, and which process opened the connection."""

from __future__ import annotations

import asyncio
import os
import socket
import struct
import sys
import time
from collections.abc import Iterable
from contextlib import suppress

_STAMPS = 35  # SO_TIMESTAMPNS
_STAMP = struct.Struct("@ll")  # struct timespec
_BUFFER = memoryview(bytearray(256 << 10))  # for all connections: each empties it at once
_DIAGNOSIS = 4  # NETLINK_SOCK_DIAG
_BY_FAMILY, _REQUEST = 20, 1  # SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST
_HEAD = struct.Struct("=IHHII")  # struct nlmsghdr
_ANYONE = 0xFFFFFFFF
_INODE = 68  # where it is in struct inet_diag_msg
_HERE = socket.inet_aton("127.0.0.1") + bytes(12)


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


def owner(port: int, to: int, processes: Iterable[int]) -> int | None:
    """Which of ``processes`` has a connection from ``port`` to the port ``to``, both on 127.0.0.1. None: none of
    them."""
    inode = _inode(port, to)
    return next((process for process in processes if f"socket:[{inode}]" in _open(process)), None) if inode else None


def _inode(port: int, to: int) -> int:
    """The number of the socket; 0: there is none. See sock_diag(7). /proc/net/tcp has the same, but takes ten
    milliseconds, in which the relay would delay everybody."""
    ports = struct.pack("!HH", port, to)
    connection = ports + _HERE + _HERE + struct.pack("=III", 0, _ANYONE, _ANYONE)
    question = struct.pack("=BBBxI", socket.AF_INET, socket.IPPROTO_TCP, 0, _ANYONE) + connection
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _DIAGNOSIS) as kernel:
        kernel.send(_HEAD.pack(_HEAD.size + len(question), _BY_FAMILY, _REQUEST, 0, 0) + question)
        answer = kernel.recv(4096)
    if _HEAD.unpack_from(answer)[1] != _BY_FAMILY:
        return 0
    return int.from_bytes(answer[_HEAD.size + _INODE :][:4], sys.byteorder)


def _open(process: int) -> set[str]:
    """The files and sockets that a process has open."""
    found = set()
    with suppress(OSError):  # it has ended
        for file in os.scandir(f"/proc/{process}/fd"):
            with suppress(OSError):  # closed meanwhile
                found.add(os.readlink(file.path))
    return found
