"""Load balancers that pass on the client's address with the PROXY protocol."""

import asyncio
import contextlib
import ipaddress
import socket
import ssl

import pytest
from caveau.server.config import ConfigError, ListenerConfig, ServerConfig, ineffective_directives
from caveau.server.config.decode import decode
from caveau.server.config.load import listener_problems
from caveau.server.http.http_request import HttpRequest
from caveau.server.http.response import HttpResponse
from caveau.tests.server.sockets import both_loops, exchange, plain, serving

GET = b"GET /x HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"
SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"
TEXT = b"PROXY TCP4 192.0.2.7 10.0.0.1 5000 8200\r\n"
LOOPBACK = (ipaddress.ip_network("127.0.0.0/8"),)
ELSEWHERE = (ipaddress.ip_network("10.0.0.0/8"),)


def v2_header(family: int, client: str, command: int = 0x21, extra: bytes = b"") -> bytes:
    """Build a version 2 (binary) PROXY protocol header."""
    kind = socket.AF_INET6 if ":" in client else socket.AF_INET
    address = socket.inet_pton(kind, client)
    rest = address * 2 + (5000).to_bytes(2) + (8200).to_bytes(2) + extra
    return SIGNATURE + bytes([command, family]) + len(rest).to_bytes(2) + rest


@pytest.fixture
def pair(authority):
    return authority.issue("server")


async def echo_client_address(request: HttpRequest) -> HttpResponse:
    return HttpResponse(200, request.protocol.client.encode())


async def client_seen(header: bytes, **options) -> str:
    """Return the client address that the server sees, or an empty string if it closes the connection."""
    async with serving(plain(**options), echo_client_address) as listener:
        try:
            response = await exchange(listener, header + GET)
        except ConnectionResetError:  # The server closed the connection without reading everything.
            return ""
        return response.rpartition(b"\r\n\r\n")[2].decode()


@pytest.mark.parametrize(
    ("header", "client"),
    [
        (TEXT, "192.0.2.7"),
        (b"PROXY TCP6 2001:db8::7 ::1 5000 8200\r\n", "2001:db8::7"),
        (b"PROXY TCP6 ::ffff:192.0.2.7 ::1 5000 8200\r\n", "192.0.2.7"),
        (b"PROXY UNKNOWN\r\n", "127.0.0.1"),
        (v2_header(0x11, "192.0.2.7"), "192.0.2.7"),
        (v2_header(0x21, "2001:db8::7", extra=b"\x04\x00\x01a"), "2001:db8::7"),
        (SIGNATURE + b"\x20\x00\x00\x00", "127.0.0.1"),  # a health check
        (b"", "127.0.0.1"),
        (b"PROXY TCP4 192.0.2.7\r\n", ""),
        (b"PROXY TCP4 host 10.0.0.1 5000 8200\r\n", ""),
        (b"PROXY " + b"x" * 200, ""),
        (SIGNATURE + b"\x11\x11\x00\x00", ""),
        (SIGNATURE + b"\x21\x11\x00\x04abcd", ""),
    ],
)
@both_loops
async def test_the_client_is_who_the_proxy_names(header, client):
    assert await client_seen(header, proxy_protocol_behavior="use_always") == client


@pytest.mark.parametrize(
    ("behavior", "proxies", "client"),
    [
        ("allow_authorized", LOOPBACK, "192.0.2.7"),
        ("allow_authorized", ELSEWHERE, "127.0.0.1"),
        ("deny_unauthorized", LOOPBACK, "192.0.2.7"),
        ("deny_unauthorized", ELSEWHERE, ""),
    ],
)
@both_loops
async def test_only_authorized_proxies_are_trusted(behavior, proxies, client):
    options = {"proxy_protocol_behavior": behavior, "proxy_protocol_authorized_addrs": proxies}
    assert await client_seen(TEXT, **options) == client


@pytest.mark.advisory("HCSEC-2024-14", "CVE-2024-6468")
@both_loops
async def test_a_listener_keeps_serving_after_it_has_rejected_a_proxy():
    allowed = (ipaddress.ip_network("127.0.0.2/32"),)
    config = plain(proxy_protocol_behavior="deny_unauthorized", proxy_protocol_authorized_addrs=allowed)
    async with serving(config, echo_client_address) as listener:
        with contextlib.suppress(ConnectionResetError):
            assert await exchange(listener, TEXT + GET) == b""
        host, port = listener.address.rsplit(":", 1)
        reader, writer = await asyncio.open_connection(host, int(port), local_addr=("127.0.0.2", 0))
        with contextlib.closing(writer):
            writer.write(TEXT + GET)
            assert (await reader.read()).endswith(b"192.0.2.7")


@both_loops
async def test_a_proxy_header_is_rejected_unless_configured():
    async with serving(plain(), echo_client_address) as listener:
        assert (await exchange(listener, TEXT + GET)).startswith(b"HTTP/1.1 400 ")


@both_loops
async def test_tls_begins_after_the_header(authority, pair):
    config = ListenerConfig(
        address="127.0.0.1:0",
        tls_cert_file=str(pair.cert),
        tls_key_file=str(pair.key),
        proxy_protocol_behavior="allow_authorized",
        proxy_protocol_authorized_addrs=LOOPBACK,
    )
    async with serving(config, echo_client_address) as listener:
        assert await _over_tls(listener, ssl.create_default_context(cafile=str(authority.pem))) == "192.0.2.7"


async def _over_tls(listener, context: ssl.SSLContext) -> str:
    def talk() -> str:
        host, port = listener.address.rsplit(":", 1)
        with socket.create_connection((host, int(port)), timeout=60) as raw:
            raw.sendall(TEXT)
            with context.wrap_socket(raw, server_hostname="localhost") as connection:
                connection.sendall(GET)
                return connection.makefile("rb").read().rpartition(b"\r\n\r\n")[2].decode()

    return await asyncio.to_thread(talk)


@both_loops
async def test_unix_sockets_have_no_proxies(tmp_path):
    path = str(tmp_path / "socket")
    config = ListenerConfig(type="unix", origin="f:1", address=path, proxy_protocol_behavior="deny_unauthorized")
    async with serving(config, echo_client_address):
        reader, writer = await asyncio.open_unix_connection(path)
        writer.write(GET)
        assert (await reader.read()).startswith(b"HTTP/1.1 200 ")
        writer.close()
    warning = "f:1: proxy_protocol_behavior has no effect on a Unix socket"
    assert list(ineffective_directives(ServerConfig(listeners=(config,)))) == [("warn", warning)]


def test_trusted_proxies_must_be_listed():
    listener = ListenerConfig(tls_disable=True, proxy_protocol_behavior="allow_authorized")
    assert list(listener_problems(listener)) == [
        "proxy_protocol_behavior = allow_authorized needs proxy_protocol_authorized_addrs"
    ]
    with pytest.raises(ConfigError, match="must be one of use_always, allow_authorized, deny_unauthorized"):
        decode('listener "tcp" {\n proxy_protocol_behavior = "on"\n}', "f")


def test_use_always_causes_a_warning():
    listener = ListenerConfig(origin="f:1", proxy_protocol_behavior="use_always")
    [(level, text)] = ineffective_directives(ServerConfig(listeners=(listener,)))
    assert level == "warn"
    assert "lets every client choose its own address" in text
