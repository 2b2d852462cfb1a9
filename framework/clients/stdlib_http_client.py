"""An HTTP client on the standard library, for the occasional requests of a server that needs no other client.

Raft joins, auto-unseal and Kubernetes service registration use it, because aiohttp's client takes a tenth of a second
to import and 11 of 50 MB from then on. Everything else uses ``HttpClient``.
"""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from functools import cached_property, partial
from http.client import (
    BadStatusLine,
    HTTPConnection,
    HTTPException,
    HTTPResponse,
    IncompleteRead,
    RemoteDisconnected,
    UnknownProtocol,
)
from ssl import SSLContext
from typing import Any
from urllib.error import URLError
from urllib.parse import urlsplit
from urllib.request import AbstractHTTPHandler, BaseHandler, OpenerDirector, Request, UnknownHandler

from multidict import CIMultiDict

from ..tls.trust import accept_short_wildcards, client_context
from .dialing import connect_blocking
from .http_client import USER_AGENT, BaseHttpClient, Response, TransportError, describe_error
from .proxies import proxy_headers, supported_proxy


class StdlibHttpClient(BaseHttpClient):
    """A client on ``urllib``. Each request has its own connection and thread, so event loops can share a client.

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
                request = Request(url, body, _encode_headers(headers), method=method)  # noqa: S310 # only HTTP handlers
                result.set_result(self._send_blocking(request, timeout, max_body_bytes, canceller))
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

    def _send_blocking(self, request: Request, timeout: float, max_body_bytes: int, canceller: _Canceller) -> Response:
        """Send a request with an opener that has no handlers for redirects and error statuses."""
        # urllib's ``ProxyHandler`` would apply its own rules for ``NO_PROXY``.
        proxy = urlsplit("" if self._socket_path else supported_proxy(request.full_url, by_default=self._proxies))
        if proxy.netloc:
            if not request.has_header("Host"):  # urllib would send the address of the proxy through the tunnel
                request.add_header("Host", request.host)
            request.set_proxy(proxy.netloc.rpartition("@")[2], proxy.scheme)
            for name, value in proxy_headers(proxy).items():
                request.add_header(name, value)
        opener = OpenerDirector()
        opener.addheaders = [("User-Agent", USER_AGENT)]
        handlers: list[BaseHandler] = [
            _Handler(self._tls_for, self._server_name, canceller, self._socket_path),
            UnknownHandler(),
        ]
        for handler in handlers:
            opener.add_handler(handler)
        try:
            with opener.open(request, timeout=timeout) as response:
                body = response.read(max_body_bytes)
                if response.length and len(body) < max_body_bytes:  # read() with a size does not check this itself
                    raise IncompleteRead(b"", response.length)
                return Response(response.status, body, CIMultiDict(response.headers.items()))
        finally:
            # Each handler refers to its opener, and that cycle would stay in memory until a garbage collection.
            for handler in handlers:
                vars(handler).pop("parent", None)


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


class _Connection(HTTPConnection):
    """A connection that can be cancelled, and that verifies the TLS certificate for ``server_name``."""

    def __init__(
        self,
        host: str,
        *,
        tls: SSLContext | None,
        server_name: str,
        canceller: _Canceller,
        socket_path: str = "",
        **options: Any,
    ) -> None:
        self.default_port = 80 if tls is None else 443
        super().__init__(host, **options)
        self._tls, self._server_name, self._canceller = tls, server_name, canceller
        self._create_connection = lambda address, timeout, _source: (
            _connect_unix(socket_path, timeout) if socket_path else connect_blocking(address, timeout)
        )

    def connect(self) -> None:
        """Connect, register the socket so that the request can be cancelled, and start TLS if there is a context."""
        super().connect()  # includes the tunnel through a proxy
        self._canceller.register(self.sock)
        if self._tls is not None:
            self.sock = self._tls.wrap_socket(self.sock, server_hostname=self._server_name)


def _connect_unix(path: str, timeout: float) -> socket.socket:
    connection = _UnixSocket(socket.AF_UNIX)
    try:
        connection.settimeout(timeout)
        connection.connect(path)
    except OSError:
        connection.close()
        raise
    return connection


class _UnixSocket(socket.socket):
    def setsockopt(self, *_: Any) -> None:
        """Ignore the TCP_NODELAY that ``http.client`` sets, which a Unix socket rejects."""


class _Handler(AbstractHTTPHandler):
    """Makes urllib use ``_Connection`` for one request."""

    http_request = https_request = AbstractHTTPHandler.do_request_

    def __init__(
        self, tls_for: Callable[[str], SSLContext], server_name: str, canceller: _Canceller, socket_path: str
    ) -> None:
        super().__init__()
        self._socket_path = socket_path
        self._tls_for, self._server_name, self._canceller = tls_for, server_name, canceller

    def http_open(self, request: Request) -> HTTPResponse:
        return self.do_open(
            partial(_Connection, tls=None, server_name="", canceller=self._canceller, socket_path=self._socket_path),
            request,
        )

    def https_open(self, request: Request) -> HTTPResponse:
        """Send a request over a cancellable TLS connection, verified for the configured server name, the URL's host or
        the HTTPS proxy.
        """
        # A plain HTTP request also gets here if its proxy has an https:// URL. The TLS peer is then the proxy.
        url = urlsplit(request.full_url)
        name = (self._server_name or url.hostname) if url.scheme == "https" else urlsplit(f"//{request.host}").hostname
        tls = self._tls_for(name or "")
        return self.do_open(partial(_Connection, tls=tls, server_name=name or "", canceller=self._canceller), request)


def _encode_headers(headers: Mapping[str, str]) -> dict[str, str]:
    """Strip header values, and make ``http.client`` send them as UTF-8. Raises ValueError for control characters.

    ``http.client`` has a similar check, but it allows folded lines, and its message quotes the value, such as a token.
    """
    stripped = {name: value.strip() for name, value in headers.items()}
    if any(character in name + value for name, value in stripped.items() for character in "\r\n\0"):
        raise _InvalidHeader("a header contains a line break or a zero byte")
    return {name: value.encode().decode("latin-1") for name, value in stripped.items()}


class _InvalidHeader(ValueError):
    """A request header cannot be sent. The message does not contain its value."""


def _transport_error(error: Exception) -> TransportError:
    """Convert an exception from urllib to a TransportError with a readable message. If the response is not HTTP, its
    contents are left out.
    """
    if isinstance(error, URLError):
        if not isinstance(error.reason, OSError):
            return TransportError(str(error.reason))
        error = error.reason
    if isinstance(error, IncompleteRead) and error.expected:
        return TransportError(f"the response was truncated ({error.expected} more bytes expected)", error)
    if isinstance(error, BadStatusLine | UnknownProtocol) and not isinstance(error, RemoteDisconnected):
        return TransportError("the response is not HTTP")  # the exception quotes what another kind of service has sent
    if isinstance(error, _InvalidHeader):
        return TransportError(str(error))
    return TransportError(describe_error(error), error)
