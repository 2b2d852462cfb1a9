"""Determines the address and certificates of a client behind a proxy, from ``X-Forwarded-For`` and related headers.

Only proxies in ``x_forwarded_for_authorized_addrs`` are trusted. Without this list, the headers are ignored.
"""

import base64
import binascii
import ipaddress
import re
import ssl
from collections.abc import Iterable
from urllib.parse import unquote_to_bytes

from ...common.errors import InvalidRequest
from ...common.trust import certificates_in
from ..config import ListenerConfig
from ..config.values import Network
from .http_request import HttpRequest

_MAX_CERTIFICATE_BYTES = 64 << 10
_DER_SEQUENCE_TAG = b"0"  # the tag with which a certificate begins in DER


def client_address(request: HttpRequest, listener: ListenerConfig) -> str:
    """Return the client's IP address, using X-Forwarded-For from a trusted proxy. It is empty for a Unix socket.

    Raises InvalidRequest if the header is malformed, or if it is missing or untrusted and the listener rejects that.
    """
    peer = request.protocol.client
    if not listener.x_forwarded_for_authorized_addrs:
        return peer
    headers = request.headers.getall("X-Forwarded-For", [])
    if not any(headers):
        if listener.x_forwarded_for_reject_not_present:
            raise InvalidRequest("missing x-forwarded-for header and configured to reject when not present")
        return peer
    if not is_in_networks(peer, listener.x_forwarded_for_authorized_addrs):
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
    """Return the client's certificates (DER), leaf first, from the TLS connection or from a trusted proxy's header.

    Raises InvalidRequest if the header is repeated or cannot be decoded.
    """
    name = listener.x_forwarded_for_client_cert_header
    if not name:
        return request.protocol.certificates
    text, *duplicates = request.headers.getall(name, [""])
    if not (text or duplicates) or not is_in_networks(
        request.protocol.client, listener.x_forwarded_for_authorized_addrs
    ):
        return ()
    if duplicates:  # the proxy has added its header to the client's
        raise InvalidRequest(f"header {name} was sent more than once")
    try:
        return _decode_certificates(text, listener.x_forwarded_for_client_cert_decoders)
    except ValueError, binascii.Error:
        raise InvalidRequest(f"header {name} has no certificate in the configured encoding") from None


def normalize_ip(address: str | bytes) -> str:
    """Return the canonical form of an IP address. Raises ValueError if it is invalid.

    IPv4-mapped addresses such as ``::ffff:192.0.2.1``, which dual-stack proxies report, are converted to IPv4.
    """
    ip = ipaddress.ip_address(address)
    return str((isinstance(ip, ipaddress.IPv6Address) and ip.ipv4_mapped) or ip)


def is_in_networks(peer: str, networks: Iterable[Network]) -> bool:
    """Return whether ``peer`` is an IP address in one of the networks."""
    try:
        address = ipaddress.ip_address(peer)
    except ValueError:
        return False
    return any(address in network for network in networks)


_WITH_PORT = re.compile(r"\[(?P<six>[^\]]+)\](?::\d+)?|(?P<four>[\d.]+):\d+")


def _hop_address(hop: str) -> str:
    """Parse one X-Forwarded-For hop, ignoring the port that some proxies add."""
    match = _WITH_PORT.fullmatch(hop)
    text = (match["six"] or match["four"]) if match else hop
    try:
        return normalize_ip(text)
    except ValueError:
        raise InvalidRequest("malformed x-forwarded-for header: a hop is not an IP address") from None


_UNQUOTED = (b"uri", b"dns")
_ENVOY_PAIR = re.compile(rb'\s*(\w+)=(?:"((?:[^"\\]|\\.)*)"|([^";,]*+))\s*([;,]|$)')


def _envoy_certificate(header: bytes) -> bytes:
    """Extract the certificate from the last element of Envoy's XFCC header, which the nearest proxy added.

    Clients choose the names in their certificates, so quoted values must be skipped as a whole. Envoy does not quote
    URIs and DNS names, so nothing after one is trusted. Raises ValueError if the header is malformed or ambiguous.
    """
    certificate, position = b"", 0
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
            certificate = quoted or plain or b""
        if end == b",":  # another element follows
            certificate = b""
        position = pair.end()
    return certificate


def _decode_certificates(text: str, decoders: tuple[str, ...]) -> tuple[bytes, ...]:
    """Apply ``decoders`` to a header and return its certificates (DER). Raises ValueError if there are none.

    Some proxies append CA certificates, separated by commas.
    """
    values = [text.encode("ascii")]
    for decoder in decoders:
        match decoder:
            case "URL":
                values = [unquote_to_bytes(value) for value in values]
            case "BASE64":
                values = [base64.b64decode(part, validate=True) for value in values for part in value.split(b",")]
            case "RFC9440":  # section 2.1: base64 between colons
                if not all(value.startswith(b":") and value.endswith(b":") for value in values):
                    raise ValueError(decoder)
                values = [base64.b64decode(value[1:-1], validate=True) for value in values]
            case "ENVOY":
                values = [unquote_to_bytes(_envoy_certificate(value)) for value in values]
            case _:  # PEM, or DER, as Vault calls it
                text = b"\n".join(values).decode("ascii")
                values = [ssl.PEM_cert_to_DER_cert(part) for part in certificates_in(text)]
    certificates: list[bytes] = []
    for value in values:
        is_der = value.startswith(_DER_SEQUENCE_TAG)
        certificates += [value] if is_der else [base64.b64decode(part, validate=True) for part in value.split(b",")]
    if (
        not certificates
        or not all(part.startswith(_DER_SEQUENCE_TAG) for part in certificates)
        or sum(map(len, certificates)) > _MAX_CERTIFICATE_BYTES
    ):
        raise ValueError("no certificate")
    return tuple(certificates)
