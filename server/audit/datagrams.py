"""Sends entries as datagrams. Long entries are split, so that requests do not fail because of their size.

Each part starts with ``part 2/3 of <SHA-256 of the entry>: ``. Without these prefixes, the parts can be joined to get
the entry.
"""

import contextlib
import errno
import hashlib
import socket
from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise
from typing import Any, Final, override

from ...common.errors import InvalidRequest
from .device import Device
from .options import Options

_MIN_DATAGRAM_BYTES: Final = 1024  # bytes; a limit below this is treated as an error
_MAX_PART_PREFIX_BYTES: Final = 100  # maximum length of the prefix of a part, in bytes


class SocketDeviceBase(Device):
    """Base class for audit devices that write to a socket."""

    _socket: socket.socket | None = None

    def connect(self, endpoints: Iterable[tuple[int, int, Any]], timeout: float) -> None:
        """Connect to the first of ``endpoints`` that works. Each is a tuple of address family, socket type and address.

        Raises the first OSError if none of them works.
        """
        errors = []
        for family, kind, address in endpoints:
            self._socket = socket.socket(family, kind)
            try:
                self._socket.settimeout(timeout)
                self._socket.connect(address)
                return
            except OSError as error:
                self.close()
                errors.append(error)
        raise errors[0]

    @override
    def close(self) -> None:
        """Close the socket if it is open, ignoring errors."""
        if self._socket is not None:
            with contextlib.suppress(OSError):
                self._socket.close()
            self._socket = None


def message_bytes(options: Options) -> int:
    """Read the ``message_bytes`` option: the maximum datagram length, or 0 for the system's limit."""
    max_bytes = options.unsigned_int("message_bytes", 0)
    if 0 < max_bytes < _MIN_DATAGRAM_BYTES:
        raise InvalidRequest(f"message_bytes must be at least {_MIN_DATAGRAM_BYTES}, or 0 for the system's limit")
    return max_bytes


def send(
    transmit: Callable[[bytes], object], prefix: bytes, entry: bytes, suffix: bytes = b"", *, max_bytes: int = 0
) -> None:
    """Pass an entry to ``transmit``, between ``prefix`` and ``suffix``, splitting it into several datagrams if
    necessary.

    Each datagram has at most ``max_bytes`` bytes; with 0, only the system's limit applies. Raises OSError on failure.
    """
    overhead = len(prefix) + len(suffix)
    count = (
        -(-len(entry) // (max_bytes - overhead - _MAX_PART_PREFIX_BYTES))
        if 0 < max_bytes < overhead + len(entry)
        else 1
    )
    while True:
        try:
            for text in _split_entry(entry, count):
                transmit(prefix + text + suffix)
            return
        except OSError as error:
            if error.errno != errno.EMSGSIZE or len(entry) < _MIN_DATAGRAM_BYTES * count:
                raise
            count *= 2


def _split_entry(entry: bytes, count: int) -> Iterator[bytes]:
    """Split an entry into ``count`` parts. If there are several, each is prefixed with its number and the entry's
    digest.
    """
    if count == 1:
        yield entry
        return
    digest, width = hashlib.sha256(entry).hexdigest(), len(str(count))
    cuts = [_utf8_boundary(entry, len(entry) * number // count) for number in range(count + 1)]
    for number, (begin, end) in enumerate(pairwise(cuts), 1):
        yield f"part {number:0{width}}/{count} of {digest}: ".encode() + entry[begin:end]


def _utf8_boundary(entry: bytes, offset: int) -> int:
    """Return the last offset up to ``offset`` that does not split a UTF-8 character."""
    while 0 < offset < len(entry) and entry[offset] & 0xC0 == 0x80:
        offset -= 1
    return offset
