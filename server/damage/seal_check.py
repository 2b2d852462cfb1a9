"""Verifies the seal's entries on a running server. They are not encrypted by the barrier, so the scrub skips them."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from ...common.errors import CorruptEntry, InvalidRequest, StoreError
from ...storage.health import Finding
from ...storage.seals import LOCAL_SEAL_TYPES
from ...storage.seals.shamir import ShamirSeal
from ..seal.root_key import RECOVERY_KEY, SEAL_CONFIG, STORED_ROOT
from ..seal.unseal import SealCore

_KEYS = (SEAL_CONFIG, STORED_ROOT, RECOVERY_KEY)


class _Entries(NamedTuple):
    """The stored values at ``_KEYS``. A missing one is empty."""

    config: bytes
    stored_root: bytes
    recovery_key: bytes


class SealCheck:
    """Checks that the next unseal will work, and that the key shares will be accepted.

    The seal configuration has no checksum, and a flipped bit can turn its threshold into another valid one. However,
    the server changes the configuration only together with the wrapped root key or recovery key. If the configuration
    alone differs from the last intact entries, it is damaged.
    """

    def __init__(self, seal: SealCore, is_leader: Callable[[], bool]) -> None:
        self._is_leader = is_leader
        self._seal, self._health = seal, seal.barrier.health
        self._intact: _Entries | None = None
        self._health.subscribe(self._on_change)

    async def remember(self) -> None:
        """Take the current entries as intact, because they have just unsealed the server."""
        self._intact = None
        with suppress(StoreError):  # the scrub will report it
            entries = await self._read()
            if entries == await self._read():
                self._intact = entries

    def forget(self) -> None:
        """Discard the remembered entries, because a snapshot replaces the stored ones."""
        self._intact = None

    async def run(self) -> None:
        """Report the damaged entries to the storage health, and clear the findings about the others."""
        with suppress(StoreError):  # the seal is unreachable, or needs a damaged entry; both are reported elsewhere
            entries = await self._read()
            damaged = await self._find_damage(entries)
            if STORED_ROOT in damaged and await self._has_newer_seal_key():
                # The seal may have retired the version that has wrapped the root key. Only a server that is still
                # unsealed can wrap it again, and a standby leaves that to the active node.
                self._seal.root_key.expire_health_check()
                await self._seal.maintain(writes=self._is_leader())
                if self._intact and self._intact.stored_root == entries.stored_root:
                    return
            if entries != await self._read():
                return  # the keys were replaced during the check
            self._health.clear_entries({*_KEYS} - damaged)
            for key in damaged:
                self._health.report("entry", key, str(CorruptEntry(key)))
            if not damaged:
                self._intact = entries

    async def _has_newer_seal_key(self) -> bool:
        self._seal.root_key.expire_health_check()
        return self._seal.mechanism.type not in LOCAL_SEAL_TYPES and await self._seal.root_key.check_seals()

    async def repair_config(self) -> bool:
        """Store the last intact configuration again if it belongs to the stored keys, and return whether it does."""
        async with self._seal.lock:
            entries = await self._read()
            if (config := self._intact_config(entries)) in (None, entries.config):
                return False
            await self._seal.physical.commit({SEAL_CONFIG: config})
        self._health.clear("entry", SEAL_CONFIG)
        return True

    async def _read(self) -> _Entries:
        return _Entries(*[await self._seal.physical.get(key) or b"" for key in _KEYS])

    def _intact_config(self, entries: _Entries) -> bytes | None:
        """Return the configuration that belongs to the keys in ``entries``, or None if that is unknown."""
        return self._intact.config if self._intact and self._intact[1:] == entries[1:] else None

    async def _find_damage(self, entries: _Entries) -> set[str]:
        """Return the keys of the damaged entries. Raises StoreError if the seal cannot be used."""
        from .seal_config import parse_seal_config

        if self._intact_config(entries) not in (None, entries.config):
            return {SEAL_CONFIG}
        config = await asyncio.to_thread(parse_seal_config, entries.config)  # it may search for a seal plugin
        if config is None:
            return {SEAL_CONFIG}
        if not await self._unwraps(entries.config, entries.stored_root):
            return {STORED_ROOT}
        uses_recovery_key = entries.recovery_key and config["type"] != ShamirSeal.type
        if uses_recovery_key and not await self._unwraps(entries.config, entries.recovery_key):
            return {RECOVERY_KEY}
        return set()

    async def _unwraps(self, config: bytes, wrapped: bytes) -> bool:
        with suppress(ValueError, KeyError, TypeError, InvalidRequest):  # the wrapped key cannot be parsed
            return bool(wrapped) and await self._seal.root_key.current_seal_unwraps(config, wrapped)
        return False

    def _on_change(self, finding: Finding, is_present: bool) -> None:
        # If a snapshot has replaced the configuration, the remembered one may have been the damaged one.
        if finding.subject == SEAL_CONFIG and not is_present:
            self.forget()
