"""Relays the audit entries that a worker formats to the server, whose audit devices record them.

There is one connection per device. The worker sends a group of entries, and the server responds with an error message,
or with an empty message once they are recorded. Only then does the worker send the next group.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, cast, override

from ...audit.device import Device

_LENGTH_PREFIX_BYTES: Final = 4


class _MessageProtocol(asyncio.Protocol):
    """One end of a connection that carries length-prefixed messages, one at a time."""

    _transport: asyncio.Transport

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._received = bytearray()

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    @override
    def data_received(self, data: bytes) -> None:
        """Buffer ``data``, and pass the message without its length prefix to the callback once it is complete."""
        self._received += data
        if len(self._received) == _LENGTH_PREFIX_BYTES + int.from_bytes(self._received[:_LENGTH_PREFIX_BYTES], "big"):
            message, self._received = bytes(self._received[_LENGTH_PREFIX_BYTES:]), bytearray()
            self._on_message(message)

    def _on_message(self, message: bytes) -> None:
        raise NotImplementedError

    def _send_message(self, message: bytes) -> None:
        if not self._transport.is_closing():  # otherwise the other process has exited
            self._transport.write(len(message).to_bytes(_LENGTH_PREFIX_BYTES, "big") + message)


class Relay(_MessageProtocol, Device):
    """The worker's end: an audit ``Device`` that forwards entries to one of the server's devices."""

    _on_written: Callable[[str], None]

    def send(self, entries: Sequence[bytes], on_written: Callable[[str], None]) -> None:
        """Send entries to the server. ``on_written`` is later called with the error message, or an empty string on
        success.
        """
        self._on_written = on_written
        self._send_message(b"".join(entries))

    @override
    def _on_message(self, message: bytes) -> None:
        self._on_written(message.decode())

    @override
    def write(self, entries: Sequence[bytes]) -> None:
        raise NotImplementedError  # ``send`` is called instead

    @override
    def close(self) -> None:
        self._loop.call_soon_threadsafe(self._transport.close)


class RelayReceiver(_MessageProtocol):
    """The server's end, which passes a worker's entries to an audit device and reports the result."""

    def __init__(self, record: Callable[[bytes, Callable[[str], None]], None]) -> None:
        """``record`` receives the entries, and a callback for the error message (empty on success)."""
        super().__init__()
        self._record = record

    @override
    def _on_message(self, message: bytes) -> None:
        self._record(message, lambda error: self._send_message(error.encode()))
