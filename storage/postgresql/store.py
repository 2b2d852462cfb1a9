"""``storage "postgresql"``: its settings, and the store of a server that uses the database exclusively."""

import asyncio
from collections.abc import Mapping
from itertools import count
from math import inf
from typing import TYPE_CHECKING, override

from ...common.booleans import BOOLEANS
from ...common.errors import InvalidRequest, NotSet, StoreError, StoreUnreachable
from ..physical.unknown_settings import warn_of_unknown
from .base import BaseStore
from .commits import Commit
from .database import SCHEMA_VERSION, TAKEOVER_WAIT_SECONDS, Database
from .writer import HEARTBEAT_SECONDS, RECONNECT_TIMEOUT_SECONDS, Writer

if TYPE_CHECKING:
    from .shared_store import SharedStore

_OPEN_RETRY_SECONDS = 1.0  # between attempts to connect
_MAX_MULTIPLIER = 10
_NUMERIC_DEFAULTS = {
    "max_parallel": 16,
    "max_idle_connections": 16,  # With fewer than max_parallel, concurrent reads keep closing and opening connections.
    "max_connect_retries": 0,
    "performance_multiplier": 1,
}
_SETTINGS = {"connection_url", "table", "ha_table", "ha_enabled", "skip_create_table", *_NUMERIC_DEFAULTS}


class PostgresqlStore(BaseStore):
    """The store without ``ha_enabled``. While it is open, no other server can use its tables."""

    def __init__(
        self,
        url: str,
        *,
        table: str = "caveau_store",
        leader_table: str = "caveau_leader",
        parallel: int = 16,
        idle: int = 16,
        create: bool = True,
        retries: float = 0,
        patience: float = RECONNECT_TIMEOUT_SECONDS,
        heartbeat: float = HEARTBEAT_SECONDS,
    ) -> None:
        """Configure the store at ``url`` (``postgres://...``). Raises InvalidRequest if a setting is invalid.

        ``parallel`` is the maximum number of connections, one of which writes. ``idle`` limits the unused ones. With
        ``create``, missing tables are created. ``retries`` is how often ``open`` retries if the database is
        unreachable. ``patience`` is the reconnect timeout and ``heartbeat`` the health check interval, both in seconds
        (see ``writer``).
        """
        super().__init__(Database(url, table, leader_table, parallel - 1, idle), create=create, logs_changes=False)
        self._retries = retries
        self._timeouts = {"patience": patience, "heartbeat": heartbeat}
        self._writer: Writer | None = None

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> PostgresqlStore | SharedStore:
        """Create the store from Vault's ``storage "postgresql"`` settings: a ``SharedStore`` with ``ha_enabled``.
        Raises InvalidRequest if they are invalid.
        """
        warn_of_unknown('storage "postgresql"', config.keys() - _SETTINGS)
        numbers = {name: _int_setting(config, name, default) for name, default in _NUMERIC_DEFAULTS.items()}
        url = str(config.get("connection_url") or "")
        if not url:
            raise NotSet('storage "postgresql" needs connection_url, or VAULT_PG_CONNECTION_URL in the environment')
        table = str(config.get("table") or "caveau_store")
        leader_table = str(config.get("ha_table") or "caveau_leader")
        parallel = max(2, numbers["max_parallel"])
        idle = min(max(1, numbers["max_idle_connections"]), parallel)
        create = not _bool_setting(config, "skip_create_table")
        if _bool_setting(config, "ha_enabled"):
            from .shared_store import SharedStore

            multiplier = numbers["performance_multiplier"] or 1  # as with Raft, 0 is the default
            if multiplier > _MAX_MULTIPLIER:
                raise InvalidRequest(f'storage "postgresql": performance_multiplier must be at most {_MAX_MULTIPLIER}')
            return SharedStore(
                url,
                table=table,
                leader_table=leader_table,
                parallel=parallel,
                idle=idle,
                create=create,
                multiplier=multiplier,
            )
        retries = numbers["max_connect_retries"] if "max_connect_retries" in config else inf
        return cls(
            url, table=table, leader_table=leader_table, parallel=parallel, idle=idle, create=create, retries=retries
        )

    async def open(self) -> None:
        """Connect, create the tables, and acquire the leader lock.

        Raises StoreInUse if another server is using the store, and StoreError for other failures.
        """
        failures, schema = count(1), 0

        async def acquire_lock() -> None:
            nonlocal schema
            schema = await self._database.prepare(self._create)
            writer = Writer(self._database, **self._timeouts)
            await writer.start_networking()
            self._writer = writer

        await self._connect(
            acquire_lock,
            lambda error: isinstance(error, StoreUnreachable) and next(failures) <= self._retries,
            _OPEN_RETRY_SECONDS,
        )
        if schema == SCHEMA_VERSION:  # a cluster has used the tables, and its leader may still have a read lease
            try:
                await asyncio.sleep(TAKEOVER_WAIT_SECONDS)
            except BaseException:
                await self.close()
                raise

    async def close(self) -> None:
        """Wait for pending commits, and then close the writer and the connection pool."""
        await self._groups.drain()
        writer, self._writer = self._writer, None
        if writer is not None:
            await writer.close()
        await self._disconnect()

    async def deposed(self) -> StoreError:
        """Wait until this server has permanently lost the leader lock, and return the reason."""
        return await self._require_writer().deposed()

    async def wait_until_locked(self) -> None:
        """Wait, for a limited time, until this server holds the leader lock. Raises StoreError."""
        await self._require_writer().connected()

    @override
    async def _write(self, commit: Commit) -> int:
        return await self._require_writer().write(commit)

    @override
    async def _wait_until_readable(self, *, after_disconnect: bool) -> None:
        """Wait for the writer to reconnect, because until then a write on its broken connection can still commit."""
        await self.wait_until_locked()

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
    if (flag := BOOLEANS.get(text.lower() or "false")) is None:
        raise InvalidRequest(f'storage "postgresql": {name} must be true or false, not {text!r}')
    return flag
