"""Decides when a running node without other voters heals itself, and reports whether it could."""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path

from ...common.errors import Sealed, StoreError
from ...framework.concurrency import tasks
from ...framework.toolkit.intact_reads import decrypt_intact
from ...storage.damage import exact_copy, healing
from ...storage.damage.exact_copy import NoExactCopy
from ...storage.damage.scrub import Scrub
from ...storage.encryption.barrier import Barrier
from ...storage.health import Finding
from ...storage.raft.log.retention import Base
from ...storage.raft.state_machine.sqlite import SqliteStateMachine
from ..cluster.store import ClusterStore

_log = logging.getLogger("caveau.server.cluster.local_healing")

_MAX_ATTEMPTS, _WINDOW_SECONDS = 10, 3600.0
"""A disk that damages every new file must not be rewritten constantly. A verification always gets an attempt."""
_LAST_CHECK_TIMEOUT_SECONDS, _RETRY_SECONDS = 5.0, 300.0
_NO_COPY = "this node has no exact copy of its data from which it could heal itself"
_LOG_IS_COMPACTED = "the Raft log no longer has all writes"


class LocalHealer:
    def __init__(self, store: ClusterStore, barrier: Barrier) -> None:
        self._store, self._engine, self._health = store, store.driver, barrier.health
        self._barrier = barrier
        self.raise_alarm: Callable[[], Coroutine[None, None, None]] = lambda: asyncio.sleep(0)
        self.reload: Callable[[Callable[[], Awaitable[object]]], Awaitable[None]] = lambda _: asyncio.sleep(0)
        """``Leadership.reload``. The server may have used or skipped damaged entries."""
        self.attempt: asyncio.Task[bool] | None = None
        """The attempt in progress, whose result is whether it has replaced a file."""
        self.obstacle = ""
        """Why the node cannot take the snapshot that it needs."""
        self._failure = ""  # of the last attempt
        self._retry: asyncio.TimerHandle | None = None
        self._started = deque([-inf], maxlen=_MAX_ATTEMPTS)
        self._verified: tuple[Base | None, str] = None, ""  # a snapshot, and why it was no exact copy
        self._health.subscribe(self._on_finding)
        self._health.heal = self.heal
        self._health.problems.derive("storage_no_copy", self._missing_copy, log=True)
        self._engine.retention.is_needed = lambda: self._health.damaged

    def post_unseal(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._engine.heal_with(self._replace_state)

    async def pre_seal(self) -> None:
        """Check the state that the last requests have seen, because a restarted node does not know of them."""
        if self._has_unchecked_writes and self._engine.is_sole_voter and self._engine.may_have_exact_copy:
            with suppress(StoreError, TimeoutError):
                async with asyncio.timeout(_LAST_CHECK_TIMEOUT_SECONDS):
                    await Scrub(self._barrier, (), throttled=False).check_file()
        await self.heal()

    async def close(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
        await tasks.cancel_and_wait(self.attempt)

    async def heal(self, *, after_scrub: bool = False) -> bool:
        """Wait for the attempt in progress, and return whether it has succeeded.

        Only a scrub shows that the state is intact, so only then may a damaged log be discarded.
        """
        is_healed = self.attempt is not None and await tasks.shield(self.attempt)
        if after_scrub and self._engine.is_sole_voter:
            if self._health.damaged:
                is_healed |= await tasks.shield(self._start(may_discard_log=not is_healed))
            await self._verify_copy()
        return is_healed

    def _on_finding(self, finding: Finding, is_present: bool) -> None:
        is_about_state = finding.kind in ("entry", "file") and not finding.is_about_log
        if is_present and is_about_state and self.can_heal():
            self._start(may_discard_log=False)

    def can_heal(self) -> bool:
        """Return whether new damage to the state starts an attempt."""
        is_allowed = asyncio.get_running_loop().time() > self._started[0] + _WINDOW_SECONDS
        return is_allowed and self._engine.is_sole_voter and self._engine.may_have_exact_copy

    def _start(self, *, may_discard_log: bool) -> asyncio.Task[bool]:
        if self.attempt is None:
            self._started.append(asyncio.get_running_loop().time())
            self.attempt = asyncio.create_task(self._run(may_discard_log), name="heal the storage")
        return self.attempt

    async def _run(self, may_discard_log: bool) -> bool:
        self._failure = ""
        if self._retry is not None:
            self._retry.cancel()
        try:
            findings = self._health.findings("entry", "file") if self._engine.is_sole_voter else []
            if of_state := [finding for finding in findings if not finding.is_about_log]:
                return await self._heal_state(of_state)
            return bool(findings) and may_discard_log and await self._heal_log(findings)
        except StoreError as error:
            _log.error("the storage is damaged, and cannot heal itself: %s", error)
            self._failure = str(error)
            if not isinstance(error, NoExactCopy):  # such as a full disk
                retry = partial(self._start, may_discard_log=False)
                self._retry = asyncio.get_running_loop().call_later(_RETRY_SECONDS, retry)
            return False
        finally:
            self.attempt = None

    async def _heal_state(self, findings: list[Finding]) -> bool:
        store, suspects = self._store, {}
        with suppress(StoreError):  # the file is damaged too
            if all(finding.kind == "entry" for finding in findings):
                suspects = {finding.subject: await store.get(finding.subject) for finding in findings}
        await self._engine.while_paused(lambda state, _: self._replace_state(state, findings[0].detail, suspects))
        self._health.clear_damage()
        await self.reload(lambda: self._engine.propose({}))
        return True

    def _replace_state(self, state: SqliteStateMachine, cause: str, suspects: healing.Suspects | None = None) -> bool:
        """Rebuild the state on a thread. Every rebuild of a node that has served requests must go through here."""

        def approve(rebuilt: Path) -> bool:
            if not healing.changes(rebuilt, suspects or {}):
                raise NoExactCopy("the damaged entries were committed like this, as from an incomplete snapshot")
            # The log has what the requests have written, not what they should have. For example, the revocation of a
            # token that seemed absent has written nothing.
            if self._has_unchecked_writes and healing.was_misleading(state, rebuilt, self._is_intact):
                asyncio.run_coroutine_threadsafe(self.raise_alarm(), self._loop).result()
            return True

        return self._store.heal_state(state, cause, approve)

    @property
    def _has_unchecked_writes(self) -> bool:
        return self._health.write_requests > self._health.checked_write_requests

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
        except NoExactCopy as error:
            problem = str(error)
        self._verified = base, problem

    @property
    def copy_defect(self) -> str:
        """Why the node is known to have no exact copy, or an empty string."""
        # This comes first, because a verification also fails between a rekey and the snapshot that follows it.
        if not self._engine.may_have_exact_copy:
            return _LOG_IS_COMPACTED
        base, problem = self._verified
        return problem if base == self._engine.retention.base else ""

    def _missing_copy(self) -> dict[str, str]:
        if not self._engine.is_sole_voter:
            return {}
        if self._failure and self._health.damaged:
            return {"": f"this node cannot heal itself: {self._failure}"}
        defect = self.copy_defect
        # Growth and rekeys remove the start of the log. That is no problem if a snapshot follows within seconds.
        if not defect or (defect == _LOG_IS_COMPACTED and not self.obstacle):
            return {}
        return {"": f"{_NO_COPY}: {'; '.join(filter(None, (defect, self.obstacle)))}"}
