"""Read consistency: responses are linearizable by default, or as recent as the index that the client requires."""

import asyncio
from collections.abc import Mapping

from ...common.errors import NoActiveNode, PreconditionFailed, StoreUnreachable, Unavailable
from ..http.replication_state import INCONSISTENT, INDEX, Index
from .engine import ClusterEngine

_REQUIRED_INDEX_TIMEOUT_SECONDS = 1.0
_APPLY_TIMEOUT_SECONDS = 0.1
"""A standby that has not applied the latest writes within this time forwards the read to the active node."""


class Consistency:
    """Checks that this node's state is recent enough to serve a request."""

    def __init__(self, engine: ClusterEngine) -> None:
        self._engine = engine
        self._waiters: list[asyncio.Future[bool | Unavailable]] = []  # the requests of this event loop iteration
        self._query: asyncio.Task[None] | None = None  # the event loop has only a weak reference

    async def wait_until_current(self) -> bool:
        """Wait until this node has applied every write that was acknowledged before the call (ReadIndex).

        Returns False if that takes too long. Raises NoActiveNode if there is no leader, and Unavailable if it cannot be
        reached.

        Requests in the same event loop iteration share one query to the leader. Later requests need a new query, since
        their clients may have seen newer writes acknowledged.
        """
        if self._engine.leader is None and not self._engine.is_leader:
            raise NoActiveNode
        loop = asyncio.get_running_loop()
        if not self._waiters:
            self._query = loop.create_task(self._wait_for_read_index())
        waiter: asyncio.Future[bool | Unavailable] = loop.create_future()
        self._waiters.append(waiter)
        result = await waiter
        if isinstance(result, Unavailable):
            raise result
        return result

    async def _wait_for_read_index(self) -> None:
        """Fetch the read index from the leader, wait briefly until it is applied, and resume the waiting requests."""
        waiters, self._waiters = self._waiters, []
        result: bool | Unavailable = False
        try:
            index = await self._engine.fetch_read_index()
            if index > self._engine.last_applied:
                async with asyncio.timeout(_APPLY_TIMEOUT_SECONDS):
                    await self._engine.wait_until_applied(index)
            result = True
        except TimeoutError:
            pass
        except StoreUnreachable as error:
            result = Unavailable(str(error))
        except Exception:
            result = Unavailable("the active node of the cluster cannot be reached; try again")
        finally:
            for waiter in waiters:
                if not waiter.done():  # its request may have been cancelled
                    waiter.set_result(result)

    async def wait_for_required_state(self, headers: Mapping[str, str], cluster: str) -> bool:
        """Wait until this node has the state that the request's consistency headers require, or by default the latest
        state.

        Returns False if the request must be forwarded to the active node. Raises PreconditionFailed if the required
        index is not applied in time, and Unavailable if the leader cannot be reached.
        """
        required = Index.parse(text) if (text := headers.get(INDEX)) else None
        # Without a leader, this node may be cut off, and would accept a revoked token for as long as that lasts.
        if required is None or required.cluster not in ("", cluster) or self._engine.leader is None:
            return await self.wait_until_current()
        if required.value <= self._engine.last_applied:
            return True
        if headers.get(INCONSISTENT) == "forward-active-node":
            return False
        try:
            async with asyncio.timeout(_REQUIRED_INDEX_TIMEOUT_SECONDS):
                await self._engine.wait_until_applied(required.value)
        except TimeoutError:
            raise PreconditionFailed("required index state not present") from None
        return True
