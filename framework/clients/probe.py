"""Tests whether an HTTP service can be reached. It sends no request, because some receivers act on any method."""

import asyncio
from urllib.parse import urlsplit

from ...common.errors import Unavailable
from ...common.proxies import supported_proxy
from ...common.trust import client_context
from .http_client import describe_error


async def probe(url: str, trusted: str = "", *, insecure: bool = False) -> None:
    """Connect to the host of ``url``, and verify its certificate if it uses TLS. Raises Unavailable.

    A host that is reached through a proxy is not tested. The other arguments are as for ``client_context``.
    """
    parts = urlsplit(url)
    try:
        if supported_proxy(url):
            return
        tls = await asyncio.to_thread(client_context, trusted, insecure=insecure) if parts.scheme == "https" else None
        _, writer = await asyncio.open_connection(parts.hostname, parts.port or (443 if tls else 80), ssl=tls)
    except (OSError, ValueError) as error:
        raise Unavailable(describe_error(error)) from None
    writer.transport.abort()
