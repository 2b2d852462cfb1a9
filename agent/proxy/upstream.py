"""Forwards proxied requests to the server."""

import asyncio
import hashlib
import json
from collections.abc import AsyncIterator, Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from multidict import CIMultiDict

from ...cli.http.proxy import proxy_for
from ...cli.http.reverse_proxy import is_login_redirect
from ...cli.http.settings import DEFAULT_TIMEOUT_SECONDS
from ...cli.http.transport import TLS, Address, Headers, TransportError, parse_address
from ...common.backoff import Backoff
from ...common.http_connection import Proxy
from ...common.trust import accept_short_wildcards
from ...server.http.response import OUTCOME, UNKNOWN

if TYPE_CHECKING:
    from ssl import SSLContext

    from aiohttp import ClientHandlerType, ClientRequest, ClientResponse, ClientSession

_MAX_BUFFERED_BYTES = 1 << 20  # larger responses are streamed
_BACKOFF = Backoff(1.0, 1.5)  # short, because a client is waiting
_MAX_RETRY_AFTER_SECONDS = 10.0  # as in the CLI
_CONNECT_TIMEOUT_SECONDS = 10.0
_LOG_STREAM_PATH = "/sys/monitor"
_SAFE_METHODS = frozenset({"GET", "HEAD", "LIST", "SCAN", "OPTIONS"})
_HOP_BY_HOP_HEADERS = frozenset(
    {
        "connection",
        "keep-alive",
        "proxy-authenticate",
        "proxy-authorization",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    }
)
"""Hop-by-hop headers (RFC 9110, section 7.6.1)."""
_DROPPED_REQUEST_HEADERS = _HOP_BY_HOP_HEADERS | {
    "host",
    "content-length",
    "accept-encoding",
    "expect",
    "x-vault-token",
    "authorization",
}
_SKIPPED_AUTO_HEADERS = ("Accept-Encoding", "Content-Type", "User-Agent")
"""Headers that are only sent if the client has sent them."""
_CACHE_KEY_HEADERS = ("X-Vault-Namespace", "X-Vault-Wrap-TTL")
"""Request headers that affect the response."""
_CACHE_IGNORED_HEADERS = _DROPPED_REQUEST_HEADERS | {
    "accept", "accept-charset", "accept-language", "cache-control", "content-type", "date", "pragma", "user-agent",
    "x-vault-forward", "x-vault-inconsistent", "x-vault-index", "x-vault-no-request-forwarding", "x-vault-request",
    "b3", "baggage", "traceparent", "tracestate", "x-b3-flags", "x-b3-parentspanid", "x-b3-sampled", "x-b3-spanid",
    "x-b3-traceid", "x-caveau-advice", "x-correlation-id", "x-request-id",
}  # fmt: skip
"""Headers that do not affect the token or lease in a response. Any other header may identify the client, such as
X-Vault-MFA or one that is forwarded to a plugin.
"""
_DROPPED_RESPONSE_HEADERS = _HOP_BY_HOP_HEADERS | {"content-length", "date", "server"}
_REDIRECTS = frozenset({301, 302, 307, 308})


class Unreachable(Exception):
    """The server did not respond. The message gives the reason."""


class ResponseTimeout(Unreachable):
    """The server received the request but did not respond in time. It may still carry it out."""


class WriteInterrupted(Unreachable):
    """The connection broke after a write was sent, so the server may have carried it out."""


UpstreamRequest = tuple[str, str, Mapping[str, str], str, bytes]
"""A request: its method, its encoded path with the query, headers, token and body."""


class Reply(NamedTuple):
    """A response from the server. If it is large or endless, ``rest`` streams the content after ``body``."""

    status: int
    headers: Mapping[str, str]
    body: bytes
    rest: AsyncIterator[bytes] | None = None

    @property
    def is_outcome_unknown(self) -> bool:
        """Whether this is an error after which the request may have taken effect."""
        return CIMultiDict(self.headers).get(OUTCOME) == UNKNOWN

    def from_cache(self, age: float) -> Reply:
        """Return this response with the headers of a cache hit that is ``age`` seconds old."""
        return self._replace(headers={**self.headers, "X-Cache": "HIT", "Age": str(int(age))})


def static_cache_key(method: str, target: str, headers: Mapping[str, str], token: str, body: bytes) -> bytes:
    """Return the cache key of a request for a static secret. Requests with the same key can share a response."""
    parts = [method, target, *(headers.get(name, "") for name in _CACHE_KEY_HEADERS), token]
    return hashlib.sha256(b"\0".join([*(part.encode(errors="replace") for part in parts), body])).digest()


