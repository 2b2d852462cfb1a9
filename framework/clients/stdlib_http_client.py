"""An HTTP client on the standard library, for the occasional requests of a server that needs no other client.

Raft joins, auto-unseal and Kubernetes service registration use it, because aiohttp's client takes a tenth of a second
to import and 11 of 50 MB from then on. Everything else uses ``HttpClient``.
"""

import asyncio
import socket
import threading
from collections.abc import Mapping
from concurrent.futures import Future
from contextlib import closing, suppress
from functools import cached_property
from http.client import (
    BadStatusLine,
    HTTPException,
    IncompleteRead,
    RemoteDisconnected,
    UnknownProtocol,
)
from ssl import SSLContext
from typing import override
from urllib.parse import SplitResult, urlsplit

from multidict import CIMultiDict

from ...common.http_connection import DEFAULT_PORTS, Connection
from ...common.proxies import parse_proxy, supported_proxy
from ...common.trust import accept_short_wildcards, client_context
from .dialing import connect_blocking
from .http_client import USER_AGENT, BaseHttpClient, Response, TransportError, describe_error


class StdlibHttpClient(BaseHttpClient):
    """A client on ``http.client``. Each request has its own connection and thread, so event loops can share a client.

    The arguments are those of ``HttpClient``, but ``CAVEAU_PROXY_ALL`` overrides ``proxies``. ``short_wildcards``:
    accept certificates for names such as ``*.vault-internal``, as Go does. This modifies the TLS context.
    ``socket_path``: send requests for http:// URLs to this Unix socket, whatever their host.
    """

    def __init__(
        self, trusted: str | SSLContext = "", *, server_name: str = "", proxies: bool = True,
        short_wildcards: bool = False, socket_path: str = "",
    ) -> None:  # fmt: skip
        self._trusted, self._server_name, self._socket_path = trusted, server_name, socket_path
        self._proxies, self._short_wildcards = proxies, short_wildcards

    @cached_property
    def _tls(self) -> SSLContext:
        return client_context(self._trusted) if isinstance(self._trusted, str) else self._trusted

    def _tls_for(self, server_name: str) -> SSLContext:
        """Return the TLS context for a server. It is created on first use, because the system's CAs take memory."""
        if self._short_wildcards:
            accept_short_wildcards(self._tls, server_name)
        return self._tls

    @override
    async def _send(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None, timeout: float, max_body_bytes: int
    ) -> Response:
        """Send one request in a new thread and await its response, aborting the connection on timeout or cancellation.
        Raises TransportError on network failures and timeouts.
        """
        canceller = _Canceller()
        result: Future[Response] = Future()
        result.set_running_or_notify_cancel()  # from now on, only the thread completes it

        def run() -> None:
            try:
                encoded = _encode_headers(headers)
                result.set_result(self._send_blocking(method, url, encoded, body, timeout, max_body_bytes, canceller))
            except Exception as error:
                result.set_exception(error)

        # A name lookup or a connection attempt cannot be interrupted. In the event loop's executor, unreachable hosts
        # would occupy the threads that other work needs, and would delay the exit of the process.
        threading.Thread(target=run, name="http request", daemon=True).start()
        try:
            async with asyncio.timeout(timeout):
                return await asyncio.wrap_future(result)
        except (OSError, HTTPException, ValueError) as error:
            raise _transport_error(error) from None
        finally:
            canceller.cancel()

    def _send_blocking(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None, timeout: float,
        max_body_bytes: int, canceller: _Canceller,
    ) -> Response:  # fmt: skip
        url = url.strip()
        if not url.isprintable():  # urlsplit would drop tabs and line breaks, so that another path is requested
            raise _InvalidRequest("the URL contains a control character")
        parts = urlsplit(url)
        target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        defaults = {"User-Agent": USER_AGENT, "Connection": "close"}
        if body is not None:
            defaults["Content-Type"] = "application/x-www-form-urlencoded"
        with closing(self._connection(parts, timeout)) as connection:
            connection.open_socket()
            canceller.register(connection.sock)
            connection.start_tls()
            connection.request(method, target, body, defaults | {name.title(): headers[name] for name in headers})
            with connection.getresponse() as response:
                content = response.read(max_body_bytes)
                if response.length and len(content) < max_body_bytes:  # read() with a size does not check this itself
                    raise IncompleteRead(b"", response.length)
                return Response(response.status, content, CIMultiDict(response.headers.items()))

    def _connection(self, url: SplitResult, timeout: float) -> Connection:
        """Create a connection, without opening it. Raises OSError if the proxy is not supported."""
        if url.scheme not in DEFAULT_PORTS:
            raise _InvalidRequest(f"unknown url type: {url.scheme}")
        if not url.hostname or url.username is not None:
            raise _InvalidRequest("the URL must have a host, and no credentials")
        proxy_url = "" if self._socket_path else supported_proxy(url.geturl(), by_default=self._proxies)
        proxy = parse_proxy(proxy_url)
        if url.scheme == "https":
            tls_peer = self._server_name or url.hostname
        else:
            tls_peer = proxy.host if proxy and urlsplit(proxy_url).scheme == "https" else ""
        return Connection(
            url.scheme, url.hostname, url.port, timeout, tls=self._tls_for(tls_peer) if tls_peer else None,
            server_name=tls_peer, proxy=proxy, socket_path=self._socket_path if url.scheme == "http" else "",
            dial=connect_blocking,
        )  # fmt: skip


class _Canceller:
    """Lets the event loop abort a request that is blocked in its thread.

    A socket's own timeout applies to each read, so it would never stop a server that sends one byte at a time.
    """

    def __init__(self) -> None:
        self._cancelled = False
        self._sockets: list[socket.socket] = []  # at most one; pop() gives it to exactly one thread, without a lock

    def register(self, connected: socket.socket) -> None:
        """Remember the request's socket. Raises TimeoutError if the request was cancelled while it was connecting."""
        self._sockets.append(connected.dup())  # TLS takes over the original, and the thread may close it at any time
        if self._cancelled:  # checked after the append, so that a concurrent cancel() cannot miss the socket
            self.cancel()
            raise TimeoutError

    def cancel(self) -> None:
        """Shut down the connection, which makes pending reads and writes fail."""
        self._cancelled = True
        with suppress(IndexError, OSError), self._sockets.pop() as connected:
            connected.shutdown(socket.SHUT_RDWR)


def _encode_headers(headers: Mapping[str, str]) -> dict[str, str]:
    """Strip header values, and make ``http.client`` send them as UTF-8. Raises ValueError for control characters.

    ``http.client`` has a similar check, but it allows folded lines, and its message quotes the value, such as a token.
    """
    stripped = {name: value.strip() for name, value in headers.items()}
    if any(character in name + value for name, value in stripped.items() for character in "\r\n\0"):
        raise _InvalidRequest("a header contains a line break or a zero byte")
    return {name: value.encode().decode("latin-1") for name, value in stripped.items()}


class _InvalidRequest(ValueError):
    """A request cannot be sent. The message contains no credentials."""


def _transport_error(error: Exception) -> TransportError:
    """Convert an exception to a TransportError with a readable message. If the response is not HTTP, its
    contents are left out.
    """
    if isinstance(error, IncompleteRead) and error.expected:
        return TransportError(f"the response was truncated ({error.expected} more bytes expected)", error)
    if isinstance(error, BadStatusLine | UnknownProtocol) and not isinstance(error, RemoteDisconnected):
        return TransportError("the response is not HTTP")  # the exception quotes what another kind of service has sent
    if isinstance(error, _InvalidRequest):
        return TransportError(str(error))
    return TransportError(describe_error(error), error)
