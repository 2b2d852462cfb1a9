"""Serves a test server on a loopback listener, with a raw HTTP client that sends requests unmodified."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import orjson
from caveau.server.config import ListenerConfig
from caveau.server.http.edge.access_log import build_handler
from caveau.server.http.edge.edge import Edge
from caveau.server.http.listeners import Listener
from caveau.tests.server.harness import Server


@dataclass(frozen=True)
class RawResponse:
    status: int
    headers: Mapping[str, str]  # names in lower case
    body: bytes

    @property
    def json(self) -> Any:
        return orjson.loads(self.body)

    @property
    def errors(self) -> list[str]:
        errors: list[str] = self.json["errors"]
        return errors


@dataclass
class Client:
    """A raw HTTP/1.1 client with one connection, which it reopens after the server closes it."""

    server: Server
    listener: Listener
    _reader: asyncio.StreamReader | None = field(default=None, repr=False)
    _writer: asyncio.StreamWriter | None = field(default=None, repr=False)

    async def request(
        self, verb: str, path: str, body: Any = None, token: str | None = None, **headers: str | None
    ) -> RawResponse:
        """Send a request, by default with the root token, and return the response.

        A keyword argument ``x_y`` sets the header ``x-y``, and None omits it. A ``body`` of bytes is sent unchanged,
        and any other value as JSON.
        """
        raw = b"" if body is None else body if isinstance(body, bytes) else orjson.dumps(body)
        all_headers: dict[str, str | None] = {
            "host": "test",
            "x-vault-token": self.server.root if token is None else token,
        }
        if raw:
            all_headers["content-length"] = str(len(raw))
        all_headers |= {name.replace("_", "-"): value for name, value in headers.items()}
        lines = [f"{verb} {path} HTTP/1.1", *(f"{name}: {value}" for name, value in all_headers.items() if value)]
        return await self.send("\r\n".join([*lines, "", ""]).encode() + raw, head=verb == "HEAD")

    async def send(self, data: bytes, *, head: bool = False) -> RawResponse:
        """Send raw bytes and read one response. ``head`` means that the response has no body."""
        if self._writer is None or self._reader is None:
            host, port = self.listener.address.rsplit(":", 1)
            self._reader, self._writer = await asyncio.open_connection(host, int(port))
        self._writer.write(data)
        async with asyncio.timeout(60):
            response, closing = await self._read(self._reader, head)
        if closing:
            await self.close()
        return response

    async def _read(self, reader: asyncio.StreamReader, head: bool) -> tuple[RawResponse, bool]:
        """Read a response, and return it with a flag for whether the server closes the connection afterwards."""
        status_line, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")[:-2]
        pairs = (line.partition(": ") for line in lines)
        headers = {name.lower(): value for name, _, value in pairs}
        body = b"" if head else await reader.readexactly(int(headers.get("content-length", 0)))
        closing = status_line.startswith("HTTP/1.0") or headers.get("connection") == "close"
        return RawResponse(int(status_line.split()[1]), headers, body), closing

    async def close(self) -> None:
        if self._writer is not None:
            self._writer.close()
            with contextlib.suppress(OSError):
                await self._writer.wait_closed()
        self._writer = None


@contextlib.asynccontextmanager
async def serving(server: Server, **config: Any) -> AsyncIterator[Client]:
    """Serve ``server`` over HTTP and yield a client for it. ``config`` holds the listener settings."""
    listener = Listener(ListenerConfig(address="127.0.0.1:0", tls_disable=True, **config))
    await asyncio.to_thread(listener.bind)
    await listener.serve(build_handler(Edge(server.core, listener.config), listener.config, server.core.config))
    client = Client(server, listener)
    try:
        yield client
    finally:
        await client.close()
        await listener.stop(1)
