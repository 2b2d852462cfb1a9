"""Finds unusual requests while the server answers them: as lines in its log, as a metric, and in ``sys/anomalies``.

This runs beside the requests, in short steps. What is known about clients is stored every hour and when the server is
sealed.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

import orjson

from ...framework import tasks
from ...framework.clock import Clock
from ...framework.errors import CaveauError
from ...framework.metrics import Metrics, value
from ...framework.slices import Slices
from ...storage.store import Store, Transaction
from ..config.model import AnomalyDetectionConfig
from ..logs.logs import values
from .access import Access
from .detector import Detector, Finding
from .tally import Tally

_log = logging.getLogger("caveau.server.anomalies")

_KEYS: Final = "core/anomalies/"
PAUSE: Final = 5.0  # seconds; the longer, the more equal requests are processed together
_STORE_SECONDS: Final = 3600.0
_SAVE_SECONDS: Final = 1.0  # sealing waits for this
_MOST_RECENT: Final = 1000


class Watcher:
    """``tally`` gets the requests. ``recent`` has the last findings. ``on_finding`` is called for each of them."""

    def __init__(
        self, limits: AnomalyDetectionConfig, clock: Clock, metrics: Metrics, on_finding: Callable[[Finding], None]
    ) -> None:
        self._on_finding = on_finding
        self.tally = Tally()
        self.recent: deque[Finding] = deque(maxlen=_MOST_RECENT)
        self._limits, self._clock, self._metrics = limits, clock, metrics
        self._detector = Detector(limits)
        self._elsewhere: list[tuple[Access, int]] = []  # requests that worker processes have answered
        self._unsaved = False  # whether there were requests since the last ``_save``
        self._store: Store | None = None  # where to keep what is known; None if this node does not write
        self._task: asyncio.Task[None] | None = None
        self.loaded = asyncio.Event()  # set when everything that was known before is known again
        metrics.counts("anomalies", lambda: (value("audit.anomaly_missed_requests", self.tally.missed),))

    def begin(self, store: Store, *, active: bool) -> None:
        """Start to process requests. A node that was started or becomes the ``active`` one continues with what is
        stored."""
        self._task = asyncio.create_task(self._run(store, active), name="anomalies")

    async def end(self) -> None:
        task, self._task = self._task, None
        await tasks.end(task)
        if self._store is not None:
            await self._save(self._store)
            self._store = None

    async def _run(self, store: Store, active: bool) -> None:
        if active or not self.loaded.is_set():
            await self._load(store)
        if active:
            self._store = store
        self.loaded.set()
        saved = self._clock.time()
        while True:
            await asyncio.sleep(PAUSE)
            try:
                await self.process()
                if active and self._clock.time() - saved >= _STORE_SECONDS:
                    saved = self._clock.time()
                    await self._save(store)
            except Exception:
                _log.exception("looking for unusual requests failed; it goes on")

    def add(self, counted: Iterable[tuple[Access, int]]) -> None:
        """Process requests that a worker process has answered."""
        self._elsewhere += counted

    async def process(self) -> None:
        now, slices = self._clock.time(), Slices()
        if self._detector.is_over(now):
            for found in self._detector.end_period():
                for finding in found:
                    self._tell(finding)
                await slices.next()
        elsewhere, self._elsewhere = self._elsewhere, []
        for counted in (self.tally.take(now), elsewhere):
            for access, count in counted:
                self._detector.see(access, count)
                self._unsaved = True
                await slices.next()

    def _tell(self, finding: Finding) -> None:
        self.recent.append(finding)
        self._metrics.count("audit.anomaly", kind=finding.kind)
        shown = {name: text for name, text in finding.shown().items() if text and name not in ("time", "reason")}
        _log.warning("unusual: %s", finding.reason, extra=values(**shown))
        self._on_finding(finding)

    # What is known

    async def _load(self, store: Store) -> None:
        """Continue with what this node or another one has stored."""
        try:
            chunks = [await store.get(_KEYS + name) for name in await store.list(_KEYS)]
            detector = Detector(self._limits)
            for chunk in chunks:
                detector.restore(orjson.loads(chunk or b"{}"))
                await asyncio.sleep(0)
        except Exception:
            _log.exception("what was known about clients cannot be read; it is learned again")
            return
        if chunks:
            self._detector = detector

    async def _save(self, store: Store) -> None:
        async def keep(txn: Transaction) -> None:
            before = set(await txn.list(_KEYS))
            for number, chunk in enumerate(self._detector.state()):
                name = f"{number:04}"
                txn.put(_KEYS + name, orjson.dumps(chunk))
                before.discard(name)
                await asyncio.sleep(0)
            for name in before:
                txn.delete(_KEYS + name)

        if not self._unsaved:
            return
        self._unsaved = False
        try:
            async with asyncio.timeout(_SAVE_SECONDS):
                await store.run(keep)
        except (CaveauError, TimeoutError) as error:  # for example, this node is no longer the active one
            _log.info("what is known about clients was not stored: %s", str(error) or "it took too long")
