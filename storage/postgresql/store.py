"""The physical store in PostgreSQL. Keys are ``bytea``, because PostgreSQL then compares them byte by byte, whatever
the collation of the database, and accepts any text."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Mapping, Sequence
from time import perf_counter
from typing import Any, Self

from ...framework.errors import InvalidRequest, NotSet, StoreError, StoreInUse, StoreUnreachable
from ...framework.metrics import Key, Timing
from ...framework.storage import LEADER_ADDRESS, Batch
from ..group_commit import CommitGroup, GroupCommitter, failed_commit
from ..listing import key_range, prefix_end
from ..unknown_settings import warn_of_unknown
from .database import DATABASE_ERRORS, Database, is_disconnect
from .writer import HEARTBEAT_SECONDS, RECONNECT_TIMEOUT_SECONDS, Writer

_log = logging.getLogger(__name__)

_MAX_READ_ATTEMPTS = 3  # for reads, because idle connections in the pool may have broken
_OPEN_RETRY_SECONDS = 1.0  # between attempts to connect and to acquire the leader lock
_MAX_KEY = b"\xff"  # sorts after all keys, because UTF-8 never contains this byte
_NUMERIC_DEFAULTS = {"max_parallel": 16, "max_idle_connections": 4, "max_connect_retries": 0}
_BOOLEAN_VALUES = {"1": True, "t": True, "true": True, "0": False, "f": False, "false": False, "": False}
_SETTINGS = {"connection_url", "table", "ha_table", "ha_enabled", "skip_create_table", *_NUMERIC_DEFAULTS}


class PostgresqlStore:
    """A physical store in two tables of a database."""

    key_limit = 2600
    """Maximum length of a key in bytes: an index entry can take at most a third of a page."""

    def __init__(
        self,
        url: str,
        *,
        table: str = "caveau_store",
        leader_table: str = "caveau_leader",
        parallel: int = 16,
        idle: int = 4,
        create: bool = True,
        waits: bool = False,
        retries: int = 0,
        patience: float = RECONNECT_TIMEOUT_SECONDS,
        heartbeat: float = HEARTBEAT_SECONDS,
    ) -> None:
        """Configure the store at ``url`` (``postgres://...``). Raises InvalidRequest if a setting is invalid.

        ``parallel`` is the maximum number of connections, one of which writes, and ``idle`` is how many stay open. With
        ``create``, missing tables are created. With ``waits``, ``open`` waits until no other server is using the store.
        ``retries`` is how often ``open`` retries if the database is unreachable. ``patience`` is the reconnect timeout
        and ``heartbeat`` the health check interval, both in seconds (see ``writer``).
        """
        self._database = Database(url, table, leader_table, parallel, idle)
        self._create = create
        self._waits = waits
        self._retries = retries
        self._timeouts = {"patience": patience, "heartbeat": heartbeat}
        self._writer: Writer | None = None
        self._groups = GroupCommitter(self._write_group, self._database.to_store_error)
        self._commits = Timing(Key("postgresql.commit"))
        self._rows = Timing(Key("postgresql.commit_entries"), scale=1.0)
        self.timings = (self._commits, self._rows)
        name = self._database.name
        self._get_sql = f"SELECT value FROM {name} WHERE key = $1"  # noqa: S608 - quoted, here and below
        self._get_many_sql = f"SELECT key, value FROM {name} WHERE key = ANY($1)"  # noqa: S608
        self._keys_sql = f"SELECT key FROM {name} WHERE key > $1 AND key >= $2 AND key < $3 ORDER BY key LIMIT $4"  # noqa: S608
        # One index look-up for each name: the contents of a folder are skipped.
        self._list_sql = (
            "WITH RECURSIVE step (low, name) AS (SELECT $1::bytea, NULL::bytea UNION ALL"  # noqa: S608
            # After a folder, continue with the key in which the slash is replaced by the next character.
            " SELECT CASE slash WHEN 0 THEN key || '\\x00' ELSE substring(key for $3 + slash - 1) || '\\x30' END,"
            " CASE slash WHEN 0 THEN substring(key from $3 + 1) ELSE substring(key from $3 + 1 for slash) END"
            f" FROM step, LATERAL (SELECT key FROM {name} WHERE key >= low AND key < $2 ORDER BY key LIMIT 1) AS hit,"
            " LATERAL (SELECT position('\\x2f'::bytea in substring(key from $3 + 1)) AS slash) AS cut)"
            " SELECT name FROM step WHERE name IS NOT NULL LIMIT $4"
        )

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the store from Vault's ``storage "postgresql"`` settings. Raises InvalidRequest if they are
        invalid.
        """
        warn_of_unknown('storage "postgresql"', config.keys() - _SETTINGS)
        numbers = {name: _int_setting(config, name, default) for name, default in _NUMERIC_DEFAULTS.items()}
        url = str(config.get("connection_url") or "")
        if not url:
            raise NotSet('storage "postgresql" needs connection_url, or VAULT_PG_CONNECTION_URL in the environment')
        return cls(
            url,
            table=str(config.get("table") or "caveau_store"),
            leader_table=str(config.get("ha_table") or "caveau_leader"),
            parallel=max(2, numbers["max_parallel"]),
            idle=min(max(1, numbers["max_idle_connections"]), max(2, numbers["max_parallel"])),
            create=not _bool_setting(config, "skip_create_table"),
            waits=_bool_setting(config, "ha_enabled"),
            retries=numbers["max_connect_retries"],
        )

    @property
    def statements(self) -> tuple[str, ...]:
        """The SQL statements that create the tables, for operators who create them manually."""
        return self._database.statements

    async def open(self) -> None:
        """Connect, create the tables, and acquire the leader lock.

        Raises StoreInUse if another server is using the store, and StoreError for other failures.
        """
        self._database.open()
        logged_reason, retries = "", self._retries
        try:
            while True:
                try:
                    await self._database.prepare(self._create)
                    writer = Writer(self._database, lease=self._waits, **self._timeouts)
                    await writer.start_networking()
                    break
                except (*DATABASE_ERRORS, StoreError) as error:
                    reason = self._database.to_store_error(error)
                    if self._waits:
                        should_retry = isinstance(reason, StoreInUse | StoreUnreachable)
                    else:
                        should_retry = isinstance(reason, StoreUnreachable) and retries > 0
                    if not should_retry:
                        raise reason from error
                retries -= 1
                if logged_reason != str(reason):
                    logged_reason = str(reason)
                    _log.info("this server is waiting to %s: %s", "lead" if self._waits else "start", logged_reason)
                await asyncio.sleep(_OPEN_RETRY_SECONDS)
        except BaseException:
            await self._database.close()
            raise
        self._writer = writer

    async def close(self) -> None:
        """Wait for pending commits, and then close the writer and the connection pool."""
        await self._groups.drain()
        writer, self._writer = self._writer, None
        if writer is not None:
            await writer.close()
        await self._database.close()

    @property
    def waits(self) -> bool:
        """Whether ``open`` waits for another server to release the store (``ha_enabled``)."""
        return self._waits

    async def announce(self, address: str) -> None:
        """Store the active server's address, so that standbys can redirect clients to it."""
        if await self.get(LEADER_ADDRESS) != address.encode():
            await self.commit({LEADER_ADDRESS: address.encode()})

    async def leader_address(self) -> str:
        """Return the address that the active server has announced, or an empty string."""
        return (await self.get(LEADER_ADDRESS) or b"").decode()

    async def deposed(self) -> StoreError:
        """Wait until this server has permanently lost the leader lock, and return the reason."""
        return await self._require_writer().deposed()

    async def get(self, key: str) -> bytes | None:
        """Return the value stored under ``key``, or None if it does not exist."""
        rows = await self._read(self._get_sql, key.encode())
        return rows[0][0] if rows else None

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """Return the sorted names directly under ``prefix`` that come after ``after``, with a trailing slash for
        folders. A ``limit`` of 0 returns all.
        """
        low, high = key_range(prefix, after)
        end = _MAX_KEY if high is None else high.encode()
        rows = await self._read(self._list_sql, low.encode(), end, len(prefix.encode()), limit or None)
        return [name.decode() for (name,) in rows]

    async def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Return up to ``limit`` full keys, at any depth, that start with ``prefix`` and sort after ``after``."""
        end = prefix_end(prefix).encode() if prefix else _MAX_KEY
        rows = await self._read(self._keys_sql, after.encode(), prefix.encode(), end, limit)
        return [key.decode() for (key,) in rows]

    async def read_ahead(self, keys: Sequence[str]) -> dict[str, bytes]:
        """Read several keys in a single round trip, and return the values of those that exist."""
        rows = await self._read(self._get_many_sql, [key.encode() for key in keys])
        return {key.decode(): value for key, value in rows}

    def commit(self, batch: Batch) -> Awaitable[None]:
        """Queue a batch for the next group commit, and return an awaitable that completes once it is written. That
        raises StoreError if the store is not open.
        """
        if self._writer is None:
            return failed_commit(StoreError("postgresql: the store is not open"))
        return self._groups.commit(batch)

    async def _read(self, statement: str, *values: object) -> Sequence[Any]:
        """Run a query on a pooled connection and return its rows, retrying if the connection is broken.

        Works only while this server is active or a standby. Raises StoreError on failure.
        """
        writer = self._require_writer() if self._writer or not self._waits else None
        for attempt in range(_MAX_READ_ATTEMPTS):
            # A write that was sent on a broken connection can still commit until the writer has reconnected, so wait
            # for that.
            if writer is not None and not writer.is_leader:
                await writer.connected()
            try:
                return await self._database.fetch(statement, *values)
            except DATABASE_ERRORS as error:
                if attempt == _MAX_READ_ATTEMPTS - 1 or not is_disconnect(error):
                    raise self._database.to_store_error(error) from error
        raise AssertionError

    async def _write_group(self, group: CommitGroup) -> None:
        """Write the puts and deletes of a commit group to the database together, notify its waiters, and record commit
        metrics.
        """
        keys: list[bytes] = []
        values: list[bytes] = []
        removed: list[bytes] = []
        for key, value in group.rows.items():
            if value is None:
                removed.append(key.encode())
            else:
                keys.append(key.encode())
                values.append(value)
        started = perf_counter()
        if keys or removed:
            await self._require_writer().write(keys, values, removed)
        group.done.set_result(None)
        self._commits.observe(perf_counter() - started)
        self._rows.observe(len(group.rows))

    def _require_writer(self) -> Writer:
        """Return the writer. Raises StoreError if the store is not open."""
        if self._writer is None:
            raise StoreError("postgresql: the store is not open")
        return self._writer


def _int_setting(config: Mapping[str, object], name: str, default: int) -> int:
    """Return the storage setting ``name`` as a non-negative integer, or ``default`` if it is unset. Raises
    InvalidRequest unless it has one to five digits.
    """
    text = str(config.get(name) or default)
    if not text.isascii() or not text.isdigit() or len(text) > 5:
        raise InvalidRequest(f'storage "postgresql": {name} must be a number, not {text!r}')
    return int(text)


def _bool_setting(config: Mapping[str, object], name: str) -> bool:
    """Return the storage setting ``name`` as a boolean. Raises InvalidRequest if it is not a recognized spelling."""
    text = str(config.get(name, ""))
    if (flag := _BOOLEAN_VALUES.get(text.lower())) is None:
        raise InvalidRequest(f'storage "postgresql": {name} must be true or false, not {text!r}')
    return flag
