"""Values that the seal of an old server has encrypted: its root key and its recovery key."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ...framework.errors import StoreError
from ..seals import WrongSealKey
from .proto import BlobInfo, MultiWrapValue

_SEVERAL = b"multiwrapvalue:1"  # then 4 bytes of length
_NONCE = 12


@runtime_checkable
class OpensOldData(Protocol):
    """A seal whose key Vault and OpenBao can use too."""

    async def unwrap_old(self, key_id: str, ciphertext: bytes) -> bytes:
        """Decrypt what an old server has encrypted with this seal. ``key_id`` is its name for the key or its version.
        Raises WrongSealKey, and StoreError if the seal cannot be reached."""
        ...


async def unsealed(value: bytes, seals: Sequence[OpensOldData]) -> bytes:
    """Decrypt a value with the first seal that can. Raises StoreError."""
    several = value.startswith(_SEVERAL)
    blobs = MultiWrapValue.decode(value[len(_SEVERAL) + 4 :]).slots if several else [BlobInfo.decode(value)]
    failures = list[StoreError]()
    for seal in seals:
        for blob in blobs:
            try:
                return await _opened(seal, blob)
            except StoreError as error:
                failures.append(error)
    raise next((each for each in failures if not isinstance(each, WrongSealKey)), failures[0])


async def _opened(seal: OpensOldData, blob: BlobInfo) -> bytes:
    sealed, key = blob.iv + blob.ciphertext, blob.key_info
    if key.wrapped_key is None:
        return await seal.unwrap_old(key.key_id, sealed)
    data_key = await seal.unwrap_old(key.key_id, key.wrapped_key)
    try:
        return AESGCM(data_key).decrypt(sealed[:_NONCE], sealed[_NONCE:], None)
    except (InvalidTag, ValueError):
        raise WrongSealKey from None
