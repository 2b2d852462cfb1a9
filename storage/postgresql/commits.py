"""The SQL statements that commit a batch, fenced by the leader's epoch."""

from collections.abc import Awaitable, Callable, Collection

import asyncpg
import orjson

from ...framework.storage import Batch
from .database import END_OF_ENTRIES, Database

Commit = Callable[[asyncpg.Connection, int, int], Awaitable[bool]]
"""Makes one commit on a connection, given the leader's epoch and the commit's number. It returns False, and changes
nothing, unless the leader table has that epoch and the preceding number. It can therefore be resent safely."""

LOST_WRITES = "the database has lost acknowledged writes: it may have been restored, or a replica promoted"
CHANGE_LOG_PREFIX = END_OF_ENTRIES + b"changes/"
_MAX_LOGGED_KEYS = 10_000  # a commit with more keys is not logged, so the standbys reload everything


def change_log_key(number: int) -> bytes:
    """Return the key of the row that lists the keys of a commit. These rows sort by commit number."""
    return CHANGE_LOG_PREFIX + number.to_bytes(8, "big")


def changed_keys(rows: Collection[bytes]) -> set[str]:
    """Return all keys that rows of the change log name. Raises ValueError or TypeError if a row is damaged."""
    return {key for row in rows for key in orjson.loads(row)}


def fence_sql(database: Database, position: str) -> str:
    """Return the statement that records commit ``$2`` and returns a row, provided that the epoch is still ``$1``.

    ``position`` is the placeholder that ``LeaderRow.fetch`` fills.
    """
    return (
        f"UPDATE {database.leader_name} SET commits = $2"  # noqa: S608 - quoted
        f" WHERE ctid >= {position} AND epoch = $1 AND commits = $2::bigint - 1 RETURNING ctid AS position"
    )


class CommitStatements:
    """Turns batches into commits. With ``logs_changes``, each commit also adds its keys to the change log."""

    def __init__(self, database: Database, *, logs_changes: bool) -> None:
        self._logs_changes, self._leader_row = logs_changes, database.leader_row
        # One statement is one transaction, so the database holds no lock while it waits for this server's next message.
        self._write_sql = (
            f"WITH fence AS ({fence_sql(database, '$6')}),"  # noqa: S608 - quoted
            f" removed AS (DELETE FROM {database.name} USING fence WHERE key = ANY($5)),"
            f" stored AS (INSERT INTO {database.name} SELECT row.* FROM fence, unnest($3::bytea[], $4::bytea[]) AS row"
            " ON CONFLICT (key) DO UPDATE SET value = excluded.value)"
            " SELECT position FROM fence"
        )

    def for_batch(self, batch: Batch) -> Commit:
        """Return the commit that writes ``batch``."""

        async def commit(connection: asyncpg.Connection, epoch: int, number: int) -> bool:
            keys: list[bytes] = []
            values: list[bytes] = []
            removed: list[bytes] = []
            for key, value in batch.items():
                if value is None:
                    removed.append(key.encode())
                else:
                    keys.append(key.encode())
                    values.append(value)
            if self._logs_changes and len(batch) <= _MAX_LOGGED_KEYS:
                keys.append(change_log_key(number))
                values.append(orjson.dumps(list(batch)))
            row = await self._leader_row.fetch(connection, self._write_sql, epoch, number, keys, values, removed)
            return row is not None

        return commit
