"""Ensures that answers are as recent as the client requires or, by default, as recent as those of any other node."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from ...framework.errors import NoActiveNode, PreconditionFailed, Unavailable
from ...storage.raft.driver import Driver
from ..http.replication_state import INCONSISTENT, INDEX, Index

_WAIT_SECONDS = 1.0
_LATE_SECONDS = 0.1
"""Time after which the active node answers a read instead of a node that has not applied the latest writes."""


class Consistency:
    """The check that this node's state is recent enough to answer a request."""

    def __init__(self, engine: Driver) -> None:
        self._engine = engine
        self._asked: asyncio.Task[bool] | None = None  # for the requests of this event loop iteration

    async def current(self) -> bool:
        """Wait until this node has applied everything that any node had acknowledged before the call. Returns False if
        that takes too long. Raises NoActiveNode if there is none, and Unavailable.

        Requests in the same event loop iteration share one query to the leader. Later requests need a new query, since
        their clients may have seen newer writes acknowledged.
        """
        if self._engine.leader is None and not self._engine.is_leader:
            raise NoActiveNode
        if self._asked is None:
            self._asked = asyncio.create_task(self._look())
        return await asyncio.shield(self._asked)

    async def _look(self) -> bool:
        self._asked = None
        try:
            index = await self._engine.fetch_read_index()
            if index > self._engine.last_applied:
                async with asyncio.timeout(_LATE_SECONDS):
                    await self._engine.wait_until_applied(index)
            return True
        except TimeoutError:
            return False
        except Exception:
            raise Unavailable("the active node of the cluster cannot be reached; try again") from None

    async def satisfied(self, headers: Mapping[str, str], cluster: str) -> bool:
        """Wait until this node has the state that a request requires. Returns False if the active node must answer.
        Raises PreconditionFailed if the state does not arrive in time, and Unavailable."""
        wanted = Index.parse(text) if (text := headers.get(INDEX)) else None
        if wanted is None or wanted.cluster not in ("", cluster):
            return await self.current()
        if wanted.value <= self._engine.last_applied:
            return True
        if headers.get(INCONSISTENT) == "forward-active-node":
            return False
        try:
            async with asyncio.timeout(_WAIT_SECONDS):
                await self._engine.wait_until_applied(wanted.value)
        except TimeoutError:
            raise PreconditionFailed("required index state not present") from None
        return True
