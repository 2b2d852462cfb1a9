"""What Linux reports about a socket: how long its data has waited, and which process opened the connection."""

import asyncio
import os
import socket
import struct
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import override

_STAMPS = 35  # SO_TIMESTAMPNS
_STAMP = struct.Struct("@ll")  # struct timespec
_BUFFER = memoryview(bytearray(256 << 10))  # shared by all connections, which each empty it immediately
_SOCK_DIAG = 4  # NETLINK_SOCK_DIAG
_BY_FAMILY, _REQUEST = 20, 1  # SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST
_HEAD = struct.Struct("=IHHII")  # struct nlmsghdr
_WILDCARD = 0xFFFFFFFF
_INODE = 68  # offset in struct inet_diag_msg
_LOOPBACK = socket.inet_aton("127.0.0.1") + bytes(12)


class Receiver(asyncio.BufferedProtocol):
    """One side of a TCP connection. Subclasses implement ``arrived``."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None
        self._arrival = 0.0  # Unix time at which the data being read arrived; 0 if unknown

    def arrived(self, data: bytes, waited: float) -> None:
        """Handle received data. ``waited`` is how many seconds all of it has been waiting in the socket."""
        raise NotImplementedError

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """On Linux, keep a duplicate of the connection's socket and enable kernel receive timestamps on it."""
        if sys.platform == "linux":
            self._socket = transport.get_extra_info("socket").dup()
            self._socket.setsockopt(socket.SOL_SOCKET, _STAMPS, 1)

    @override
    def connection_lost(self, error: Exception | None) -> None:
        if self._socket is not None:
            self._socket.close()

    @override
    def get_buffer(self, sizehint: int) -> memoryview:
        """Peek at the pending data for its kernel timestamp, which the event loop cannot read, and return a buffer of
        just that size.
        """
        self._arrival = 0.0
        if self._socket is None:
            return _BUFFER
        try:
            size, ancillary, _, _ = self._socket.recvmsg_into(
                [_BUFFER], socket.CMSG_SPACE(_STAMP.size), socket.MSG_PEEK
            )
        except OSError:  # there is no data
            return _BUFFER
        for _, _, stamp in ancillary:
            seconds, nanoseconds = _STAMP.unpack(stamp)
            self._arrival = seconds + nanoseconds / 1e9
        return _BUFFER[:size] if size else _BUFFER

    @override
    def buffer_updated(self, nbytes: int) -> None:
        self.arrived(bytes(_BUFFER[:nbytes]), max(time.time() - self._arrival, 0.0) if self._arrival else 0.0)


def find_owner(port: int, to: int, processes: Iterable[int]) -> int | None:
    """Return which of ``processes`` has a connection from ``port`` to the port ``to`` on 127.0.0.1, or None."""
    inode = _inode(port, to)
    return (
        next((process for process in processes if f"socket:[{inode}]" in _open_files(process)), None) if inode else None
    )


def _inode(port: int, to: int) -> int:
    """Return the inode of a loopback TCP socket, or 0 if there is none.

    This uses sock_diag(7), because reading /proc/net/tcp takes ten milliseconds, during which the relay would delay all
    connections.
    """
    ports = struct.pack("!HH", port, to)
    connection = ports + _LOOPBACK + _LOOPBACK + struct.pack("=III", 0, _WILDCARD, _WILDCARD)
    request = struct.pack("=BBBxI", socket.AF_INET, socket.IPPROTO_TCP, 0, _WILDCARD) + connection
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG) as kernel:
        kernel.send(_HEAD.pack(_HEAD.size + len(request), _BY_FAMILY, _REQUEST, 0, 0) + request)
        response = kernel.recv(4096)
    if _HEAD.unpack_from(response)[1] != _BY_FAMILY:
        return 0
    return int.from_bytes(response[_HEAD.size + _INODE :][:4], sys.byteorder)


def _open_files(process: int) -> set[str]:
    """Return the targets of a process's open file descriptors."""
    targets = set()
    with suppress(OSError):  # the process has exited
        for file in os.scandir(f"/proc/{process}/fd"):
            with suppress(OSError):  # closed meanwhile
                targets.add(os.readlink(file.path))
    return targets
