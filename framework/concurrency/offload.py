"""Runs slow key operations in threads, outside the event loop. OpenSSL releases the GIL."""

from __future__ import annotations

import asyncio
import os
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import lru_cache, partial
from typing import ParamSpec, TypeVar, cast

P = ParamSpec("P")
T = TypeVar("T")

_CRYPTO_POOL = ThreadPoolExecutor(min(4, os.cpu_count() or 1), "use keys")
_EXTERNAL_KEY_POOL = ThreadPoolExecutor(32, "use external keys")
_KEYGEN_POOL = ThreadPoolExecutor(max(1, (os.cpu_count() or 1) - 1), "make keys")


async def run_keygen(work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run key generation or other work that takes seconds, and return its result. One CPU is left for other requests.

    These threads have normal priority. With a low one, an RSA key takes nine times as long on a busy machine, and
    clients time out.
    """
    return await asyncio.get_running_loop().run_in_executor(_KEYGEN_POOL, partial(work, *args, **kwargs))


async def run_in_thread(work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run ``work``, which takes a tenth of a millisecond or more, and return its result."""
    result, error = await _queue(asyncio.get_running_loop()).add(partial(work, *args, **kwargs))
    if error is not None:
        raise error
    return cast(T, result)


async def run_external(work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run ``work``, which blocks on an external key, in a separate pool, and return its result."""
    return await asyncio.get_running_loop().run_in_executor(_EXTERNAL_KEY_POOL, partial(work, *args, **kwargs))


Outcome = tuple[object, BaseException | None]


class _Queue:
    """An event loop's work queue for ``run_in_thread``.

    Waking a thread costs the event loop half as much as verifying a signature. So a thread continues until the queue is
    empty, starts another if there is a backlog, and results that are ready together are delivered in one batch.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._waiting: deque[tuple[asyncio.Future[Outcome], Callable[[], object]]] = deque()
        self._done: deque[tuple[asyncio.Future[Outcome], Outcome]] = deque()
        self._delivery_scheduled = False  # whether _deliver_results has been scheduled

    def add(self, work: Callable[[], object]) -> asyncio.Future[Outcome]:
        """Queue ``work`` for the cryptography thread pool, and return a future for its outcome."""
        future: asyncio.Future[Outcome] = self._loop.create_future()
        self._waiting.append((future, work))
        if len(self._waiting) == 1:
            _CRYPTO_POOL.submit(self._drain)
        return future

    def _drain(self) -> None:
        """Process work in a thread until the queue is empty."""
        alone = True
        while True:
            try:
                future, work = self._waiting.popleft()
            except IndexError:
                return
            if alone and self._waiting:
                alone = False
                _CRYPTO_POOL.submit(self._drain)
            outcome: Outcome
            try:
                outcome = work(), None
            except BaseException as error:
                outcome = None, error
            self._done.append((future, outcome))
            if not self._delivery_scheduled:
                self._delivery_scheduled = True
                self._loop.call_soon_threadsafe(self._deliver_results)

    def _deliver_results(self) -> None:
        """Resolve the futures of finished work, in the event loop."""
        self._delivery_scheduled = False  # cleared first, so that no result added from now on is missed
        while self._done:
            future, outcome = self._done.popleft()
            if not future.done():  # it may have been cancelled
                future.set_result(outcome)


@lru_cache(1)
def _queue(loop: asyncio.AbstractEventLoop) -> _Queue:
    return _Queue(loop)
