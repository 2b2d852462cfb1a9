"""Parses private keys that clients import."""

from contextlib import suppress

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import load_der_private_key


def load_private_key(der: bytes) -> PrivateKeyTypes:
    """Load an unencrypted private key in PKCS #8, PKCS #1 or SEC 1. Raises ValueError, TypeError or
    UnsupportedAlgorithm. The caller must validate an untrusted RSA key with ``rsa_keys.is_consistent``.

    Some libraries, such as ring and Bouncy Castle, write Ed25519 keys in version 2 of PKCS #8 (RFC 5958), with the
    public key behind the private key. OpenSSL does not read this.
    """
    try:
        return load_der_private_key(der, None, unsafe_skip_rsa_key_validation=True)
    except ValueError:
        if (seed := _ed25519_version_2_seed(der)) is None:
            raise
        return Ed25519PrivateKey.from_private_bytes(seed)


def _ed25519_version_2_seed(der: bytes) -> bytes | None:
    from asn1crypto.keys import PrivateKeyInfo  # slow to import

    with suppress(ValueError, TypeError, KeyError):  # KeyError is for an unknown algorithm.
        info = PrivateKeyInfo.load(der)
        if info["version"].native == 1 and info.algorithm == "ed25519":  # Versions are counted from 0.
            return bytes(info["private_key"].parsed.native)
    return None
