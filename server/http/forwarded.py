"""The client's address and certificates if there is a proxy, from ``X-Forwarded-For`` and certificate headers.

Only proxies in ``x_forwarded_for_authorized_addrs`` are trusted. Without this list, the headers are ignored.
"""

from __future__ import annotations

import base64
import binascii
import ipaddress
import re
import ssl
from collections.abc import Iterable
from urllib.parse import unquote_to_bytes

from ...framework.errors import InvalidRequest
from ...framework.trust import certificates_in
from ..config import ListenerConfig
from ..config.values import Network
from .http_request import HttpRequest

_MAX_CERTIFICATES = 64 << 10  # bytes
_SEQUENCE = b"0"  # the tag with which a certificate begins in DER


def client_address(request: HttpRequest, listener: ListenerConfig) -> str:
    """The client's IP address as text; ``""`` for a Unix socket. Raises InvalidRequest if the header is missing or not
    from a trusted proxy, and the listener rejects that."""
    peer = request.protocol.client
    if not listener.x_forwarded_for_authorized_addrs:
        return peer
    headers = request.headers.getall("X-Forwarded-For", [])
    if not any(headers):
        if listener.x_forwarded_for_reject_not_present:
            raise InvalidRequest("missing x-forwarded-for header and configured to reject when not present")
        return peer
    if not is_within(peer, listener.x_forwarded_for_authorized_addrs):
        if listener.x_forwarded_for_reject_not_authorized:
            raise InvalidRequest(
                "client address not authorized for x-forwarded-for and configured to reject connection"
            )
        return peer
    hops = [hop.strip() for header in headers for hop in header.split(",")]
    index = len(hops) - 1 - listener.x_forwarded_for_hop_skips
    if index < 0:
        raise InvalidRequest(
            "malformed x-forwarded-for configuration or request, hops to skip "
            f"({listener.x_forwarded_for_hop_skips}) would skip before earliest chain link (chain length {len(hops)})"
        )
    return _hop_address(hops[index])


def client_certificates(request: HttpRequest, listener: ListenerConfig) -> tuple[bytes, ...]:
    """The certificates of the client (DER), its own first: from the connection, or from the header of a proxy, which
    has verified it. Raises InvalidRequest if the header cannot be decoded."""
    name = listener.x_forwarded_for_client_cert_header
    if not name:
        return request.protocol.certificates
    text, *more = request.headers.getall(name, [""])
    if not (text or more) or not is_within(request.protocol.client, listener.x_forwarded_for_authorized_addrs):
        return ()
    if more:  # the proxy has added its header to the client's
        raise InvalidRequest(f"header {name} was sent more than once")
    try:
        return _decoded(text, listener.x_forwarded_for_client_cert_decoders)
    except (ValueError, binascii.Error):
        raise InvalidRequest(f"header {name} has no certificate in the configured encoding") from None


def normal(address: str | bytes) -> str:
    """An IP address in its usual form. Proxies on dual-stack sockets name IPv4 clients by ``::ffff:192.0.2.1``. Raises
    ValueError."""
    found = ipaddress.ip_address(address)
    return str((found.version == 6 and found.ipv4_mapped) or found)


def is_within(peer: str, networks: Iterable[Network]) -> bool:
    """Whether an address is in one of the networks. If it is not an address, it is not."""
    try:
        address = ipaddress.ip_address(peer)
    except ValueError:
        return False
    return any(address in network for network in networks)


_WITH_PORT = re.compile(r"\[(?P<six>[^\]]+)\](?::\d+)?|(?P<four>[\d.]+):\d+")


def _hop_address(hop: str) -> str:
    """Parse an address in the header. Some proxies add the port."""
    match = _WITH_PORT.fullmatch(hop)
    text = (match["six"] or match["four"]) if match else hop
    try:
        return normal(text)
    except ValueError:
        raise InvalidRequest("malformed x-forwarded-for header: a hop is not an IP address") from None


_UNQUOTED = (b"uri", b"dns")
_ENVOY_PAIR = re.compile(rb'\s*(\w+)=(?:"((?:[^"\\]|\\.)*)"|([^";,]*+))\s*([;,]|$)')


def _envoy_certificate(header: bytes) -> bytes:
    """The certificate in the last element, which comes from the nearest proxy. Raises ValueError.

    Clients choose the names in their certificates. Quoted values must therefore be skipped as a whole. Envoy does not
    quote URIs and DNS names, so nothing that follows one is believed.
    """
    found, position = b"", 0
    while position < len(header):
        pair = _ENVOY_PAIR.match(header, position)
        if pair is None:
            raise ValueError("ENVOY")
        name, quoted, plain, end = pair.groups()
        if name.lower() in _UNQUOTED and quoted is None:
            if b"," in header[position:]:  # another element, or a part of the name
                raise ValueError("ENVOY")
            break
        if name.lower() == b"cert":
            found = quoted or plain or b""
        if end == b",":  # another element follows
            found = b""
        position = pair.end()
    return found


def _decoded(text: str, decoders: tuple[str, ...]) -> tuple[bytes, ...]:
    """The certificates in a header (DER). Some proxies add those of CAs, after a comma. Raises ValueError."""
    values = [text.encode("ascii")]
    for decoder in decoders:
        match decoder:
            case "URL":
                values = [unquote_to_bytes(value) for value in values]
            case "BASE64":
                values = [base64.b64decode(each, validate=True) for value in values for each in value.split(b",")]
            case "RFC9440":  # section 2.1: base64 between colons
                if not all(value.startswith(b":") and value.endswith(b":") for value in values):
                    raise ValueError(decoder)
                values = [base64.b64decode(value[1:-1], validate=True) for value in values]
            case "ENVOY":
                values = [unquote_to_bytes(_envoy_certificate(value)) for value in values]
            case _:  # PEM, or DER, as Vault calls it
                text = b"\n".join(values).decode("ascii")
                values = [ssl.PEM_cert_to_DER_cert(each) for each in certificates_in(text)]
    found: list[bytes] = []
    for value in values:
        whole = value.startswith(_SEQUENCE)
        found += [value] if whole else [base64.b64decode(each, validate=True) for each in value.split(b",")]
    if not found or not all(each.startswith(_SEQUENCE) for each in found) or sum(map(len, found)) > _MAX_CERTIFICATES:
        raise ValueError("no certificate")
    return tuple(found)
