"""Lists what restores have undone as a problem, until the owner dismisses it."""

from __future__ import annotations

import logging
from collections.abc import Mapping

import orjson

from ....framework.errors import CaveauError
from ....framework.problems import AdvanceNotice
from ....framework.toolkit.intact_reads import get_intact
from ....storage.store import Store

_log = logging.getLogger("caveau.server.snapshots.restore_report")

REPORT_KEY = "core/snapshots/restore-report"


class RestoreReport:
    """The report of the active node. It is kept in memory while the data is replaced, and until that is unsealed."""

    def __init__(self) -> None:
        self.undone: Mapping[str, str] = {}
        """The sentences of ``undone_by``, by subject."""
        self.pending: Mapping[str, str] | None = None
        """What replaces the stored report, which is the snapshot's."""

    async def load(self, store: Store) -> None:
        self.undone = orjson.loads(await get_intact(store, REPORT_KEY) or b"{}")
        pending, self.pending = self.pending, None
        if pending is not None and pending != self.undone:
            self.undone = pending
            try:
                await store.change({REPORT_KEY: orjson.dumps(pending) if pending else None})
            except CaveauError as error:
                _log.error("the report of the restore could not be stored: %s", error)

    def clear(self) -> None:
        self.undone = {}

    def problems(self) -> dict[str, str]:
        return {subject: AdvanceNotice(text.removesuffix(".")) for subject, text in self.undone.items()}
