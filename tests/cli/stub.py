"""A small HTTP server that returns canned responses and records the requests it receives."""

import contextlib
import json
import socketserver
import ssl
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from typing import Any, NamedTuple
from urllib.parse import parse_qsl


class RecordedRequest(NamedTuple):
    method: str
    path: str
    headers: dict[str, str]  # names in lower case; several lines are separated by line feeds
    body: Any


class StubResponse(NamedTuple):
    status: int = 204
    body: Any = None
    headers: dict[str, str] = {}


class Stub:
    """The state of a stub server that listens at ``address``. ``responses`` are returned in order, and the last one
    repeats.
    """

    def __init__(self, responses: list[StubResponse]) -> None:
        self.responses = list(responses)
        self.requests: list[RecordedRequest] = []
        self.raw: list[bytes] = []  # the exact request bodies
        self.address = ""

    def next(self) -> StubResponse:
        return self.responses.pop(0) if len(self.responses) > 1 else self.responses[0]


class _Threaded(socketserver.ThreadingMixIn, socketserver.TCPServer):
    daemon_threads = True
    allow_reuse_address = True

    def handle_error(self, *_: object) -> None:
        """Ignore errors: some tests disconnect in the middle of a handshake on purpose."""


class _Unix(socketserver.ThreadingMixIn, socketserver.UnixStreamServer):
    daemon_threads = True


def _handler(stub: Stub) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def _serve(self) -> None:
            length = int(self.headers.get("Content-Length") or 0)
            raw = self.rfile.read(length)
            stub.raw.append(raw)
            headers = {name.lower(): "\n".join(self.headers.get_all(name, [])) for name in self.headers}
            is_form = headers.get("content-type") == "application/x-www-form-urlencoded"
            fields = dict(parse_qsl(raw.decode())) if is_form else json.loads(raw or "null")
            stub.requests.append(RecordedRequest(self.command, self.path, headers, fields))
            response = stub.next()
            body = (
                b""
                if response.body is None
                else (response.body if isinstance(response.body, bytes) else json.dumps(response.body).encode())
            )
            self.send_response(response.status)
            for name, value in response.headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_PUT = do_POST = do_DELETE = do_PATCH = _serve

        def log_message(self, *_: object) -> None:
            """Suppress request logging."""

        def address_string(self) -> str:
            return "stub"

    return Handler


@contextlib.contextmanager
def serving(*responses: StubResponse, tls: ssl.SSLContext | None = None, unix: str = "") -> Iterator[Stub]:
    """Run a stub server that returns ``responses``, on loopback or on the Unix socket ``unix``."""
    stub = Stub(list(responses) or [StubResponse()])
    server: socketserver.BaseServer
    if unix:
        server = _Unix(unix, _handler(stub))
        stub.address = f"unix://{unix}"
    else:
        tcp = _Threaded(("127.0.0.1", 0), _handler(stub))
        if tls:
            tcp.socket = tls.wrap_socket(tcp.socket, server_side=True, do_handshake_on_connect=False)
        stub.address = f"{'https' if tls else 'http'}://127.0.0.1:{tcp.server_address[1]}"
        server = tcp
    thread = threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True)
    thread.start()
    try:
        yield stub
    finally:
        server.shutdown()
        server.server_close()
        thread.join()
