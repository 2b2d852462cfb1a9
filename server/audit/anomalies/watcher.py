"""Detects anomalies in live traffic and reports them in the server log, as a metric, and in ``sys/anomalies``.

Detection runs in a background task that yields to requests frequently. Client baselines are stored every hour and when
the server is sealed.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

import orjson

from ....common.clock import Clock
from ....common.errors import CaveauError, NotActive, Sealed
from ....common.logs.logs import values
from ....framework.concurrency import tasks
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.metrics import Metrics, value
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.store import Store, Transaction
from ...config.model import AnomalyDetectionConfig
from .access import Access
from .detector import Detector, Finding
from .tally import RequestTally

_log = logging.getLogger("caveau.server.anomalies")

STORAGE_PREFIX: Final = "core/anomalies/"
PROCESS_INTERVAL_SECONDS: Final = 5.0  # a longer interval batches more identical requests
_SAVE_INTERVAL_SECONDS: Final = 3600.0
_SAVE_TIMEOUT_SECONDS: Final = 1.0  # sealing waits for this
_MAX_RECENT_FINDINGS: Final = 1000


class AnomalyWatcher:
    """Runs the anomaly detector in the background.

    Requests are counted in ``tally``. ``recent`` holds the latest findings, and ``on_finding`` is called for each one.
    """

    def __init__(
        self, limits: AnomalyDetectionConfig, clock: Clock, metrics: Metrics, on_finding: Callable[[Finding], None]
    ) -> None:
        self._on_finding = on_finding
        self.tally = RequestTally()
        self.recent: deque[Finding] = deque(maxlen=_MAX_RECENT_FINDINGS)
        self._limits, self._clock, self._metrics = limits, clock, metrics
        self._detector = Detector(limits)
        self._worker_counts: list[tuple[Access, int]] = []  # requests that worker processes handled
        self._unsaved = False  # whether there were requests since the last ``_save``
        self._store: Store | None = None  # where baselines are saved; None if this node does not write
        self._task: asyncio.Task[None] | None = None
        self.loaded = asyncio.Event()  # set when the stored baselines have been loaded
        metrics.counts("anomalies", lambda: (value("audit.anomaly_missed_requests", self.tally.missed),))

    def start(self, store: Store, *, active: bool) -> None:
        """Start the background task. Stored baselines are loaded on the first start, and whenever the node becomes
        active.
        """
        self._task = asyncio.create_task(self._run(store, active), name="anomalies")

    async def stop(self) -> None:
        """Stop the background task, and save the baselines if this is the active node."""
        task, self._task = self._task, None
        await tasks.cancel_and_wait(task)
        if self._store is not None:
            await self._save(self._store)
            self._store = None

    async def _run(self, store: Store, active: bool) -> None:
        """Load the baselines, then process requests periodically. The active node also saves the baselines every
        hour.
        """
        if active or not self.loaded.is_set():
            await self._load(store)
        if active:
            self._store = store
        self.loaded.set()
        saved = self._clock.monotonic()
        while True:
            await asyncio.sleep(PROCESS_INTERVAL_SECONDS)
            with store.problems.job("statistics", "anomalies").attempt("anomaly detection failed and will be retried"):
                await self.process()
                if active and self._clock.monotonic() - saved >= _SAVE_INTERVAL_SECONDS:
                    saved = self._clock.monotonic()
                    await self._save(store)

    def add(self, counted: Iterable[tuple[Access, int]]) -> None:
        """Queue the request counts that a worker process reported."""
        self._worker_counts += counted

    async def process(self) -> None:
        """End the detector's period if it is over and report its findings, then feed it the queued requests."""
        now, yielder = self._clock.time(), CooperativeYield()
        if self._detector.is_period_over(now):
            for findings in self._detector.end_period():
                for finding in findings:
                    self._report_finding(finding)
                await yielder.maybe_yield()
        worker_counts, self._worker_counts = self._worker_counts, []
        for counted in (self.tally.drain(now), worker_counts):
            for access, count in counted:
                self._detector.observe(access, count)
                self._unsaved = True
                await yielder.maybe_yield()

    def _report_finding(self, finding: Finding) -> None:
        """Report a finding in ``recent``, the metrics and the log, and pass it to ``on_finding``."""
        self.recent.append(finding)
        self._metrics.count("audit.anomaly", kind=finding.kind)
        fields = {name: text for name, text in finding.to_dict().items() if text and name not in ("time", "reason")}
        _log.warning("unusual: %s", finding.reason, extra=values(**fields))
        self._on_finding(finding)

    # Baseline storage

    async def _load(self, store: Store) -> None:
        """Load the baselines that this node or another one stored. If that fails, they are learned again."""
        try:
            chunks = [await get_intact(store, STORAGE_PREFIX + name) for name in await store.list(STORAGE_PREFIX)]
            detector = Detector(self._limits)
            for chunk in chunks:
                detector.restore(orjson.loads(chunk or b"{}"))
                await asyncio.sleep(0)
        except Exception:
            _log.exception("failed to load the client baselines; they will be learned again")
            return
        if chunks:
            self._detector = detector

    async def _save(self, store: Store) -> None:
        """Replace the stored baselines if they changed. A timeout or storage error is only reported."""

        async def write_chunks(txn: Transaction) -> None:
            stale_names = set(await txn.list(STORAGE_PREFIX))
            for number, chunk in enumerate(self._detector.state()):
                name = f"{number:04}"
                txn.put(STORAGE_PREFIX + name, orjson.dumps(chunk))
                stale_names.discard(name)
                await asyncio.sleep(0)
            for name in stale_names:
                txn.delete(STORAGE_PREFIX + name)

        if not self._unsaved:
            return
        self._unsaved = False
        job = store.problems.job("statistics", "client baselines")
        try:
            async with asyncio.timeout(_SAVE_TIMEOUT_SECONDS):
                await store.run(write_chunks)
            job.clear()
        except (NotActive, Sealed) as error:
            _log.info("failed to store the client baselines: %s", error)
        except (CaveauError, TimeoutError) as error:
            self._unsaved = True
            job.fail("failed to store the client baselines", error)
