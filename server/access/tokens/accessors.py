"""Token accessors. An accessor is the encrypted key of its token, so each can be computed from the other.

Nothing is stored. An accessor reveals nothing about the key, and cannot be forged. Tokens migrated from Vault or
OpenBao keep their random accessors, which `TokenStore` looks up in a table.
"""

import hashlib
import re

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

KEY_SIZE = 16
"""In bytes, which is one block of AES."""
_DIGITS = 2 * KEY_SIZE
_ACCESSOR = re.compile(r"[0-9a-f]{32}(\..*)?", re.ASCII | re.DOTALL)
_RANDOM = re.compile(r"([0-9A-Za-z]{24}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})(\..*)?", re.ASCII | re.DOTALL)


def is_migrated_accessor(accessor: str) -> bool:
    """Return whether this is a Vault or OpenBao accessor, which must be looked up."""
    return _RANDOM.fullmatch(accessor) is not None


class Accessors:
    """The accessors of a server. ``salt`` is its secret, at most 64 bytes."""

    def __init__(self, salt: bytes) -> None:
        key = hashlib.blake2b(key=salt, person=b"token accessors", digest_size=32).digest()
        cipher = Cipher(algorithms.AES(key), modes.ECB())  # noqa: S305 (single blocks, none of them twice)
        self._encrypt, self._decrypt = cipher.encryptor().update, cipher.decryptor().update

    def from_key(self, key: str) -> str:
        """Return the accessor for a token key: 32 hex digits, plus the key's namespace suffix (``.<id>``)."""
        return self._encrypt(bytes.fromhex(key[:_DIGITS])).hex() + key[_DIGITS:]

    def to_key(self, accessor: str) -> str:
        """Return the token key for an accessor, even if no such token exists, or an empty string if it is malformed."""
        if not _ACCESSOR.fullmatch(accessor):
            return ""
        return self._decrypt(bytes.fromhex(accessor[:_DIGITS])).hex() + accessor[_DIGITS:]
