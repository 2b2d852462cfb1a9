"""Limits the total memory used by request bodies, across all listeners.

When a body starts to arrive, memory is reserved for all of it. If it arrives slowly while others wait for memory, its
reservation shrinks to what has arrived, and grows again with each chunk. Each client is limited to a fraction of the
budget, so it cannot starve the others.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import field

from ...framework.errors import Unavailable
from ...framework.machine import system_memory
from ...framework.records import dataclass
from ..config import ServerConfig

_PAUSE = 0.25  # between progress checks, while bodies are waiting
_STEP = 64 << 10  # a body is slow if less than this has arrived since it last made progress
_PATIENCE = 120  # then a request stops waiting for other clients' bodies
_SILENCE = 20  # then a slow body is aborted
_CLIENTS = 4  # one client can use at most this fraction (1/n) of the budget
_TURN = 5.0  # how long a large request waits for other large ones to finish
_LARGE = 1 << 20
_DEFAULT = min(system_memory() // 8, 512 << 20)
"""The default budget for all bodies. A request needs several times the size of its body, for the parsed values, the
stored data and the response."""


class Busy(Unavailable):
    """Too many large request bodies are arriving concurrently."""

    def __init__(self, message: str = "the server has no memory left for this request body; try again later") -> None:
        super().__init__(f"{message} (max_total_request_size, a setting of the server)")


@dataclass(slots=True, eq=False)
class Pool:
    """A quota of ``size`` bytes for all bodies, or for those of one client. ``bodies`` is ordered oldest first."""

    size: int
    used: int = 0
    bodies: dict[Share, None] = field(default_factory=dict)

    def has_room(self, share: Share) -> bool:
        """Return whether the pool can grant the bytes that a body is waiting for.

        The oldest body is always granted, even if it exceeds the pool. Otherwise, partly received bodies could fill the
        pool and deadlock.
        """
        return self.used + share.needs <= self.size or next(iter(self.bodies)) is share


@dataclass(slots=True, eq=False)
class Share:
    """The memory reserved for one request body.

    ``size`` is the number of bytes reserved, ``requested`` how many more it is waiting for, and ``received`` how many
    have arrived. ``granted`` resolves when the request is granted. ``stop`` fails the HTTP request with an exception.
    ``delayed`` is called periodically while the client cannot send for lack of memory.
    """

    _budget: BodyBudget
    client: str
    stop: Callable[[Exception], None]
    delayed: Callable[[], None]
    size: int = 0
    needs: int = 0
    received: int = 0
    room: asyncio.Future[None] | None = None
    arrives: bool = False  # whether the client is free to send
    checks: int = 0  # number of checks for which the body has waited or been slow
    marked: int = 0  # bytes received before those checks
    _turn: asyncio.Lock | None = None

    async def hold(self, received: int) -> None:
        """Record that ``received`` bytes have arrived, and wait for more memory if they exceed the reservation.

        Raises BodyBudgetExhausted if the wait times out.
        """
        self.received = received
        if received > self.size:
            await self._budget.reserve(self, received - self.size)

    async def complete(self) -> None:
        """Mark the body as fully received, release the unused memory, and take the lock if the body is very large.

        Very large bodies are processed one at a time. This takes no longer in total, needs much less memory, and lets
        other requests run after each step of one body instead of after a step of every body.
        """
        self.arrives = False
        self._budget.give_back(self, self.size - self.received)
        if self.size > _LARGE:
            with suppress(TimeoutError):  # the lock holder is waiting for something outside this process
                async with asyncio.timeout(_TURN):
                    await self._budget.turn.acquire()
                    self._turn = self._budget.turn

    def end(self) -> None:
        """Release the reservation, and the lock for large bodies if it is held."""
        self._budget.remove(self)
        if self._turn is not None:
            self._turn.release()
            self._turn = None


class BodyBudget:
    """Grants memory for request bodies in order of arrival. Connections are not read while they wait."""

    def __init__(self, size: int) -> None:
        self._all = Pool(size)
        self._clients: dict[str, Pool] = {}
        self._waiting = 0  # number of bodies
        self._timer: asyncio.TimerHandle | None = None
        self.turn = asyncio.Lock()

    async def share(
        self, client: str, size: int, stop: Callable[[Exception], None], delayed: Callable[[], None] = lambda: None
    ) -> Share:
        """Reserve ``size`` bytes for a new body of ``client``. Raises BodyBudgetExhausted if the wait times out."""
        share = Share(self, client, stop, delayed)
        for pool in self._all, self._clients.setdefault(client, Pool(self._all.size // _CLIENTS)):
            pool.bodies[share] = None
        try:
            await self.reserve(share, size)
        except BaseException:
            self.remove(share)
            raise
        return share

    async def reserve(self, share: Share, size: int) -> None:
        """Wait for ``size`` more bytes for a body. Raises BodyBudgetExhausted if the wait times out."""
        share.needs = size
        if not self._waiting and self._lacks(share) is None:
            self._grant(share)
            return
        loop = asyncio.get_running_loop()
        share.room, share.arrives, share.checks = loop.create_future(), False, 0
        self._waiting += 1
        self._serve()  # the other waiters may be blocked only by their own client's quota
        if self._timer is None:
            self._timer = loop.call_later(_PAUSE, self._check)
        try:
            await share.room
        finally:
            self._waiting -= 1
            share.room = None

    def give_back(self, share: Share, size: int) -> None:
        """Return ``size`` bytes of a reservation to the budget, and wake the waiters that now fit."""
        self._move(share, -size)
        self._serve()

    def remove(self, share: Share) -> None:
        """Release all memory of a body. This is idempotent."""
        if share in self._all.bodies:
            self._move(share, -share.size)
            client = self._clients[share.client]
            del self._all.bodies[share], client.bodies[share]
            if not client.bodies:
                del self._clients[share.client]
            self._serve()

    def _move(self, share: Share, size: int) -> None:
        """Add ``size`` bytes, which may be negative, to a reservation and to the usage of both its pools."""
        share.size += size
        self._all.used += size
        self._clients[share.client].used += size

    def _lacks(self, share: Share) -> Pool | None:
        """Return the pool (the client's or the global one) that cannot grant a body's request, or None if both can."""
        client = self._clients[share.client]
        if not client.has_room(share):
            return client
        return None if self._all.has_room(share) else self._all

    def _grant(self, share: Share) -> None:
        """Add the requested bytes to a reservation, and reset its progress tracking."""
        self._move(share, share.needs)
        share.needs, share.arrives, share.checks, share.marked = 0, True, 0, share.received

    def _queue(self) -> list[tuple[Share, asyncio.Future[None]]]:
        """Return the reservations that are waiting for memory, with their futures, oldest first."""
        return [(share, share.room) for share in self._all.bodies if share.room is not None and not share.room.done()]

    def _serve(self) -> None:
        """Grant memory to the waiters in order. A waiter that is blocked only by its own client's quota is skipped."""
        for share, granted in self._queue() if self._waiting else ():
            blocking_pool = self._lacks(share)
            if blocking_pool is self._all:
                return
            if blocking_pool is None:
                self._grant(share)
                granted.set_result(None)

    def _check(self) -> None:
        """Fail waiters that have timed out, and reclaim memory from slow bodies. Runs periodically while any body
        waits.
        """
        self._timer = None
        full_pools = set()
        for share, granted in self._queue():
            share.delayed()
            full_pools.add(blocking_pool := self._lacks(share))
            share.checks += blocking_pool is self._all  # waiting for the same client's bodies does not time out
            if share.checks > _PATIENCE:
                granted.set_exception(Busy())
        for share in self._all.bodies:
            if share.arrives and (self._all in full_pools or self._clients[share.client] in full_pools):
                self._shrink_if_slow(share)
        self._serve()
        if self._waiting:
            self._timer = asyncio.get_running_loop().call_later(_PAUSE, self._check)

    def _shrink_if_slow(self, share: Share) -> None:
        """Shrink a slow body's reservation to what has arrived, and abort the request if it stays slow."""
        if share.received - share.marked >= _STEP:
            share.checks, share.marked = 0, share.received
            return
        self._move(share, share.received - share.size)
        share.checks += 1
        if share.checks > _SILENCE:
            share.arrives = False
            share.stop(Busy("this request body arrived slowly while others waited for its memory; try again later"))


class BodyBudgets:
    """The body memory budgets of this process.

    Unauthenticated, small and large bodies have separate budgets, so that unauthenticated requests cannot starve the
    others, and large bodies cannot starve small ones.
    """

    def __init__(self, config: ServerConfig) -> None:
        size = config.max_total_request_size or _DEFAULT
        size //= 1 + config.worker_processes
        self._unauthenticated = BodyBudget(size // 8)
        self._small = BodyBudget(size // 8)
        self._large = BodyBudget(size - 2 * (size // 8))

    def of(self, size: float, *, authenticated: bool) -> BodyBudget:
        """Return the budget for a body of ``size`` bytes."""
        if not authenticated:
            return self._unauthenticated
        return self._large if size > _LARGE else self._small
