"""A single HTTP exchange over TCP, TLS or a Unix socket, with the standard library."""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import http.client
import os
import re
import select
import socket
import ssl
import sys
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import IO, NamedTuple, TypeAlias, cast
from urllib.parse import SplitResult, unquote, unquote_to_bytes, urlsplit

from ...common.http_connection import Connection, Proxy

MAX_BODY_BYTES = 1 << 28
"""The maximum size of a response body."""

DEFAULT_ADDRESS = os.environ.get("CAVEAU_DEFAULT_ADDR") or "https://127.0.0.1:8200"  # the image sets it
_HTTP_TO_TLS = "server gave HTTP response to HTTPS client"

Headers: TypeAlias = Mapping[str, str | Sequence[str]]
"""The headers of a request. Each string in a sequence is sent as a separate header line."""


class TransportError(Exception):
    """No response was received. The message gives the reason and, if known, the setting to change."""


class ResponseTimeout(TransportError):
    """The client has stopped waiting, which does not stop the server."""


class Address(NamedTuple):
    """The address of the server. ``scheme`` is http, https or unix. ``prefix`` is a path before ``/v1``.

    ``text`` is the scheme, host and port, and is safe to print. If the URL has a username and password for a reverse
    proxy, they are only in ``authorization``, as the value of that header.
    """

    scheme: str
    host: str
    port: int
    prefix: str
    text: str
    authorization: str = ""

    @property
    def is_loopback(self) -> bool:
        return self.host in ("localhost", "::1") or self.host.startswith("127.")


class TLS(NamedTuple):
    """TLS settings: how to verify the server, and the client certificate."""

    ca_cert: str = ""
    ca_cert_pem: str = ""
    ca_path: str = ""
    client_cert: str = ""
    client_key: str = ""
    server_name: str = ""
    skip_verify: bool = False

    def create_context(self) -> ssl.SSLContext:
        """Build the SSL context for these settings. Raises TransportError if a file is missing or invalid."""
        if bool(self.client_cert) != bool(self.client_key):
            raise TransportError("a client certificate and its key must be set together")
        try:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # verifies certificates, and does not trust any CA yet
            # the file may also contain the server's own certificate
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
            if self.ca_cert or self.ca_cert_pem:
                context.load_verify_locations(self.ca_cert or None, cadata=None if self.ca_cert else self.ca_cert_pem)
            elif self.ca_path:
                _load_ca_directory(context, self.ca_path)
            else:
                context.load_default_certs()
            if self.client_cert:
                context.load_cert_chain(self.client_cert, self.client_key)
        except (OSError, ValueError) as e:
            from ..setup_advice import advice_for

            advice = "" if self.client_cert else advice_for(self.ca_cert)
            names = ", ".join(filter(None, (self.ca_cert, self.ca_path, self.client_cert, self.client_key)))
            raise TransportError(f"cannot load the TLS files ({names}): {self._explain_load_error(e)}{advice}") from e
        if self.skip_verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context

    def _explain_load_error(self, error: Exception) -> object:
        """Explain why the TLS files could not be loaded, in more detail than OpenSSL's error."""
        from ...common.trust import diagnose_pem_file

        if not isinstance(error, ssl.SSLError):
            return error
        if error.reason == "KEY_VALUES_MISMATCH":
            return f"{self.client_key} is not the key of the certificate in {self.client_cert}"
        files = (self.ca_cert, "CERTIFICATE"), (self.client_cert, "CERTIFICATE"), (self.client_key, "PRIVATE KEY")
        mistakes = (diagnose_pem_file(path, kind) for path, kind in files if path)
        try:
            return next(filter(None, mistakes), "the files are invalid")
        except OSError as read_error:
            return read_error


class Response(NamedTuple):
    status: int
    headers: dict[str, str]  # names in lower case
    body: bytes


def parse_address(text: str) -> Address:
    """Parse an ``http://``, ``https://`` or ``unix://`` server address. Raises TransportError if it is invalid."""
    text = text.strip()
    if sys.platform == "win32" and text.startswith("unix://"):
        raise TransportError(
            "Unix sockets are not supported on Windows: the address must start with http:// or https://"
        )
    if text.startswith("unix://"):
        return Address("unix", unquote(text.removeprefix("unix://")), 0, "", "http://localhost")
    shown = re.sub(r"(?s)^(\w+://)?.*@", r"\1***@", text)  # without the password
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError as e:
        reason = e if shown == text else "invalid URL; percent-encode special characters in the password"
        raise TransportError(f'parse "{shown}": {reason}') from None
    if not parts.scheme or "://" not in text:
        raise TransportError(f'parse "{shown}": the address must start with http://, https:// or unix://')
    if parts.scheme not in ("http", "https"):
        raise TransportError(f'unsupported protocol scheme "{parts.scheme}"')
    if not parts.hostname:
        raise TransportError(f'parse "{shown}": no host')
    default = 443 if parts.scheme == "https" else 80
    base = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
    return Address(
        parts.scheme, parts.hostname, port or default, parts.path.rstrip("/"), base, basic_credentials(parts)
    )


