"""The connection of the blocking HTTP clients: TCP or a Unix socket, a proxy, and TLS."""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import socket
import sys
from collections.abc import Callable, Mapping
from http.client import HTTPConnection
from ssl import SSLContext
from typing import Any, NamedTuple

DEFAULT_PORTS = {"http": 80, "https": 443}


class Proxy(NamedTuple):
    """An HTTP proxy, with the headers that are meant only for it."""

    host: str
    port: int
    headers: Mapping[str, str]


class Connection(HTTPConnection):
    """A connection for requests to one server. The first request opens it, and a request's target is always a path.

    A ``proxy`` tunnels https and forwards http. ``tls`` is required for https. For http, it encrypts the connection to
    the proxy. The certificate must be valid for ``server_name``, or by default for ``host``. With ``socket_path``,
    the connection goes to that Unix socket. ``dial`` opens a TCP connection, like ``socket.create_connection``.
    """

    def __init__(
        self, scheme: str, host: str, port: int | None, timeout: float | None, *,
        tls: SSLContext | None = None, server_name: str = "", proxy: Proxy | None = None, socket_path: str = "",
        dial: Callable[[tuple[str, int], Any], socket.socket] = socket.create_connection,
    ) -> None:  # fmt: skip
        if scheme == "https" and tls is None:
            raise ValueError("https needs a TLS context")
        self.default_port = DEFAULT_PORTS[scheme]
        port = self.default_port if port is None else port
        super().__init__(proxy.host if proxy else host, proxy.port if proxy else port, timeout)
        self.tls, self.server_name = tls, server_name or host
        self._socket_path = socket_path
        self._create_connection = lambda address, seconds, _source: dial(address, seconds)
        self._target_prefix = ""
        self._forwarding_headers: Mapping[str, str] = {}
        if proxy and scheme == "https":
            self.set_tunnel(host, port, dict(proxy.headers))
        elif proxy:
            name = f"[{host}]" if ":" in host else host
            self._target_prefix = f"http://{name}" if port == self.default_port else f"http://{name}:{port}"
            self._forwarding_headers = proxy.headers

    def connect(self) -> None:
        self.open_socket()
        self.start_tls()

    def start_tls(self) -> None:
        """Perform the handshake on the open socket, if there is a TLS context."""
        if self.tls is not None:
            self.sock = self.tls.wrap_socket(self.sock, server_hostname=self.server_name)

    def open_socket(self) -> None:
        """Open ``sock``, including the tunnel through a proxy, but do not start TLS."""
        if not self._socket_path:
            super().connect()
        elif sys.platform == "win32":
            raise OSError("Unix sockets are not supported on Windows")
        else:
            self.sock = socket.socket(socket.AF_UNIX)
            self.sock.settimeout(self.timeout)
            self.sock.connect(self._socket_path)

    def putrequest(self, method: str, url: str, skip_host: bool = False, skip_accept_encoding: bool = False) -> None:
        """Begin a request. A proxy that forwards it needs the whole URL, and its own headers."""
        super().putrequest(method, self._target_prefix + url, skip_host, skip_accept_encoding)
        for name, value in self._forwarding_headers.items():
            self.putheader(name, value)
