"""Requests to other services."""

import asyncio
import http.server
import threading

import pytest
from caveau.framework.clients.http_client import HttpClient
from caveau.framework.clients.stdlib_http_client import StdlibHttpClient
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json


@pytest.fixture
def service():
    """A service that sets a cookie. Yields its port and the cookies that it receives."""
    cookies = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            cookies.append(self.headers.get("Cookie"))
            self.send_response(200)
            self.send_header("Set-Cookie", "session=ann")
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_): ...

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
        thread.start()
        yield server.server_port, cookies
        server.shutdown()
        thread.join()


async def test_cookies_are_not_sent_with_later_requests(service, monkeypatch):
    monkeypatch.setenv("no_proxy", "localhost")
    port, cookies = service
    client = HttpClient()
    for _ in range(2):
        await client.request("GET", f"http://localhost:{port}/")
    await client.close()
    assert cookies == [None, None]


@pytest.fixture
def authorized():
    """The URL of a service that echoes the Authorization headers that it receives."""
    with serve_json(lambda request, body: request.headers.get_all("Authorization")) as address:
        yield f"http://{address}/"


async def test_credentials_in_the_home_directory_are_not_sent(authorized, tmp_path, monkeypatch):
    """Anyone who can configure a mount controls where its requests go."""
    await asyncio.to_thread((tmp_path / "netrc").write_text, "default login caveau password s3cret\n")
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    client = HttpClient()
    response = await client.request("GET", authorized)
    assert (response.status, response.body) == (200, b"null")
    response = await client.request("GET", authorized, headers={"Authorization": "Bearer t"})
    assert (response.status, response.body) == (200, b'["Bearer t"]')
    await client.close()


@pytest.fixture
def busy():
    """A service that returns 429 twice and then succeeds. Yields its URL and the request bodies that it receives."""
    bodies = []

    def handle(request, body):
        bodies.append(body)
        if len(bodies) <= 2:
            raise ErrorResponse(429, {}, {"Retry-After": "0"})
        return {"bodies": len(bodies)}

    with serve_json(handle) as address:
        yield f"http://{address}/", bodies


async def test_a_429_is_retried(busy):
    url, bodies = busy
    client = HttpClient()
    response = await client.request("POST", url, body=b"x")
    assert (response.status, response.body) == (200, b'{"bodies": 3}')
    assert bodies == [b"x"] * 3
    await client.close()


@pytest.mark.parametrize("client_class", [HttpClient, StdlibHttpClient])
def test_the_user_agent_is_caveau_unless_the_request_has_its_own(client_class):
    async def send(url, headers):
        client = client_class()
        response = await client.request("GET", url, headers=headers)
        await client.close()
        return response.body

    with serve_json(lambda request, body: request.headers.get_all("User-Agent")) as address:
        assert asyncio.run(send(f"http://{address}/", {})) == b'["caveau"]'
        assert asyncio.run(send(f"http://{address}/", {"user-agent": "signed"})) == b'["signed"]'
