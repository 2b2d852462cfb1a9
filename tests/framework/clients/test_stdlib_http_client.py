"""The HTTP client that the server uses in place of aiohttp's."""

import asyncio
import contextlib
import select
import socket
import socketserver
import ssl
import threading

import pytest
import uvloop
from caveau.common.trust import client_context
from caveau.framework.clients.http_client import TransportError
from caveau.framework.clients.stdlib_http_client import StdlibHttpClient
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.storage.seals.fake_kms import ErrorResponse, http_response, serve_fixed_response, serve_json


def fetch(client, method, url, **options):
    response = asyncio.run(client.request(method, url, **options))
    return response.status, response.body


@contextlib.contextmanager
def proxy():
    """Run a proxy that handles CONNECT. Yield its address and the request heads that it receives."""
    heads = []

    class Tunnel(socketserver.StreamRequestHandler):
        def handle(self):
            head = b"".join(iter(self.rfile.readline, b"\r\n")).decode()
            heads.append(head)
            port = head.split()[1].partition(":")[2]
            with socket.create_connection(("127.0.0.1", int(port))) as upstream:
                self.connection.sendall(b"HTTP/1.1 200 Connected\r\n\r\n")
                pairs = {self.connection: upstream, upstream: self.connection}
                while True:
                    for readable in select.select([*pairs], [], [])[0]:
                        if not (data := readable.recv(1 << 16)):
                            return
                        pairs[readable].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Tunnel) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
        thread.start()
        yield "{}:{}".format(*server.server_address), heads
        server.shutdown()
        thread.join()


@pytest.fixture
def secure(tmp_path):
    """An HTTPS service that echoes each request. Yields its address and its CA certificate (PEM)."""
    ca, context = CertificateAuthority(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    pair = ca.issue("service", hosts=("*.vault-internal",))
    context.load_cert_chain(pair.cert, pair.key)

    def echo(request, body):
        return [request.command, request.headers["Host"].partition(":")[0], request.path, body.decode()]

    with serve_json(echo, context) as address:
        yield address, ca.pem.read_text()


def test_through_a_proxy(secure, monkeypatch):
    target, trusted = secure
    with proxy() as (address, heads):
        monkeypatch.setenv("https_proxy", f"http://ann:s3cret@{address}")
        monkeypatch.setenv("no_proxy", "")
        target = target.replace("127.0.0.1", "a.vault-internal")
        client = StdlibHttpClient(trusted, server_name="127.0.0.1")
        response = fetch(client, "POST", f"https://{target}/a?b=c", body=b"x")
    assert response == (200, b'["POST", "a.vault-internal", "/a?b=c", "x"]')
    assert heads[0].startswith(f"CONNECT {target} ")
    assert "Proxy-Authorization: Basic YW5uOnMzY3JldA==" in heads[0].replace("proxy-a", "Proxy-A")


def test_other_cas_are_not_trusted(secure):
    with pytest.raises(TransportError, match=r"self-signed certificate|unable to get local issuer"):
        fetch(StdlibHttpClient(), "GET", f"https://{secure[0]}/")


@pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_a_pod_of_the_vault_chart_is_known_by_the_wildcard_of_its_service(secure, loop):
    address, trusted = secure

    async def fetch_as(name):
        client = StdlibHttpClient(client_context(trusted), server_name=name, short_wildcards=True)
        return (await client.request("GET", f"https://{address}/a", body=b"x")).body

    with asyncio.Runner(loop_factory=loop) as runner:
        assert runner.run(fetch_as("vault-0.vault-internal")) == b'["GET", "127.0.0.1", "/a", "x"]'
        with pytest.raises(TransportError, match=r"not valid for 'vault-0\.vault'"):
            runner.run(fetch_as("vault-0.vault"))


def test_errors_and_redirects_are_returned_as_responses():
    def handle(request, body):
        raise ErrorResponse(302 if request.path == "/moved" else 404, {"no": 1}, {"Location": "/elsewhere"})

    with serve_json(handle) as address:
        assert fetch(StdlibHttpClient(), "GET", f"http://{address}/moved") == (302, b'{"no": 1}')
        assert fetch(StdlibHttpClient(), "GET", f"http://{address}/none") == (404, b'{"no": 1}')


def test_a_truncated_response_is_an_error():
    with serve_fixed_response(http_response("200 OK", '{"a": ', missing=40)) as address:
        with pytest.raises(TransportError, match="truncated"):
            fetch(StdlibHttpClient(), "GET", f"http://{address}/")
        assert fetch(StdlibHttpClient(), "GET", f"http://{address}/", max_body_bytes=3) == (200, b'{"a')


def test_a_header_value_cannot_add_headers():
    received = []
    with serve_json(lambda request, body: received.append(request.headers["X-Name"])) as address:
        for value in ("a\r\nX-Injected: 1", "a\nX-Injected: 1", "a\rb", "a\r\n b", "a\0b"):
            with pytest.raises(TransportError, match="line break"):
                fetch(StdlibHttpClient(), "GET", f"http://{address}/", headers={"X-Name": value})
        fetch(StdlibHttpClient(), "GET", f"http://{address}/", headers={"X-Name": "from a file\n"})
    assert received == ["from a file"]


@pytest.mark.parametrize("banner", [b"SSH-2.0-private\r\n", b"HTTP/private 200 OK\r\n\r\n"])
def test_the_response_of_another_kind_of_service_is_not_quoted(banner):
    with serve_fixed_response(banner) as address, pytest.raises(TransportError, match=r"^the response is not HTTP$"):
        fetch(StdlibHttpClient(), "GET", f"http://{address}/")


def test_header_values_are_sent_as_utf8():
    with serve_json(lambda request, body: request.headers["X-Name"].encode("latin-1")) as address:
        assert fetch(StdlibHttpClient(), "GET", f"http://{address}/", headers={"X-Name": "équipe/組"})[1] == (
            "équipe/組".encode()
        )


def test_a_url_is_stripped_but_never_joined_across_a_line_break():
    with serve_json(lambda request, body: request.path.encode()) as address:
        for character in "\t\r\n":
            with pytest.raises(TransportError, match="control character"):
                fetch(StdlibHttpClient(), "GET", f"http://{address}/a/.{character}./b")
        assert fetch(StdlibHttpClient(), "GET", f" http://{address}/a \n")[1] == b"/a"


def test_only_http_urls_are_opened(tmp_path):
    (tmp_path / "file").write_text("private")
    with pytest.raises(TransportError, match="unknown url type"):
        fetch(StdlibHttpClient(), "GET", (tmp_path / "file").as_uri())


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_cancelling_a_request_closes_its_connection(scheme):
    connections = asyncio.Queue()
    async with await asyncio.start_server(lambda *streams: connections.put_nowait(streams), "127.0.0.1", 0) as server:
        url = f"{scheme}://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
        client = StdlibHttpClient(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), proxies=False)
        request = asyncio.create_task(client.request("GET", url, timeout=3600))
        reader, writer = await connections.get()
        await reader.readexactly(1)
        request.cancel()
        await reader.read()  # returns when the client has closed the connection
        writer.close()
