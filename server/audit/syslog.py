"""``syslog``: sends entries to the local syslog daemon (RFC 3164, in the variant of its local socket)."""

import os
import socket
from collections.abc import Sequence
from pathlib import Path
from typing import Final, Self, override

from ...common.errors import InvalidRequest
from ...common.host.paths import exists
from . import datagrams
from .options import Options

_FACILITIES: Final = {
    name: number for number, name in enumerate(
        ("KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV", "FTP")
    )
} | {f"LOCAL{number}": 16 + number for number in range(8)}  # fmt: skip
_SEVERITY_INFO: Final = 6
_DEFAULT_SOCKETS: Final = ("/dev/log", "/var/run/syslog", "/var/run/log")
_TIMEOUT_SECONDS: Final = 2.0


class SyslogDevice(datagrams.SocketDeviceBase):
    """Sends each entry as one syslog message, or as several if it is long.

    ``address`` is the daemon's socket, or empty for the default. ``max_bytes`` limits the size of a message; with 0,
    only the system's limit applies.
    """

    def __init__(self, facility: int, tag: str, address: str = "", max_bytes: int = 0) -> None:
        self._prefix = f"<{facility << 3 | _SEVERITY_INFO}>{tag}[{os.getpid()}]: ".encode()
        self._address, self._max_bytes = address, max_bytes

    @classmethod
    def from_options(cls, options: Options) -> Self:
        """Create an unconnected device from its options. Raises InvalidRequest if one is invalid, such as the facility
        or the tag.
        """
        facility = options.text("facility", "AUTH").upper()
        tag = options.text("tag", "vault")
        address, max_bytes = options.text("address"), datagrams.message_bytes(options)
        options.finish()
        if facility not in _FACILITIES:
            raise InvalidRequest(f"unknown facility; use one of: {', '.join(_FACILITIES)}")
        if not (tag.isascii() and tag.isprintable() and len(tag) <= 64) or set(tag) & set(" :[]"):
            raise InvalidRequest(
                "tag must be at most 64 printable ASCII characters, without spaces, colons or brackets"
            )
        return cls(_FACILITIES[facility], tag, address, max_bytes)

    @override
    def start_networking(self) -> None:
        """Connect to the Unix socket of the syslog daemon, trying datagram mode and then stream mode. Without a
        configured address, use the first default socket that exists.
        """
        self.close()
        address = self._address or next((path for path in _DEFAULT_SOCKETS if exists(Path(path))), _DEFAULT_SOCKETS[0])
        self.connect(
            [(socket.AF_UNIX, kind, address) for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM)], _TIMEOUT_SECONDS
        )

    @override
    def write(self, entries: Sequence[bytes]) -> None:
        """Send each entry to syslog, connecting first if necessary. After a socket error other than a timeout,
        reconnect and retry the entry once.
        """
        if self._socket is None:
            self.start_networking()
        for entry in entries:
            text = entry.rstrip(b"\n")
            try:
                self._send(text)
            except TimeoutError:
                raise
            except OSError:
                self.start_networking()  # the daemon was restarted
                self._send(text)

    def _send(self, text: bytes) -> None:
        """Send one entry with the syslog header, split into several messages if it is too long. On a stream socket,
        each message ends with a NUL byte.
        """
        assert self._socket is not None
        end = b"\0" if self._socket.type == socket.SOCK_STREAM else b""
        datagrams.send(self._socket.sendall, self._prefix, text, end, max_bytes=self._max_bytes)
