"""Makes a read wait for memory before it builds a large response."""

from collections.abc import Awaitable, Callable

from ..messages import Request

SMALL_RESPONSE_BYTES = 64 << 10
"""A response of up to this size never waits for memory."""


async def load_for_response[Value: bytes | None](req: Request, load: Callable[[], Awaitable[Value]]) -> Value:
    """Return the result of ``load``, once there is memory to send it. ``load`` may be called twice."""
    value = await load()
    if value is None or len(value) <= SMALL_RESPONSE_BYTES or (waiting := req.reserve_memory(len(value))) is None:
        return value
    del value  # only loading it has revealed its size, but waiting requests must not hold a copy each
    await waiting
    return await load()
