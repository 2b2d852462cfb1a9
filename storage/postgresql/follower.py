"""Follows the database: which commits it has, which keys they changed, and whether it is reachable.

One task owns the ``ClusterSession``. It queries the state of the database regularly, and whenever a request needs it.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Collection
from secrets import randbelow

from ...common.clock import boot_time
from ...common.errors import StoreUnreachable
from ...framework.concurrency import tasks
from ..raft.interface import Listener
from .cluster_rows import ClusterSession, DatabaseState, open_member_session
from .commits import LOST_WRITES
from .database import Database
from .election import LEASE_SECONDS
from .errors import is_disconnect

_log = logging.getLogger(__name__)

TICK_SECONDS = 0.2
_RECONNECT_INTERVAL_SECONDS = 0.1
_RESPONSIVE_TICKS = 6  # more than the longest pause between two heartbeats
_LOCK_TIMEOUT_SHARE = 0.4  # of the lease's duration, so that a lock is known as the cause when an outage is declared


class Follower(ABC):
    """The part of ``Coordinator`` that every server runs, whether it is sealed, a standby or the leader."""

    def __init__(self, database: Database, multiplier: float) -> None:
        """``multiplier`` scales the timeouts that detect failures."""
        self._database = database
        self._lease_seconds = LEASE_SECONDS * multiplier
        self._session_lock = randbelow(1 << 31)
        self._session: ClusterSession | None = None
        self._listeners: list[Listener] = []
        self._tasks = tasks.Group()
        self._state = DatabaseState(0, 0, None)  # the newest state that this server knows
        self.last_applied = 0
        """The number of the last commit whose changes this server's caches reflect."""
        self._applied = asyncio.Event()  # set and replaced whenever ``last_applied`` changes
        self._refreshed: tasks.SharedFuture[str] | None = None  # for the next query; its result is an error or ""
        self._waiting: list[tasks.SharedFuture[str]] = []  # for the query in flight
        self._wake = asyncio.Event()
        self._next_tick = 0.0
        self._unanswered_ticks = 0
        self._last_error = ""
        self.outage = "postgresql: the store is not open"
        """Why the database has been unusable for longer than requests wait, or ""."""
        self._has_lost_writes = False

    @property
    def failure(self) -> str:
        """Why this server cannot serve requests, or ""."""
        if self._has_lost_writes:
            return f"postgresql: {LOST_WRITES}. Restore the writes if you can, and then restart this server"
        return self.outage

    @property
    def is_connected(self) -> bool:
        """Whether the database has responded recently."""
        return self._session is not None and self._unanswered_ticks < _RESPONSIVE_TICKS

    def subscribe(self, listener: Listener) -> None:
        """Send ``listener`` all future events of this server."""
        self._listeners.append(listener)

    async def open(self) -> None:
        """Connect and start following. Raises StoreError or one of DATABASE_ERRORS."""
        session = await self._open_session()
        try:
            self._state, _ = await session.read_state(None)
        except BaseException:
            session.close()
            raise
        self._session, self.last_applied, self.outage = session, self._state.commits, ""
        self._tasks.spawn(self._follow(), "follow the database")
        self._tasks.spawn(self._watch_for_outage(), "watch for a database outage")

    async def close(self) -> None:
        """Stop following, and fail the requests that are waiting."""
        await tasks.cancel_and_wait(*self._tasks)
        self._drop_session()
        self.outage = "postgresql: the store is not open"
        self._fail_waiters()

    async def refresh(self, *, tick: bool = False) -> None:
        """Apply the result of a query that is sent after this call. With ``tick``, also wait for the next tick.

        Concurrent callers share one query. Raises StoreUnreachable during an outage.
        """
        if self.outage:
            raise StoreUnreachable(self.outage)
        if self._refreshed is None:
            self._refreshed = tasks.SharedFuture(loop=asyncio.get_running_loop())
        if tick:
            self._next_tick = 0.0
        self._wake.set()
        if error := await self._refreshed:
            raise StoreUnreachable(error)

    async def wait_until_applied(self, index: int) -> None:
        """Wait until this server has applied the commit with this number."""
        if index > self.last_applied:
            self._wake.set()
        while index > self.last_applied:
            await self._applied.wait()

    # What the coordinator adds

    @property
    @abstractmethod
    def _holds_lease(self) -> bool:
        """Whether this server makes the commits, and so needs no change log."""

    @property
    @abstractmethod
    def _has_cached_data(self) -> bool:
        """Whether this server is unsealed, so that it matters which commits it has seen."""

    @abstractmethod
    def _on_state(self, sent_at: float) -> None:
        """React to ``_state``, the result of a query that was sent at the ``boot_time`` ``sent_at``."""

    @abstractmethod
    async def _tick(self, session: ClusterSession) -> float:
        """Do the periodic work, including ``_record_health``, and return the number of seconds until the next tick."""

    @abstractmethod
    def _on_reconnect(self) -> None:
        """React to the first response after an error."""

    @abstractmethod
    def _on_failure(self) -> None:
        """Stop leading, and report ``failure``."""

    # The task

    async def _follow(self) -> None:
        """Query the database at each tick and on demand, and retry after any error."""
        loop = asyncio.get_running_loop()
        while True:
            if not self._wake.is_set():
                await tasks.wait_at_most(self._next_tick - loop.time(), self._wake)
            is_refreshed = False
            try:
                session = self._session or await self._reconnect()
                self._wake.clear()
                if self._refreshed is not None:
                    self._waiting.append(self._refreshed)
                    self._refreshed = None
                async with asyncio.timeout(self._lease_seconds):
                    await self._query_state(session)
                    is_refreshed = True
                    if (began := loop.time()) >= self._next_tick:
                        self._next_tick = began + TICK_SECONDS
                        pause = await self._tick(session)
                        if self._next_tick:  # otherwise another tick was requested meanwhile
                            self._next_tick = began + pause
            except Exception as error:  # any error may be transient
                self._record_error(error)
                if is_refreshed:  # only the tick has failed
                    self._resolve_waiting("")
                await asyncio.sleep(_RECONNECT_INTERVAL_SECONDS)
                self._wake.set()
            else:
                self._last_error = ""
                self._resolve_waiting("")

    async def _open_session(self) -> ClusterSession:
        lock_timeout = self._lease_seconds * _LOCK_TIMEOUT_SHARE
        connection = await open_member_session(self._database, self._session_lock, lock_timeout)
        return ClusterSession(self._database, connection)

    async def _reconnect(self) -> ClusterSession:
        self._session = await self._open_session()
        self._database.drop_read_connections()
        return self._session

    async def _query_state(self, session: ClusterSession) -> None:
        """Read the state of the database, check it against what this server knows, and apply the new commits."""
        while True:
            known, applied, sent_at = self._state, self.last_applied, boot_time()
            state, keys = await session.read_state(None if self._holds_lease else applied)
            if self._state is known:  # otherwise the result may predate a lease that this server has acquired
                break
        if self._last_error:
            self._on_reconnect()
        if self._has_lost_writes:
            return
        if state.epoch > known.epoch:
            applied = self.last_applied  # a later epoch also has the commits that this server has made meanwhile
        if not _continues(state, known, applied):
            if self._has_cached_data:
                self._has_lost_writes = True
                _log.critical("this server has stopped serving requests: %s", self.failure)
                self._on_failure()
                return
            self._apply(state.commits, None)
        if state.lease != known.lease:
            self._next_tick = 0.0
        self._state = state
        self._on_state(sent_at)
        if self._holds_lease:
            return
        if state.epoch > known.epoch and (state.lease is None or state.epoch > known.epoch + 1):
            # This server has not seen where the next epoch began, so it cannot rule out that the database lost commits
            # and reused their numbers. The change log after ``applied`` would then omit keys that have changed.
            self._apply(state.commits, None)
        elif state.commits > self.last_applied:
            self._apply(state.commits, keys)

    def _apply(self, number: int, keys: Collection[str] | None) -> None:
        """Report that the commits up to ``number`` have changed ``keys``. None means any key."""
        self._set_last_applied(number)
        for listener in self._listeners:
            listener.on_applied(number, keys)

    def _set_last_applied(self, number: int) -> None:
        self.last_applied = number
        applied, self._applied = self._applied, asyncio.Event()
        applied.set()

    # Outages

    def _record_health(self) -> None:
        """Record that the database works, which ends an outage."""
        self._unanswered_ticks = 0
        if self.outage:
            self.outage = ""
            _log.info("the database is available again")

    def _record_error(self, error: Exception) -> None:
        """Record the cause of a failure. If the session is unusable, drop all other connections too."""
        if self._session is not None and is_disconnect(error):
            self._database.drop_connections()
            self._session = None
        self._next_tick = 0.0
        if (reason := str(self._database.to_store_error(error))) != self._last_error:
            self._last_error = reason
            _log.warning("cannot use the database, retrying: %s", reason)
            if self.outage:
                self.outage = reason
                self._on_failure()

    def _drop_session(self) -> None:
        session, self._session = self._session, None
        if session is not None:
            session.close()

    async def _watch_for_outage(self) -> None:
        """Declare an outage if the database does not work for about as long as a lease lasts.

        This counts ticks instead of reading a clock, so that a server that wakes from a freeze reports no outage.
        """
        while True:
            await asyncio.sleep(TICK_SECONDS)
            self._unanswered_ticks += 1
            if self._unanswered_ticks * TICK_SECONDS > self._lease_seconds and not self.outage:
                self.outage = self._last_error or f"postgresql at {self._database.url.host}: it does not respond"
                _log.error("this server returns 503 until the database is back: %s", self.outage)
                self._on_failure()
                self._fail_waiters()

    def _fail_waiters(self) -> None:
        if self._refreshed is not None:
            self._waiting.append(self._refreshed)
            self._refreshed = None
        self._resolve_waiting(self.outage)

    def _resolve_waiting(self, error: str) -> None:
        for waiter in self._waiting:
            waiter.set_result(error)
        self._waiting.clear()

    def _require_healthy(self) -> None:
        """Raise StoreUnreachable if this server cannot serve requests."""
        if failure := self.failure:
            raise StoreUnreachable(failure)


def _continues(state: DatabaseState, known: DatabaseState, applied: int) -> bool:
    """Return whether ``state`` can follow from ``known`` and the commits up to ``applied``, as far as can be told.

    The counters never decrease. But another server may have taken over a database that lacks commits, and may have
    reused their numbers. Its lease then shows that its epoch began too early, or that the epoch has two leaders.
    """
    if state.epoch < known.epoch or state.commits < applied:
        return False
    if state.lease is None:
        return True
    if state.epoch > known.epoch:
        return state.lease.commits >= applied
    return known.lease is None or known.lease.node == state.lease.node