def basic_credentials(url: SplitResult) -> str:
    """Return the username and password of a URL as HTTP Basic credentials (RFC 7617), or "" if it has none."""
    if url.username is None:
        return ""
    user_and_password = unquote_to_bytes(os.fsencode(f"{url.username}:{url.password or ''}"))
    return f"Basic {b64encode(user_and_password).decode()}"


class _TLSConnection(Connection):
    def connect(self) -> None:
        """Connect, and retry once if verification failed only because OpenSSL rejects a short wildcard name."""
        try:
            super().connect()
        except ssl.SSLCertVerificationError:
            from ...common.trust import accept_short_wildcards

            if not (self.tls and accept_short_wildcards(self.tls, self.server_name)):
                raise
            super().connect()


def exchange(
    address: Address, tls: TLS, method: str, target: str, headers: Headers,
    body: bytes | IO[bytes] | None, timeout: float, proxy: Proxy | None = None,
    idle: dict[Address, http.client.HTTPConnection] | None = None,
) -> Response:  # fmt: skip
    """Send a request and read the whole response. Raises TransportError on failure.

    ``timeout`` is in seconds, and 0 means none. ``idle`` is a pool: a connection is taken from it and returned
    afterwards.
    """
    with (
        _open_response(address, tls, method, target, headers, body, timeout, proxy, idle) as raw_response,
        _translate_errors(address, timeout),
    ):
        response = Response(
            raw_response.status, _lowercase_headers(raw_response), raw_response.read(MAX_BODY_BYTES + 1)
        )
    if len(response.body) > MAX_BODY_BYTES:
        raise TransportError(f"the response is larger than {MAX_BODY_BYTES} bytes")
    if response.status == 400 and address.scheme == "http" and b"HTTP request to an HTTPS server" in response.body:
        raise TransportError(_https_expected_message(address))
    return response


@contextmanager
def stream(
    address: Address,
    tls: TLS,
    method: str,
    target: str,
    headers: Headers,
    timeout: float,
    proxy: Proxy | None = None,
) -> Iterator[tuple[Response, Iterator[bytes]]]:
    """Send a request, and yield the response and an iterator over its lines. An error response is read in full.

    ``timeout`` is the longest pause between lines, in seconds. Raises TransportError on failure.
    """

    def lines(response: http.client.HTTPResponse) -> Iterator[bytes]:
        with _translate_errors(address, timeout):
            yield from iter(response.readline, b"")

    with _open_response(address, tls, method, target, headers, None, timeout, proxy) as response:
        if response.status < 400:
            yield Response(response.status, _lowercase_headers(response), b""), lines(response)
            return
        with _translate_errors(address, timeout):
            error_body = response.read(MAX_BODY_BYTES)
        yield Response(response.status, _lowercase_headers(response), error_body), iter(())


def _encode_headers(headers: Headers) -> Mapping[str, str]:
    """Convert headers to a message object that can repeat a name and sends its values as UTF-8."""
    lines = http.client.HTTPMessage()
    for name, value in headers.items():
        for text in (value,) if isinstance(value, str) else value:
            # http.client encodes as Latin-1, which restores the UTF-8 bytes
            lines[name] = text.encode().decode("latin-1")
    if "User-Agent" not in lines:  # some firewalls block requests without one
        lines["User-Agent"] = "caveau"
    return cast(Mapping[str, str], lines)


def _lowercase_headers(response: http.client.HTTPResponse) -> dict[str, str]:
    return {name.lower(): value for name, value in response.getheaders()}


@contextmanager
def _open_response(
    address: Address, tls: TLS, method: str, target: str, headers: Headers,
    body: bytes | IO[bytes] | None, timeout: float, proxy: Proxy | None,
    idle: dict[Address, http.client.HTTPConnection] | None = None,
) -> Iterator[http.client.HTTPResponse]:  # fmt: skip
    """Send a request on a pooled or new connection, and yield the response before its body is read.

    The connection goes back to ``idle`` if the body was read completely, and is closed otherwise.
    """
    connection = None if idle is None else idle.pop(address, None)
    if connection is not None and (connection.sock is None or select.select([connection.sock], [], [], 0)[0]):
        connection.close()  # the server has closed it
        connection = None
    connection = connection or _new_connection(address, tls, timeout or None, proxy)
    try:
        with _translate_errors(address, timeout, proxy):
            # The server stops reading when it rejects a request, but its response can still be read.
            with suppress(BrokenPipeError):
                connection.request(method, target, body, _encode_headers(headers))
            response = connection.getresponse()
        yield response
        if idle is not None and response.isclosed() and not response.will_close:  # it was read to its end
            idle[address] = connection
    finally:
        if idle is None or idle.get(address) is not connection:
            connection.close()


