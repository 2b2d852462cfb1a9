"""The tests of the three clients cover TLS and Unix sockets."""

import socket
import ssl
from collections.abc import Iterator
from contextlib import closing

import pytest
from caveau.common.http_connection import Connection, Proxy

CREDENTIALS = {"Proxy-Authorization": "Basic eA=="}


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


def received(listener: socket.socket) -> list[str]:
    with listener.accept()[0] as peer:
        return peer.recv(4096).decode().splitlines()


@pytest.mark.parametrize(
    ("host", "port", "authority"),
    [("vault.test", None, "vault.test"), ("vault.test", 8200, "vault.test:8200"), ("fd00::1", 81, "[fd00::1]:81")],
)
def test_a_proxy_gets_the_whole_url_and_its_credentials(
    listener: socket.socket, host: str, port: int | None, authority: str
) -> None:
    proxy = Proxy(*listener.getsockname(), CREDENTIALS)
    with closing(Connection("http", host, port, 5, proxy=proxy)) as connection:
        connection.request("GET", "/v1/a?b")
        lines = received(listener)
    assert lines[0] == f"GET http://{authority}/v1/a?b HTTP/1.1"
    assert {f"Host: {authority}", "Proxy-Authorization: Basic eA=="} <= set(lines)


def test_https_sends_nothing_of_the_request_until_the_proxy_has_opened_a_tunnel(listener: socket.socket) -> None:
    peers = []

    def dial(address: tuple[str, int], timeout: float) -> socket.socket:
        connected = socket.create_connection(address, timeout)
        peers.append(listener.accept()[0])
        peers[0].sendall(b"HTTP/1.1 403 Forbidden\r\n\r\n")
        return connected

    proxy, tls = Proxy(*listener.getsockname(), CREDENTIALS), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    connection = Connection("https", "vault.test", None, 5, tls=tls, proxy=proxy, dial=dial)
    with closing(connection), pytest.raises(OSError, match="403"):
        connection.request("GET", "/v1/a", headers={"X-Vault-Token": "secret"})
    with peers[0] as peer:
        text = peer.recv(4096).decode()
    assert text.startswith("CONNECT vault.test:443 ")
    assert "Proxy-Authorization: Basic eA==" in text
    assert "secret" not in text


def test_https_cannot_be_sent_without_tls() -> None:
    with pytest.raises(ValueError, match="needs a TLS context"):
        Connection("https", "vault.test", None, 5)
