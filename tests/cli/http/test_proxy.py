"""Requests through an HTTP proxy."""

import http.server
import select
import socket
import threading
from collections.abc import Iterator

import pytest
from caveau.cli.http.client import Client, ClientError
from caveau.cli.http.proxy import proxy_for
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import TLS, TransportError, parse_address

from ..conftest import Files
from ..stub import Stub

RecordingProxy = tuple[str, list[tuple[str, str, str | None]]]


class Handler(http.server.BaseHTTPRequestHandler):
    seen: list[tuple[str, str, str | None]]

    def do_CONNECT(self) -> None:
        self.seen.append(("CONNECT", self.path, self.headers["Proxy-Authorization"]))
        host, _, port = self.path.rpartition(":")
        with socket.create_connection((host, int(port))) as upstream:
            self.send_response(200)
            self.end_headers()
            peers = {self.connection: upstream, upstream: self.connection}
            while True:
                for ready in select.select(list(peers), [], [])[0]:
                    if not (data := ready.recv(1 << 16)):
                        return
                    peers[ready].sendall(data)

    def do_GET(self) -> None:
        self.seen.append(("GET", self.path, self.headers["Proxy-Authorization"]))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"data": {"from": "proxy"}}')

    def log_message(self, *_: object) -> None: ...


@pytest.fixture
def proxy() -> Iterator[RecordingProxy]:
    """The ``USER:PASSWORD@HOST:PORT`` of a proxy, and the requests that it has received."""
    handler_class = type("Recording", (Handler,), {"seen": []})
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler_class)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True)
    thread.start()
    yield f"me:p%40ss@127.0.0.1:{server.server_port}", handler_class.seen
    server.shutdown()
    thread.join()
    server.server_close()


def test_tls_goes_through_the_proxy(
    https: Stub,
    certificate: Files,
    proxy: RecordingProxy,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("VAULT_PROXY_ADDR", f"http://{proxy[0]}")
    address = parse_address(https.address)
    client = Client(Settings(address, TLS(ca_cert=certificate.cert), token="t"))
    assert client.read("secret/a") == {"data": {"a": 1}}
    assert proxy[1] == [("CONNECT", f"{address.host}:{address.port}", "Basic bWU6cEBzcw==")]


def test_plain_http_goes_through_the_proxy(proxy: RecordingProxy, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", proxy[0])
    client = Client(Settings(parse_address("http://vault.example")))
    assert client.read("secret/a") == {"data": {"from": "proxy"}}
    assert proxy[1] == [("GET", "http://vault.example/v1/secret/a", "Basic bWU6cEBzcw==")]


@pytest.mark.parametrize(
    ("server", "excluded", "is_used"),
    [
        ("https://vault.example", "", True),
        ("https://vault.example", "other.example, 10.0.0.0/8", True),
        ("https://vault.example", "example", False),
        ("https://vault.example", ".example", False),
        ("https://vault.example", "*.example", False),
        ("https://notvault.example", "vault.example", True),
        ("https://vault.example:8200", "vault.example:443", True),
        ("https://vault.example:8200", "VAULT.example:8200", False),
        ("https://vault.example", "*", False),
        ("https://10.1.2.3:8200", "localhost,10.0.0.0/8", False),
        ("https://[fd00::1]:8200", "fd00::/8", False),
        ("https://127.0.0.1:8200", "", False),
        ("http://vault.example", "", False),  # HTTPS_PROXY is only for HTTPS
        ("unix:///run/agent.sock", "", False),
    ],
)
def test_which_addresses_use_the_proxy(
    server: str, excluded: str, is_used: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("HTTP_PROXY", "http_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HTTPS_PROXY", "http://proxy.example:3128")
    monkeypatch.setenv("NO_PROXY", excluded)
    assert (proxy_for(parse_address(server)) is not None) is is_used


def test_a_proxy_that_cannot_be_used(monkeypatch: pytest.MonkeyPatch) -> None:
    address = parse_address("https://vault.example")
    monkeypatch.setenv("VAULT_PROXY_ADDR", "socks5://me:secret@proxy.example")
    with pytest.raises(TransportError, match=r"use the form http://HOST:PORT$"):
        proxy_for(address)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        proxy_address = "{}:{}".format(*closed.getsockname())
        monkeypatch.setenv("VAULT_PROXY_ADDR", f"http://{proxy_address}")
        with pytest.raises(ClientError, match=f"dial tcp {proxy_address}: connect: connection refused"):
            Client(Settings(address)).read("secret/a")
