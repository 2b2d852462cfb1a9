"""Copies all entries between the database and the SQLite file of a snapshot."""

import asyncio
import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import asyncpg
from sqlalchemy import delete, func, select

from ...common.errors import StoreError
from ...framework.batches import BATCH_BYTES, BATCH_ENTRIES, in_batches, row_size
from ..raft.log.disk import is_disk_full
from ..snapshots.scratch import create_private_file
from ..snapshots.state import build_state, open_reader
from ..sqlite_file.table import sqlite_store_error
from .commits import Commit, fence_sql
from .database import END_OF_ENTRIES, Database
from .tables import argument, to_sql

_DELETE_TIMEOUT_SECONDS = 3600.0


async def save_entries(database: Database, path: Path) -> int:
    """Write all entries, as of one moment, to a new file. Return the number of the last commit before that moment.

    Raises StoreError or one of DATABASE_ERRORS.
    """
    page_sql = _page_sql(database)
    loop = asyncio.get_running_loop()
    connection = await database.open_session()

    def entries() -> Iterator[tuple[bytes, bytes]]:
        start = b""
        while page := asyncio.run_coroutine_threadsafe(
            connection.fetch(page_sql, start, END_OF_ENTRIES), loop
        ).result():
            yield from page
            start = page[-1][0] + b"\0"

    def write_file() -> None:
        try:
            os.close(create_private_file(path))
        except OSError as error:
            raise StoreError(f"{path}: {error.strerror}") from error
        try:
            build_state(path, entries())
        except (OSError, sqlite3.Error) as error:
            if isinstance(error, OSError) and not is_disk_full(error):
                raise  # the connection to the database has failed
            raise sqlite_store_error(path, error) from error

    try:
        await connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
        number: int = await connection.fetchval(to_sql(select(database.leader.c.commits)))
        await asyncio.to_thread(write_file)
        return number
    finally:
        connection.terminate()  # after a cancellation, this also makes the thread fail at its next page


def _page_sql(database: Database) -> str:
    """Return the query for the first page of the entries from key ``$1`` up to, but not including, key ``$2``."""
    key = database.entries.c.key
    in_range = select(database.entries).where(key >= argument(1), key < argument(2))
    candidates = in_range.order_by(key).limit(BATCH_ENTRIES).subquery()
    size = func.length(candidates.c.value)
    bytes_before = func.sum(size).over(order_by=candidates.c.key) - size
    sized = select(candidates, bytes_before.label("before")).subquery()
    return to_sql(select(sized.c.key, sized.c.value).where(sized.c.before < BATCH_BYTES).order_by(sized.c.key))


def check_key_lengths(path: Path, limit: int) -> None:
    """Raise StoreError if the snapshot has a key of more than ``limit`` bytes, which other backends allow."""
    try:
        with closing(open_reader(path)) as reader:
            too_long = reader.execute("SELECT 1 FROM kv WHERE length(CAST(k AS BLOB)) > ? LIMIT 1", (limit,)).fetchone()
    except sqlite3.Error as error:
        raise sqlite_store_error(path, error) from error
    if too_long:
        raise StoreError(f"postgresql: the snapshot has a storage key of more than {limit} bytes: nothing was restored")


def restore_commit(database: Database, path: Path) -> Commit:
    """Return the commit that replaces all entries with those of a snapshot.

    It adds nothing to the change log. The gap there makes every standby reload all of its data.
    """
    insert_sql = f"INSERT INTO {database.name} SELECT * FROM unnest($1::bytea[], $2::bytea[])"  # noqa: S608 - quoted
    delete_sql = to_sql(delete(database.entries).where(database.entries.c.key < argument(1)))

    async def commit(connection: asyncpg.Connection, epoch: int, number: int) -> bool:
        await connection.execute("BEGIN")
        try:
            fenced_row = await database.leader_row.fetch(connection, fence_sql(database, "$3"), epoch, number)
            if is_leader := fenced_row is not None:
                await connection.execute(f"SET LOCAL statement_timeout = '{_DELETE_TIMEOUT_SECONDS:g}s'")
                await connection.execute(delete_sql, END_OF_ENTRIES, timeout=_DELETE_TIMEOUT_SECONDS)
                last_key: bytes | None = None
                while (page := await asyncio.to_thread(_read_page, path, last_key))[0]:
                    await connection.execute(insert_sql, *page)
                    last_key = page[0][-1]
        except asyncpg.PostgresError, StoreError:  # after other errors, the writer closes the connection
            if not connection.is_closed():
                await connection.execute("ROLLBACK")
            raise
        await connection.execute("COMMIT")
        return is_leader

    return commit


def _read_page(path: Path, last_key: bytes | None) -> tuple[list[bytes], list[bytes]]:
    """Return the keys and values that follow ``last_key`` (None: the first ones) in a snapshot. Raises StoreError."""
    start = "" if last_key is None else last_key.decode() + "\0"
    try:
        with closing(open_reader(path)) as reader:
            rows = reader.execute("SELECT k, v FROM entries WHERE k >= ? ORDER BY k", (start,))
            page = next(in_batches(rows, row_size), [])
    except sqlite3.Error as error:
        raise sqlite_store_error(path, error) from error
    return [key.encode() for key, _ in page], [value for _, value in page]
