"""Parses private keys that clients import."""

from __future__ import annotations

import re

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import load_der_private_key

_ED25519_VERSION_2 = re.compile(
    rb"\x30(?:[\0-\x7f]|\x81.)\x02\x01\x01\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20(.{32})", re.DOTALL
)


def load_private_key(der: bytes) -> PrivateKeyTypes:
    """Load an unencrypted private key in PKCS #8, PKCS #1 or SEC 1. Raises ValueError, TypeError or
    UnsupportedAlgorithm. The caller must validate an untrusted RSA key with ``rsa_keys.is_consistent``.

    Some libraries, such as ring and Bouncy Castle, write Ed25519 keys in version 2 of PKCS #8 (RFC 5958), with the
    public key behind the private key. OpenSSL does not read this.
    """
    if match := _ED25519_VERSION_2.match(der):
        return Ed25519PrivateKey.from_private_bytes(match[1])
    return load_der_private_key(der, None, unsafe_skip_rsa_key_validation=True)
