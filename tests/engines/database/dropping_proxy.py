"""A TCP proxy in front of a database that drops the connection after a password change is sent.

async with DroppingProxy(settings, rb"ALTER ROLE") as proxy:
    ...                     # connect with ``proxy.settings``
    proxy.cutting = True    # changes are held back, and their connections close without a response
    ...
    await proxy.deliver()   # only now does the database receive the changes
"""

import asyncio
import contextlib
import re
from collections.abc import Mapping
from typing import Any, Self

_PORT = re.compile(r"(?<=127\.0\.0\.1:)\d+")


class DroppingProxy:
    """The proxy for the database connection ``settings``. ``change`` is a regex that matches a password change."""

    def __init__(self, settings: Mapping[str, Any], change: bytes) -> None:
        self._change = re.compile(change, re.DOTALL)
        texts = {name: f"127.0.0.1:{value}" if name == "port" else str(value) for name, value in settings.items()}
        self._port = next(int(match[0]) for text in texts.values() if (match := _PORT.search(text)))
        self._direct = settings
        self._tasks: set[asyncio.Task[None]] = set()
        self._withheld: list[tuple[asyncio.StreamReader, asyncio.StreamWriter, bytes]] = []
        self.cutting = False

    async def __aenter__(self) -> Self:
        self._listener = await asyncio.start_server(self._forward, "127.0.0.1", 0)
        port = str(self._listener.sockets[0].getsockname()[1])
        self.settings = {
            name: port if name == "port" else _PORT.sub(port, value) if isinstance(value, str) else value
            for name, value in self._direct.items()
        }
        return self

    async def __aexit__(self, *_: object) -> None:
        self._listener.close()
        for link in self._tasks:
            link.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for _, database, _ in self._withheld:
            database.close()

    async def deliver(self) -> None:
        """Send the withheld changes to the database, and wait for its responses."""
        self.cutting = False
        assert self._withheld, "no change was sent"
        for responses, database, change in self._withheld:
            database.write(change)
            with contextlib.suppress(ConnectionError):  # the client has told the database to terminate this connection
                await responses.read(1)

    async def _forward(self, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        """Forward one client connection until it sends a password change, which is withheld."""
        self._tasks.add(asyncio.current_task())
        responses, database = await asyncio.open_connection("127.0.0.1", self._port)
        response_task = asyncio.create_task(_copy(responses, client))
        sent, withheld = b"", False
        try:
            while not withheld and (data := await reader.read(1 << 16)):
                sent = sent + data if self.cutting else b""
                if withheld := bool(self._change.search(sent)):
                    self._withheld.append((responses, database, data))
                else:
                    database.write(data)
        except ConnectionError:
            pass
        finally:
            response_task.cancel()
            client.close()
            if not withheld:
                database.close()


async def _copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    with contextlib.suppress(ConnectionError):
        while data := await source.read(1 << 16):
            target.write(data)
    target.close()
