"""The cache of request heads gives the same results as the parser."""

import asyncio
import gc
import weakref

import pytest
from caveau.framework import Response
from caveau.server.http.head_cache import HeadCache
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving


@pytest.fixture
async def http():
    server = await Server().start(("kv-v1",))
    await server.call("update", "kv-v1/a", {"x": 1})
    async with serving(server) as client:
        yield client
    await server.seal()


@pytest.fixture
def cache_hits(monkeypatch) -> list[bytes]:
    """Record the requests that are served from the cache without parsing."""
    taken: list[bytes] = []
    request = HeadCache.lookup

    def recording(head_cache, data, protocol):
        if (cached := request(head_cache, data, protocol)) is not None:
            taken.append(data)
        return cached

    monkeypatch.setattr(HeadCache, "lookup", recording)
    return taken


async def test_repeated_headers_are_not_parsed_again(http, cache_hits):
    for name in ("a", "b", "a"):
        await http.request("GET", f"/v1/kv-v1/{name}")
    assert len(cache_hits) == 2


@pytest.mark.parametrize(
    "request_",
    [
        "GET /v1/kv-v1/a HTTP/1.0\r\n{}\r\n",
        "GET /v1/kv-v1/a HTTP/1.1\r\n{}Connection: close\r\n\r\n",
        "LIST /v1/kv-v1 HTTP/1.1\r\n{}\r\n",
        "GET /v1/kv-v1/~a HTTP/1.1\r\n{}\r\n",
        f"GET /v1/kv-v1/{'a' * 20_000} HTTP/1.1\r\n{{}}\r\n",
        'POST /v1/kv-v1/a HTTP/1.1\r\n{}Transfer-Encoding: chunked\r\n\r\n7\r\n{{"x":1}}\r\n0\r\n\r\n',
    ],
    ids=["HTTP/1.0", "the last one", "another verb", "another path", "a long one", "chunked"],
)
async def test_unusual_requests_are_parsed_each_time(http, cache_hits, request_):
    fields = f"Host: x\r\nX-Vault-Token: {http.server.root}\r\n"
    await http.send(f"GET /v1/kv-v1/a HTTP/1.1\r\n{fields}\r\n".encode())
    data = request_.format(fields).encode("latin-1")
    for _ in range(3):
        assert (await http.send(data)).status in (200, 204, 404)
    assert not cache_hits


async def test_a_body_that_comes_later_is_waited_for(http, cache_hits):
    fields = f"Host: x\r\nX-Vault-Token: {http.server.root}\r\nContent-Length: 7\r\n\r\n"
    head, body = f"POST /v1/kv-v1/a HTTP/1.1\r\n{fields}".encode(), b'{"x":3}'
    for _ in range(3):
        assert (await http.send(head + body)).status == 204
    assert cache_hits == [head + body] * 2
    http._writer.write(head)
    for _ in range(20):
        await asyncio.sleep(0)
    assert (await http.send(body)).status == 204
    assert len(cache_hits) == 2


async def test_two_requests_in_one_packet_are_both_served(http):
    one = f"GET /v1/kv-v1/a HTTP/1.1\r\nHost: x\r\nX-Vault-Token: {http.server.root}\r\n\r\n".encode()
    for _ in range(3):
        assert (await http.send(one + one)).status == 200
        assert (await http.send(b"")).status == 200
        assert (await http.send(one)).status == 200


async def test_a_streamed_body_is_complete(http, monkeypatch):
    bodies = []

    async def handle(incoming):
        bodies.append(b"".join([piece async for piece in incoming.content]))
        return Response()

    monkeypatch.setattr(http.server.core, "handle", handle)
    for _ in range(3):
        assert (await http.request("POST", "/v1/sys/storage/raft/snapshot", b"snapshot")).status == 204
    assert bodies == [b"snapshot"] * 3


async def test_a_request_directly_after_a_body_is_served(http):
    fields = f"Host: x\r\nX-Vault-Token: {http.server.root}\r\n"
    post = f'POST /v1/kv-v1/b HTTP/1.1\r\n{fields}Content-Length: 7\r\n\r\n{{"x":2}}'.encode()
    get = f"GET /v1/kv-v1/b HTTP/1.1\r\n{fields}\r\n".encode()
    for _ in range(3):
        assert (await http.send(post)).status == 204
        assert (await http.send(post + get)).status == 204
        assert (await http.send(b"")).json["data"] == {"x": 2}


async def test_the_cache_can_be_cleared(http, cache_hits):
    for _ in range(2):
        await http.request("GET", "/v1/kv-v1/a")
    http.listener._server.head_cache.clear()
    await http.request("GET", "/v1/kv-v1/a")
    assert len(cache_hits) == 1


async def test_cleared_headers_are_freed_immediately(http):
    for _ in range(3):
        await http.request("GET", "/v1/kv-v1/a")
    head_cache = http.listener._server.head_cache
    references = [weakref.ref(head.headers) for head in head_cache._heads._used.values()]
    assert references
    gc.disable()
    try:
        head_cache.clear()
        assert not [head for head in references if head() is not None]
    finally:
        gc.enable()
