"""A single HTTP request now and then, from a server that would not need aiohttp's client otherwise: that takes a tenth
of a second to import, and 11 of 50 MB from then on. Everything else uses ``http_client``.

``send`` is for requests to other nodes and to Kubernetes, and ``SmallClient`` for those to clouds, perhaps through the
proxies in the environment.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import cached_property
from http.client import BadStatusLine, HTTPException, HTTPResponse, UnknownProtocol
from io import BytesIO
from ssl import SSLContext
from types import SimpleNamespace
from typing import Any
from urllib.error import URLError
from urllib.parse import urlsplit
from urllib.request import HTTPHandler, HTTPSHandler, OpenerDirector, ProxyHandler, Request

from .http_client import HttpClient, NoAnswer, reason
from .messages import NOTHING
from .trust import accept_short_wildcards, client_context

_LONGEST = 64 << 10  # bytes of an answer that are read


class SmallClient(HttpClient):
    """An HttpClient whose ``ask`` does without aiohttp. Each request has its own connection, so all event loops can use
    the same client."""

    async def _ask(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None, seconds: float, longest: int,
        redirects: int, links: dict[str, str] | None,
    ) -> tuple[int, bytes, str]:  # fmt: skip
        assert redirects == 0, "only HttpClient follows them"
        assert links is None, "only HttpClient returns them"
        request = Request(url, body, dict(headers), method=method)  # noqa: S310 # the opener knows only HTTP

        def answered() -> tuple[int, bytes, str]:
            with self._opener.open(request, timeout=seconds) as answer:
                content = answer.read(longest)
                if answer.length and len(content) < longest:
                    raise NoAnswer(f"the answer was cut short ({answer.length} more expected)")
                return answer.status, content, answer.headers.get("Retry-After", "")

        try:
            async with asyncio.timeout(seconds):
                return await asyncio.to_thread(answered)
        except URLError as error:
            raise NoAnswer(reason(error.reason) if isinstance(error.reason, OSError) else str(error.reason)) from None
        except (OSError, HTTPException, ValueError) as error:
            raise NoAnswer(reason(error)) from None

    @cached_property
    def _opener(self) -> OpenerDirector:
        """It returns every answer as it is, also redirects and errors."""
        tls = client_context(self._trusted) if isinstance(self._trusted, str) else self._trusted
        opener = OpenerDirector()
        for handler in (ProxyHandler(), HTTPHandler(), HTTPSHandler(context=tls)):
            opener.add_handler(handler)
        return opener


async def send(
    method: str,
    url: str,
    body: bytes,
    tls: SSLContext | None = None,
    *,
    server_name: str = "",
    headers: Mapping[str, str] = NOTHING,
    longest: int = _LONGEST,
) -> HTTPResponse:
    """Send a request with a JSON body, and return the answer, which can be read without waiting.

    ``tls`` is needed for HTTPS, and only used for this server. ``server_name``: the name in the server's certificate,
    if it is not the host of the URL. Raises HTTPException, OSError and ValueError. The caller sets a time limit.
    """
    place = urlsplit(url)
    secure: dict[str, Any] = {}
    if tls is not None:
        accept_short_wildcards(tls, server_name or place.hostname or "")
        secure = {"ssl": tls, "server_hostname": server_name or None}
    port = place.port or (443 if secure else 80)
    lines = {
        "Host": place.netloc,
        "Content-Type": "application/json",
        **headers,
        "Content-Length": str(len(body)),
        "Connection": "close",
    }
    fields = [f"{name}: {value.strip()}" for name, value in lines.items()]
    if any(character in field for field in fields for character in "\r\n\0"):
        raise ValueError("a header contains a line break or a zero byte")  # it could add headers or entire requests
    head = "\r\n".join([f"{method} {place.path} HTTP/1.1", *fields])
    reader, writer = await asyncio.open_connection(place.hostname, port, **secure)
    try:
        writer.write(f"{head}\r\n\r\n".encode() + body)
        try:
            raw = await reader.readexactly(longest)
        except asyncio.IncompleteReadError as whole:
            raw = whole.partial
    finally:
        writer.close()
    arrived: Any = SimpleNamespace(makefile=lambda mode: BytesIO(raw))  # all that HTTPResponse needs of a socket
    answer = HTTPResponse(arrived)
    try:
        answer.begin()
    except (BadStatusLine, UnknownProtocol):
        if not raw:
            raise
        # The original message would disclose what a service of another kind has sent.
        raise HTTPException("the response is not HTTP") from None
    return answer
