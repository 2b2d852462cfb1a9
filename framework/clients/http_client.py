"""The interface for HTTP requests to other services, and its default implementation on aiohttp.

Clients keep no cookies, follow redirects only on request, and send no credentials other than those in the request's
headers. ``stdlib_http_client`` has a second implementation, for servers that would not load aiohttp's client otherwise.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterable, AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, override

from ...common.proxies import supported_proxy
from ...common.records import record_class
from ...common.trust import client_context
from ..messages import NOTHING
from .retries import Retries

if TYPE_CHECKING:
    from ssl import SSLContext

    from aiohttp import BaseConnector, ClientHandlerType, ClientRequest, ClientResponse, ClientSession

USER_AGENT = "caveau"  # firewalls such as Cloudflare's block the default names of Python's libraries
DEFAULT_TIMEOUT_SECONDS = 15.0
DEFAULT_MAX_BODY_BYTES = 1 << 20
_MIN_TIMEOUT_SECONDS = 0.01  # 0 means "no limit" to aiohttp, and "non-blocking" to a socket
_CONNECT_TIMEOUT_SECONDS = 30.0
_MAX_CONNECTIONS_PER_HOST = 32  # further requests wait for a free connection
_REDIRECT_STATUSES = (301, 302, 303, 307, 308)


class TransportError(Exception):
    """No complete response was received. The message gives the reason, without the URL.

    ``cause`` is the underlying exception, if there is one, for callers that give more specific advice.
    """

    def __init__(self, message: str, cause: Exception | None = None) -> None:
        super().__init__(message)
        self.cause = cause


class ConnectError(TransportError):
    """No connection was established, so the request has certainly had no effect."""


@record_class(frozen=True, slots=True)
class Response:
    """An HTTP response. Header names are case-insensitive.

    ``links()`` parses the ``Link`` headers (RFC 8288) into URLs by relation, such as ``next``, and raises ValueError if
    one is malformed. Only ``HttpClient`` provides them.
    """

    status: int
    body: bytes
    headers: Mapping[str, str] = NOTHING
    links: Callable[[], Mapping[str, str]] = dict
    redirected_to: str = ""  # the last URL, if a redirect was followed


class BaseHttpClient(ABC):
    """The interface of all HTTP clients. It handles retries and redirects; subclasses send a single request."""

    async def request(
        self,
        method: str,
        url: str,
        *,
        headers: Mapping[str, str] = NOTHING,
        body: bytes | None = None,
        timeout: float = DEFAULT_TIMEOUT_SECONDS,
        max_body_bytes: int = DEFAULT_MAX_BODY_BYTES,
        max_redirects: int = 0,
        retries: Callable[[float], Retries] | None = Retries,
    ) -> Response:
        """Send a request and return the response, whatever its status. Raises TransportError.

        ``timeout`` is in seconds and includes retries. The response body is truncated to ``max_body_bytes``.
        Set ``max_redirects`` only for GET requests without secrets, because the headers are sent to the new location.
        ``retries`` creates the retry policy from the timeout. The default retries rate-limited requests; None never
        retries.
        """
        policy = Retries(timeout, most=0) if retries is None else retries(timeout)
        while True:
            try:
                remaining_seconds = max(policy.remaining_seconds, _MIN_TIMEOUT_SECONDS)
                response = await self._send(method, url, headers, body, remaining_seconds, max_body_bytes)
                current_url = url
                for _ in range(max_redirects):
                    if response.status not in _REDIRECT_STATUSES or not response.headers.get("Location"):
                        break
                    current_url = _redirect_target(current_url, response.headers["Location"])
                    response = await self._send(method, current_url, headers, None, remaining_seconds, max_body_bytes)
                    response = replace(response, redirected_to=current_url)
            except TransportError:
                if (delay := policy.next_delay(0)) is None:
                    raise
            else:
                retry_after = response.headers.get("Retry-After", "")
                if (delay := policy.next_delay(response.status, retry_after, response.body)) is None:
                    return response
            await asyncio.sleep(delay)

    @abstractmethod
    async def _send(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None, timeout: float, max_body_bytes: int
    ) -> Response:
        """Send a request exactly once. Raises TransportError."""

    async def close(self) -> None:  # noqa: B027 # not every client keeps connections
        """Close idle connections."""


class HttpClient(BaseHttpClient):
    """A client on aiohttp, with a connection pool and streaming.

    ``trusted``: CA certificates in PEM to use instead of the system's, or a TLS context. ``server_name``: the name in
    the server's certificate, if it is not the host of the URL. ``proxies``: whether to use the environment's proxies.
    """

    def __init__(
        self, trusted: str | SSLContext = "", connector: BaseConnector | None = None, server_name: str = "", *,
        proxies: bool = True,
    ) -> None:  # fmt: skip
        self._trusted, self._connector, self._server_name = trusted, connector, server_name
        self._proxies = proxies
        self._session: ClientSession | None = None

    @override
    async def _send(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None, timeout: float, max_body_bytes: int
    ) -> Response:
        """Send one request through the connection pool, and return the response with its body read into memory, subject
        to ``max_body_bytes``.
        """
        async with self.stream(method, url, headers=headers, body=body, timeout=timeout) as response:
            return Response(
                response.status,
                await read_body(response, max_body_bytes),
                response.headers,
                lambda: {relation: str(link["url"]) for relation, link in response.links.items()},
            )

    @asynccontextmanager
    async def stream(
        self,
        method: str,
        url: str,
        *,
        headers: Mapping[str, str] = NOTHING,
        body: bytes | AsyncIterable[bytes] | None = None,
        timeout: float = DEFAULT_TIMEOUT_SECONDS,
        read_timeout: float | None = None,
    ) -> AsyncIterator[ClientResponse]:
        """Send a request once, and yield the response before its body is read.

        ``timeout`` lasts until the end of the ``with`` block. ``read_timeout`` limits the time between two reads. Both
        are in seconds. Raises TransportError, also if reading fails inside the block.
        """
        import aiohttp  # slow to import
        from yarl import URL

        try:
            if self._session is None:
                trusted = self._trusted or True
                tls = client_context(trusted) if isinstance(trusted, str) else trusted
                connector = self._connector or aiohttp.TCPConnector(
                    limit=0, limit_per_host=_MAX_CONNECTIONS_PER_HOST, ssl=tls, resolver=aiohttp.ThreadedResolver()
                )
                # The requests of one user must not carry the cookies of another.
                self._session = aiohttp.ClientSession(
                    connector=connector, cookie_jar=aiohttp.DummyCookieJar(), headers={"User-Agent": USER_AGENT}
                )
            proxy = supported_proxy(url) if self._proxies else ""
            timeouts = aiohttp.ClientTimeout(
                timeout or _MIN_TIMEOUT_SECONDS, sock_connect=_CONNECT_TIMEOUT_SECONDS, sock_read=read_timeout
            )
            other_headers = {name: value for name, value in headers.items() if name.lower() != "authorization"}

            async def authorize(request: ClientRequest, send: ClientHandlerType) -> ClientResponse:
                """Send only the credentials in ``headers``, and not those that aiohttp finds in the URL."""
                request.headers.pop("Authorization", None)
                request.headers.update({name: value for name, value in headers.items() if name not in other_headers})
                return await send(request)

            async with self._session.request(
                method, URL(url, encoded=True), headers=other_headers, data=body, allow_redirects=False,
                timeout=timeouts, server_hostname=self._server_name or None, middlewares=(authorize,),
                proxy=proxy or None,
            ) as response:  # fmt: skip
                yield response
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
            raise ConnectError(describe_error(error), error) from None
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError) as error:
            raise TransportError(describe_error(error), error) from None

    @override
    async def close(self) -> None:
        """Close the aiohttp session and its pooled connections, if it is open."""
        if self._session is not None:
            await self._session.close()
            self._session = None


async def read_body(response: ClientResponse, max_bytes: int) -> bytes:
    """Read the body of a streamed response, truncated to ``max_bytes``."""
    body = bytearray()
    while len(body) < max_bytes and (chunk := await response.content.read(max_bytes - len(body))):
        body += chunk
    return bytes(body)


def describe_error(error: Exception) -> str:
    """Return the reason for a network or TLS error, without the URL or anything that the server has sent."""
    if isinstance(error, TimeoutError):
        return "timed out"
    inner = getattr(error, "os_error", None) or getattr(error, "certificate_error", None) or error
    if getattr(inner, "reason", None) in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
        return "the server did not respond with TLS; if it uses plain HTTP, the address must start with http://"
    return getattr(inner, "verify_message", None) or getattr(inner, "strerror", None) or type(error).__name__


def _redirect_target(url: str, location: str) -> str:
    """Resolve a ``Location`` header against ``url``. Raises TransportError if it is invalid or downgrades to HTTP."""
    from yarl import URL

    source = URL(url, encoded=True)
    try:
        target = source.join(URL(location))
    except ValueError as error:
        raise TransportError(describe_error(error), error) from None
    if target.scheme not in ("https", source.scheme):
        raise TransportError("it redirects to an address without TLS")
    return str(target)