def lease_cache_key(method: str, target: str, headers: Mapping[str, str], token: str, body: bytes) -> bytes:
    """Return the cache key of a request that may create a token or lease. It covers every header that could identify
    the client.
    """
    extra_headers = sorted(
        f"{name.lower()}:{value}" for name, value in headers.items() if name.lower() not in _CACHE_IGNORED_HEADERS
    )
    return static_cache_key(
        method, target, headers, token, "\0".join([*extra_headers, ""]).encode(errors="replace") + body
    )


def json_object(body: bytes) -> dict[str, Any]:
    """Parse a body as a JSON object. Returns an empty dict if it is not one."""
    try:
        parsed = json.loads(body) if body else None
    except ValueError, RecursionError:
        return {}
    return parsed if isinstance(parsed, dict) else {}


class Upstream:
    """The proxy's HTTP client for the server.

    A request is tried up to ``attempts`` times while the server is sealed or unreachable. ``timeout`` is how many
    seconds to wait for the next part of a response. ``proxy_headers`` are for a reverse proxy in front of the
    server, and replace the headers of the same name in each request.
    """

    def __init__(
        self,
        address: Address,
        tls: TLS,
        attempts: int,
        keep_alive: bool = True,
        timeout: float = DEFAULT_TIMEOUT_SECONDS,
        proxy_headers: Headers | None = None,
    ) -> None:
        self._proxy_headers = {name: "".join(value) for name, value in (proxy_headers or {}).items()}
        self._read_timeout = timeout or None
        self._address, self._tls, self._attempts, self._keep_alive = address, tls, attempts, keep_alive
        self._session: ClientSession | None = None
        self._context: SSLContext | None = None
        self._proxies: dict[str, Proxy | None] = {}  # cached by server, because the lookup is slow

    def _get_session(self) -> ClientSession:
        """Return the aiohttp session, creating it on first use."""
        if self._session is None:
            import aiohttp  # slow to import, and most agents have no listener

            connector: aiohttp.BaseConnector
            if self._address.scheme == "unix":
                connector = aiohttp.UnixConnector(self._address.host, force_close=not self._keep_alive)
            else:
                connector = aiohttp.TCPConnector(limit=0, force_close=not self._keep_alive)
            self._session = aiohttp.ClientSession(
                connector=connector, cookie_jar=aiohttp.DummyCookieJar(), auto_decompress=False
            )
        return self._session

    def _proxy(self, server: str) -> Proxy | None:
        """Return the HTTP proxy that the environment sets for ``server``. Raises TransportError if the setting is
        invalid.
        """
        if server not in self._proxies:
            self._proxies[server] = None if self._address.scheme == "unix" else proxy_for(parse_address(server))
        return self._proxies[server]

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()

    async def send(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        token: str,
        body: bytes,
        attempts: int = 0,
        is_abandoned: Callable[[], bool] = lambda: False,
    ) -> Reply:
        """Send a request, and retry it after transient errors. Raises Unreachable if there is no response.

        ``target`` is the encoded path with its query. ``attempts`` overrides the configured number of attempts. A write
        is not retried if it may have taken effect, or once it ``is_abandoned`` by its client.
        """
        attempts = attempts or self._attempts
        # A header can have several lines, such as ``X-Vault-MFA`` with two factors.
        request_headers = CIMultiDict(
            (name, value) for name, value in headers.items() if name.lower() not in _DROPPED_REQUEST_HEADERS
        )
        request_headers.update(self._proxy_headers)
        request_headers.setdefault("X-Vault-Request", "true")
        request_headers.setdefault("User-Agent", "caveau")  # some firewalls block requests without one
        if token:
            request_headers["X-Vault-Token"] = token
        for attempt in range(attempts):
            is_last = attempt + 1 == attempts
            try:
                reply = await self._send_once(
                    method, f"{self._address.text}{self._address.prefix}{target}", request_headers, body
                )
            except ResponseTimeout, WriteInterrupted:
                raise
            except Unreachable:
                self._context = None  # the certificates may have been replaced
                if is_last:
                    raise
                delay = _BACKOFF.delay(attempt + 1)
            else:
                delay = min(_BACKOFF.delay(attempt + 1, reply.headers.get("Retry-After", "")), _MAX_RETRY_AFTER_SECONDS)
                # A node that lags behind catches up, but an object that exists does not go away.
                is_lagging = reply.status == 412 and "if-none-match" not in map(str.lower, request_headers)
                has_done_nothing = (is_lagging or reply.status == 503) and not reply.is_outcome_unknown
                is_retryable = has_done_nothing or (reply.status in (500, 502, 503, 504) and method in _SAFE_METHODS)
                if is_last or not is_retryable:
                    return reply
            await asyncio.sleep(delay)
            if method not in _SAFE_METHODS and is_abandoned():  # the client may have stored a newer value since
                raise Unreachable("the write failed, and was not retried because the client has closed the connection")
        raise AssertionError("unreachable")

    async def _send_once(
        self, method: str, address: str, headers: Mapping[str, str], body: bytes, redirects: int = 1
    ) -> Reply:
        """Send a request without retries.

        A standby's redirect to the active node is followed here, because the client may be unable to reach that node
        and would not have the agent's token for it.
        """
        import aiohttp
        from yarl import URL

        url = URL(address, encoded=True)
        read_timeout = None if url.path.endswith(_LOG_STREAM_PATH) else self._read_timeout
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=_CONNECT_TIMEOUT_SECONDS, sock_read=read_timeout)
        try:
            if self._context is None and url.scheme == "https":
                self._context = self._tls.create_context()
                accept_short_wildcards(self._context, self._tls.server_name or url.host or "")
            proxy_options: dict[str, Any] = {}
            if proxy := self._proxy(str(url.origin())):
                proxy_options["proxy"] = URL.build(scheme="http", host=proxy.host, port=proxy.port)
                if url.scheme == "https":
                    proxy_options["proxy_headers"] = proxy.headers
                else:  # plain HTTP is sent to the proxy, without a tunnel
                    headers = CIMultiDict(headers)
                    headers.update(proxy.headers)
            response = await self._get_session().request(
                method, url, headers=headers, data=body or None, allow_redirects=False, timeout=timeout,
                ssl=self._context or True, middlewares=() if method in _SAFE_METHODS else (_send_write_once,),
                server_hostname=self._tls.server_name or None, skip_auto_headers=_SKIPPED_AUTO_HEADERS, **proxy_options,
            )  # fmt: skip
            prefix, is_complete = await _read_prefix(response)
        except aiohttp.ConnectionTimeoutError:
            raise Unreachable("connection timed out") from None
        except TimeoutError:
            raise ResponseTimeout("request timed out") from None
        except (aiohttp.ClientError, OSError, ValueError, TransportError) as error:
            if isinstance(error, aiohttp.ClientPayloadError) and method not in _SAFE_METHODS:
                raise WriteInterrupted(str(error)) from None
            raise Unreachable(str(error) or type(error).__name__) from None
        location = response.headers.get("Location", "")
        if (
            redirects
            and response.status in _REDIRECTS
            and is_complete
            and not is_login_redirect(response.status, address, location)
            and location.startswith((f"{url.scheme}://", "https://"))
        ):
            return await self._send_once(method, location, headers, body, redirects - 1)
        response_headers = {
            name: value for name, value in response.headers.items() if name.lower() not in _DROPPED_RESPONSE_HEADERS
        }
        if is_complete:
            response.release()
            return Reply(response.status, response_headers, prefix)
        await anext(rest := _stream_body(response, prefix))
        return Reply(response.status, response_headers, b"", rest)


