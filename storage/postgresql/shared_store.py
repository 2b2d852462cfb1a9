"""The PostgreSQL store with ``ha_enabled``: all servers of a cluster read it, and the holder of the lease writes."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import override

from ...common.clock import boot_time
from ...common.errors import StoreUnreachable
from ...framework.storage import Batch
from ..physical.group_commit import failed_commit
from ..raft.interface import NotLeader
from .base import BaseStore
from .commits import Commit
from .coordinator import Coordinator
from .database import Database
from .election import SILENCE_SECONDS

_OPEN_RETRY_SECONDS = 0.5
_POLL_INTERVAL_SECONDS = 0.1


class SharedStore(BaseStore):
    """A ``Physical`` store. ``server.cluster.postgresql_node`` makes its server a member of the cluster."""

    def __init__(
        self,
        url: str,
        *,
        table: str = "caveau_store",
        leader_table: str = "caveau_leader",
        parallel: int = 16,
        idle: int = 16,
        create: bool = True,
        multiplier: float = 1.0,
    ) -> None:
        """Configure the store like ``PostgresqlStore``. Of the ``parallel`` connections, one writes and one follows.

        ``multiplier`` scales the timeouts that detect failures.
        """
        database = Database(url, table, leader_table, max(1, parallel - 2), idle)
        super().__init__(database, create=create, logs_changes=True)
        self.engine = Coordinator(database, multiplier)
        self._multiplier = multiplier

    async def open(self) -> None:
        """Connect and create the tables, waiting indefinitely for an unreachable database. Raises StoreError."""

        async def connect() -> None:
            await self._database.prepare(self._create)
            await self.engine.open()

        def should_retry(error: Exception) -> bool:
            self.engine.election.record_reconnect(boot_time() + _OPEN_RETRY_SECONDS)
            self.engine.outage = str(error)
            return isinstance(error, StoreUnreachable)

        await self._connect(connect, should_retry, _OPEN_RETRY_SECONDS)

    async def close(self) -> None:
        """Wait for pending commits, leave the cluster, and close all connections."""
        await self._groups.drain()
        await self.engine.close()
        await self._disconnect()

    @property
    def is_connected(self) -> bool:
        """Whether the database has responded recently."""
        return self.engine.is_connected

    @override
    def commit(self, batch: Batch) -> Awaitable[None]:
        """Queue a batch for the next group commit. Fails with NotLeader unless this server is the leader."""
        if self._is_open and not self.engine.is_leader:
            return failed_commit(NotLeader(None))
        return super().commit(batch)

    async def catch_up(self) -> None:
        """Wait until no earlier commit of this server is in doubt, and all are applied. Raises StoreError."""
        await self.engine.settle()

    async def wait_for_standbys(self, key_term: int) -> None:
        """Wait until all standbys have loaded this encryption key, or have been silent for too long."""
        engine = self.engine
        with suppress(TimeoutError):
            async with asyncio.timeout(SILENCE_SECONDS * self._multiplier):
                await engine.refresh(tick=True)
                while any(member.key_term < key_term for member in engine.members if member.node != engine.node):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    @override
    def _require_open(self) -> None:
        """Raise StoreUnreachable (503) while ``open`` waits for the database, because the server already serves."""
        if not self._is_open:
            raise StoreUnreachable(self.engine.outage)

    @override
    async def _write(self, commit: Commit) -> int:
        return await self.engine.write(commit)

    @override
    async def _wait_until_readable(self, *, after_disconnect: bool) -> None:
        """Wait until the database responds, if a connection has broken. Raises StoreUnreachable during an outage."""
        if after_disconnect or self.engine.outage:
            await self.engine.refresh()
