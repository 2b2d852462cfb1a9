"""Finds out on any node which state of the cluster is current, and waits until the node has it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from ...framework.errors import StoreError
from .consensus.raft import Raft
from .interface import NotLeader

PATIENCE = 5.0
"""How many seconds a current read waits for a leader."""


async def current_index(raft: Raft, failure: Callable[[], str], wake: Callable[[], None]) -> int:
    """Like ``Driver.current_index``. ``failure`` returns why the node no longer takes part in the cluster, if so.
    ``wake`` starts a round, which asks the others."""
    loop = asyncio.get_running_loop()
    until = loop.time() + PATIENCE
    while True:
        if reason := failure():
            raise StoreError(reason)
        found: asyncio.Future[int | None] = loop.create_future()
        if raft.reads.ask(partial(_settle, found)):
            wake()
        try:
            async with asyncio.timeout_at(until):
                index = await found
        except TimeoutError:
            raise NotLeader(raft.leader) from None
        if index is not None:
            return index
        await asyncio.sleep(raft.timeouts.heartbeat)


async def applied(raft: Raft, index: int) -> bool:
    """Wait until the node has applied ``index``. Returns False if it was closed before."""
    there: asyncio.Future[int | None] = asyncio.get_running_loop().create_future()
    answer = partial(_settle, there)
    raft.reads.when_applied(index, answer)
    try:
        return await there is not None
    finally:
        raft.reads.stop_waiting(answer)  # the caller may have given up


def _settle(future: asyncio.Future[int | None], index: int | None) -> None:
    """Set the result, unless the waiting task was cancelled."""
    if not future.done():
        future.set_result(index)
