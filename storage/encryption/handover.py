"""Passes a new root key to the other unsealed nodes, through storage that the holder of the old keys may read.

Each node has an X25519 *handover key*, which exists only in its memory. The root key is encrypted to each of these with
HPKE (RFC 9180), so no snapshot, log or disk contains a path from the old keys to the new ones.
"""

from collections.abc import Collection
from contextlib import suppress

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

_SUITE = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
_CONTEXT = b"caveau root key handover"
_MESSAGE_BYTES = 80  # the encapsulated key, the root key and the tag


def public_key(private_key: bytes) -> bytes:
    return X25519PrivateKey.from_private_bytes(private_key).public_key().public_bytes_raw()


def encrypt(root_key: bytes, public_keys: Collection[bytes]) -> bytes:
    return b"".join(_SUITE.encrypt(root_key, X25519PublicKey.from_public_bytes(key), _CONTEXT) for key in public_keys)


def decrypt(messages: bytes, private_key: bytes) -> bytes | None:
    """Return the root key, or None if it was not encrypted for this node. The sender is not authenticated."""
    key = X25519PrivateKey.from_private_bytes(private_key)
    for start in range(0, len(messages), _MESSAGE_BYTES):
        with suppress(InvalidTag):
            return _SUITE.decrypt(messages[start : start + _MESSAGE_BYTES], key, _CONTEXT)
    return None
