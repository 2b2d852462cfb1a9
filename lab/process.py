"""Runs a node in its own process, which reads commands from standard input.

    python -m caveau.lab.process '{"node": "n1", ...}'

Each command is a line of JSON that names a method of ``NodeProcess``, and gets a line of JSON in response. The process
exits at the end of its input.
"""

import asyncio
import json
import os
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Self, override

import uvloop

from ..common.errors import StoreError
from ..server.cluster.certificates import ClusterCa, TlsContexts
from ..storage.raft.consensus.timeouts import Timeouts
from ..storage.raft.interface import MembershipRefused
from ..storage.raft.log.disk import Directory, File
from ..storage.raft.transport.connection import ALPN
from ..storage.raft.transport.tls import TlsTransport
from .node import Node
from .parent import exit_with_parent
from .trace import AddressMappingTransport, TraceFile, TracingTransport
from .traced_raft import TracedDriver
from .unbatched import node_loop_class

_LENGTH_PREFIX_BYTES = 4
_ECHO_RESPONSE = b"." * 64  # about as long as an acknowledgement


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
        """Sync the file to disk, and then block for the configured extra delay."""
        self._file.sync()
        if delay := self._delay():
            time.sleep(delay)


class SlowDirectory(Directory):
    """A ``Disk`` whose files are ``SlowFile`` objects."""

    def __init__(self, path: Path, delay: Callable[[], float]) -> None:
        super().__init__(path)
        self._delay = delay

    @override
    def open(self, name: str) -> File:  # type: ignore[override]
        return SlowFile(super().open(name), self._delay)

    @override
    def create(self, name: str, size: int) -> File:  # type: ignore[override]
        return SlowFile(super().create(name, size), self._delay)


class NodeProcess(Node):
    """A node in a process of its own, with a real disk."""

    def __init__(self, config: dict[str, Any], tls: TlsContexts) -> None:
        self._config = config
        self._path = Path(config["path"])
        self._delay = 0.0
        transport = TlsTransport(tls.client(ALPN), tls.server, tuple(config["listen"]))
        record = TraceFile(Path(config["trace"]))
        watched = TracingTransport(
            config["node"], AddressMappingTransport(transport, config["reach"]), record, time.monotonic
        )
        engine = TracedDriver(
            config["node"],
            self._path / "raft",
            watched,
            record,
            time.monotonic,
            disk=lambda path: SlowDirectory(path, lambda: self._delay),
            timeouts=Timeouts.custom(*config["timeouts"]),
            node_loop_class=node_loop_class(batching=config["batching"]),
        )
        super().__init__(config["node"], engine, watched, record, time.monotonic)

    @classmethod
    async def create(cls, config: dict[str, Any]) -> Self:
        """Create a node with a certificate from the cluster CA named in ``config``."""
        authority = ClusterCa.load(await asyncio.to_thread(Path(config["authority"]).read_bytes))
        tls = TlsContexts((ALPN,))
        await tls.set_credentials(authority.issue_credentials(config["node"], time.time()))
        return cls(config, tls)

    @override
    async def open(self) -> None:
        """Start the node's TCP echo server, and then open the Raft node."""
        self._echo = await asyncio.start_server(_echo, *self._config["echo"])
        await super().open()

    async def slow(self, delay: float) -> None:
        """Add ``delay`` seconds to every later disk sync."""
        self._delay = delay

    async def ping(self, host: str, port: int, size: int, count: int, seconds: float) -> list[float]:
        """Return the round trip times of ``size``-byte requests to another node's echo port. Stops after ``count``
        requests or ``seconds``.
        """
        reader, writer = await asyncio.open_connection(host, port)
        message = size.to_bytes(_LENGTH_PREFIX_BYTES, "big") + os.urandom(size)
        trips: list[float] = []
        until = time.monotonic() + seconds
        while len(trips) < count and (began := time.monotonic()) < until:
            writer.write(message)
            await reader.readexactly(len(_ECHO_RESPONSE))
            trips.append(time.monotonic() - began)
        writer.close()
        return trips

    async def sync(self, size: int, count: int) -> list[float]:
        """Return the durations of ``count`` durable writes of ``size`` bytes, made like the log's and on the same
        disk.
        """
        return await asyncio.to_thread(self._sync, size, count)

    def _sync(self, size: int, count: int) -> list[float]:
        """Measure disk latency: write and sync ``size`` bytes to a temporary file ``count`` times, and return the
        seconds that each took.
        """
        file_size = max(1 << 20, size)
        directory = SlowDirectory(self._path / "probe", lambda: self._delay)
        file = directory.create("probe", file_size)
        data, offset, times = os.urandom(size), 0, []
        for _ in range(count):
            began = time.monotonic()
            file.write(data, offset)
            file.sync()
            times.append(time.monotonic() - began)
            offset = offset + size if offset + 2 * size <= file_size else 0
        file.close()
        directory.remove("probe")
        directory.close()
        return times


async def _echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Acknowledge each length-prefixed message with a short response."""
    try:
        while True:
            await reader.readexactly(int.from_bytes(await reader.readexactly(_LENGTH_PREFIX_BYTES), "big"))
            writer.write(_ECHO_RESPONSE)
    except asyncio.IncompleteReadError, ConnectionError:
        writer.close()


async def main(config: str) -> None:
    """Create a node from the JSON ``config`` and run the commands on standard input until it closes. Each command is a
    JSON line that names a method, and its result or error is printed as one.
    """
    node = await NodeProcess.create(json.loads(config))
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        command = json.loads(line)
        method: Callable[..., Awaitable[object]] = getattr(node, command.pop("do"))
        try:
            response = {"answer": await method(**command)}
        except (StoreError, MembershipRefused, OSError) as error:
            response = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(response), flush=True)


if __name__ == "__main__":
    exit_with_parent()
    uvloop.run(main(sys.argv[1]))
