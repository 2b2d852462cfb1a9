"""The PROXY protocol, versions 1 and 2, with which a TCP load balancer reports the address of the client.

See https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt. Clients can send such a header too, so
``proxy_protocol_authorized_addrs`` lists the trusted load balancers.
"""

import asyncio
import socket
from typing import Final

from ..config import ListenerConfig
from .forwarded import is_in_networks, normalize_ip

_V1_SIGNATURE: Final = b"PROXY "
_V2_SIGNATURE: Final = b"\r\n\r\n\0\r\nQUIT\n"
_MAX_V1_HEADER_BYTES = 107  # section 2.1
_ADDRESS_LENGTHS = {0x11: 4, 0x21: 16}  # bytes, by family and transport: TCP over IPv4 and over IPv6
_POLL_INTERVAL_SECONDS = 0.01  # while a header is incomplete

ClientAddress = tuple[str, int]
"""An IP address and a port."""


class BadProxy(OSError):
    """The PROXY header is invalid or its sender is not authorized, so the connection must be closed."""


async def read_proxy_header(connection: socket.socket, peer: str, listener: ListenerConfig) -> ClientAddress | None:
    """Consume the PROXY header, if any, of a connection whose first data has arrived.

    Returns the client address from the header, or None if ``peer`` itself counts as the client. Raises BadProxy if the
    header is invalid or the peer is denied.
    """
    authorized = listener.proxy_protocol_behavior == "use_always" or is_in_networks(
        peer, listener.proxy_protocol_authorized_addrs
    )
    if not authorized and listener.proxy_protocol_behavior == "deny_unauthorized":
        raise BadProxy("proxy_protocol_authorized_addrs does not contain this address")
    match await _peek_signature(connection):
        case b"":
            client = None
        case signature if signature == _V1_SIGNATURE:
            client = _parse_v1(await _read_v1_line(connection))
        case _:
            client = await _read_v2(connection)
    return client if authorized else None


async def _peek_signature(connection: socket.socket) -> bytes:
    """Return the signature of a version 1 or 2 header without consuming it, or empty bytes if there is no header."""
    while True:
        peeked = connection.recv(len(_V2_SIGNATURE), socket.MSG_PEEK)
        for signature in (_V1_SIGNATURE, _V2_SIGNATURE):
            if peeked.startswith(signature):
                return signature
        if not peeked or not (_V1_SIGNATURE.startswith(peeked) or _V2_SIGNATURE.startswith(peeked)):
            return b""
        await asyncio.sleep(_POLL_INTERVAL_SECONDS)


async def _read_v1_line(connection: socket.socket) -> bytes:
    """Read a version 1 header, and return it without the line ending."""
    while True:
        peeked = connection.recv(_MAX_V1_HEADER_BYTES, socket.MSG_PEEK)
        line, end, _ = peeked.partition(b"\r\n")
        if end:
            connection.recv(len(line + end))
            return line
        if len(peeked) == _MAX_V1_HEADER_BYTES:
            raise BadProxy("the PROXY header is not terminated")
        await asyncio.sleep(_POLL_INTERVAL_SECONDS)


def _parse_v1(line: bytes) -> ClientAddress | None:
    """Parse a version 1 header (section 2.1): ``PROXY TCP4 CLIENT SERVER CLIENT-PORT SERVER-PORT`` or ``PROXY
    UNKNOWN``.
    """
    try:
        _, family, *rest = line.decode("ascii").split(" ")
        if family == "UNKNOWN":
            return None
        client, _, port, _ = rest
        if family not in ("TCP4", "TCP6"):
            raise ValueError(family)
        return normalize_ip(client), int(port)
    except ValueError:
        raise BadProxy("the PROXY header is invalid") from None


async def _read_v2(connection: socket.socket) -> ClientAddress | None:
    """Read and parse a version 2 header (section 2.2). Returns None if it does not name a TCP client."""
    head = await _read_exactly(connection, len(_V2_SIGNATURE) + 4)
    command, family = head[12], head[13]
    rest = await _read_exactly(connection, int.from_bytes(head[14:]))
    length = _ADDRESS_LENGTHS.get(family)
    if command == 0x20 or (command == 0x21 and length is None):  # a health check of the proxy, or no TCP connection
        return None
    if command != 0x21 or length is None or len(rest) < 2 * length + 4:
        raise BadProxy("the PROXY header is invalid")
    return normalize_ip(rest[:length]), int.from_bytes(rest[2 * length : 2 * length + 2])


async def _read_exactly(connection: socket.socket, length: int) -> bytes:
    """Read exactly ``length`` bytes. Raises BadProxy if the connection closes first."""
    loop, data = asyncio.get_running_loop(), b""
    while len(data) < length:
        if not (chunk := await loop.sock_recv(connection, length - len(data))):
            raise BadProxy("the PROXY header is incomplete")
        data += chunk
    return data
