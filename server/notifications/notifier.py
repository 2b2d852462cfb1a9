"""Watches a server, and sends the notifications and heartbeats of its ``notify`` block."""

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING

from ...common.clock import system_time
from ...framework.problems import AdvanceNotice
from ..cluster.ha_lock import HaLock
from ..config import ServerConfig
from .delivery import check_urls, deliver
from .heartbeat import send_heartbeat
from .history import EXITED, SEALED, UNDELIVERED, History
from .history_file import HistoryFile, history_path
from .message import compose

if TYPE_CHECKING:
    from ..core import Core

_log = logging.getLogger("caveau.server.notifications")

_CHECK_SECONDS = 0.25, 15.0  # the shortest and longest interval, for a very short and for an ordinary delay
_HEARTBEAT_INTERVAL_SECONDS = 60.0
_SAVE_TIMEOUT_SECONDS = 2.0
_URL_CHECK_SECONDS = 300.0, 86400.0  # after a failed and a successful check, each of which starts a process
_UNUSABLE_URL = "notification_url"


class Notifier:
    def __init__(self, core: Core) -> None:
        self._core, self._config = core, core.config.notify
        self._history = History()
        self._file: HistoryFile | None = None
        self._saving: asyncio.Task[None] | None = None
        self._next_heartbeat = self._next_url_check = 0.0
        if core.ha is not None:
            core.ha.notified_problems = lambda: list(self._history.episodes)

    async def run(self) -> None:
        """Check the server regularly, until cancelled."""
        shortest, longest = _CHECK_SECONDS
        job = self._core.problems.job("maintenance", "notifications")
        try:
            while True:
                await asyncio.sleep(min(max(self._config.delay / 4, shortest), longest))
                with job.running("a notification or heartbeat"), job.attempt("failed to check for problems"):
                    await self.check()
                    await self.check_urls()
        finally:
            self._file = None  # releases it for ``notify_of_exit``

    async def check(self) -> None:
        core = self._core
        kinds = set(core.problems.counts()) - {_UNUSABLE_URL}  # a message about it would fail, and stop the heartbeat
        if core.sealed and not (isinstance(core.role, HaLock) and core.role.is_standby):  # that standby must be sealed
            kinds.add(SEALED)
        if self._config.urls:
            await self._notify(kinds)
        # The heartbeat of a standby would hide the problems of the active node, which also reports a dead standby.
        if core.role.is_standby:
            core.problems.clear("heartbeat")
        elif self._config.heartbeat_url and core.clock.monotonic() >= self._next_heartbeat and self._is_healthy():
            self._next_heartbeat = core.clock.monotonic() + _HEARTBEAT_INTERVAL_SECONDS
            await self._send_heartbeat()

    async def check_urls(self) -> None:
        """Report URLs that cannot work, before a message needs them. Does nothing if they were checked recently."""
        if not self._config.urls or (now := self._core.clock.monotonic()) < self._next_url_check:
            return
        error = await check_urls(self._config.urls)
        after_failure, after_success = _URL_CHECK_SECONDS
        self._next_url_check = now + (after_failure if error else after_success)
        causes = {"": AdvanceNotice(f"notifications would fail: {error}")} if error else {}
        self._core.problems.replace(_UNUSABLE_URL, causes)

    def _is_healthy(self) -> bool:
        """An advance notice can last for months, during which a stopped heartbeat could not reveal an outage."""
        return not self._core.sealed and all(
            problem.is_advance_notice or problem.kind == "heartbeat" for problem in self._core.problems.current()
        )

    async def _notify(self, kinds: set[str]) -> None:
        core = self._core
        await self._sync_file()
        history, now = self._history, core.clock.time()
        history.observe(kinds, now)
        reported_elsewhere: list[str] = []
        if history.episodes and core.ha is not None and core.role.is_standby:
            reported_elsewhere = await core.ha.fetch_notified_problems()
        if notice := history.take_due(now, self._config.delay, reported_elsewhere):
            await self._sync_file()  # so that the backoff also applies to a server that is killed during each delivery
            awaits_restore = core.sealed and core.seal.accepts_snapshot
            message = compose(notice, core.config, core.public_address.value.url, awaits_restore=awaits_restore)
            outcome = await deliver(self._config.urls, message)
            core.problems.replace(UNDELIVERED, {"": f"failed to notify: {outcome.error}"} if outcome.error else {})
            if outcome.is_delivered:
                history.mark_delivered(notice, now)
        await self._sync_file()

    async def _sync_file(self) -> None:
        """Load or save the history. The disk may be what is failing, so the messages depend on neither."""
        if self._saving is None or self._saving.done():
            self._saving = asyncio.create_task(self._load_or_save())
            await asyncio.wait({self._saving}, timeout=_SAVE_TIMEOUT_SECONDS)

    async def _load_or_save(self) -> None:
        with contextlib.suppress(OSError):
            if self._file is None:
                self._file = await asyncio.to_thread(HistoryFile, history_path(self._core.config))
                if self._history == History():  # otherwise, the file has become available only now
                    self._history = self._file.load()
            await asyncio.to_thread(self._file.save, self._history)

    async def _send_heartbeat(self) -> None:
        job, error = self._core.problems.job("heartbeat"), await send_heartbeat(self._config.heartbeat_url)
        return job.fail(error) if error else job.clear()


def notify_of_exit(config: ServerConfig) -> None:
    """Report that the server is exiting with an error.

    Only the history file keeps a restart loop from sending a message each time, so none is sent without it. That also
    silences a second server that was started by mistake, because the first one has locked the file.
    """
    path, now = history_path(config), system_time()
    with contextlib.suppress(OSError):
        if not any(path.parent.iterdir()):  # the file would make a missing server's directory look like data
            return
        file = HistoryFile(path)
        history = file.load()
        history.observe({EXITED}, now)
        notice = history.take_due(now, config.notify.delay)
        file.save(history)
        if notice is None:
            return
        outcome = asyncio.run(deliver(config.notify.urls, compose(notice, config)))
        if outcome.error:
            _log.error("failed to notify: %s", outcome.error)
        if outcome.is_delivered:
            history.mark_delivered(notice, now)
            file.save(history)
