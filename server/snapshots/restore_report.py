"""Lists what restores have undone as a problem, until the owner dismisses it."""

import asyncio
import logging
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import orjson

from ...common.errors import CaveauError
from ...common.host.files import write_private
from ...framework.problems import AdvanceNotice
from ...framework.toolkit.intact_reads import get_intact
from ...storage.location import Location
from ...storage.transactions.store import Store

_log = logging.getLogger("caveau.server.snapshots.restore_report")

REPORT_KEY = "core/snapshots/restore-report"


class RestoreReport:
    """The report of the active node. A restore writes it into the new data, unless it lacks a key for that."""

    def __init__(self, location: Location | None) -> None:
        self.undone: Mapping[str, str] = {}
        """The sentences of ``undone_by``, by subject."""
        self._held: Mapping[str, str] = {}
        self._file = location.side_file("restore-report") if location else None

    async def hold(self, report: Mapping[str, str]) -> None:
        """Keep a report until the next ``load``, because the new data is another cluster's and is still sealed."""
        self._held = report
        # The file is not encrypted. The names of schedules are no secret, because they are part of the storage keys.
        # The other subjects are about the replaced cluster's keys and machines, which are gone.
        schedules = {subject: text for subject, text in report.items() if subject.startswith("schedule ")}
        if self._file and schedules:
            try:
                await asyncio.to_thread(write_private, self._file, orjson.dumps(schedules))
            except OSError as error:
                _log.error("the report of the restore could not be stored: %s", error)

    async def load(self, store: Store) -> None:
        self.undone = orjson.loads(await get_intact(store, REPORT_KEY) or b"{}")
        held, self._held = self._held, {}
        if not held and self._file:
            held = await asyncio.to_thread(_read_file, self._file)
        if held:
            self.undone = {**held, **self.undone}
            try:
                await store.change({REPORT_KEY: orjson.dumps(self.undone)})
                if self._file:
                    await asyncio.to_thread(self._file.unlink, missing_ok=True)
            except (CaveauError, OSError) as error:
                _log.error("the report of the restore could not be stored: %s", error)

    def clear(self) -> None:
        self.undone = {}

    def problems(self) -> dict[str, str]:
        return {subject: AdvanceNotice(text.removesuffix(".")) for subject, text in self.undone.items()}


def _read_file(file: Path) -> dict[str, str]:
    with suppress(OSError, ValueError):  # a damaged report must not keep the server sealed
        if isinstance(report := orjson.loads(file.read_bytes()), dict):
            return {subject: str(text) for subject, text in report.items()}
    return {}
