"""Seeds for the parsers that run before a request has a route: HTTP, bodies, the PROXY protocol and TLS."""

import contextlib
import gzip
import ssl
from functools import cache

from .mutations import JSON_BOMBS, Encoded, as_bytes, as_json, gzip_bomb, joined

_LOGIN = b"POST /v1/auth/approle/login HTTP/1.1"
_STATUS = b"GET /v1/sys/seal-status HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
_CREDENTIALS = {"role_id": "role", "secret_id": "secret"}
_MAX_BODY_BYTES = 1 << 20  # the default of max_unauthenticated_request_size


def _head(*lines):
    return joined(*lines, b"Host: localhost", b"Connection: close", b"\r\n", separator=b"\r\n")


def _post(body, *headers):
    sized = Encoded(body, lambda value: b"Content-Length: %d\r\n\r\n%b" % (len(as_bytes(value)), as_bytes(value)))
    return joined(_LOGIN, b"Host: localhost", b"Connection: close", *headers, sized, separator=b"\r\n")


def _filled(start, part, end=b""):
    return start + part * ((_MAX_BODY_BYTES - 100) // len(part)) + end


def _client_hello():
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
    return Encoded(
        outgoing.read(), as_bytes, (b"\x16\x03\x01\x00\x04\x01\xff\xff\xff", b"\x16\x03\x01\x00\x00" * 20_000)
    )


@cache
def connection_seeds():
    """Return the port, the tree and the start of the expected response of each seed, by its name."""
    json_bombs = (
        *JSON_BOMBS, _filled(b"", b"["), _filled(b"", b'{"a":'), _filled(b'{"role_id":"', b"\\ud83d\\ude00", b'"}'),
        _filled(b'{"a":[', b"[" + b"{}," * 999 + b"{}],", b"0]}"), _filled(b'{"role_id":', b"9", b"}"),
    )  # fmt: skip
    form = Encoded(
        b"role_id=role&secret_id=s%65cret", as_bytes, [_filled(b"a=", part) for part in (b"%41", b"&a=", b"%")]
    )
    chunk = b'{"role_id": "role", "secret_id": "secret"}'
    chunks = Encoded(joined(b"%x;a=b" % len(chunk), chunk, b"0", b"Trailer: 1", b"\r\n", separator=b"\r\n"), as_bytes, (
        b"1\r\n \r\n" * 50_000 + b"0\r\n\r\n", b"7fffffffffffffff\r\n",
        _filled(b"1;", b"a"), _filled(b"0\r\n", b"a: b\r\n"),
    ))  # fmt: skip
    target = Encoded(b"/v1/sys/seal-status?a=%41&b", as_bytes, [
        b"/v1/" + part * (30_000 // len(part)) for part in (b"a/", b"../", b"%25", b"x/ocsp/M", b"?a&", b"+/")
    ])  # fmt: skip
    headers = Encoded(b"Accept: */*", as_bytes, (_filled(b"", b"a: b\r\n"), _filled(b"a: ", b" ", b"b")))
    proxy_v2 = joined(
        b"\r\n\r\n\0\r\nQUIT\n", b"\x21\x11", b"\0\x10", bytes([192, 0, 2, 1] * 2), bytes(4), b"\x04\0\x01\0"
    )
    upgrade = (b"Upgrade: websocket", b"Sec-WebSocket-Version: 13", b"Sec-WebSocket-Key: " + b"A" * 22 + b"==")
    chunked = _head(_LOGIN, b"Transfer-Encoding: chunked", b"Expect: 100-continue")
    compressed = Encoded(gzip.compress(chunk, mtime=0), as_bytes, (gzip_bomb(),))
    ok = b"HTTP/1.1 200"
    return {
        "request line": ("http", _head(joined(b"GET", target, b"HTTP/1.1", separator=b" "), headers), ok),
        "pipelining": ("http", joined(_STATUS.replace(b"close", b"keep-alive"), _STATUS), ok),
        "JSON": ("http", _post(as_json(_CREDENTIALS, json_bombs), b"Content-Type: application/json"), ok),
        "form": ("http", _post(form, b"Content-Type: application/x-www-form-urlencoded; charset=utf-8"), ok),
        "compression": ("http", _post(compressed, b"Content-Encoding: gzip"), b"HTTP/1.1 "),
        "chunks": ("http", joined(chunked, chunks), b"HTTP/1.1 "),
        "WebSocket": ("http", _head(b"GET /v1/sys/events/subscribe/*?json=true HTTP/1.1", *upgrade), b"HTTP/1.1 403"),
        "web UI": ("http", _head(b"GET /ui/ HTTP/1.1", b"Accept-Encoding: br, gzip", b'If-None-Match: "a"'), ok),
        "PROXY 1": ("http", joined(b"PROXY TCP6 2001:db8::1 ::1 1 2\r\n", _STATUS), ok),
        "PROXY 2": ("http", joined(proxy_v2, _STATUS), ok),
        "TLS": ("tls", _client_hello(), b"\x16\x03"),
        "TLS between nodes": ("cluster", _client_hello(), b"\x16\x03"),
    }  # fmt: skip
