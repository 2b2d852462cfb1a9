"""Measure commit throughput and latency of each physical store, through ``Store``.

    python benchmarks/stores.py                             # sqlite, raft (one node), a temporary PostgreSQL
    python benchmarks/stores.py --seconds 1 --dir /var/tmp  # shorter, and on that disk
    python benchmarks/stores.py --postgresql postgres://caveau@db/scratch

Every commit writes one new entry and overwrites an existing one, each of 256 bytes and encrypted with the barrier's
cipher. Pass only a scratch database, because ``caveau_bench*`` tables are created in it and dropped. Without a URL, and
if PostgreSQL is installed, a server with default settings is started on loopback.
"""

import argparse
import asyncio
import os
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from statistics import median, quantiles
from time import perf_counter

import pytest
from caveau.common.host.optional_packages import MissingExtra
from caveau.framework.storage import Batch, Physical
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.store import RaftStore
from caveau.storage.sqlite.store import SqliteStore
from caveau.storage.transactions.store import Store
from caveau.storage.transactions.transaction import Transaction
from caveau.tests.support.postgresql import cluster
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

VALUE_BYTES = 256
WRITERS = (1, 32)
WARMUP_SECONDS = 0.5


class Cipher:
    """AES-256-GCM with the storage key as associated data, as in the barrier."""

    def __init__(self) -> None:
        self._aead = AESGCM(AESGCM.generate_key(256))

    def encrypt_batch(self, writes: Batch) -> dict[str, bytes | None]:
        return {key: None if value is None else self._encrypt(key, value) for key, value in writes.items()}

    async def encrypt_large(self, key: str, value: bytes) -> bytes:
        return self._encrypt(key, value)

    def _encrypt(self, key: str, value: bytes) -> bytes:
        nonce = os.urandom(12)
        return nonce + self._aead.encrypt(nonce, value, key.encode())

    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        return self._aead.decrypt(ciphertext[:12], ciphertext[12:], key.encode())


@asynccontextmanager
async def open_store(kind: str, directory: Path, url: str) -> AsyncIterator[Physical]:
    """Open a physical store of the given kind for the duration of the block."""
    physical: Physical
    if kind == "postgresql":
        from caveau.storage.postgresql.store import PostgresqlStore

        physical = PostgresqlStore(url, table="caveau_bench", leader_table="caveau_bench_leader")
    elif kind == "raft":
        engine = Driver("one", directory / kind)
        await engine.bootstrap("127.0.0.1:8201")
        physical = RaftStore(engine)
    else:
        physical = SqliteStore(directory / kind)
    await physical.open()
    try:
        yield physical
    finally:
        await physical.close()


async def write(store: Store, name: str, until: float) -> list[float]:
    """Commit repeatedly until the time ``until``, and return the duration of each commit in seconds."""
    took: list[float] = []
    while (began := perf_counter()) < until:

        async def change(txn: Transaction, number: int = len(took)) -> None:
            txn.put(f"fresh/{name}/{number}", os.urandom(VALUE_BYTES), new=True)
            txn.put(f"kept/{name}", os.urandom(VALUE_BYTES))

        await store.run(change)
        took.append(perf_counter() - began)
    return took


async def measure(kind: str, directory: Path, url: str, seconds: float) -> None:
    async with open_store(kind, directory, url) as physical:
        store = Store(physical, Cipher())
        for writers in WRITERS:
            await write(store, "warm", perf_counter() + WARMUP_SECONDS)
            until = perf_counter() + seconds
            per_writer = await asyncio.gather(*(write(store, f"{writers}/{w}", until) for w in range(writers)))
            took = [seconds_taken for durations in per_writer for seconds_taken in durations]
            p99 = quantiles(took, n=100)[98] if len(took) > 1 else took[0]
            print(
                f"{kind:<12} {writers:>3} writers {len(took) / seconds:>9,.0f} commits/s"
                f"   p50 {median(took) * 1e3:>7.2f} ms   p99 {p99 * 1e3:>7.2f} ms",
                flush=True,
            )


async def drop_tables(url: str) -> None:
    import asyncpg  # type: ignore[import-untyped]

    connection = await asyncpg.connect(url)
    await connection.execute("DROP TABLE caveau_bench, caveau_bench_leader")
    await connection.close()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=3, help="duration of each run")
    parser.add_argument("--dir", help="directory for the stores, on the disk to measure")
    parser.add_argument("--postgresql", metavar="URL", help="connection URL of a scratch database")
    options = parser.parse_args()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir)))
        kinds, url = ["sqlite", "raft", "postgresql"], options.postgresql
        if not url:
            try:
                import caveau.storage.postgresql  # noqa: F401  # needs an extra

                server = stack.enter_context(cluster(options.dir))
            except (pytest.skip.Exception, MissingExtra) as error:
                print(f"skipping postgresql: {error}", file=sys.stderr)
                kinds.remove("postgresql")
            else:
                url = server.url(server.create_database())
        for kind in kinds:
            asyncio.run(measure(kind, directory, url or "", options.seconds))
        if options.postgresql:
            asyncio.run(drop_tables(url))
    return 0


if __name__ == "__main__":
    sys.exit(main())
