"""Raises an alarm if committed writes may have been lost. The alarm stays on until an operator acknowledges it."""

from __future__ import annotations

import asyncio
import logging
import shlex
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from ..framework.errors import StoreError
from ..storage.health import StorageHealth
from ..storage.repair.alarm import ALARM_FILE_NAME, Alarm
from ..storage.repair.location import Location

if TYPE_CHECKING:
    from ..storage.store import Transaction
    from .namespaces.namespaces import Namespaces

_log = logging.getLogger(__name__)

ACKNOWLEDGE_COMMAND = "caveau delete sys/storage/lost-writes"
_REMINDER_INTERVAL_SECONDS = 3600.0
_BATCH_SIZE = 200  # tokens in one transaction


class LostWrites:
    """The alarm of a running server. ``location`` is None for storage without local files."""

    def __init__(self, location: Location | None, health: StorageHealth) -> None:
        self._location, self._health = location, health
        self._alarm: Alarm | None = None

    async def load(self) -> None:
        """Read the alarm, and report it in the storage health."""
        if self._location is not None:
            self._alarm = await asyncio.to_thread(Alarm.load, self._location)
        if self._alarm is not None:
            self._health.report("lost_writes", detail=self._describe(self._alarm))

    def _describe(self, alarm: Alarm) -> str:
        assert self._location is not None
        if alarm.cause:
            return (
                f"acknowledged writes may have been lost before the server started at {alarm.time}: {alarm.cause}. If "
                f"you have replaced or deleted the file on purpose, acknowledge this with: {ACKNOWLEDGE_COMMAND}. "
                f"Otherwise, stop the server and run: caveau operator repair {shlex.quote(str(self._location.path))}"
            )
        return (
            f"acknowledged writes may have been lost when the storage was repaired at {alarm.time}. Revoked tokens and "
            "deleted permissions may be valid again. Check them as described in docs/storage-damage.md, and then "
            f"acknowledge this with: {ACKNOWLEDGE_COMMAND}"
        )

    async def remind(self) -> None:
        """Log the alarm now, and then every hour until it is acknowledged."""
        while self._alarm is not None:
            _log.error("%s", self._describe(self._alarm))
            await asyncio.sleep(_REMINDER_INTERVAL_SECONDS)

    async def acknowledge(self) -> None:
        """End the alarm, if there is one. Raises StoreError."""
        if self._alarm is not None:
            await self._store(None)
            self._health.clear("lost_writes")
            _log.warning("an operator has acknowledged that writes may have been lost")

    async def revoke_tokens_if_requested(self, namespaces: Namespaces) -> None:
        """Revoke the service, batch and OIDC refresh tokens of all namespaces. Call this before serving any request."""
        if self._alarm is None or not self._alarm.revoke_tokens:
            return

        async def revoke(keys: list[str], txn: Transaction) -> None:
            for key in keys:
                await namespaces.tokens.trees.revoke(txn, key)

        from .identity.refresh_grants import RefreshGrants  # a sealed server does not import the identity engine

        # This includes the namespaces whose record is damaged.
        prefixes = [f"namespaces/{folder}" for folder in await namespaces.store.list("namespaces/")]
        await namespaces.tokens.revoke_batch_tokens(namespaces.store, prefixes)
        for prefix in prefixes:
            await RefreshGrants(prefix).revoke_all(namespaces.store)  # a grant can outlive the token of its session
            after = ""
            while keys := list(await namespaces.store.list(f"{prefix}sys/token/id/", after, _BATCH_SIZE)):
                await namespaces.store.run(partial(revoke, keys))
                after = keys[-1]
        await self._store(replace(self._alarm, revoke_tokens=False))
        _log.warning("all tokens were revoked, as requested by `caveau operator repair -revoke-tokens`")

    async def _store(self, alarm: Alarm | None) -> None:
        assert self._location is not None
        file = self._location.side_file(ALARM_FILE_NAME)
        try:
            await asyncio.to_thread(
                partial(file.unlink, missing_ok=True) if alarm is None else partial(alarm.save, file)
            )
        except OSError as error:
            raise StoreError(f"{file}: {error.strerror}") from error
        self._alarm = alarm
