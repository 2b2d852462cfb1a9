"""Tests whether an HTTP service can be reached, without credentials and without an effect."""

from __future__ import annotations

from collections.abc import Mapping

from ..errors import Unavailable
from ..messages import NOTHING
from .http_client import HttpClient, TransportError


async def probe(url: str, hints: Mapping[str, str] = NOTHING, trusted: str = "") -> None:
    """Send an OPTIONS request. Raises Unavailable if there is no response, or if its status is a key of ``hints``.

    Other errors mean nothing, because few services implement that method. ``trusted`` is as for ``HttpClient``.
    """
    http = HttpClient(trusted)
    try:
        status = (await http.request("OPTIONS", url, max_body_bytes=0, retries=None)).status
    except TransportError as error:
        raise Unavailable(str(error)) from None
    finally:
        await http.close()
    if hint := hints.get(str(status)):
        raise Unavailable(f"an OPTIONS request returned status {status}: {hint}")
