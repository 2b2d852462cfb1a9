"""Deletes all keys under a prefix in small batches, so that requests can run in between."""

import asyncio
from collections.abc import Sequence

from ..physical.walk import key_batches
from .store import MAX_ATTEMPTS, Store, Transaction

DELETE_BATCH_SIZE = 250
"""Number of keys that are deleted in one transaction. This delays others by about a millisecond."""


async def delete_prefix(store: Store, prefix: str, max_keys: int = 0) -> bool:
    """Delete all keys under ``prefix``, stopping after about ``max_keys`` (0: no limit). Return whether none remain.

    There must be no new writers under the prefix. Each batch is durable, so this can be repeated after a crash.
    """
    deleted = 0
    while True:  # walk again, for keys from requests that were still in flight
        deleted_before = deleted
        async for keys in key_batches(store, prefix, limit=DELETE_BATCH_SIZE):
            await store.run(_delete, MAX_ATTEMPTS, keys)
            deleted += len(keys)
            await asyncio.sleep(0)
            if max_keys and deleted >= max_keys:
                return False
        if deleted == deleted_before:
            return True


async def _delete(txn: Transaction, keys: Sequence[str]) -> None:
    for key in keys:
        txn.delete(key)
