"""Decides when a running node without other voters heals itself, and reports whether it could."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from math import inf
from pathlib import Path

from ...framework.concurrency import tasks
from ...framework.errors import Sealed, StoreError
from ...framework.toolkit.intact_reads import decrypt_intact
from ...storage.barrier import Barrier
from ...storage.health import Finding
from ...storage.raft.log.retention import Base
from ...storage.repair import exact_copy, healing
from .store import ClusterStore

_log = logging.getLogger(__name__)

_MAX_ATTEMPTS, _WINDOW_SECONDS = 10, 3600.0
"""A disk that damages every new file must not be rewritten constantly. A verification always gets an attempt."""
_NO_COPY = "this node has no exact copy of its data from which it could heal itself"


class LocalHealer:
    def __init__(self, store: ClusterStore, barrier: Barrier) -> None:
        self._store, self._engine, self._health = store, store.driver, barrier.health
        self._barrier = barrier
        self.raise_alarm: Callable[[], Coroutine[None, None, None]] = lambda: asyncio.sleep(0)
        self.reload: Callable[[Callable[[], Awaitable[object]]], Awaitable[None]] = lambda _: asyncio.sleep(0)
        """``Leadership.reload``. The server may have used or skipped damaged entries."""
        self.attempt: asyncio.Task[bool] | None = None
        """The attempt in progress, whose result is whether it has replaced a file."""
        self._failure = ""  # of the last attempt
        self._started = deque([-inf], maxlen=_MAX_ATTEMPTS)
        self._verified: tuple[Base | None, str] = None, ""  # a snapshot, and why it was no exact copy
        self._health.subscribe(self._on_finding)
        self._health.heal = self.heal
        self._health.problems.derive("storage_no_copy", self._missing_copy, log=True)
        self._engine.retention.is_needed = lambda: self._health.damaged

    async def close(self) -> None:
        await tasks.cancel_and_wait(self.attempt)

    async def heal(self, *, after_scrub: bool = False) -> bool:
        """Wait for the attempt in progress, and return whether it has succeeded.

        Only a scrub shows that the state is intact, so only then may a damaged log be discarded.
        """
        is_healed = self.attempt is not None and await asyncio.shield(self.attempt)
        if after_scrub and self._engine.is_sole_voter:
            if self._health.damaged:
                is_healed |= await asyncio.shield(self._start(may_discard_log=not is_healed))
            await self._verify_copy()
        return is_healed

    def _on_finding(self, finding: Finding, is_present: bool) -> None:
        engine = self._engine
        is_about_state = finding.kind in ("entry", "file") and not finding.is_about_log
        is_allowed = asyncio.get_running_loop().time() > self._started[0] + _WINDOW_SECONDS
        if is_present and is_about_state and is_allowed and engine.is_sole_voter and engine.may_have_exact_copy:
            self._start(may_discard_log=False)

    def _start(self, *, may_discard_log: bool) -> asyncio.Task[bool]:
        if self.attempt is None:
            self._started.append(asyncio.get_running_loop().time())
            self.attempt = asyncio.create_task(self._run(may_discard_log), name="heal the storage")
        return self.attempt

    async def _run(self, may_discard_log: bool) -> bool:
        self._failure = ""
        try:
            findings = self._health.findings("entry", "file")
            if of_state := [finding for finding in findings if not finding.is_about_log]:
                return await self._heal_state(of_state)
            return bool(findings) and may_discard_log and await self._heal_log(findings)
        except StoreError as error:
            _log.error("the storage is damaged, and cannot heal itself: %s", error)
            self._failure = str(error)
            return False
        finally:
            self.attempt = None

    async def _heal_state(self, findings: list[Finding]) -> bool:
        store, suspects = self._store, {}
        with suppress(StoreError):  # the file is damaged too
            if all(finding.kind == "entry" for finding in findings):
                suspects = {finding.subject: await store.get(finding.subject) for finding in findings}
        health, loop, damaged = self._health, asyncio.get_running_loop(), store.data_file()

        def approve(rebuilt: Path) -> bool:
            if not healing.changes(rebuilt, suspects):
                raise StoreError("the damaged entries were committed like this, as from an incomplete snapshot")
            # The log has what the requests have written, not what they should have. For example, the revocation of a
            # token that seemed absent has written nothing.
            has_served = health.write_requests > health.checked_write_requests
            if has_served and healing.was_misleading(damaged, rebuilt, self._is_intact):
                asyncio.run_coroutine_threadsafe(self.raise_alarm(), loop).result()
            return True

        await self._engine.while_paused(lambda state, _: store.heal_state(state, findings[0].detail, approve))
        health.clear_damage()
        await self.reload(lambda: self._engine.propose({}))
        return True

    def _is_intact(self, key: str, value: bytes) -> bool:
        with suppress(Sealed):
            return decrypt_intact(self._barrier.decrypt, key, value) is not None
        return True

    async def _heal_log(self, findings: list[Finding]) -> bool:
        location, cause = self._store.location, findings[0].detail
        if is_healed := await self._engine.while_paused(
            lambda state, log: healing.heal_log(location, state, log, cause)
        ):
            for finding in findings:
                self._health.clear("file", finding.subject)
        return is_healed

    async def _verify_copy(self) -> None:
        retention = self._engine.retention
        await asyncio.to_thread(retention.enforce_limit)
        base, problem = retention.base, ""
        try:
            await asyncio.to_thread(exact_copy.verify, self._store.location, base, self._engine.last_applied)
        except exact_copy.NoExactCopy as error:
            problem = str(error)
        self._verified = base, problem

    def _missing_copy(self) -> dict[str, str]:
        base, problem = self._verified
        if not self._engine.is_sole_voter:
            return {}
        if self._failure and self._health.damaged:
            return {"": f"this node cannot heal itself: {self._failure}"}
        if problem and base == self._engine.retention.base:
            return {"": f"{_NO_COPY}: {problem}"}
        return {} if self._engine.may_have_exact_copy else {"": _NO_COPY}
