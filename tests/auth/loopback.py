"""Restricts the network to loopback, so that tests of cloud clients cannot reach another machine by mistake."""

import contextlib
import ipaddress
import os
import socket
from collections.abc import Iterator
from typing import Any
from unittest import mock


class Forbidden(AssertionError):
    """A test would have contacted another machine."""


def _check(host: object) -> None:
    if host in (None, "", "localhost"):
        return
    try:
        local = ipaddress.ip_address(str(host)).is_loopback
    except ValueError:
        local = False
    if not local:
        raise Forbidden(f"a test may not contact {host}")


@contextlib.contextmanager
def only_loopback(**environment: str) -> Iterator[None]:
    """Make DNS lookups of other hosts and connections to them fail before anything is sent.

    ``environment`` holds environment variables to set for the duration of the block.
    """
    lookup, connect, connect_ex = socket.getaddrinfo, socket.socket.connect, socket.socket.connect_ex

    def checked_lookup(host: Any, *more: Any, **options: Any) -> Any:
        _check(host.decode() if isinstance(host, bytes) else host)
        return lookup(host, *more, **options)

    def checked(original: Any) -> Any:
        def call(self: socket.socket, address: Any) -> Any:
            if self.family != socket.AF_UNIX:
                _check(address[0])
            return original(self, address)

        return call

    with (
        mock.patch.dict(os.environ, environment),
        mock.patch.object(socket, "getaddrinfo", checked_lookup),
        mock.patch.object(socket.socket, "connect", checked(connect)),
        mock.patch.object(socket.socket, "connect_ex", checked(connect_ex)),
    ):
        yield
