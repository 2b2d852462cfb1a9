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
from ..groups import Group, Groups, refused
from ..listing import bounds, past
from ..unknown import warn_of_unknown
from .database import FAILURES, Database, broken
from .writer import HEARTBEAT, PATIENCE, Writer

_log = logging.getLogger(__name__)

_ATTEMPTS = 3  # for reads, because idle connections in the pool may have broken
_WAIT_SECONDS = 1.0  # between attempts to connect and to acquire the leader lock
_END = b"\xff"  # sorts after all keys, because UTF-8 never contains this byte
_NUMBERS = {"max_parallel": 16, "max_idle_connections": 4, "max_connect_retries": 0}
_FLAGS = {"1": True, "t": True, "true": True, "0": False, "f": False, "false": False, "": False}
_SETTINGS = {"connection_url", "table", "ha_table", "ha_enabled", "skip_create_table", *_NUMBERS}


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
        patience: float = PATIENCE,
        heartbeat: float = HEARTBEAT,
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
        self._times = {"patience": patience, "heartbeat": heartbeat}
        self._writer: Writer | None = None
        self._groups = Groups(self._write_group, self._database.explain)
        self._commits = Timing(Key("postgresql.commit"))
        self._rows = Timing(Key("postgresql.commit_entries"), scale=1.0)
        self.timings = (self._commits, self._rows)
        name = self._database.name
        self._get = f"SELECT value FROM {name} WHERE key = $1"  # noqa: S608 - quoted, here and below
        self._get_some = f"SELECT key, value FROM {name} WHERE key = ANY($1)"  # noqa: S608
        self._keys = f"SELECT key FROM {name} WHERE key > $1 AND key >= $2 AND key < $3 ORDER BY key LIMIT $4"  # noqa: S608
        # One index look-up for each name: the contents of a folder are skipped.
        self._list = (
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
        numbers = {name: _number(config, name, default) for name, default in _NUMBERS.items()}
        url = str(config.get("connection_url") or "")
        if not url:
            raise NotSet('storage "postgresql" needs connection_url, or VAULT_PG_CONNECTION_URL in the environment')
        return cls(
            url,
            table=str(config.get("table") or "caveau_store"),
            leader_table=str(config.get("ha_table") or "caveau_leader"),
            parallel=max(2, numbers["max_parallel"]),
            idle=min(max(1, numbers["max_idle_connections"]), max(2, numbers["max_parallel"])),
            create=not _flag(config, "skip_create_table"),
            waits=_flag(config, "ha_enabled"),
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
                    writer = Writer(self._database, lease=self._waits, **self._times)
                    await writer.open()
                    break
                except (*FAILURES, StoreError) as error:
                    reason = self._database.explain(error)
                    if self._waits:
                        should_retry = isinstance(reason, StoreInUse | StoreUnreachable)
                    else:
                        should_retry = isinstance(reason, StoreUnreachable) and retries > 0
                    if not should_retry:
                        raise reason from error
                retries -= 1
                if logged_reason != str(reason):
                    logged_reason = str(reason)
                    _log.info(
                        "this server waits until it can %s: %s", "lead" if self._waits else "start", logged_reason
                    )
                await asyncio.sleep(_WAIT_SECONDS)
        except BaseException:
            await self._database.close()
            raise
        self._writer = writer

    async def close(self) -> None:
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
        return await self._opened().deposed()

    async def get(self, key: str) -> bytes | None:
        rows = await self._read(self._get, key.encode())
        return rows[0][0] if rows else None

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        low, high = bounds(prefix, after)
        end = _END if high is None else high.encode()
        rows = await self._read(self._list, low.encode(), end, len(prefix.encode()), limit or None)
        return [name.decode() for (name,) in rows]

    async def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        end = past(prefix).encode() if prefix else _END
        rows = await self._read(self._keys, after.encode(), prefix.encode(), end, limit)
        return [key.decode() for (key,) in rows]

    async def read_ahead(self, keys: Sequence[str]) -> dict[str, bytes]:
        """Read several keys in a single round trip, and return the values of those that exist."""
        rows = await self._read(self._get_some, [key.encode() for key in keys])
        return {key.decode(): value for key, value in rows}

    def commit(self, batch: Batch) -> Awaitable[None]:
        if self._writer is None:
            return refused(StoreError("postgresql: the store is not open"))
        return self._groups.commit(batch)

    async def _read(self, statement: str, *values: object) -> Sequence[Any]:
        """Run a query on a pooled connection and return its rows, retrying if the connection is broken.

        Works only while this server is active or a standby. Raises StoreError on failure.
        """
        writer = self._opened() if self._writer or not self._waits else None
        for attempt in range(_ATTEMPTS):
            # A write that was sent on a broken connection can still commit until the writer has reconnected, so wait
            # for that.
            if writer is not None and not writer.leads:
                await writer.connected()
            try:
                return await self._database.fetch(statement, *values)
            except FAILURES as error:
                if attempt == _ATTEMPTS - 1 or not broken(error):
                    raise self._database.explain(error) from error
        raise AssertionError

    async def _write_group(self, group: Group) -> None:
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
            await self._opened().write(keys, values, removed)
        group.done.set_result(None)
        self._commits.observe(perf_counter() - started)
        self._rows.observe(len(group.rows))

    def _opened(self) -> Writer:
        """Return the writer. Raises StoreError if the store is not open."""
        if self._writer is None:
            raise StoreError("postgresql: the store is not open")
        return self._writer


def _number(config: Mapping[str, object], name: str, default: int) -> int:
    text = str(config.get(name) or default)
    if not text.isascii() or not text.isdigit() or len(text) > 5:
        raise InvalidRequest(f'storage "postgresql": {name} must be a number, not {text!r}')
    return int(text)


def _flag(config: Mapping[str, object], name: str) -> bool:
    text = str(config.get(name, ""))
    if (flag := _FLAGS.get(text.lower())) is None:
        raise InvalidRequest(f'storage "postgresql": {name} must be true or false, not {text!r}')
    return flag
