"""Limits the total memory used by the bodies of requests and responses, across all listeners.

When a body starts to arrive, memory is reserved for all of it. If it arrives slowly while others wait for memory, its
reservation shrinks to what has arrived, and grows again with each chunk. Each client is limited to a fraction of the
budget, so it cannot starve the others. At that limit, its requests wait until its earlier ones have been processed. A
single body may exceed the limit.

A read reserves memory in the same way before it builds a large response. The finished response is held in pieces, and
identical pieces are stored and counted once. If responses fill the budget, those that nobody reads are aborted.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import field
from ipaddress import ip_address

from ...common.errors import Unavailable
from ...common.records import record_class
from ..config import ServerConfig
from .system_memory import system_memory

_CHECK_INTERVAL_SECONDS = 0.25  # between progress checks, while bodies are waiting
_MIN_PROGRESS_BYTES = 64 << 10  # a body is slow if less than this has arrived since it last made progress
_MAX_WAIT_CHECKS = 120  # then a request stops waiting for other clients' bodies
_MAX_SLOW_CHECKS = 20  # then a slow body, or a response that is not being read, is aborted
_MAX_UNREPEATABLE_CHECKS = 80  # the same, for a response that may be the only copy of a secret
_CLIENT_QUOTA_DIVISOR = 4  # one client can use at most this fraction (1/n) of the budget
_LARGE_BODY_LOCK_TIMEOUT_SECONDS = 5.0  # how long a large request waits for other large ones to finish
_LARGE_BODY_BYTES = 1 << 20
_DEFAULT_BUDGET_BYTES = min(system_memory() // 8, 512 << 20)
"""The default budget for all bodies. A request needs several times the size of its body, for the parsed values, the
stored data and the response."""


class BodyBudgetExhausted(Unavailable):
    """Too many large requests or responses are in progress."""

    def __init__(self, message: str = "the server has no memory left for this request; try again later") -> None:
        super().__init__(f"{message} (max_total_request_size, a setting of the server)")


@record_class(slots=True, eq=False)
class Pool:
    """A quota of ``size`` bytes for all bodies, or for those of one client. ``bodies`` is ordered oldest first.

    ``used`` is the sum of the reservations, and ``held`` the size of the distinct ``pieces`` of the ``responses``.
    """

    size: int
    used: int = 0
    bodies: dict[BodyReservation, None] = field(default_factory=dict)
    held: int = 0
    responses: dict[HeldResponse, None] = field(default_factory=dict)
    pieces: Counter[bytes] = field(default_factory=Counter)
    largest_response: int = 0

    @property
    def is_congested(self) -> bool:
        """Whether responses fill the pool. The largest does not count, so that one slow client blocks nobody."""
        return self.held - self.largest_response > self.size

    def has_room(self, share: BodyReservation, candidates: Iterator[BodyReservation]) -> bool:
        """Return whether the pool can grant the bytes that a body is waiting for.

        The oldest of the ``candidates`` may exceed the pool. Otherwise, partly received bodies could fill the pool and
        deadlock, and a read could not find out that its response is identical to one that is already held.
        """
        fits = self.used + self.held + share.requested <= self.size
        return fits or (not self.is_congested and next(candidates, None) is share)


@record_class(slots=True, eq=False)
class HeldResponse:
    """The body of a response, until it has been sent. ``abort`` closes its connection."""

    _budget: BodyBudget
    client: str
    size: int
    abort: Callable[[], None]
    repeatable: bool  # whether the client can request it again
    pieces: list[bytes] = field(default_factory=list)
    checks: int = 0  # number of checks since its last progress

    def __iter__(self) -> Iterator[bytes]:
        """Yield the pieces. Taking one counts as progress."""
        for piece in self.pieces:
            self.checks = 0
            yield piece

    @property
    def is_stalled(self) -> bool:
        return self.checks > (_MAX_SLOW_CHECKS if self.repeatable else _MAX_UNREPEATABLE_CHECKS)

    def release(self) -> None:
        """Release the memory. This is idempotent."""
        self._budget.remove_response(self)


@record_class(slots=True, eq=False)
class BodyReservation:
    """The memory reserved for one request body, or for building one response, which has no ``stop``.

    ``size`` is the number of bytes reserved, ``requested`` how many more it is waiting for, and ``received`` how many
    have arrived. ``granted`` resolves when the request is granted. ``stop`` fails the HTTP request with an exception.
    ``delayed`` is called periodically while the client cannot send for lack of memory.
    """

    budget: BodyBudget
    client: str
    stop: Callable[[Exception], None] | None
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
            await self.budget.reserve(self, received - self.size)

    async def complete(self) -> None:
        """Mark the body as fully received, release the unused memory, and take the lock if the body is very large.

        Very large bodies are processed one at a time. This takes no longer in total, needs much less memory, and lets
        other requests run after each step of one body instead of after a step of every body.
        """
        self.is_receiving = False
        self.budget.shrink(self, self.size - self.received)
        if self.size > _LARGE_BODY_BYTES:
            with suppress(TimeoutError):  # the lock holder is waiting for something outside this process
                async with asyncio.timeout(_LARGE_BODY_LOCK_TIMEOUT_SECONDS):
                    await self.budget.large_body_lock.acquire()
                    self._held_lock = self.budget.large_body_lock

    def release(self) -> None:
        """Release the reservation, and the lock for large bodies if it is held."""
        self.budget.remove(self)
        if self._held_lock is not None:
            self._held_lock.release()
            self._held_lock = None


class BodyBudget:
    """Grants memory for bodies in order of arrival. Connections are not read while they wait."""

    def __init__(self, size: int) -> None:
        self._global_pool = Pool(size)
        self._clients: dict[str, Pool] = {}
        self._pieces: dict[bytes, bytes] = {}  # maps each piece of a response to its one stored copy
        self._waiting = 0  # number of bodies
        self._timer: asyncio.TimerHandle | None = None
        self.large_body_lock = asyncio.Lock()

    async def acquire(
        self, client: str, size: int, stop: Callable[[Exception], None], delayed: Callable[[], None] = lambda: None
    ) -> BodyReservation:
        """Reserve ``size`` bytes for a new body of ``client``. Raises BodyBudgetExhausted if the wait times out."""
        share = self.open(client, stop, delayed)
        try:
            await self.reserve(share, size)
        except BaseException:
            self.remove(share)
            raise
        return share

    def open(
        self, client: str, stop: Callable[[Exception], None] | None = None, delayed: Callable[[], None] = lambda: None
    ) -> BodyReservation:
        """Return an empty reservation, which the caller must release."""
        share = BodyReservation(self, client, stop, delayed)
        for pool in self._pools(client):
            pool.bodies[share] = None
        return share

    def _pools(self, client: str) -> tuple[Pool, Pool]:
        """Return the global pool and that of ``client``, which is created if necessary."""
        if client not in self._clients:
            self._clients[client] = Pool(self._global_pool.size // _CLIENT_QUOTA_DIVISOR)
        return self._global_pool, self._clients[client]

    def try_reserve(self, share: BodyReservation, size: int) -> bool:
        """Reserve ``size`` more bytes for a body if that needs no waiting."""
        share.requested = size
        if is_free := not self._waiting and self._blocking_pool(share) is None:
            self._grant(share)
        return is_free

    async def reserve(self, share: BodyReservation, size: int) -> None:
        """Wait for ``size`` more bytes for a body. Raises BodyBudgetExhausted if the wait times out."""
        if self.try_reserve(share, size):
            return
        share.granted, share.is_receiving, share.checks = asyncio.get_running_loop().create_future(), False, 0
        self._waiting += 1
        self._grant_waiters()  # the other waiters may be blocked only by their own client's quota
        self._schedule_check()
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
            del self._global_pool.bodies[share], self._clients[share.client].bodies[share]
            self._after_removal(share.client)

    def _after_removal(self, client: str) -> None:
        if not (self._clients[client].bodies or self._clients[client].responses):
            del self._clients[client]
        self._grant_waiters()

    def hold(self, client: str, size: int, abort: Callable[[], None], *, repeatable: bool) -> HeldResponse:
        """Register a response of ``size`` bytes, to be filled with ``add_piece``. The caller must release it."""
        response = HeldResponse(self, client, size, abort, repeatable)
        for pool in self._pools(client):
            pool.responses[response] = None
            pool.largest_response = max(pool.largest_response, size)
        self._schedule_check()
        return response

    def add_piece(self, response: HeldResponse, piece: bytes) -> None:
        """Append a piece to a response. It takes no memory if another response has the same piece."""
        piece, response.checks = self._pieces.setdefault(piece, piece), 0
        response.pieces.append(piece)
        for pool in self._pools(response.client):
            pool.held += 0 if piece in pool.pieces else len(piece)
            pool.pieces[piece] += 1

    def remove_response(self, response: HeldResponse) -> None:
        if response not in self._global_pool.responses:
            return
        for pool in self._pools(response.client):
            del pool.responses[response]
            pool.largest_response = max((other.size for other in pool.responses), default=0)
            for piece in response.pieces:
                pool.pieces[piece] -= 1
                if not pool.pieces[piece]:
                    del pool.pieces[piece]
                    pool.held -= len(piece)
                    if pool is self._global_pool:
                        del self._pieces[piece]
        self._after_removal(response.client)

    def _adjust_usage(self, share: BodyReservation, size: int) -> None:
        """Add ``size`` bytes, which may be negative, to a reservation and to the usage of both its pools."""
        share.size += size
        self._global_pool.used += size
        self._clients[share.client].used += size

    def _blocking_pool(self, share: BodyReservation) -> Pool | None:
        """Return the pool (the client's or the global one) that cannot grant a body's request, or None if both can."""
        client = self._clients[share.client]
        if not client.has_room(share, iter(client.bodies)):
            return client
        # A body that waits for its own client's responses must not hold up the others.
        candidates = (body for body in self._global_pool.bodies if not self._clients[body.client].is_congested)
        return None if self._global_pool.has_room(share, candidates) else self._global_pool

    def _grant(self, share: BodyReservation) -> None:
        """Add the requested bytes to a reservation, and reset its progress tracking."""
        self._adjust_usage(share, share.requested)
        share.requested, share.checks, share.progress_mark = 0, 0, share.received
        share.is_receiving = share.stop is not None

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

    def _schedule_check(self) -> None:
        if self._timer is None and (self._waiting or self._global_pool.responses):
            self._timer = asyncio.get_running_loop().call_later(_CHECK_INTERVAL_SECONDS, self._check_progress)

    def _check_progress(self) -> None:
        """Fail waiters that have timed out, and reclaim memory from slow bodies and stalled responses."""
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
        for response in self._global_pool.responses:
            response.checks += 1
        for pool in filter(None, (*full_pools, self._global_pool)):
            self._abort_stalled(pool)
        self._grant_waiters()
        self._schedule_check()

    def _abort_stalled(self, pool: Pool) -> None:
        """Abort stalled responses while they congest ``pool``: first repeatable ones, and the longest stalled first."""
        stalled = [response for response in pool.responses if response.is_stalled]
        for response in sorted(stalled, key=lambda response: (response.repeatable, response.checks), reverse=True):
            if pool.is_congested:
                response.abort()
                response.release()

    def _shrink_if_slow(self, share: BodyReservation) -> None:
        """Shrink a slow body's reservation to what has arrived, and abort the request if it stays slow."""
        if share.received - share.progress_mark >= _MIN_PROGRESS_BYTES:
            share.checks, share.progress_mark = 0, share.received
            return
        self._adjust_usage(share, share.received - share.size)
        share.checks += 1
        if share.checks > _MAX_SLOW_CHECKS and share.stop is not None:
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


def anonymous_client_key(address: str) -> str:
    """Return the budget key for an anonymous client: its IPv4 address, or its /64, since IPv6 clients have many
    addresses.
    """
    return ip_address(address).packed[:8].hex() if ":" in address else address