async def _send_write_once(request: ClientRequest, send: ClientHandlerType) -> ClientResponse:
    """An aiohttp middleware. Without it, aiohttp itself repeats PUT and DELETE if the connection breaks."""
    import aiohttp

    try:
        return await send(request)
    except aiohttp.ClientConnectorError:  # nothing was sent
        raise
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise WriteInterrupted(f"{error}: the write may or may not have been stored") from None


async def _read_prefix(response: ClientResponse) -> tuple[bytes, bool]:
    """Read the response body, or only its start if it is large or a log stream. Also returns whether it is complete."""
    content = bytearray()
    endless = response.url.path.endswith(_LOG_STREAM_PATH) and response.status == 200
    while not endless and len(content) <= _MAX_BUFFERED_BYTES:
        if not (chunk := await response.content.readany()):
            return bytes(content), True
        content += chunk
    return bytes(content), False


async def _stream_body(response: ClientResponse, prefix: bytes) -> AsyncIterator[bytes]:
    """Yield ``prefix`` and then the rest of the response body, with an empty chunk for each idle second."""
    import aiohttp

    try:
        yield b""  # for ``_send_once``: from here on, closing the generator closes the response
        yield prefix
        while True:
            try:
                async with asyncio.timeout(1.0):
                    chunk = await response.content.readany()
            except TimeoutError:
                yield b""  # lets the listener detect that the client has disconnected
                continue
            if not chunk:
                return
            yield chunk
    except aiohttp.ClientError, OSError:
        raise ConnectionResetError("the server has closed the connection") from None
    finally:
        response.close()
