"""Limits the total memory used by request bodies, across all listeners.

When a body starts to arrive, memory is reserved for all of it. If it arrives slowly while others wait for memory, its
reservation shrinks to what has arrived, and grows again with each chunk. Each client is limited to a fraction of the
budget, so it cannot starve the others. At that limit, its requests wait until its earlier ones have been processed. A
single body may exceed the limit.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import field

from ...framework.errors import Unavailable
from ...framework.host.machine import system_memory
from ...framework.records import dataclass
from ..config import ServerConfig

_CHECK_INTERVAL_SECONDS = 0.25  # between progress checks, while bodies are waiting
_MIN_PROGRESS_BYTES = 64 << 10  # a body is slow if less than this has arrived since it last made progress
_MAX_WAIT_CHECKS = 120  # then a request stops waiting for other clients' bodies
_MAX_SLOW_CHECKS = 20  # then a slow body is aborted
_CLIENT_QUOTA_DIVISOR = 4  # one client can use at most this fraction (1/n) of the budget
_LARGE_BODY_LOCK_TIMEOUT_SECONDS = 5.0  # how long a large request waits for other large ones to finish
_LARGE_BODY_BYTES = 1 << 20
_DEFAULT_BUDGET_BYTES = min(system_memory() // 8, 512 << 20)
"""The default budget for all bodies. A request needs several times the size of its body, for the parsed values, the
stored data and the response."""


class BodyBudgetExhausted(Unavailable):
    """Too many large request bodies are arriving concurrently."""

    def __init__(self, message: str = "the server has no memory left for this request body; try again later") -> None:
        super().__init__(f"{message} (max_total_request_size, a setting of the server)")


@dataclass(slots=True, eq=False)
class Pool:
    """A quota of ``size`` bytes for all bodies, or for those of one client. ``bodies`` is ordered oldest first."""

    size: int
    used: int = 0
    bodies: dict[BodyReservation, None] = field(default_factory=dict)

    def has_room(self, share: BodyReservation) -> bool:
        """Return whether the pool can grant the bytes that a body is waiting for.

        The oldest body is always granted, even if it exceeds the pool. Otherwise, partly received bodies could fill the
        pool and deadlock.
        """
        return self.used + share.requested <= self.size or next(iter(self.bodies)) is share


@dataclass(slots=True, eq=False)
class BodyReservation:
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
    requested: int = 0
    received: int = 0
    granted: asyncio.Future[None] | None = None
    is_receiving: bool = False  # whether the client is free to send
    checks: int = 0  # number of checks for which the body has waited or been slow
    progress_mark: int = 0  # bytes received before those checks
    _held_lock: asyncio.Lock | None = None

    async def record_received(self, received: int) -> None:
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
        self.is_receiving = False
        self._budget.shrink(self, self.size - self.received)
        if self.size > _LARGE_BODY_BYTES:
            with suppress(TimeoutError):  # the lock holder is waiting for something outside this process
                async with asyncio.timeout(_LARGE_BODY_LOCK_TIMEOUT_SECONDS):
                    await self._budget.large_body_lock.acquire()
                    self._held_lock = self._budget.large_body_lock

    def release(self) -> None:
        """Release the reservation, and the lock for large bodies if it is held."""
        self._budget.remove(self)
        if self._held_lock is not None:
            self._held_lock.release()
            self._held_lock = None


class BodyBudget:
    """Grants memory for request bodies in order of arrival. Connections are not read while they wait."""

    def __init__(self, size: int) -> None:
        self._global_pool = Pool(size)
        self._clients: dict[str, Pool] = {}
        self._waiting = 0  # number of bodies
        self._timer: asyncio.TimerHandle | None = None
        self.large_body_lock = asyncio.Lock()

    async def acquire(
        self, client: str, size: int, stop: Callable[[Exception], None], delayed: Callable[[], None] = lambda: None
    ) -> BodyReservation:
        """Reserve ``size`` bytes for a new body of ``client``. Raises BodyBudgetExhausted if the wait times out."""
        share = BodyReservation(self, client, stop, delayed)
        for pool in (
            self._global_pool,
            self._clients.setdefault(client, Pool(self._global_pool.size // _CLIENT_QUOTA_DIVISOR)),
        ):
            pool.bodies[share] = None
        try:
            await self.reserve(share, size)
        except BaseException:
            self.remove(share)
            raise
        return share

    async def reserve(self, share: BodyReservation, size: int) -> None:
        """Wait for ``size`` more bytes for a body. Raises BodyBudgetExhausted if the wait times out."""
        share.requested = size
        if not self._waiting and self._blocking_pool(share) is None:
            self._grant(share)
            return
        loop = asyncio.get_running_loop()
        share.granted, share.is_receiving, share.checks = loop.create_future(), False, 0
        self._waiting += 1
        self._grant_waiters()  # the other waiters may be blocked only by their own client's quota
        if self._timer is None:
            self._timer = loop.call_later(_CHECK_INTERVAL_SECONDS, self._check_progress)
        try:
            await share.granted
        finally:
            self._waiting -= 1
            share.granted = None

    def shrink(self, share: BodyReservation, size: int) -> None:
        """Return ``size`` bytes of a reservation to the budget, and wake the waiters that now fit."""
        self._adjust_usage(share, -size)
        self._grant_waiters()

    def remove(self, share: BodyReservation) -> None:
        """Release all memory of a body. This is idempotent."""
        if share in self._global_pool.bodies:
            self._adjust_usage(share, -share.size)
            client = self._clients[share.client]
            del self._global_pool.bodies[share], client.bodies[share]
            if not client.bodies:
                del self._clients[share.client]
            self._grant_waiters()

    def _adjust_usage(self, share: BodyReservation, size: int) -> None:
        """Add ``size`` bytes, which may be negative, to a reservation and to the usage of both its pools."""
        share.size += size
        self._global_pool.used += size
        self._clients[share.client].used += size

    def _blocking_pool(self, share: BodyReservation) -> Pool | None:
        """Return the pool (the client's or the global one) that cannot grant a body's request, or None if both can."""
        client = self._clients[share.client]
        if not client.has_room(share):
            return client
        return None if self._global_pool.has_room(share) else self._global_pool

    def _grant(self, share: BodyReservation) -> None:
        """Add the requested bytes to a reservation, and reset its progress tracking."""
        self._adjust_usage(share, share.requested)
        share.requested, share.is_receiving, share.checks, share.progress_mark = 0, True, 0, share.received

    def _waiters(self) -> list[tuple[BodyReservation, asyncio.Future[None]]]:
        """Return the reservations that are waiting for memory, with their futures, oldest first."""
        return [
            (share, share.granted)
            for share in self._global_pool.bodies
            if share.granted is not None and not share.granted.done()
        ]

    def _grant_waiters(self) -> None:
        """Grant memory to the waiters in order. A waiter that is blocked only by its own client's quota is skipped."""
        for share, granted in self._waiters() if self._waiting else ():
            blocking_pool = self._blocking_pool(share)
            if blocking_pool is self._global_pool:
                return
            if blocking_pool is None:
                self._grant(share)
                granted.set_result(None)

    def _check_progress(self) -> None:
        """Fail waiters that have timed out, and reclaim memory from slow bodies. Runs periodically while any body
        waits.
        """
        self._timer = None
        full_pools = set()
        for share, granted in self._waiters():
            share.delayed()
            full_pools.add(blocking_pool := self._blocking_pool(share))
            share.checks += blocking_pool is self._global_pool  # waiting for the same client's bodies does not time out
            if share.checks > _MAX_WAIT_CHECKS:
                granted.set_exception(BodyBudgetExhausted())
        for share in self._global_pool.bodies:
            if share.is_receiving and (self._global_pool in full_pools or self._clients[share.client] in full_pools):
                self._shrink_if_slow(share)
        self._grant_waiters()
        if self._waiting:
            self._timer = asyncio.get_running_loop().call_later(_CHECK_INTERVAL_SECONDS, self._check_progress)

    def _shrink_if_slow(self, share: BodyReservation) -> None:
        """Shrink a slow body's reservation to what has arrived, and abort the request if it stays slow."""
        if share.received - share.progress_mark >= _MIN_PROGRESS_BYTES:
            share.checks, share.progress_mark = 0, share.received
            return
        self._adjust_usage(share, share.received - share.size)
        share.checks += 1
        if share.checks > _MAX_SLOW_CHECKS:
            share.is_receiving = False
            share.stop(
                BodyBudgetExhausted(
                    "this request body arrived slowly while others waited for its memory; try again later"
                )
            )


class BodyBudgets:
    """The body memory budgets of this process.

    Unauthenticated, small and large bodies have separate budgets, so that unauthenticated requests cannot starve the
    others, and large bodies cannot starve small ones.
    """

    def __init__(self, config: ServerConfig) -> None:
        size = config.max_total_request_size or _DEFAULT_BUDGET_BYTES
        size //= 1 + config.worker_processes
        self._unauthenticated = BodyBudget(size // 8)
        self._small = BodyBudget(size // 8)
        self._large = BodyBudget(size - 2 * (size // 8))

    def for_body(self, size: float, *, authenticated: bool) -> BodyBudget:
        """Return the budget for a body of ``size`` bytes."""
        if not authenticated:
            return self._unauthenticated
        return self._large if size > _LARGE_BODY_BYTES else self._small
