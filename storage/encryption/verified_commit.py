"""Commits whose outcome must be known.

New key shares, for example, are shown only once. If the new key were stored but its shares not shown, nobody could
unseal the server.
"""

import asyncio

from ...common.errors import OutcomeUnknown, StoreError, StoreUnreachable
from ...framework.storage import Batch, Physical, Replicated

_VERIFY_TIMEOUT_SECONDS = 30.0
_RETRY_INTERVAL_SECONDS = 0.25


async def commit_and_verify(physical: Physical, batch: Batch, probe_key: str) -> None:
    """Commit ``batch``. If the connection or the leadership is lost meanwhile, poll the store to learn the outcome.

    ``probe_key`` is a key in the batch whose new value cannot have been stored before, such as a fresh ciphertext.
    Raises StoreError if nothing was written, and OutcomeUnknown if the store stays unreadable for too long.
    """
    try:
        await physical.commit(batch)
    except OutcomeUnknown as unknown:
        try:
            async with asyncio.timeout(_VERIFY_TIMEOUT_SECONDS):
                stored = await _read_latest(physical, probe_key)
        except TimeoutError:
            raise unknown from None
        if stored != batch[probe_key]:
            raise StoreUnreachable(f"{unknown.cause}: nothing was changed, so try again") from None


async def _read_latest(physical: Physical, key: str) -> bytes | None:
    """Read the latest committed value of ``key``, retrying until the store is available."""
    while True:
        try:
            if isinstance(physical, Replicated):
                await physical.catch_up()
            return await physical.get(key)
        except StoreError:
            await asyncio.sleep(_RETRY_INTERVAL_SECONDS)
