"""Wraps keys for transport between systems, in the format of "bring your own key".

A wrapped key starts with a one-time AES-256 key, encrypted with RSA-OAEP (RFC 8017, section 7.1). The key itself
follows, wrapped with the AES key by AES-KWP (RFC 5649). Symmetric keys are wrapped as raw bytes, others as PKCS #8 (RFC
5958) in DER.
"""

import secrets

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.padding import MGF1, OAEP
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey
from cryptography.hazmat.primitives.keywrap import (
    InvalidUnwrap,
    aes_key_unwrap_with_padding,
    aes_key_wrap_with_padding,
)

from ...common.errors import InvalidRequest

_HASHES: dict[str, hashes.HashAlgorithm] = {
    "SHA1": hashes.SHA1(),  # noqa: S303  # in OAEP nothing rests on collisions
    "SHA224": hashes.SHA224(), "SHA256": hashes.SHA256(), "SHA384": hashes.SHA384(),
    "SHA512": hashes.SHA512(),
}  # fmt: skip
_TRANSPORT_BYTES = 32


def oaep(hash_name: str) -> OAEP:
    """Return RSA-OAEP padding with this hash (case-insensitive) for both the label and MGF1. Raises InvalidRequest."""
    algorithm = _HASHES.get(hash_name.upper())
    if algorithm is None:
        raise InvalidRequest(f"unknown hash function: {hash_name[:64]}")
    return OAEP(MGF1(algorithm), algorithm, None)


def wrap(key: bytes, recipient: RSAPublicKey, padding: OAEP) -> bytes:
    """Wrap ``key`` for the owner of the private key of ``recipient``."""
    transport = secrets.token_bytes(_TRANSPORT_BYTES)
    return recipient.encrypt(transport, padding) + aes_key_wrap_with_padding(transport, key)


def unwrap(wrapped: bytes, wrapping_key: RSAPrivateKey, padding: OAEP) -> bytes:
    """Unwrap a key with the RSA private key, which takes tens of milliseconds. Raises InvalidRequest on failure."""
    length = wrapping_key.key_size // 8
    if len(wrapped) <= length:
        raise InvalidRequest("provided ciphertext is too short")
    try:
        transport = wrapping_key.decrypt(wrapped[:length], padding)
    except ValueError:
        raise InvalidRequest(
            "the key cannot be unwrapped: it was wrapped with a different wrapping key or hash function"
        ) from None
    if len(transport) != _TRANSPORT_BYTES:
        raise InvalidRequest("expected ephemeral AES key to be 256-bit")
    try:
        return aes_key_unwrap_with_padding(transport, wrapped[length:])
    except InvalidUnwrap:
        raise InvalidRequest("the key cannot be unwrapped: it was changed after it was wrapped") from None
