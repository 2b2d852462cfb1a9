"""The stored form of deleted secrets that can be restored. Each path has a stack of them.

    deleted/<path>                              the one that was deleted last
    deleted-earlier/<path>/<position>           the others
    deleted-versions/<path>/<number>            the data of a version of the secret at position 0
    deleted-versions/<path>/<position>.<number> the same for any other position

A secret keeps its position, so a later deletion moves only its record, however large its history is.

A *series* keeps its oldest deleted secret, which a runaway job must not push out, and its newest ones. A caller who may
not purge the current series of a path begins the next, so that their deletions never displace what they cannot see.
"""

from collections.abc import AsyncIterator, Callable
from typing import NamedTuple

from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import get_intact, is_stored
from .records import Secret

LATEST_PREFIX = "deleted/"
_EARLIER_PREFIX, _VERSION_PREFIX = "deleted-earlier/", "deleted-versions/"
_MAX_NEWEST = 9  # deleted secrets of one series, besides the oldest
_MICROSECONDS = 1_000_000


class Retained(NamedTuple):
    """``until`` is the end of retention, in seconds since the epoch. ``is_partial`` marks the copy of a secret whose
    deletion has not committed, so that the secret itself still exists. ``deleted_micros`` is the time of the
    deletion, or 0 if an earlier release has not recorded it.
    """

    path: str
    secret: Secret
    until: int
    position: int = 0
    is_partial: bool = False
    deleted_micros: int = 0
    series: int = 0

    @classmethod
    def decode(cls, path: str, raw: bytes) -> Retained:
        header, _, secret = raw.partition(b"\n")
        until, position, is_partial, deleted_micros, series = (*map(int, header.split()), 0, 0, 0, 0)[:5]
        return cls(path, Secret.decode(secret), until, position, bool(is_partial), deleted_micros, series)

    def encode(self) -> bytes:
        """Return a line of numbers, and then the metadata."""
        numbers = self.until, self.position, self.is_partial, self.deleted_micros, self.series
        return b"%d %d %d %d %d\n" % numbers + self.secret.encode()

    @property
    def deleted_at(self) -> float:
        return self.deleted_micros / _MICROSECONDS

    def deleted(self, now: float) -> Retained:
        """Return the record of the completed deletion. The time is rounded up, so that no earlier grant seems later."""
        return self._replace(is_partial=False, deleted_micros=int(now * _MICROSECONDS) + 1)

    @property
    def task_id(self) -> str:
        """The ID of the scheduled task that purges it. See ``parse_task_id``."""
        return _earlier_key(self.path, self.position) if self.position else LATEST_PREFIX + self.path

    def version_key(self, number: str) -> str:
        name = f"{self.position}.{number}" if self.position else number
        return f"{_VERSION_PREFIX}{self.path}/{name}"


def parse_task_id(task_id: str) -> tuple[str, int]:
    """Return the path and the position."""
    if task_id.startswith(LATEST_PREFIX):
        return task_id.removeprefix(LATEST_PREFIX), 0
    path, _, position = task_id.removeprefix(_EARLIER_PREFIX).rpartition("/")
    return path, int(position)


async def latest(storage: ReadView, path: str) -> Retained | None:
    raw = await storage.get(LATEST_PREFIX + path)
    return None if raw is None else Retained.decode(path, raw)


async def earlier(storage: ReadView, path: str, position: int) -> Retained | None:
    raw = await storage.get(_earlier_key(path, position))
    return None if raw is None else Retained.decode(path, raw)


async def earlier_positions(storage: ReadView, path: str) -> list[int]:
    return sorted(int(name) for name in await storage.list(f"{_EARLIER_PREFIX}{path}/") if name.isdecimal())


async def all_at(storage: ReadView, path: str) -> list[Retained]:
    """Return the intact records of a path, oldest first."""
    keys = await record_keys(storage, path)
    return [Retained.decode(path, raw) for key in keys if (raw := await get_intact(storage, key))]


