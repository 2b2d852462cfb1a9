"""A node in a process of its own, which reads orders from standard input.

    python -m caveau.lab.process '{"node": "n1", ...}'

Each order is a line of JSON, and gets a line of JSON as its answer. The orders are the methods of ``Process``. The
process ends when its input does.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Self

import uvloop

from ..framework.errors import StoreError
from ..server.cluster.certificates import Authority, TlsContexts
from ..storage.raft.consensus.timeouts import Timeouts
from ..storage.raft.driver import Driver
from ..storage.raft.interface import MembershipRefused
from ..storage.raft.log.disk import Directory, File
from ..storage.raft.transport.tls import ALPN, TlsTransport
from .node import Node
from .parent import end_with_parent
from .trace import Mapped, TraceFile, Watched

_HEAD = 4
_ANSWER = b"." * 64  # about as long as an acknowledgement


class SlowFile:
    """A ``File`` whose syncs take ``delay()`` seconds longer."""

    def __init__(self, file: File, delay: Callable[[], float]) -> None:
        self._file = file
        self._delay = delay
        self.write = file.write
        self.close = file.close

    @property
    def size(self) -> int:
        return self._file.size

    def sync(self) -> None:
        self._file.sync()
        if delay := self._delay():
            time.sleep(delay)


class SlowDirectory(Directory):
    """A ``Disk`` of such files."""

    def __init__(self, path: Path, delay: Callable[[], float]) -> None:
        super().__init__(path)
        self._delay = delay

    def open(self, name: str) -> File:  # type: ignore[override]
        return SlowFile(super().open(name), self._delay)

    def create(self, name: str, size: int) -> File:  # type: ignore[override]
        return SlowFile(super().create(name, size), self._delay)


class Process(Node):
    """A node in a process of its own, with a real disk."""

    def __init__(self, config: dict[str, Any], tls: TlsContexts) -> None:
        self._config = config
        self._path = Path(config["path"])
        self._delay = 0.0
        transport = TlsTransport(tls.client(ALPN), tls.server, tuple(config["listen"]))
        record = TraceFile(Path(config["trace"]))
        watched = Watched(config["node"], Mapped(transport, config["reach"]), record, time.monotonic)
        engine = Driver(
            config["node"],
            self._path / "raft",
            watched,
            disk=lambda path: SlowDirectory(path, lambda: self._delay),
            timeouts=Timeouts.custom(config["election"], config["heartbeat"]),
        )
        engine.subscribe(watched)
        super().__init__(config["node"], engine, record)

    @classmethod
    async def make(cls, config: dict[str, Any]) -> Self:
        authority = Authority.load(await asyncio.to_thread(Path(config["authority"]).read_bytes))
        tls = TlsContexts((ALPN,))
        await tls.use(authority.credentials(config["node"], time.time()))
        return cls(config, tls)

    async def open(self) -> None:
        self._echo = await asyncio.start_server(_echo, *self._config["echo"])
        await super().open()

    async def slow(self, delay: float) -> None:
        """From now on, each sync takes ``delay`` seconds longer."""
        self._delay = delay

    async def ping(self, host: str, port: int, size: int, count: int, seconds: float) -> list[float]:
        """Round trip times to another node's echo, for requests of ``size`` bytes. Ends after ``count`` or
        ``seconds``."""
        reader, writer = await asyncio.open_connection(host, port)
        message = size.to_bytes(_HEAD, "big") + os.urandom(size)
        trips: list[float] = []
        until = time.monotonic() + seconds
        while len(trips) < count and (began := time.monotonic()) < until:
            writer.write(message)
            await reader.readexactly(len(_ANSWER))
            trips.append(time.monotonic() - began)
        writer.close()
        return trips

    async def sync(self, size: int, count: int) -> list[float]:
        """How long ``count`` durable writes of ``size`` bytes take, on the disk of the log and done in the same way."""
        return await asyncio.to_thread(self._sync, size, count)

    def _sync(self, size: int, count: int) -> list[float]:
        room = max(1 << 20, size)
        directory = SlowDirectory(self._path / "probe", lambda: self._delay)
        file = directory.create("probe", room)
        data, offset, times = os.urandom(size), 0, []
        for _ in range(count):
            began = time.monotonic()
            file.write(data, offset)
            file.sync()
            times.append(time.monotonic() - began)
            offset = offset + size if offset + 2 * size <= room else 0
        file.close()
        directory.remove("probe")
        directory.close()
        return times


async def _echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while True:
            await reader.readexactly(int.from_bytes(await reader.readexactly(_HEAD), "big"))
            writer.write(_ANSWER)
    except (asyncio.IncompleteReadError, ConnectionError):
        writer.close()


async def main(config: str) -> None:
    node = await Process.make(json.loads(config))
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        order = json.loads(line)
        act: Callable[..., Awaitable[object]] = getattr(node, order.pop("do"))
        try:
            answer = {"answer": await act(**order)}
        except (StoreError, MembershipRefused, OSError) as error:
            answer = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    end_with_parent()
    uvloop.run(main(sys.argv[1]))
