"""Connects to a host that can have several addresses, of which some may drop packets.

The standard library and uvloop try the addresses one after another, so the first silent one uses up the caller's whole
timeout, on every attempt. These functions start on the next address after a short delay instead (RFC 8305).
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from ssl import SSLContext
from typing import Any, override

from . import resolver

_NEXT_ADDRESS_DELAY_SECONDS = 0.25


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Create the event loop of a server or an agent, which uses ``resolver``."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop()  # it calls ``socket.getaddrinfo``: see ``resolver.install``

    class Loop(uvloop.Loop):
        """uvloop itself resolves names in C, on four threads that all names share."""

        @override
        async def getaddrinfo(
            self, host: Any, port: Any, *, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0
        ) -> list[Any]:
            if not resolver.needs_lookup(host, flags):
                return await super().getaddrinfo(host, port, family=family, type=type, proto=proto, flags=flags)
            lookup = resolver.look_up(host)
            with suppress(TimeoutError):
                async with asyncio.timeout(lookup.seconds_to_wait):
                    await asyncio.wrap_future(lookup.answer)
            return lookup.results(port, family, type, proto, flags)

        @override
        async def create_connection(
            self, protocol_factory: Any, host: Any = None, port: Any = None, **options: Any
        ) -> Any:
            return await _connect(super().create_connection, protocol_factory, host, port, **options)

    return Loop()


async def connect_tls[P: asyncio.BaseProtocol](
    protocol: Callable[[], P], host: str, port: int, context: SSLContext
) -> tuple[asyncio.Transport, P]:
    """Like ``loop.create_connection``, on any event loop. The caller must set a timeout. Raises OSError."""
    create_connection = asyncio.get_running_loop().create_connection
    transport, instance = await _connect(create_connection, protocol, host, port, ssl=context, server_hostname=host)
    return transport, instance


async def _connect(
    create_connection: Callable[..., Awaitable[Any]],
    protocol: Callable[[], asyncio.BaseProtocol],
    host: Any,
    port: Any,
    **options: Any,
) -> Any:
    if not resolver.needs_lookup(host):
        return await create_connection(protocol, host, port, **options)
    if options.get("ssl") and options.get("server_hostname") is None:
        options["server_hostname"] = host
    connected = await _race(await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM))
    return await create_connection(protocol, sock=connected, **options)


async def connect_datagrams(protocol: asyncio.DatagramProtocol, host: str, port: int) -> asyncio.DatagramTransport:
    """Connect a UDP socket to the first address of ``host`` to which there is a route. Raises OSError."""
    loop = asyncio.get_running_loop()
    *others, last = [(str(each[4][0]), port) for each in await loop.getaddrinfo(host, port, type=socket.SOCK_DGRAM)]
    for address in others:
        with suppress(OSError):
            return (await loop.create_datagram_endpoint(lambda: protocol, remote_addr=address))[0]
    return (await loop.create_datagram_endpoint(lambda: protocol, remote_addr=last))[0]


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
