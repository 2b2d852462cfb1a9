"""A TCP relay in front of a test's PostgreSQL server, which can be cut like a network link."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from caveau.tests.postgresql import Cluster


class Relay:
    """Relays connections to the database. While it is cut, data is held back and connections stay open."""

    def __init__(self, postgresql: Cluster, host: str = "127.0.0.1") -> None:
        self._postgresql, self._host = postgresql, host
        self._requests, self._responses = asyncio.Event(), asyncio.Event()
        self._writers: list[asyncio.StreamWriter] = []
        self._tasks: set[asyncio.Task] = set()
        self.heal()

    async def start(self) -> Relay:
        self._server = await asyncio.start_server(self._relay, self._host, 0)
        self._port = self._server.sockets[0].getsockname()[1]
        return self

    async def stop(self) -> None:
        self._server.close()
        self.reset()
        self.heal()
        await asyncio.gather(*self._tasks)

    @property
    def address(self) -> str:
        return f"{self._host}:{self._port}"

    def url(self, database: str) -> str:
        return self._postgresql.url(database, host=self._host).replace(f":{self._postgresql.port}/", f":{self._port}/")

    def cut(self, *, only_responses: bool = False) -> None:
        self._responses.clear()
        if not only_responses:
            self._requests.clear()

    def heal(self) -> None:
        self._requests.set()
        self._responses.set()

    def reset(self) -> None:
        """Close all connections, and discard the data that was held back."""
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._tasks.add(asyncio.current_task())
        self._writers.append(writer)
        try:
            upstream_reader, upstream_writer = await asyncio.open_connection("127.0.0.1", self._postgresql.port)
        except OSError:
            writer.transport.abort()
            return
        self._writers.append(upstream_writer)
        await asyncio.gather(
            _copy(reader, upstream_writer, self._requests), _copy(upstream_reader, writer, self._responses)
        )


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, is_open: asyncio.Event) -> None:
    with suppress(OSError):
        while data := await reader.read(1 << 16):
            await is_open.wait()
            if writer.is_closing():
                break
            writer.write(data)
            await writer.drain()
    await is_open.wait()
    writer.close()
