"""A minimal blocking client for another Caveau, OpenBao or Vault server."""

import asyncio
import json
import os
import ssl
import string
import time
from collections.abc import Mapping
from http.client import IncompleteRead
from typing import Any
from urllib.parse import quote, urljoin, urlsplit

from ...common.errors import InvalidRequest, StoreError
from ...common.trust import client_context
from ...framework.clients.http_client import Response, TransportError
from ...framework.clients.retries import Retries
from ...framework.clients.stdlib_http_client import StdlibHttpClient

_TIMEOUT_SECONDS = 10.0
_INVALID_RESPONSE_MESSAGE = "the response is truncated, or is not from a Vault server"
_REDIRECT_LIMIT = 3
_UNIX_SCHEME = "unix://"


class VaultApiError(StoreError):
    """The other server returned an error, with the HTTP status ``response_status``."""

    def __init__(self, url: str, status: int, reason: str) -> None:
        super().__init__(f"{url} returned {status}: {reason}")
        self.response_status = status


class VaultClient:
    """A blocking, thread-safe client. Each request uses its own connection."""

    def __init__(
        self, address: str, token: str, *, namespace: str = "", context: ssl.SSLContext | None = None,
        server_name: str = "", allows_unix: bool = False,
    ) -> None:  # fmt: skip
        """Configure the client. Raises InvalidRequest if ``address`` is not an HTTP or HTTPS URL.

        ``context`` is the TLS context, if the system's trusted CAs are not sufficient. ``server_name`` is the name in
        the server's certificate, if it differs from the host. ``allows_unix`` also accepts ``unix://PATH``. Never set
        it for an address from the API, whose users must not reach the sockets of this machine.
        """
        parts = urlsplit(address)
        self._address = self._url = address.rstrip("/")
        self._socket_http = None
        if allows_unix and address.startswith(_UNIX_SCHEME) and (path := address.removeprefix(_UNIX_SCHEME)):
            self._url, self._socket_http = "http://localhost", StdlibHttpClient(socket_path=path)
        elif parts.scheme not in ("http", "https") or not parts.hostname:
            raise InvalidRequest("address must be http://HOST:PORT or https://HOST:PORT")
        self.token, self._namespace = token, namespace
        self._context = (context or client_context()) if parts.scheme == "https" else None
        self._http = StdlibHttpClient(
            self._context or context or "", server_name=server_name, proxies=False, short_wildcards=True
        )

    def request(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Send a request to ``/v1/PATH``, following redirects and retrying if rate-limited, and return the response.

        Raises VaultApiError if the server returns an error, and StoreError if there is no valid response.
        """
        url = f"{self._url}/v1/{path}"
        headers = {"Content-Type": "application/json", "X-Vault-Request": "true"}
        if self.token:
            headers["X-Vault-Token"] = self.token
        if self._namespace:
            headers["X-Vault-Namespace"] = self._namespace
        try:
            redirects, retries = 0, Retries(_TIMEOUT_SECONDS)
            while True:
                response = self._send(method, url, body, headers)
                status, location = response.status, response.headers.get("Location", "")
                delay = retries.next_delay(status, response.headers.get("Retry-After", ""))  # the server's rate limit
                if delay is not None:
                    time.sleep(delay)
                    continue
                redirects += 1
                # a standby redirects to the active node
                if status != 307 or not location or redirects == _REDIRECT_LIMIT:
                    break
                url = urljoin(url, location)
                if self._context is not None and not url.startswith("https://"):
                    raise StoreError(f"{self._address} redirected to an address without TLS")
        except TransportError as error:
            raise StoreError(self._describe_error(error.cause or error)) from None
        except ValueError as error:  # a malformed Location header
            raise StoreError(self._describe_error(error)) from None
        try:
            result = json.loads(response.body) if response.body else {}
        except ValueError:
            result = None
        if not isinstance(result, dict):
            raise StoreError(f"{self._address}: {_INVALID_RESPONSE_MESSAGE}")
        if status >= 300:
            reasons = result.get("errors")
            raise VaultApiError(
                url.replace(f"{self._url}/", f"{self._address}/", 1),
                status,
                ", ".join(map(str, reasons)) if isinstance(reasons, list) else "no reason given",
            )
        return result

    def _send(self, method: str, url: str, body: Mapping[str, Any] | None, headers: Mapping[str, str]) -> Response:
        """Send one request and wait for its response. Raises TransportError."""
        content = b"" if body is None else json.dumps(body).encode()
        client = self._socket_http if self._socket_http and url.startswith(f"{self._url}/") else self._http
        request = client.request(
            method,
            quote(url, safe=string.punctuation),
            headers=headers,
            body=content,
            timeout=_TIMEOUT_SECONDS,
            retries=None,
        )
        return asyncio.run(request)

    def _describe_error(self, error: Exception) -> str:
        """Return the error message for a request that got no complete response."""
        if isinstance(error, IncompleteRead):
            return f"{self._address}: {_INVALID_RESPONSE_MESSAGE}"
        if isinstance(error, TimeoutError):
            reason = f"no complete response within {_TIMEOUT_SECONDS:g} seconds"
        elif isinstance(error, ConnectionError) and error.errno:
            reason = os.strerror(error.errno)
        else:
            reason = str(error) or type(error).__name__
        return f"{self._address} cannot be reached: {reason}"
