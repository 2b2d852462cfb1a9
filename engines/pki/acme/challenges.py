"""Validators for the challenge types http-01 and dns-01 (RFC 8555 section 8) and tls-alpn-01 (RFC 8737).

Clients can make the server connect to any address that the settings allow. Error messages therefore contain neither
addresses nor response content.
"""

import asyncio
import contextlib
import hashlib
import ipaddress
import ssl
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final
from urllib.parse import SplitResult, quote, urljoin, urlsplit

from cryptography import x509

from ....framework.clients.http_client import HttpClient, TransportError, read_body
from ....framework.formats.base64text import encode_urlsafe
from ..lenient_der import PARSE_ERRORS
from .network import Network
from .problems import ConnectionFailed, IncorrectResponse, TlsFailed

Validator = Callable[[str, str, Network], Awaitable[None]]
"""Validates a name or an address, given the expected key authorization; raises Problem."""

_PORTS = {"http": 80, "https": 443}
_MAX_REDIRECTS = 10
_MAX_RESPONSE_BYTES = 4096
_URL_SAFE_CHARACTERS = "%/?:@!$&'()*+,;=~"  # Not percent-encoded in a path or query.
_ALPN = "acme-tls/1"
_ACME_IDENTIFIER = x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31")
_OCTET_STRING = b"\x04\x20"  # DER header of a 32-byte OCTET STRING.


async def http_01(name: str, key_authorization: str, network: Network) -> None:
    """Validate http-01 (section 8.3). Hosts of redirects are looked up and checked in the same way."""
    url = f"http://{_url_host(name)}/.well-known/acme-challenge/{key_authorization.partition('.')[0]}"
    for _ in range(_MAX_REDIRECTS + 1):
        target = _parse_target(url)
        status, location, body = await _http_get(target, await network.addresses(target.hostname or ""))
        if not location:
            break
        url = urljoin(url, location)
    else:
        raise ConnectionFailed(f"more than {_MAX_REDIRECTS} redirects")
    if status != 200:
        raise IncorrectResponse(f"the host {name} responded with status {status} instead of the key authorization")
    if body.rstrip() != key_authorization.encode():
        raise IncorrectResponse(f"the response from {name} does not match the key authorization")


def _parse_target(url: str) -> SplitResult:
    """Parse ``url``; raises ConnectionFailed if it must not be followed."""
    try:
        target = urlsplit(url)
        if target.hostname and (target.port or _PORTS[target.scheme]) in _PORTS.values():
            return target
    except KeyError, ValueError:
        pass
    raise ConnectionFailed("redirects must use http or https, on port 80 or 443")


async def _http_get(target: SplitResult, addresses: Iterable[str]) -> tuple[int, str, bytes]:
    """Send a GET request to each address in turn, and return status, redirect location and body of the first response.

    Proxies are bypassed, because a proxy would resolve the host again and might get an address that is not allowed.
    """
    port = target.port or _PORTS[target.scheme]
    path = quote(f"{target.path or '/'}?{target.query}" if target.query else target.path, safe=_URL_SAFE_CHARACTERS)
    headers = {"Host": target.netloc.rpartition("@")[2], "Accept-Encoding": "identity"}
    http = HttpClient(_unverified_tls_context(), server_name=target.hostname or "", proxies=False)
    try:
        for address in addresses:
            with contextlib.suppress(TransportError):
                url = f"{target.scheme}://{_url_host(address)}:{port}{path}"
                async with http.stream("GET", url, headers=headers) as response:
                    location = response.headers.get("Location", "") if 300 <= response.status < 400 else ""
                    return response.status, location, await read_body(response, _MAX_RESPONSE_BYTES + 1)
    finally:
        await http.close()
    raise ConnectionFailed(f"{target.hostname} does not respond to {target.scheme} on port {port}")


def _unverified_tls_context() -> ssl.SSLContext:
    """Return a TLS context for hosts that may not have a valid certificate yet."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


async def dns_01(name: str, key_authorization: str, network: Network) -> None:
    """Validate a dns-01 challenge (RFC 8555 section 8.4). Raises IncorrectResponse unless a TXT record at
    ``_acme-challenge.NAME`` contains the digest of the key authorization.
    """
    record = f"_acme-challenge.{name}"
    expected = encode_urlsafe(hashlib.sha256(key_authorization.encode()).digest()).encode()
    if expected not in (records := await network.txt_records(record)):
        message_start = (
            f"none of the {len(records)} TXT records of {record} has" if records else f"{record} has no TXT record with"
        )
        raise IncorrectResponse(f"{message_start} the digest of the key authorization")


async def tls_alpn_01(name: str, key_authorization: str, network: Network) -> None:
    """Validate tls-alpn-01 (RFC 8737 section 3; for IP addresses, RFC 8738 section 6)."""
    expected: x509.GeneralName = x509.DNSName(name)
    server_name = name
    with contextlib.suppress(ValueError):
        address = ipaddress.ip_address(name)
        expected, server_name = x509.IPAddress(address), address.reverse_pointer
    raw = await _fetch_certificate(name, server_name, await network.addresses(name))
    digest = hashlib.sha256(key_authorization.encode()).digest()
    try:
        extensions = x509.load_der_x509_certificate(raw).extensions
        names = list(extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
        proof = extensions.get_extension_for_oid(_ACME_IDENTIFIER)
    except (x509.ExtensionNotFound, *PARSE_ERRORS):
        raise IncorrectResponse(f"the host {name} presented a certificate that is not valid for {_ALPN}") from None
    value = proof.value.value if isinstance(proof.value, x509.UnrecognizedExtension) else b""
    if names != [expected] or not proof.critical or value != _OCTET_STRING + digest:
        raise IncorrectResponse(f"the host {name} presented a certificate for another name or key authorization")


async def _fetch_certificate(name: str, server_name: str, addresses: Iterable[str]) -> bytes:
    """Return the DER certificate of the first address that negotiates acme-tls/1, sending ``server_name`` as SNI."""
    context = _unverified_tls_context()  # the certificate itself is the proof
    context.set_alpn_protocols([_ALPN])
    reachable = False
    for address in addresses:
        try:
            _, writer = await asyncio.open_connection(address, 443, ssl=context, server_hostname=server_name)
        except ssl.SSLError:
            reachable = True
            continue
        except OSError:
            continue
        connection: ssl.SSLObject = writer.get_extra_info("ssl_object")
        writer.close()
        if connection.selected_alpn_protocol() == _ALPN and (raw := connection.getpeercert(binary_form=True)):
            return raw
        reachable = True
    if reachable:
        raise TlsFailed(f"the host {name} does not support {_ALPN} on port 443")
    raise ConnectionFailed(f"{name} does not respond on port 443")


def _url_host(address: str) -> str:
    """Return a host name or an address as it is written in a URL."""
    return f"[{address}]" if ":" in address else address


VALIDATORS: Final[Mapping[str, Validator]] = {"http-01": http_01, "dns-01": dns_01, "tls-alpn-01": tls_alpn_01}
