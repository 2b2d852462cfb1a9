"""What is stored about clients.

Each client has a record with the months in which it was here. Each month has counts, grouped by where the clients came
from, and by the month in which they had been here before. The counts alone therefore give the number of different
clients in any period: those that had not been here since its beginning.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import field, replace
from datetime import UTC, datetime
from typing import Final, Literal, NamedTuple

from ...framework.records import dataclass
from ...framework.slices import Slices
from ...framework.storage import ReadView, View
from ...framework.stored_record import StoredRecord
from ...storage.clearing import STEP
from ...storage.store import ATTEMPTS, Store

Month = str
"""A month of the calendar in UTC, such as ``2026-01``, which sorts by time."""
Kind = Literal["entity", "non-entity-token", "pki-acme"]

CLIENTS: Final = "core/clients/seen/"
MONTHS: Final = "core/clients/months/"
_PAGE: Final = 1000


class Client(NamedTuple):
    """A client that was here at ``time``, with a token that was created at ``token_time`` (seconds since the epoch).
    ``accessor`` is that of the mount from which it came, and ``namespace`` the id of the namespace."""

    id: str
    kind: Kind
    namespace: str
    accessor: str
    token_time: float
    time: float


class Group(NamedTuple):
    """Where clients came from, and the month in which they had been here before; empty if they are new."""

    namespace: str
    accessor: str
    kind: Kind
    before: Month


@dataclass(frozen=True, slots=True)
class _Seen(StoredRecord):
    """The record of a client: for each month in which it was here, the last fields of ``Client`` for the first time."""

    id: str
    kind: Kind
    namespace: str
    months: Mapping[Month, tuple[str, float, float]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class _Counts(StoredRecord):
    """The counts of a month, each with the fields of its ``Group``."""

    groups: tuple[tuple[str, str, Kind, Month, int], ...]


async def add(view: View, clients: Iterable[Client]) -> None:
    """Count clients in the months in which they were here, unless they are counted there already."""
    counts: dict[Month, Counter[Group]] = {}
    for client in clients:
        month, key = month_of(client.time), CLIENTS + client.id.replace("/", "_")
        raw = await view.get(key)
        seen = _Seen.load(raw) if raw else _Seen(client.id, client.kind, client.namespace)
        if month in seen.months:
            continue
        if month not in counts:
            counts[month] = await read(view, month)
        before = max((each for each in seen.months if each < month), default="")
        counts[month][Group(client.namespace, client.accessor, client.kind, before)] += 1
        months = {**seen.months, month: (client.accessor, client.token_time, client.time)}
        view.put(key, replace(seen, months=months).dump())
    for month, groups in counts.items():
        view.put(MONTHS + month, _Counts(tuple((*group, count) for group, count in groups.items())).dump())


async def read(view: ReadView, month: Month) -> Counter[Group]:
    """The number of clients in a month."""
    raw = await view.get(MONTHS + month)
    if not raw:
        return Counter()
    return Counter({Group(*each[:4]): each[4] for each in _Counts.load(raw).groups})


async def months(view: ReadView) -> list[Month]:
    return sorted(await view.list(MONTHS))


async def between(view: ReadView, first: Month, last: Month) -> AsyncIterator[Client]:
    """All clients of a period, each with its first appearance there."""
    after, slices = "", Slices()
    while names := await view.list(CLIENTS, after, _PAGE):
        after = names[-1]
        for name in names:
            if raw := await view.get(CLIENTS + name):  # it may have just been deleted
                seen = _Seen.load(raw)
                if here := [month for month in seen.months if first <= month <= last]:
                    yield Client(seen.id, seen.kind, seen.namespace, *seen.months[min(here)])
            await slices.next()


async def forget(store: Store, oldest: Month) -> None:
    """Delete all that is only about months before ``oldest``."""
    old = [month for month in await months(store) if month < oldest]
    after = ""
    while old and (names := await store.list(CLIENTS, after, STEP)):
        await store.run(_forget_clients, ATTEMPTS, names, oldest)
        after = names[-1]
        await asyncio.sleep(0)
    if old:
        await store.remove(*(MONTHS + month for month in old))


async def _forget_clients(txn: View, names: list[str], oldest: Month) -> None:
    for name in names:
        raw = await txn.get(CLIENTS + name)
        if raw and max(_Seen.load(raw).months) < oldest:
            txn.delete(CLIENTS + name)


def month_of(seconds: float) -> Month:
    """The month of a time, in seconds since the epoch."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m").rjust(7, "0")


def start_of(month: Month) -> float:
    """When a month begins, in seconds since the epoch."""
    return datetime.fromisoformat(f"{month}-01T00:00:00+00:00").timestamp()


def later(month: Month, months: int) -> Month:
    """The month that is this many months after ``month``, or before it if the number is negative."""
    number = max(12, int(month[:4]) * 12 + int(month[5:]) - 1 + months)
    return f"{number // 12:04}-{number % 12 + 1:02}"
