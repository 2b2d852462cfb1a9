"""The interface of engines whose objects expire, such as secrets and certificates, so that the server can report them.

    expiry/due/<name>    a marker for each object whose notice period has begun
    expiry/scanned       identifies the last complete scan of the mount

An engine writes a marker from a scheduled job. The server reads only the marked objects, so its work does not depend on
the size of the mount. A marker is only a hint: the object itself decides whether there is a problem.
"""

from abc import abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import ClassVar, Final
from urllib.parse import unquote

from ...common.clock import rfc3339
from ..concurrency.cooperative_yield import CooperativeYield
from ..engine import Engine
from ..problems import AdvanceNotice
from ..storage import ReadView, View
from .intact_reads import IntactView, get_intact

EXPIRY_PREFIX: Final = "expiry/"
_MARKERS: Final = EXPIRY_PREFIX + "due/"
_SCANNED: Final = EXPIRY_PREFIX + "scanned"
_BATCH_SIZE: Final = 100
_MAX_PROBLEMS_PER_MOUNT: Final = 1000


def describe_expiry(what: str, expires_at: float, now: float) -> AdvanceNotice:
    """Return the cause of a problem. Even a past expiry is no failure of the server, so the heartbeat continues."""
    return AdvanceNotice(f"{what} {'expires' if now < expires_at else 'expired'} at {rfc3339(int(expires_at))}")


def mark_due(storage: View, name: str) -> None:
    storage.put(_marker_key(name), b"-")


def _marker_key(name: str) -> str:
    """All markers are in one folder, so that one listing finds them. ``unquote`` restores the name."""
    return _MARKERS + name.replace("%", "%25").replace("/", "%2F")


async def needs_check(storage: ReadView, upgrade_id: str) -> bool:
    """Return whether a mount has markers or needs a scan. This works without loading its engine."""
    if not (await get_intact(storage, _SCANNED) or b"").startswith(f"{upgrade_id}/".encode()):
        return bool(await storage.list(limit=1))
    return bool(await storage.list(_MARKERS, limit=1))


class ExpiringObjects(Engine):
    """Base class of such engines. An object's name is relative to the mount."""

    expiry_problem_kind: ClassVar[str]

    async def expiry_generation(self, storage: ReadView) -> int:
        """Return 0 while the mount is not watched, and otherwise a number that changes whenever watching resumes."""
        return 1

    @abstractmethod
    def names_to_scan(self, storage: ReadView) -> AsyncIterator[str]:
        """Yield the names of all objects that may expire."""

    @abstractmethod
    async def watch_stored(self, storage: View, name: str) -> None:
        """Mark or schedule an existing object, as if it had just been written. It may be missing or damaged."""

    @abstractmethod
    async def expiry_cause(self, storage: ReadView, name: str) -> AdvanceNotice | None:
        """Return the cause of the object's problem, or None if it has none."""

    @abstractmethod
    async def dismiss_expiry(self, storage: View, name: str) -> None:
        """Record that the object's current problem is dismissed."""

    async def on_unmarked(self, storage: View, name: str) -> None:
        """Called when a marker is removed, so that an object that was marked too early can be scheduled again."""

    async def scan_once(self, storage: ReadView, upgrade_id: str) -> None:
        """Watch the objects that were written by another release, or while the mount was not watched.

        ``upgrade_id`` changes whenever another release has been active. An interrupted scan starts again.
        """
        generation = await self.expiry_generation(storage)
        scan_id = f"{upgrade_id}/{generation}".encode()
        if await get_intact(storage, _SCANNED) == scan_id:
            return
        if generation:
            batch = []
            async for name in self.names_to_scan(storage):
                batch.append(name)
                if len(batch) == _BATCH_SIZE:
                    await self._for_each(batch, self.watch_stored)
                    batch = []
            await self._for_each(batch, self.watch_stored)

        async def save(view: View, key: str) -> None:
            view.put(key, scan_id)

        await self._for_each([_SCANNED], save)

    async def expiry_causes(self, storage: ReadView) -> dict[str, AdvanceNotice]:
        """Return the causes of the mount's problems by name, and remove the markers of the objects that have none."""
        causes, after, yielder = dict[str, AdvanceNotice](), "", CooperativeYield()
        while len(causes) < _MAX_PROBLEMS_PER_MOUNT and (markers := await storage.list(_MARKERS, after, _BATCH_SIZE)):
            obsolete, after = [], markers[-1]
            for name in map(unquote, markers):
                await yielder.maybe_yield()
                intact = IntactView(storage)
                if cause := await self.expiry_cause(intact, name):
                    causes[name] = cause
                elif not intact.skipped:  # A damaged object keeps its marker, because a repair may bring it back.
                    obsolete.append(name)
            await self._for_each(obsolete, self._unmark)
        return causes

    async def _unmark(self, storage: View, name: str) -> None:
        if not await self.expiry_cause(IntactView(storage), name):  # It may have changed since it was read.
            storage.delete(_marker_key(name))
            await self.on_unmarked(storage, name)

    async def _for_each(self, names: Sequence[str], work: Callable[[View, str], Awaitable[None]]) -> None:
        """Call ``work`` for each name in one transaction, unless the mount has been disabled in the meantime."""

        async def run(storage: View) -> None:
            yielder = CooperativeYield()
            for name in names if self.system.uses(self) else ():
                await work(storage, name)
                await yielder.maybe_yield()

        if names:
            await self.system.transact(run)
