"""Real listeners on loopback, and raw clients that send bytes unmodified."""

import asyncio
import contextlib
import functools
import inspect
import ssl

import pytest
import uvloop
from caveau.server.config import ListenerConfig
from caveau.server.http.http_request import HttpRequest
from caveau.server.http.listeners import Listener
from caveau.server.http.response import HttpResponse

GET = b"GET /x HTTP/1.1\r\nHost: h\r\n\r\n"


async def hello(request: HttpRequest) -> HttpResponse:
    return HttpResponse(200, b"hello " + await request.content.read())


def both_loops(test):
    """Run an async test on uvloop, which the server uses, and on the asyncio loop, which is the fallback."""

    @functools.wraps(test)
    def run(loop_factory, **fixtures):
        with asyncio.Runner(loop_factory=loop_factory) as runner:
            runner.run(test(**fixtures))

    signature = inspect.signature(test)
    loop = inspect.Parameter("loop_factory", inspect.Parameter.KEYWORD_ONLY)
    run.__signature__ = signature.replace(parameters=[*signature.parameters.values(), loop])
    return pytest.mark.parametrize("loop_factory", [asyncio.new_event_loop, uvloop.new_event_loop])(run)


async def bind(config: ListenerConfig) -> Listener:
    listener = Listener(config)
    await asyncio.to_thread(listener.bind)
    return listener


@contextlib.asynccontextmanager
async def serving(config: ListenerConfig, handler=hello):
    listener = await bind(config)
    await listener.serve(handler)
    try:
        yield listener
    finally:
        await listener.stop(1)


def plain(**options) -> ListenerConfig:
    """Return the configuration of a loopback listener without TLS."""
    return ListenerConfig(address="127.0.0.1:0", tls_disable=True, **options)


async def dial(listener: Listener, context: ssl.SSLContext | None = None):
    host, port = listener.address.rsplit(":", 1)
    return await asyncio.open_connection(host, int(port), ssl=context)


async def exchange(listener: Listener, data: bytes, context: ssl.SSLContext | None = None) -> bytes:
    """Send ``data`` and return everything that the server sends until it closes the connection."""
    reader, writer = await dial(listener, context)
    writer.write(data)
    try:
        return await asyncio.wait_for(reader.read(), 60)
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def send_get(listener: Listener, context: ssl.SSLContext | None = None) -> bytes:
    """Send a GET request on a new connection and return the raw response."""
    return await exchange(listener, b"GET /x HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n", context)
