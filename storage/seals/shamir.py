"""The default seal, whose key is split into shares that operators hold.

The shares combine to the unseal key, which wraps the root key. Replacing the shares therefore needs only a new unseal
key and one small entry in the store. The data encrypted by the barrier does not change.
"""

import os
from collections.abc import Mapping
from typing import ClassVar, Self

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ...common.errors import InvalidRequest, Sealed, StoreError
from . import WrongSealKey
from .settings import Settings

KEY_SIZE = 32

_VERSION = b"\x01"
_CONTEXT = b"caveau seal shamir" + _VERSION


class ShamirSeal:
    """AES-256-GCM with a key that is provided at run time. Wrapped form: version (1 byte), nonce (12), ciphertext."""

    type: ClassVar[str] = "shamir"

    def __init__(self, key: bytes | None = None) -> None:
        """Create the seal. Without a key, it cannot wrap or unwrap. Raises InvalidRequest if the key size is wrong."""
        if key is not None and len(key) != KEY_SIZE:
            raise InvalidRequest(f"an unseal key must be {KEY_SIZE} bytes, not {len(key)}")
        self._key = None if key is None else AESGCM(key)

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create a Shamir seal that has no key yet. Its configuration block has no settings."""
        Settings(cls.type, config).finish()
        return cls()

    @staticmethod
    def has_wrapped(data: bytes) -> bool:
        """Return whether ``data`` has this seal's format, rather than that of other software or a newer Caveau."""
        return data[:1] == _VERSION

    async def wrap(self, plaintext: bytes) -> bytes:
        """Encrypt with the key from the unseal shares, and return the format version, a random nonce and the
        ciphertext.
        """
        nonce = os.urandom(12)
        return _VERSION + nonce + self._cipher().encrypt(nonce, plaintext, _CONTEXT)

    async def unwrap(self, wrapped: bytes) -> bytes:
        """Decrypt the output of ``wrap``. Raises WrongSealKey if the key is wrong, and StoreError if the format is
        unknown.
        """
        if not self.has_wrapped(wrapped):
            raise StoreError("the wrapped root key was written by a newer Caveau, or is damaged")
        try:
            return self._cipher().decrypt(wrapped[1:13], wrapped[13:], _CONTEXT)
        except InvalidTag, ValueError:
            raise WrongSealKey from None

    async def close(self) -> None:
        self._key = None

    def _cipher(self) -> AESGCM:
        """Return the cipher. Raises Sealed if the seal has no key."""
        if self._key is None:
            raise Sealed
        return self._key
