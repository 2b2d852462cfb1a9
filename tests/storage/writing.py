"""The process that ``test_kill.py`` kills. It opens a store and writes to it as fast as it can."""

import asyncio
import os
from contextlib import suppress
from pathlib import Path

from caveau.common.errors import StoreError
from caveau.framework.storage import Physical
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.store import RaftStore
from caveau.storage.sqlite.store import SqliteStore

KEYS_PER_BATCH = 4  # per batch, each in a different folder so that they are on different pages


async def open_store(kind: str, path: Path) -> Physical:
    if kind == "sqlite":
        store: Physical = SqliteStore(path)
    else:
        engine = Driver("a", path)
        with suppress(StoreError):  # already bootstrapped
            await engine.bootstrap("127.0.0.1:8201")
        store = RaftStore(engine)
    await store.open()
    return store


def padding(number: int, key: int) -> bytes:
    return b"." * ((number * 37 + key) % 3000)


def write(kind: str, path: Path, starts: list[int], pipe: Path) -> None:
    """Write numbered batches until the process is killed.

    ``starts`` holds the first number of each writer. The first line written to ``pipe`` reports that the store is open,
    and each further line reports an acknowledged batch.
    """
    out = os.open(pipe, os.O_WRONLY)

    async def writer(store: Physical, w: int, number: int) -> None:
        while True:
            stamp = b"%d" % number
            # Overwrites, growing values, a fresh key, and a delete of the one before.
            batch: dict[str, bytes | None] = {f"{k}/w{w}": stamp + padding(number, k) for k in range(KEYS_PER_BATCH)}
            batch[f"fresh/w{w}/{number}"] = stamp
            batch[f"fresh/w{w}/{number - 1}"] = None
            await store.commit(batch)
            os.write(out, b"%d %d\n" % (w, number))
            number += 1

    async def main() -> None:
        store = await open_store(kind, path)
        os.write(out, b"open\n")
        await asyncio.gather(*(writer(store, w, number) for w, number in enumerate(starts)))

    asyncio.run(main())
