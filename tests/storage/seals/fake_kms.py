"""Local stand-ins for the KMS behind a seal, with the seal configurations that use them or make them fail."""

import contextlib
import http.server
import json
import os
import socket
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM


@dataclass(frozen=True, slots=True, kw_only=True)
class KmsFixture:
    """A KMS for the conformance tests.

    ``config`` is a working seal configuration. ``other_key`` and ``failures`` override some of its settings.
    """

    seal: str
    config: Mapping[str, str]
    other_key: Mapping[str, str]
    environment: Mapping[str, str] = field(default_factory=dict)
    failures: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """Settings that cause a failure, keyed by the pattern of the expected error."""
    rotate_key: Callable[[], object] | None = None
    """Rotates the key, if rotation happens within the KMS."""
    repair: Callable[[], object] | None = None
    """Repairs damage that a killed server did to the KMS, if the stand-in is less robust than a real one."""
    secrets: tuple[str, ...] = ()
    """Strings that must not appear in any error message."""

    def block(self) -> str:
        """Return the HCL ``seal`` block for ``config``."""
        lines = (f'  {name} = "{value}"' for name, value in self.config.items())
        return "\n".join((f'seal "{self.seal}" {{', *lines, "}"))


@contextlib.contextmanager
def serve_fixed_response(response: bytes, context: ssl.SSLContext | None = None) -> Iterator[str]:
    """Run a server that sends the same raw bytes in response to every request, and yield its HOST:PORT."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            while True:
                with contextlib.suppress(ssl.SSLError, ConnectionError):
                    try:
                        connection, _ = listener.accept()
                    except OSError:
                        return
                    with connection if context is None else context.wrap_socket(connection, server_side=True) as client:
                        client.recv(1 << 16)
                        client.sendall(response)
                        client.shutdown(socket.SHUT_WR)
                        while client.recv(1 << 16):  # Unread data would cause a connection reset.
                            pass

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)
        thread.join(10)


def http_response(status: str, body: str, missing: int = 0) -> bytes:
    """Return a raw HTTP response whose body is ``missing`` bytes shorter than its Content-Length."""
    length = len(body) + missing
    head = f"HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\nConnection: close"
    return f"{head}\r\n\r\n{body}".encode()


class ErrorResponse(Exception):
    """An error response. The arguments are the status, the JSON body and, optionally, the headers."""


def deny(*_: object) -> None:
    """Replaces an operation for which the seal has lost its permission."""
    raise ErrorResponse(403, {"error": {"message": "permission denied"}})


@contextlib.contextmanager
def serve_json(handle: Callable[[Any, bytes], object], context: ssl.SSLContext | None = None) -> Iterator[str]:
    """Run an HTTP server and yield its HOST:PORT.

    The callback receives each request and its body. Its result is sent as JSON, or unchanged if it is bytes. It raises
    ErrorResponse to send an error.
    """

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            headers: Mapping[str, str] = {}
            try:
                status, result = 200, handle(self, body)
            except ErrorResponse as error:
                status, result, *rest = error.args
                headers = rest[0] if rest else {}
            content = result if isinstance(result, bytes) else json.dumps(result).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(content)))
            for name, value in headers.items():
                self.send_header(name, value)
            if link := getattr(self, "link", ""):
                self.send_header("Link", link)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_PUT = do_PATCH = do_DELETE = do_POST

        def log_message(self, *_: object) -> None: ...

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    if context is not None:
        server.socket = context.wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True)
    thread.start()
    yield f"127.0.0.1:{server.server_port}"
    server.shutdown()
    server.server_close()
    thread.join()


class VersionedKey:
    """A versioned KMS key, which encrypts with its newest version and decrypts with any version."""

    def __init__(self) -> None:
        self._ciphers: list[AESGCM] = []
        self.rotate()

    def rotate(self) -> None:
        self._ciphers.append(AESGCM(os.urandom(32)))

    @property
    def newest(self) -> int:
        return len(self._ciphers)

    def encrypt(self, plaintext: bytes) -> bytes:
        nonce = os.urandom(12)
        return bytes([self.newest]) + nonce + self._ciphers[-1].encrypt(nonce, plaintext, None)

    def decrypt(self, ciphertext: bytes) -> bytes | None:
        """Return the plaintext, or None if this key did not produce ``ciphertext``."""
        with contextlib.suppress(InvalidTag, IndexError, ValueError):
            return self._ciphers[ciphertext[0] - 1].decrypt(ciphertext[1:13], ciphertext[13:], None)
        return None
