"""Connects to a host that can have several addresses, of which some may drop packets.

The standard library and uvloop try the addresses one after another, so the first silent one uses up the caller's whole
timeout, on every attempt. These functions start on the next address after a short delay instead (RFC 8305).
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Sequence
from ipaddress import ip_address
from ssl import SSLContext
from typing import Any, TypeVar

P = TypeVar("P", bound=asyncio.BaseProtocol)
_NEXT_ADDRESS_DELAY_SECONDS = 0.25


async def connect_tls(
    protocol: Callable[[], P], host: str, port: int, context: SSLContext
) -> tuple[asyncio.Transport, P]:
    """Like ``loop.create_connection``. The caller must set a timeout. Raises OSError."""
    loop = asyncio.get_running_loop()
    if _is_ip_address(host):
        return await loop.create_connection(protocol, host, port, ssl=context, server_hostname=host)
    connected = await _race(await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM))
    return await loop.create_connection(protocol, sock=connected, ssl=context, server_hostname=host)


def connect_blocking(address: tuple[str, int], timeout: float) -> socket.socket:
    """Like ``socket.create_connection``, with one ``timeout`` for all addresses. Call this outside an event loop."""
    candidates = socket.getaddrinfo(*address, type=socket.SOCK_STREAM)
    if len(candidates) == 1:
        return socket.create_connection(address, timeout)
    connected = asyncio.run(_race(candidates, timeout))
    connected.settimeout(timeout)
    return connected


async def _race(candidates: Sequence[Any], seconds: float | None = None) -> socket.socket:
    """Return a non-blocking socket that is connected to one of the results of ``getaddrinfo``."""
    from aiohappyeyeballs import start_connection

    async with asyncio.timeout(seconds):
        return await start_connection(candidates, happy_eyeballs_delay=_NEXT_ADDRESS_DELAY_SECONDS)


def _is_ip_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
