"""Storage for client counts.

Each client has a record of the months in which it was active. Each month has counts, grouped by the clients' origin and
by the month in which they were previously active. The counts alone therefore give the number of distinct clients in any
period: those whose previous activity was before its start.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import field, replace
from datetime import UTC, datetime
from typing import Final, Literal, NamedTuple

from ....common.records import record_class
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import ReadView, View
from ....framework.stored_record import StoredRecord
from ....storage.transactions.prefix_deletion import DELETE_BATCH_SIZE
from ....storage.transactions.store import MAX_ATTEMPTS, Store

Month = str
"""A calendar month in UTC, such as ``2026-01``. These strings sort chronologically."""
Kind = Literal["entity", "non-entity-token", "pki-acme"]

CLIENTS_PREFIX: Final = "core/clients/seen/"
MONTHS_PREFIX: Final = "core/clients/months/"
_PAGE_SIZE: Final = 1000


class Client(NamedTuple):
    """A client that was active at ``time``, with a token created at ``token_time`` (both in seconds since the epoch).

    ``accessor`` identifies the mount through which it authenticated, and ``namespace`` is the namespace ID.
    """

    id: str
    kind: Kind
    namespace: str
    accessor: str
    token_time: float
    time: float


class Group(NamedTuple):
    """The key of a count: the clients' origin and kind, and their previous active month (empty for new clients)."""

    namespace: str
    accessor: str
    kind: Kind
    previous_month: Month


@record_class(frozen=True, slots=True)
class _ClientRecord(StoredRecord):
    """A stored client. ``months`` maps each active month to the accessor, token time and time of its first request."""

    id: str
    kind: Kind
    namespace: str
    months: Mapping[Month, tuple[str, float, float]] = field(default_factory=dict)


@record_class(frozen=True, slots=True)
class _Counts(StoredRecord):
    """The counts of a month, each with the fields of its ``Group``."""

    groups: tuple[tuple[str, str, Kind, Month, int], ...]


async def add(view: View, clients: Iterable[Client]) -> None:
    """Count each client in the month of its activity, unless it is already counted for that month."""
    counts: dict[Month, Counter[Group]] = {}
    for client in clients:
        month, key = month_of(client.time), CLIENTS_PREFIX + client.id.replace("/", "_")
        raw = await view.get(key)
        seen = _ClientRecord.load(raw) if raw else _ClientRecord(client.id, client.kind, client.namespace)
        if month in seen.months:
            continue
        if month not in counts:
            counts[month] = await read(view, month)
        previous_month = max((active_month for active_month in seen.months if active_month < month), default="")
        counts[month][Group(client.namespace, client.accessor, client.kind, previous_month)] += 1
        months = {**seen.months, month: (client.accessor, client.token_time, client.time)}
        view.put(key, replace(seen, months=months).dump())
    for month, groups in counts.items():
        view.put(MONTHS_PREFIX + month, _Counts(tuple((*group, count) for group, count in groups.items())).dump())


async def read(view: ReadView, month: Month) -> Counter[Group]:
    raw = await view.get(MONTHS_PREFIX + month)
    if not raw:
        return Counter()
    return Counter({Group(*row[:4]): row[4] for row in _Counts.load(raw).groups})


async def months(view: ReadView) -> list[Month]:
    """Return the months that have counts, in order."""
    return sorted(await view.list(MONTHS_PREFIX))


async def clients_between(view: ReadView, first: Month, last: Month) -> AsyncIterator[Client]:
    """Yield each client that was active from ``first`` to ``last`` inclusive, with its first activity in that
    period.
    """
    after, yielder = "", CooperativeYield()
    while names := await view.list(CLIENTS_PREFIX, after, _PAGE_SIZE):
        after = names[-1]
        for name in names:
            if raw := await view.get(CLIENTS_PREFIX + name):  # it may have just been deleted
                seen = _ClientRecord.load(raw)
                if active_months := [month for month in seen.months if first <= month <= last]:
                    yield Client(seen.id, seen.kind, seen.namespace, *seen.months[min(active_months)])
            await yielder.maybe_yield()


async def prune(store: Store, oldest: Month) -> None:
    """Delete the counts of months before ``oldest``, and the clients that have not been active since then."""
    old = [month for month in await months(store) if month < oldest]
    after = ""
    while old and (names := await store.list(CLIENTS_PREFIX, after, DELETE_BATCH_SIZE)):
        await store.run(_prune_clients, MAX_ATTEMPTS, names, oldest)
        after = names[-1]
        await asyncio.sleep(0)
    if old:
        await store.remove(*(MONTHS_PREFIX + month for month in old))


async def _prune_clients(txn: View, names: list[str], oldest: Month) -> None:
    """Delete those of the named clients whose last activity was before ``oldest``."""
    for name in names:
        raw = await txn.get(CLIENTS_PREFIX + name)
        if raw and max(_ClientRecord.load(raw).months) < oldest:
            txn.delete(CLIENTS_PREFIX + name)


def month_of(seconds: float) -> Month:
    """Return the UTC month that contains a time given in seconds since the epoch."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m").rjust(7, "0")


def start_of(month: Month) -> float:
    """Return the start of a month, in seconds since the epoch."""
    return datetime.fromisoformat(f"{month}-01T00:00:00+00:00").timestamp()


def add_months(month: Month, months: int) -> Month:
    """Return ``month`` shifted by a number of months, which may be negative."""
    number = max(12, int(month[:4]) * 12 + int(month[5:]) - 1 + months)
    return f"{number // 12:04}-{number % 12 + 1:02}"
