"""Verifies a store that is in use, whatever its backend. It only reads, and reports to the store's health."""

import asyncio
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress

from ...common.errors import DamagedFile
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.concurrency.tasks import shield
from ...framework.toolkit.intact_reads import decrypt_intact
from ..encryption.barrier import Barrier
from ..physical.walk import KeysOutOfOrder, key_batches, row_batches
from ..sqlite_file.data_file import HasDataFile, HasLog, evict_from_page_cache
from ..sqlite_file.digest import DigestMismatch

_PAUSE_FACTOR = 9
"""A throttled scrub pauses this many times as long as it has worked."""
_MAX_PAUSE_SECONDS = 1.0
_LOG_ADVICE = "The running node does not need this file. If it does not replace its log, restart the node"


class Scrub:
    """One pass over all entries, which bypasses the cache of decrypted entries.

    ``skip_keys`` are the entries that the barrier has not encrypted. ``throttled`` can be changed during the pass.
    """

    def __init__(self, barrier: Barrier, skip_keys: Collection[str], *, throttled: bool) -> None:
        self._barrier, self._physical, self._health = barrier, barrier.physical, barrier.health
        self._skip_keys = skip_keys
        self.throttled = throttled
        self.checked = self.total = 0  # entries; the total is 0 until they have been counted
        self._cancelled = False
        self._working_since = time.monotonic()

    async def run(self) -> None:
        """Verify the files and all entries. Raises StoreError or Sealed if the pass cannot be completed."""
        if isinstance(self._physical, HasDataFile):
            await asyncio.to_thread(evict_from_page_cache, self._physical.data_file())
            await self._physical.drop_cached_pages()
        await self.check_file()
        await self._health.heal()
        await self._check_log()
        try:
            with suppress(DamagedFile, KeysOutOfOrder):  # the entries before the damage can still be checked
                self.total = await self._count()
            with suppress(KeysOutOfOrder):  # ``check_file`` has reported it
                async for keys in key_batches(self._physical):
                    await self._check_entries([key for key in keys if key not in self._skip_keys])
                    self.checked += len(keys)
        except DamagedFile as error:
            self._health.report("file", error.path, str(error))
        for finding in self._health.findings("entry"):  # it may have been deleted since
            if finding.subject not in self._skip_keys:
                await self._check_entry(finding.subject)

    async def check_file(self) -> None:
        """Check the structure of the store's SQLite file, if it has one."""
        store = self._physical
        if not isinstance(store, HasDataFile):
            return
        path, write_requests = store.data_file(), self._health.write_requests
        try:
            await self._run_in_thread(store.check_structure)
        except DamagedFile as error:
            if store.data_file() == path:  # a file that was replaced meanwhile is truncated while it is being read
                self._health.report("file", error.path, str(error))
        else:
            self._health.clear("file", str(path))
            self._health.clear("file", DigestMismatch.SUBJECT)
            self._health.checked_write_requests = write_requests

    async def _check_log(self) -> None:
        """Check the store's Raft log, if it has one, and clear the findings about files that it no longer uses."""
        if not isinstance(self._physical, HasLog):
            return
        problems = {str(path): text for path, text in (await self._run_in_thread(self._physical.check_log)).items()}
        for finding in self._health.findings("file"):
            if finding.is_about_log and finding.subject not in problems:
                self._health.clear("file", finding.subject)
        for path, text in problems.items():
            self._health.report("file", path, f"{path} of the Raft log is damaged: {text}. {_LOG_ADVICE}")

    async def _run_in_thread[Result](self, check: Callable[[Callable[[], bool]], Result]) -> Result:
        """Run a blocking ``check`` with the function that throttles it. A cancellation waits until it has stopped."""
        checking = asyncio.ensure_future(asyncio.to_thread(check, self._pause_in_thread))
        try:
            return await shield(checking)
        except asyncio.CancelledError:
            self._cancelled = True
            await asyncio.gather(checking, return_exceptions=True)  # the store may be closed next
            raise

    def _pause_in_thread(self) -> bool:
        """Sleep if the pass is throttled, and return whether it has been cancelled."""
        time.sleep(self._pause_seconds())
        self._working_since = time.monotonic()
        return self._cancelled

    def _pause_seconds(self) -> float:
        worked = time.monotonic() - self._working_since
        return min(worked * _PAUSE_FACTOR, _MAX_PAUSE_SECONDS) if self.throttled else 0.0

    async def pause(self) -> None:
        """Let requests run, for longer if the pass is throttled."""
        await asyncio.sleep(self._pause_seconds())
        self._working_since = time.monotonic()

    async def _count(self) -> int:
        total = 0
        async for keys in key_batches(self._physical):
            total += len(keys)
            await self.pause()
        return total

    async def _check_entries(self, keys: Sequence[str]) -> None:
        """Decrypt the entries at ``keys``, with a pause after each batch."""
        yielder = CooperativeYield()
        try:
            async for rows in row_batches(self._physical, keys):
                for key, value in rows:
                    if value is not None and decrypt_intact(self._barrier.decrypt, key, value) is None:
                        await self._check_entry(key)
                    await yielder.maybe_yield()
                await self.pause()
        except DamagedFile:  # find out which entries are affected
            for key in keys:
                await self._check_entry(key)
                await yielder.maybe_yield()

    async def _check_entry(self, key: str) -> None:
        try:
            await self._barrier.check_entry(key)
        except DamagedFile as error:
            self._health.report("file", error.path, str(error))
            self._health.report("entry", key, str(error))