def _new_connection(
    address: Address, tls: TLS, timeout: float | None, proxy: Proxy | None
) -> http.client.HTTPConnection:
    """Create an HTTP connection for the scheme of ``address``, without connecting yet. It uses ``proxy``, if given,
    unless the address is a Unix socket.
    """
    if address.scheme == "unix":
        return Connection("http", "localhost", None, timeout, socket_path=address.host)
    if address.scheme == "https":
        context, name = tls.create_context(), tls.server_name
        return _TLSConnection("https", address.host, address.port, timeout, tls=context, server_name=name, proxy=proxy)
    return Connection("http", address.host, address.port, timeout, proxy=proxy)


@contextmanager
def _translate_errors(address: Address, timeout: float, proxy: Proxy | None = None) -> Iterator[None]:
    """Convert connection errors raised in the block to TransportError.

    Use it only around socket I/O, because errors of other files would be converted too.
    """
    try:
        yield
    except ssl.SSLError as e:
        raise TransportError(_describe_tls_error(e, address)) from e
    except (http.client.HTTPException, ConnectionResetError) as e:
        raise TransportError(_describe_http_error(e, address)) from e
    except TimeoutError as e:
        raise ResponseTimeout(f"no response within {timeout:g} seconds") from e
    except OSError as e:
        peer = Address("http", proxy.host, proxy.port, "", "") if proxy else address
        raise TransportError(_describe_dial_error(e, peer)) from e


def _load_ca_directory(context: ssl.SSLContext, directory: str) -> None:
    """Trust all PEM files in ``directory``, regardless of their names. OpenSSL itself requires hashed names."""
    import os

    for name in sorted(os.listdir(directory)):
        path = os.path.join(directory, name)
        if os.path.isfile(path):
            with suppress(ssl.SSLError):  # the file may be a key
                context.load_verify_locations(path)
    if not context.cert_store_stats()["x509"]:
        raise TransportError(f"no certificate in {directory}")


def _describe_dial_error(error: OSError, address: Address) -> str:
    """Format a connection error like Go's dialer, with a hint if the default address was used."""
    reason = (error.strerror or str(error)).lower()
    if address.scheme == "unix":
        return f"dial unix {address.host}: connect: {reason}"
    if isinstance(error, socket.gaierror):
        return f"dial tcp: lookup {address.host}: {reason}"
    host = f"[{address.host}]" if ":" in address.host else address.host
    hint = "\nIf the server has another address, set VAULT_ADDR." if address.text == DEFAULT_ADDRESS else ""
    return f"dial tcp {host}:{address.port}: connect: {reason}{hint}"


_SELF_SIGNED = 18  # OpenSSL's code for a certificate without a CA
_UNTRUSTED_CODES = (_SELF_SIGNED, 19, 20, 21)  # and for unknown issuers


def _describe_tls_error(error: ssl.SSLError, address: Address) -> str:
    """Format a TLS error, with a hint for an untrusted CA or a server that uses plain HTTP."""
    if isinstance(error, ssl.SSLCertVerificationError):
        hint = (
            "\nTo trust its CA, set VAULT_CACERT to the CA's certificate."
            if error.verify_code in _UNTRUSTED_CODES
            else ""
        )
        if error.verify_code == _SELF_SIGNED:
            hint += (
                "\nIf the server is new and has only a temporary certificate, use -tls-skip-verify on the "
                "server's machine."
            )
        return f"tls: failed to verify certificate: {error.verify_message or error}{hint}"
    if error.reason not in ("WRONG_VERSION_NUMBER", "HTTP_REQUEST", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG"):
        return f"tls: {error.reason or error}"
    hint = f"\nThe server uses plain HTTP. Set VAULT_ADDR={address.text.replace('https:', 'http:', 1)}"
    return f"http: {_HTTP_TO_TLS}" + (hint if address.is_loopback else "")


def _describe_http_error(error: Exception, address: Address) -> str:
    """Format an HTTP protocol error, detecting a local server that expects HTTPS."""
    if address.scheme == "http" and address.is_loopback and _accepts_tls(address):
        return _https_expected_message(address)
    return f"http: {str(error) or type(error).__name__}"


def _https_expected_message(address: Address) -> str:
    """Return the error message for an HTTP request to a server that expects HTTPS."""
    hint = f"\nThe server uses HTTPS. Set VAULT_ADDR={address.text.replace('http:', 'https:', 1)}"
    return "http: server gave HTTPS response to HTTP client" + (hint if address.is_loopback else "")


def _accepts_tls(address: Address) -> bool:
    """Return whether a TLS handshake with the server succeeds. No request is sent."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        with socket.create_connection((address.host, address.port), timeout=2) as plain:
            context.wrap_socket(plain, server_hostname=address.host).close()
    except OSError:
        return False
    return True