async def paths_in(storage: ReadView, folder: str) -> AsyncIterator[str]:
    """Yield the paths below ``folder`` that have deleted secrets."""
    folders, yielder = [folder], CooperativeYield()
    while folders:
        folder = folders.pop()
        for name in await storage.list(LATEST_PREFIX + folder):
            await yielder.maybe_yield()
            if name.endswith("/"):
                folders.append(folder + name)
            else:
                yield folder + name


async def add_to_series(storage: View, path: str, is_protected: Callable[[Retained], bool]) -> list[Retained]:
    """Assign the latest deleted secret of a path to a series, and return those that now exceed its limit."""
    *earlier, newest = await all_at(storage, path)
    number = earlier[-1].series if earlier else 0
    series = [each for each in earlier if each.series == number]
    if any(map(is_protected, series)):
        number, series = number + 1, []
    if number:
        save_latest(storage, newest._replace(series=number))
    return [*series, newest][1:-_MAX_NEWEST]


async def rename(storage: View, old: str, new: str) -> None:
    """Move the deleted secrets of a path, which must all be intact, to one that has none."""
    records = await all_at(storage, old)
    for retained in records:
        moved = retained._replace(path=new)
        storage.put(
            LATEST_PREFIX + new if retained is records[-1] else _earlier_key(new, moved.position), moved.encode()
        )
        for number in retained.secret.versions:
            if (text := await storage.get(retained.version_key(number))) is not None:
                storage.put(moved.version_key(number), text)
    await remove_all(storage, old)


async def version_keys(storage: ReadView, path: str) -> list[str]:
    """Return the keys of the stored versions of all deleted secrets at ``path``."""
    folder = f"{_VERSION_PREFIX}{path}/"
    return [folder + name for name in await storage.list(folder) if not name.endswith("/")]


def save_latest(storage: View, retained: Retained) -> None:
    storage.put(LATEST_PREFIX + retained.path, retained.encode())


async def make_room(storage: View, path: str) -> int:
    """Move the latest record to the earlier ones, and return the position of the next. A damaged one is discarded."""
    if (raw := await get_intact(storage, LATEST_PREFIX + path)) is not None:
        position = Retained.decode(path, raw).position
        storage.put(_earlier_key(path, position), raw)
        return position + 1
    positions = await earlier_positions(storage, path)
    if await is_stored(storage, LATEST_PREFIX + path):
        for key in await version_keys(storage, path):
            if int(key.rpartition("/")[2].rpartition(".")[0] or 0) not in positions:
                storage.delete(key)
    return positions[-1] + 1 if positions else 0


async def remove(storage: View, retained: Retained) -> None:
    """Delete one secret with its versions. If it was the latest, the one before it takes its place."""
    path = retained.path
    for number in retained.secret.versions:
        storage.delete(retained.version_key(number))
    if await is_stored(storage, own_key := _earlier_key(path, retained.position)):
        storage.delete(own_key)
        return
    storage.delete(LATEST_PREFIX + path)
    for position in reversed(await earlier_positions(storage, path)):
        if (raw := await get_intact(storage, _earlier_key(path, position))) is not None:
            storage.put(LATEST_PREFIX + path, raw)
            storage.delete(_earlier_key(path, position))
            return


async def remove_all(storage: View, path: str) -> list[Retained]:
    """Delete every secret at ``path``, even a damaged one, and return the intact ones."""
    removed = await all_at(storage, path)
    for key in (*await record_keys(storage, path), *await version_keys(storage, path)):
        storage.delete(key)
    return removed


async def record_keys(storage: ReadView, path: str) -> list[str]:
    return [*(_earlier_key(path, each) for each in await earlier_positions(storage, path)), LATEST_PREFIX + path]


def _earlier_key(path: str, position: int) -> str:
    return f"{_EARLIER_PREFIX}{path}/{position}"
