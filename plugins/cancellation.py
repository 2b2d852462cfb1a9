"""Cancels a slow login in a plugin when its client has disconnected.

gRPC discards the response of a cancelled call, so a credential that the plugin has already created would never get a
lease, and never be revoked. Nothing reveals in advance whether a request creates one: many reads do. Only a login is
safe to cancel, because it is the server that creates the token. All other calls run to completion, and their leases
expire as usual.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from ..common.errors import ClientGone
from ..framework.messages import Request

CHECK_INTERVAL_SECONDS = 3.0
"""How often a login checks for its client. A login that is faster than this is never cancelled."""


@asynccontextmanager
async def cancel_on_disconnect(req: Request) -> AsyncIterator[None]:
    """Cancel the block and raise Unavailable if the client disconnects."""
    try:
        async with asyncio.timeout(None) as deadline:
            watcher = asyncio.create_task(_expire_on_disconnect(req, deadline))
            try:
                yield
            finally:
                watcher.cancel()
    except TimeoutError:
        raise ClientGone from None


async def _expire_on_disconnect(req: Request, deadline: asyncio.Timeout) -> None:
    """Poll until the request's client has disconnected, and then make ``deadline`` expire immediately, which cancels
    the call that it guards.
    """
    await asyncio.sleep(CHECK_INTERVAL_SECONDS)
    while not req.client_disconnected:  # noqa: ASYNC110 - connections have no event, which would cost every request
        await asyncio.sleep(CHECK_INTERVAL_SECONDS)
    deadline.reschedule(asyncio.get_running_loop().time())
