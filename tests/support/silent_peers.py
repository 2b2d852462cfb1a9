"""Peers on loopback that fail silently, as machines and networks do."""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

KINDS = ("never responds", "drops packets")


@contextmanager
def silent_peer(kind: str, host: str = "127.0.0.1", port: int = 0) -> Iterator[int]:
    """Listen without ever accepting, and yield the port.

    The kernel completes connections until the backlog is full, and then drops the packets of new ones.
    """
    drops = kind == "drops packets"
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server((host, port), backlog=0 if drops else 1000))
        if drops:
            filler = stack.enter_context(socket.socket())
            filler.setblocking(False)
            filler.connect_ex(listener.getsockname())
        yield listener.getsockname()[1]


@contextmanager
def host_with_silent_first_address(port: int) -> Iterator[str]:
    """Yield a host name whose first address drops packets for ``port``, and whose second address is 127.0.0.1."""
    name, resolve, loop = "localhost", socket.getaddrinfo, asyncio.get_running_loop()

    def two_addresses(host, *arguments, **options):
        if host != name:
            return resolve(host, *arguments, **options)
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, port)) for ip in ("127.0.0.2", "127.0.0.1")]

    async def in_loop(*arguments, **options):
        return await asyncio.to_thread(two_addresses, *arguments, **options)

    with (
        silent_peer("drops packets", "127.0.0.2", port),
        patch("socket.getaddrinfo", two_addresses),
        patch.object(loop, "getaddrinfo", in_loop),
    ):
        yield name
