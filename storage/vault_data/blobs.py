"""Decrypts values that an old server's auto-unseal seal encrypted: its root key and its recovery key."""

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ...common.errors import StoreError
from ..seals import WrongSealKey
from .proto import BlobInfo, MultiWrapValue

_MULTIWRAP_MAGIC = b"multiwrapvalue:1"  # followed by a 4-byte length
_NONCE_SIZE = 12


@runtime_checkable
class OpensOldData(Protocol):
    """A seal that can also decrypt what Vault or OpenBao encrypted with the same key."""

    async def unwrap_old(self, key_id: str, ciphertext: bytes) -> bytes:
        """Decrypt what an old server has encrypted with this seal. ``key_id`` is its name for the key or its version.
        Raises WrongSealKey, and StoreError if the seal cannot be reached."""
        ...


async def decrypt_with_seals(value: bytes, seals: Sequence[OpensOldData]) -> bytes:
    """Decrypt a value with the first seal that can. Raises StoreError if none can."""
    is_multiwrap = value.startswith(_MULTIWRAP_MAGIC)
    blobs = (
        MultiWrapValue.decode(value[len(_MULTIWRAP_MAGIC) + 4 :]).slots if is_multiwrap else [BlobInfo.decode(value)]
    )
    failures = list[StoreError]()
    for seal in seals:
        for blob in blobs:
            try:
                return await _decrypt_blob(seal, blob)
            except StoreError as error:
                failures.append(error)
    raise next((failure for failure in failures if not isinstance(failure, WrongSealKey)), failures[0])


async def _decrypt_blob(seal: OpensOldData, blob: BlobInfo) -> bytes:
    """Decrypt one blob with a seal, either directly or through its wrapped data key (envelope encryption)."""
    ciphertext, key = blob.iv + blob.ciphertext, blob.key_info
    if key.wrapped_key is None:
        return await seal.unwrap_old(key.key_id, ciphertext)
    data_key = await seal.unwrap_old(key.key_id, key.wrapped_key)
    try:
        return AESGCM(data_key).decrypt(ciphertext[:_NONCE_SIZE], ciphertext[_NONCE_SIZE:], None)
    except InvalidTag, ValueError:
        raise WrongSealKey from None
