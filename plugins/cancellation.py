"""Cancels a call to a plugin when its client has disconnected, unless that could lose a credential.

gRPC discards the response of a cancelled call, and the plugin can no longer write to storage for it. Cancelling at the
wrong moment would leave a credential without a lease, or a rotated password that was never stored. So only slow reads
and logins are cancelled, and only while nothing suggests that they have side effects. All other calls run to
completion, and their leases expire as usual.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from ..framework.errors import Unavailable
from ..framework.messages import Request
from .storage import TrackedCall

CHECK_INTERVAL_SECONDS = 3.0
"""How often a call checks for its client. A call that is faster than this is never cancelled."""
_READ_OPERATIONS = ("read", "list", "header")


class DisconnectPolicy:
    """Decides which calls to the plugin of one mount may be cancelled."""

    def __init__(self) -> None:
        self._leasing_prefixes = {"creds"}  # the first segments of paths that issue leases; this one by convention

    def record_lease(self, path: str) -> None:
        """Remember that reads of ``path`` and its siblings issue leases."""
        self._leasing_prefixes.add(_first_segment(path))

    @asynccontextmanager
    async def cancel_on_disconnect(self, req: Request, call: TrackedCall, *, is_login: bool) -> AsyncIterator[None]:
        """Cancel the block and raise Unavailable if the client has disconnected and ``call`` is safe to abandon."""
        if not is_login and req.op not in _READ_OPERATIONS:
            yield
            return
        try:
            async with asyncio.timeout(None) as deadline:
                watcher = asyncio.create_task(self._expire_on_disconnect(req, call, deadline))
                try:
                    yield
                finally:
                    watcher.cancel()
        except TimeoutError:
            raise Unavailable("the request was cancelled because the client disconnected") from None

    async def _expire_on_disconnect(self, req: Request, call: TrackedCall, deadline: asyncio.Timeout) -> None:
        await asyncio.sleep(CHECK_INTERVAL_SECONDS)
        while not req.client_disconnected:  # noqa: ASYNC110 - connections have no event, which would cost every request
            await asyncio.sleep(CHECK_INTERVAL_SECONDS)
        if not call.has_written and _first_segment(req.path) not in self._leasing_prefixes:
            deadline.reschedule(asyncio.get_running_loop().time())


def _first_segment(path: str) -> str:
    return path.partition("/")[0]
