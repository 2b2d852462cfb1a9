"""The base class of seals whose key never leaves a cloud KMS or a hardware security module (HSM)."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import ClassVar

from ...common.errors import StoreError
from . import WrongSealKey

REQUEST_SECONDS = 10.0  # timeout for one request to the KMS or HSM
_OPERATION_TIMEOUT_SECONDS = 30.0  # an operation may need several requests
_VERSION = b"\x01"
_PROBE = b"which key is the newest?"


class KmsSeal(ABC):
    """A seal that delegates encryption to a KMS or HSM. An attacker on this server can use the key, but not steal it.

    The wrapped form is a version (1 byte), the length of the key's name (2 bytes), the name, and the ciphertext.
    """

    type: ClassVar[str]

    @abstractmethod
    def encrypt(self, plaintext: bytes) -> tuple[str, bytes]:
        """Encrypt with the newest key, and return that key's name and the ciphertext. Raises StoreError on failure.

        The name must differ from those of older keys and versions. This method and ``decrypt`` are called in a worker
        thread.
        """

    @abstractmethod
    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        """Decrypt ``ciphertext`` with ``key``, which is the name that ``encrypt`` returned.

        Raises WrongSealKey if the key is wrong, and StoreError if the KMS or HSM does not respond.
        """

    async def wrap(self, plaintext: bytes) -> bytes:
        """Encrypt with the KMS or HSM, and return the ciphertext prefixed with a format version and the key's name.
        Raises StoreError if a test decryption does not return the plaintext.
        """
        key, ciphertext = await self._run_with_timeout(lambda: self.encrypt(plaintext))
        name = key.encode()
        wrapped = _VERSION + len(name).to_bytes(2, "big") + name + ciphertext
        if await self.unwrap(wrapped) != plaintext:  # the server could not unseal without permission to decrypt
            raise StoreError(f'seal "{self.type}" failed to decrypt its own ciphertext')
        return wrapped

    async def unwrap(self, wrapped: bytes) -> bytes:
        """Decrypt the output of ``wrap`` with the KMS or HSM key that it names. Raises WrongSealKey if the key is
        wrong.
        """
        key, ciphertext = _parse_wrapped(wrapped)
        return await self._run_with_timeout(lambda: self.decrypt(key, ciphertext))

    def decrypt_old(self, key_id: str, ciphertext: bytes) -> bytes:
        """Decrypt a value that a Vault or OpenBao server stored. ``key_id`` is its name for the key or key version.

        Raises the same errors as ``decrypt``.
        """
        return self.decrypt(key_id, ciphertext)

    async def unwrap_old(self, key_id: str, ciphertext: bytes) -> bytes:
        """Run ``decrypt_old`` in a worker thread. Implements ``OpensOldData``."""
        return await self._run_with_timeout(lambda: self.decrypt_old(key_id, ciphertext))

    async def is_current(self, wrapped: bytes) -> bool:
        """Return whether ``wrapped`` was wrapped with the newest key.

        Raises the same errors as ``unwrap`` if it cannot be unwrapped at all.
        """
        await self.unwrap(wrapped)
        newest, _ = await self._run_with_timeout(lambda: self.encrypt(_PROBE))
        return newest == _parse_wrapped(wrapped)[0]

    async def close(self) -> None:  # noqa: B027 # few have anything to close
        """Do nothing by default: connections are closed after each operation, or when the process exits."""

    async def _run_with_timeout[T](self, operation: Callable[[], T]) -> T:
        """Run a blocking operation in a worker thread. Raises StoreError if it times out."""
        try:
            async with asyncio.timeout(_OPERATION_TIMEOUT_SECONDS):
                return await asyncio.to_thread(operation)
        except TimeoutError:
            raise StoreError(f'seal "{self.type}" timed out after {_OPERATION_TIMEOUT_SECONDS:g} seconds') from None


def _parse_wrapped(wrapped: bytes) -> tuple[str, bytes]:
    """Split a wrapped value into the key's name and the ciphertext. Raises WrongSealKey if it is malformed."""
    end = 3 + int.from_bytes(wrapped[1:3], "big")
    if wrapped[:1] != _VERSION or len(wrapped) <= end:
        raise WrongSealKey("the stored value was not wrapped by this seal, or is truncated")
    return wrapped[3:end].decode(errors="replace"), wrapped[end:]
