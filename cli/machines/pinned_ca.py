"""Downloads the certificate of a server's own CA, and accepts it only if its public key has a known fingerprint.

The fingerprint is of the key (RFC 7469), as in kubeadm, so it also matches a renewed certificate. An attacker can put
that key into a certificate of their own, but cannot sign a server certificate with it.
"""

from __future__ import annotations

import hashlib
import re
import ssl
from base64 import b64decode
from contextlib import suppress
from urllib.parse import quote

from ..http import transport

_MAX_CHAIN_BYTES = 1 << 16
_PEM_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]+)-----END CERTIFICATE-----")
_SEQUENCE, _INTEGER, _VERSION = 0x30, 0x02, 0xA0
# version, serialNumber, signature, issuer, validity and subject (RFC 5280, section 4.1)
_TAGS_BEFORE_KEY = _VERSION, _INTEGER, _SEQUENCE, _SEQUENCE, _SEQUENCE, _SEQUENCE


def fetch_pinned_ca(address: transport.Address, mount: str, fingerprint: str, timeout: float) -> str:
    """Return the matching certificates of the PKI mount in PEM, or "" if there are none. Raises TransportError.

    The server is not verified yet, so the request has no headers.
    """
    target = f"{address.prefix}/v1/{quote(mount.strip('/'))}/ca_chain"
    response = transport.exchange(address, transport.TLS(skip_verify=True), "GET", target, {}, None, timeout)
    matching = []
    for encoded in _PEM_CERTIFICATE.findall(response.body[:_MAX_CHAIN_BYTES]):
        with suppress(ValueError):
            certificate = b64decode(encoded)
            if hashlib.sha256(_public_key(certificate)).hexdigest() == fingerprint:
                matching.append(ssl.DER_cert_to_PEM_cert(certificate))
    return "".join(matching)


def _public_key(certificate: bytes) -> bytes:
    """Return the SubjectPublicKeyInfo of a DER certificate, which ``ssl`` cannot extract. Raises ValueError."""
    content, trailing = _split_element(certificate, _SEQUENCE)
    if trailing:
        raise ValueError("data follows the certificate")
    fields, _ = _split_element(content, _SEQUENCE)
    for tag in _TAGS_BEFORE_KEY:
        _, fields = _split_element(fields, tag)
    _, after_key = _split_element(fields, _SEQUENCE)
    return fields[: len(fields) - len(after_key)]


def _split_element(data: bytes, tag: int) -> tuple[bytes, bytes]:
    """Return the content of the first element, and what follows it.

    Other tags and indefinite lengths are rejected, so that OpenSSL cannot find a different key in the same bytes.
    """
    if len(data) < 2 or data[0] != tag or data[1] == 0x80:
        raise ValueError("unexpected DER element")
    start = 2 + max(data[1] - 0x80, 0)
    end = start + (data[1] if start == 2 else int.from_bytes(data[2:start]))
    if end > len(data):
        raise ValueError("truncated DER element")
    return data[start:end], data[end:]
