"""A TCP relay in front of a test's PostgreSQL server, which can be cut like a network link."""

import asyncio
from contextlib import suppress

from caveau.tests.support.postgresql import Cluster


class Relay:
    """Relays connections to the database. While it is cut, data is held back and connections stay open."""

    def __init__(self, postgresql: Cluster, host: str = "127.0.0.1") -> None:
        self._postgresql, self._host = postgresql, host
        self._requests, self._responses = asyncio.Event(), asyncio.Event()
        self._writers: list[asyncio.StreamWriter] = []
        self._clients: list[asyncio.StreamWriter] = []
        self._stranded: set[asyncio.StreamWriter] = set()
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

    def leads_to(self, postgresql: Cluster) -> bool:
        return self._postgresql is postgresql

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

    def strand(self) -> None:
        """Close the clients' connections without the database noticing, as a firewall that loses its state does."""
        self._stranded.update(self._writers)
        for writer in self._clients:
            writer.transport.abort()

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._tasks.add(asyncio.current_task())
        self._writers.append(writer)
        self._clients.append(writer)
        try:
            upstream_reader, upstream_writer = await asyncio.open_connection("127.0.0.1", self._postgresql.port)
        except OSError:
            writer.transport.abort()
            return
        self._writers.append(upstream_writer)
        await asyncio.gather(
            self._copy(reader, upstream_writer, self._requests), self._copy(upstream_reader, writer, self._responses)
        )

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, is_open: asyncio.Event) -> None:
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                await is_open.wait()
                if writer.is_closing():
                    break
                writer.write(data)
                await writer.drain()
        await is_open.wait()
        if writer not in self._stranded:
            writer.close()
