"""Simple test doubles for ciphers and stores."""

from collections.abc import Awaitable

from caveau.common.errors import StoreError
from caveau.framework.storage import Batch
from caveau.storage.inmem import InmemStore


class PlainCipher:
    """A cipher that does not encrypt."""

    def encrypt_batch(self, writes: Batch) -> dict[str, bytes | None]:
        return dict(writes)

    async def encrypt_large(self, key: str, value: bytes) -> bytes:
        return value

    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        return ciphertext


class FailingStore(InmemStore):
    """A store that rejects commits while ``failing`` is true."""

    failing = False

    def commit(self, batch: Batch) -> Awaitable[None]:
        if self.failing:
            raise StoreError("disk full")
        return super().commit(batch)
