"""Raises an alarm if committed writes may have been lost. The alarm stays on until an operator acknowledges it."""

import asyncio
import logging
import shlex
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Any

from ...common.clock import rfc3339
from ...common.errors import StoreError
from ...framework.problems import AdvanceNotice
from ...storage.damage.alarm import ALARM_FILE_NAME, Alarm
from ...storage.health import StorageHealth
from ...storage.location import Location
from ..lockdown.lockdown import revoke_all_credentials

if TYPE_CHECKING:
    from ..namespaces.namespaces import Namespaces

_log = logging.getLogger("caveau.server.lost_writes")

ACKNOWLEDGE_COMMAND = "caveau delete sys/storage/lost-writes"
_REMINDER_INTERVAL_SECONDS = 3600.0


class LostWrites:
    """The alarm of a running server. ``location`` is None for storage without local files."""

    def __init__(self, location: Location | None, health: StorageHealth) -> None:
        self._location, self._health = location, health
        self._alarm: Alarm | None = None
        self._notice: Alarm | None = None
        self.needs_comparison = location is not None
        """Whether this process has yet to compare its data with the local snapshots."""

    async def load(self) -> None:
        """Read the alarm, and report it in the storage health."""
        if self._location is not None:
            self._alarm = await asyncio.to_thread(Alarm.load, self._location)
        if self._alarm is not None:
            self._health.report("lost_writes", detail=self._describe(self._alarm))

    def _describe(self, alarm: Alarm) -> str:
        data_time = alarm.data_time and f"{alarm.data_time} "
        if alarm.cause and self._location:
            return (
                f"acknowledged writes may have been lost before the server started at {alarm.time}: {alarm.cause}. "
                f"{data_time}If you have replaced or deleted the file on purpose, acknowledge this with: "
                f"{ACKNOWLEDGE_COMMAND}. "
                f"Otherwise, stop the server and run: caveau operator repair {shlex.quote(str(self._location.path))}"
            )
        return (
            f"acknowledged writes may have been lost to storage damage that was found at {alarm.time}. {data_time}"
            "Revoked tokens and deleted permissions may be valid again. Check them as described in docs/repair.md, "
            f"and then acknowledge this with: {ACKNOWLEDGE_COMMAND}"
        )

    async def remind(self) -> None:
        """Log the alarm now, and then every hour until it is acknowledged."""
        while self._alarm is not None:
            _log.error("%s", self._describe(self._alarm))
            await asyncio.sleep(_REMINDER_INTERVAL_SECONDS)

    async def note_time_of_data(self, last_commit: float) -> None:
        """Add the time of the data to a new alarm. Only an unsealed server can read it."""
        if self._alarm is not None and not self._alarm.data_time and last_commit:
            alarm = replace(self._alarm, data_time=f"The data is from about {rfc3339(int(last_commit))}.")
            self._health.report("lost_writes", detail=self._describe(alarm))
            with suppress(StoreError):
                await self._store(alarm)

    async def raise_alarm(self, now: float, details: str = "Single entries may be missing or of any age.") -> None:
        """Raise the alarm for a loss that the running server has found. Raises StoreError."""
        revoke_tokens = bool(self._alarm and self._alarm.revoke_tokens)
        await self._raise(Alarm(rfc3339(int(now)), revoke_tokens, data_time=details))

    async def report_newer_snapshot(self, now: float, details: str, meta: Mapping[str, Any]) -> None:
        """Raise the alarm because a snapshot has writes that the data lacks. Raises StoreError."""
        if self._alarm is None or self._alarm.snapshot:
            await self._raise(_alarm_for_snapshot(now, details, meta))
        else:  # the other evidence may be of writes that the snapshot lacks too
            await self._raise(replace(self._alarm, data_time=details))

    def give_notice(self, now: float, details: str, meta: Mapping[str, Any]) -> None:
        """Tell the owner of a newer snapshot, and stop the pruning of schedules, without changing any status."""
        self._notice = _alarm_for_snapshot(now, details, meta)
        self._health.problems.report("storage_outdated", "", AdvanceNotice(details.removesuffix(".")))

    async def note_restore(self, meta: Mapping[str, Any]) -> None:
        """End the alarm or the notice if a snapshot has raised it, and one with the same writes has been restored."""
        if self._notice and _has_reported_writes(meta, self._notice):
            self._health.problems.clear("storage_outdated")
        if self._alarm and _has_reported_writes(meta, self._alarm):
            with suppress(StoreError):  # the alarm stays on
                await self._store(None)
                self._health.clear("lost_writes")
                _log.info("the restored snapshot has the writes that were reported as lost")

    async def _raise(self, alarm: Alarm) -> None:
        self._health.report("lost_writes", detail=self._describe(alarm))
        _log.error("%s", self._describe(alarm))
        await self._store(alarm)

    async def acknowledge(self) -> None:
        """End the alarm and the notice, if there are any. Raises StoreError."""
        self._health.problems.clear("storage_outdated")
        if self._alarm is not None:
            await self._store(None)
            self._health.clear("lost_writes")
            _log.warning("an operator has acknowledged that writes may have been lost")

    async def revoke_tokens_if_requested(self, namespaces: Namespaces) -> None:
        """Revoke the credentials of all users if a repair has requested it. Call this before serving any request."""
        if self._alarm is None or not self._alarm.revoke_tokens:
            return
        await revoke_all_credentials(namespaces)
        await self._store(replace(self._alarm, revoke_tokens=False))
        _log.warning("all tokens were revoked, as requested by `caveau operator repair -revoke-tokens`")

    async def _store(self, alarm: Alarm | None) -> None:
        if self._location is None:  # without local files, the alarm lasts until the server exits
            self._alarm = alarm
            return
        file = self._location.side_file(ALARM_FILE_NAME)
        try:
            await asyncio.to_thread(
                partial(file.unlink, missing_ok=True) if alarm is None else partial(alarm.save, file)
            )
        except OSError as error:
            raise StoreError(f"{file}: {error.strerror}") from error
        self._alarm = alarm


def _alarm_for_snapshot(now: float, details: str, meta: Mapping[str, Any]) -> Alarm:
    return Alarm(rfc3339(int(now)), data_time=details, snapshot=f"{meta.get('cluster_id')} {meta['time']}")


def _has_reported_writes(meta: Mapping[str, Any], alarm: Alarm) -> bool:
    """Return whether a snapshot has the writes of the one that has raised ``alarm``."""
    cluster_id, _, time = alarm.snapshot.partition(" ")
    if meta.get("cluster_id") == cluster_id and not meta.get("incomplete"):
        with suppress(KeyError, TypeError, ValueError):
            reported, restored, raised = map(datetime.fromisoformat, (time, meta["time"], alarm.time))
            # A snapshot from after the alarm is of the outdated data, although it is the newest one.
            return reported <= restored <= max(reported, raised)
    return False
