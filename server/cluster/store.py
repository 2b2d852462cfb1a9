"""``storage "raft"``: the store of a node in a cluster of one or more nodes."""

import asyncio
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Self, override

from ...common.errors import StoreError
from ...common.host.paths import exists
from ...storage.damage.exact_copy import describe_snapshot
from ...storage.damage.healing import heal_state, prepare_single_node
from ...storage.location import Location
from ...storage.raft.driver import Driver
from ...storage.raft.interface import Server
from ...storage.raft.state_machine.sqlite import SqliteStateMachine
from ...storage.raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy
from ...storage.raft.store import RaftStore
from ...storage.raft.transport.base import Receiver, Transport
from ...storage.raft.transport.connection import ALPN
from ...storage.raft.transport.messages import Message
from ...storage.raft.transport.tls import TlsTransport
from ...storage.sqlite_file.table import DATABASE_FILE_NAME, sqlite_store_error
from ..mounts.layout import TOKEN_SALT_KEY
from ..seal.root_key import UNENCRYPTED_KEYS
from .certificates import CA_KEY, TlsContexts
from .peers import apply_peers_file
from .port import FORWARD_ALPN, HELLO, UNSEAL_ALPN
from .settings import Settings

_log = logging.getLogger(__name__)

_CRITICAL_KEYS = UNENCRYPTED_KEYS | {CA_KEY, TOKEN_SALT_KEY}
"""The entries with which a node can unseal, connect to its peers and forward requests, even if it has no other data."""


class ClusterStore(RaftStore):
    """A ``Physical`` store. ``server.cluster.Cluster`` connects it to other nodes."""

    def __init__(self, settings: Settings) -> None:
        """Create the store without opening it. Raises StoreError if the directory cannot be used."""
        self.settings = settings
        self.location = Location(settings.path, is_raft=True)
        try:
            self.node = settings.resolve_node_id(_member_id(settings.path))
        except OSError as error:
            raise sqlite_store_error(settings.path, error) from None
        self.tls = TlsContexts((ALPN, FORWARD_ALPN, HELLO, UNSEAL_ALPN))
        self.transport = TlsTransport(self.tls.client(ALPN), self.tls.server)
        self.gate = GatedTransport(self.transport)
        multiplier = settings.performance_multiplier
        super().__init__(
            Driver(self.node, settings.path, self.gate, multiplier=multiplier, critical_keys=_CRITICAL_KEYS)
        )
        self.driver.heal_with(partial(self.heal_state, approve=exists))
        self.index_at_start: int | None = None
        """The last index in the log of a sole voter before it was opened, or None if the directory was empty."""

    @classmethod
    def from_config(cls, options: Mapping[str, str]) -> Self:
        """Create the store. Raises InvalidRequest that names the missing, wrong or unknown setting."""
        return cls(Settings.from_options(options))

    @staticmethod
    def check_config(options: Mapping[str, str]) -> None:
        """Raise the same errors as ``from_config``, without using the disk."""
        Settings.from_options(options)

    @override
    async def open(self) -> None:
        """Apply ``peers.json``, if present, and open the store.

        Also raises StoreError if the node is new but its directory holds data of ``storage "sqlite"``, which would be
        hidden.
        """
        is_configured_id = bool(self.settings.node_id)
        await asyncio.to_thread(prepare_single_node, self.location, self.node, is_configured_id=is_configured_id)
        await asyncio.to_thread(apply_peers_file, self.settings.path, self.node)
        await super().open()
        if self.driver.status.configuration.servers:
            self.index_at_start = self.driver.status.last_index - 1  # its election has added an entry
        database = self.settings.path / DATABASE_FILE_NAME
        if not self.driver.status.configuration.servers and await asyncio.to_thread(database.exists):
            await self.close()
            raise StoreError(
                f'{database} contains data of storage "sqlite", which the new storage "raft" would not '
                f"use. Move all {DATABASE_FILE_NAME}* files to another directory, then copy the data "
                'from there with "caveau operator migrate"'
            )

    @property
    def rollback_alarm(self) -> bool:
        return True

    @property
    def is_only_copy(self) -> bool:
        return self.driver.is_sole_voter

    def index_of(self, meta: Mapping[str, Any]) -> int:
        """Return the index of a snapshot's last entry."""
        index: int = meta["index"]
        return index

    def heal_state(self, state: SqliteStateMachine, cause: str, approve: Callable[[Path], bool]) -> bool:
        return heal_state(self.location, self.driver.retention.base, state, cause, approve)

    @contextmanager
    def taking_snapshot(self) -> Iterator[None]:
        retention, count = self.driver.retention, int(self.driver.is_sole_voter)
        retention.awaited_snapshots += count
        try:
            yield
        finally:
            retention.awaited_snapshots -= count

    async def retain_log_since(self, snapshot: Path, index: int) -> None:
        base = None  # a member of a cluster heals from its peers
        try:
            if self.driver.is_sole_voter:
                base = await asyncio.to_thread(describe_snapshot, self.location, snapshot, index)
            await asyncio.to_thread(self.driver.retention.set_base, base)
        except (StoreError, OSError) as error:
            _log.warning("this node will not be able to heal itself from %s: %s", snapshot, error)

    async def bootstrap(self, address: str) -> None:
        """Bootstrap a single-node cluster that others reach at ``address``, unless this node is already a member of
        one.
        """
        if not self.driver.status.configuration.servers:
            await self.driver.close()
            try:
                await self.driver.bootstrap(address)
            finally:
                await self.driver.open()


def _member_id(directory: Path) -> str:
    """Return the ID under which the node in ``directory`` is a member of a cluster, or an empty string."""
    copy = UnsealCopy.load(directory / UNSEAL_COPY)
    return copy.node_id if copy is not None and copy.configuration.find(copy.node_id) else ""


class GatedTransport:
    """A ``Transport`` wrapper that has no connections while it is locked. It starts out locked."""

    def __init__(self, inner: Transport) -> None:
        self._inner = inner
        self._receiver: Receiver | None = None
        self._peers: Sequence[Server] = ()
        self._unlocked = self._running = False

    async def start(self, receiver: Receiver) -> None:
        """Set the receiver of incoming messages. The inner transport starts only once this one is also unlocked."""
        self._receiver = receiver
        await self._update_inner()

    async def close(self) -> None:
        """Drop the receiver, and close the inner transport if it is running."""
        self._receiver = None
        await self._update_inner()

    async def unlock(self) -> None:
        """Let messages through whenever the transport is started."""
        self._unlocked = True
        await self._update_inner()

    async def lock(self) -> None:
        """Close all connections until ``unlock`` is called."""
        self._unlocked = False
        await self._update_inner()

    async def _update_inner(self) -> None:
        """Start or close the inner transport, so that it runs exactly when this one is started and unlocked."""
        should_run = self._unlocked and self._receiver is not None
        if should_run == self._running:
            return
        self._running = should_run
        if self._receiver is not None and should_run:
            await self._inner.start(self._receiver)
            self._inner.set_peers(self._peers)
        else:
            await self._inner.close()

    def set_peers(self, others: Sequence[Server]) -> None:
        """Record the other nodes, and pass them to the inner transport now or when it starts."""
        self._peers = others
        if self._running:
            self._inner.set_peers(others)

    def send(self, node: str, message: Message) -> None:
        self._inner.send(node, message)

    def can_send(self, node: str) -> bool:
        return self._inner.can_send(node)

    def count_receipts(self, node: str) -> int | None:
        return self._inner.count_receipts(node)

    def reconnect(self, node: str) -> None:
        self._inner.reconnect(node)
