"""Helpers for saving and restoring snapshots of servers with on-disk storage."""

import asyncio
import io
import tarfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import orjson
from caveau.storage.inmem import InmemStore
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.store import RaftStore
from caveau.storage.sqlite.store import SqliteStore
from caveau.tests.server.harness import Server

KINDS = ("sqlite", "raft")


@asynccontextmanager
async def on_disk(kind: str, path: Path, *, start: bool = True, **config: Any) -> AsyncIterator[Server]:
    """Yield a server with KV v2 at ``kv-v2/``. If ``start`` is false, the server is not initialized."""
    if kind == "inmem":
        store: Any = InmemStore()
    elif kind == "raft":
        is_new = not await asyncio.to_thread(lambda: any(path.glob("state-*")))
        engine = Driver("a", path)
        if is_new:
            await engine.bootstrap("127.0.0.1:8201")
        store = RaftStore(engine)
    else:
        store = SqliteStore(path)
    await store.open()
    server = Server(store, **config)
    try:
        if start:
            await server.start(("kv-v2",))
        yield server
    finally:
        await server.core.stop()
        await store.close()


async def put(server: Server, name: str, value: str) -> None:
    await server.call("update", f"kv-v2/data/{name}", {"data": {"value": value}})


async def value(server: Server, name: str) -> str:
    response = await server.call("read", f"kv-v2/data/{name}")
    text: str = orjson.loads(orjson.dumps(response.data))["data"]["value"]
    return text


async def save(server: Server) -> bytes:
    response = await server.call("read", "sys/storage/raft/snapshot")
    assert response.stream is not None
    return b"".join([piece async for piece in response.stream])


async def in_chunks(content: bytes, size: int = 1000) -> AsyncIterator[bytes]:
    """Yield ``content`` in chunks of ``size`` bytes, like an upload."""
    for start in range(0, len(content), size):
        yield content[start : start + size]


async def restore(server: Server, content: bytes, *, force: bool = False, token: str | None = None) -> None:
    path = "sys/storage/raft/snapshot-force" if force else "sys/storage/raft/snapshot"
    await server.call("update", path, token=token, content=in_chunks(content))


async def leftover_files(path: Path) -> list[Path]:
    """Return the temporary files that snapshot operations left under ``path``."""
    return await asyncio.to_thread(
        lambda: [file for directory in path.rglob("*scratch") for file in directory.rglob("*")]
    )


async def members(content: bytes) -> dict[str, bytes]:
    """Return the files in a snapshot archive by name, in archive order."""

    def read() -> dict[str, bytes]:
        with tarfile.open(fileobj=io.BytesIO(content)) as tar:
            return {member.name: tar.extractfile(member).read() for member in tar.getmembers()}

    return await asyncio.to_thread(read)
