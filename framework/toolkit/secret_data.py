"""Serializes the data of secrets to JSON for storage."""

from typing import Any

from ..formats import jsonpieces
from ..formats.jsontext import dumps_as_sent
from ..messages import Request


async def serialize_data(req: Request, data: Any) -> bytes:
    """Serialize data from a request to JSON, without blocking the event loop if the request is large."""
    return await jsonpieces.dumps_as_sent(data) if req.large else dumps_as_sent(data)
