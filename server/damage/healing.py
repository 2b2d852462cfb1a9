"""Connects a node's storage health to Raft, which repairs a damaged node with data from its peers.

Raft requests and installs the snapshot (``storage/raft/consensus/damage.py``). This module adds what needs the rest of
the server: the keys to verify a snapshot, a leadership transfer that lets requests finish, and unsealing a node whose
damage keeps it from loading its data.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import TYPE_CHECKING, override

from ...common.errors import CaveauError, Sealed, StorageDamaged, Unavailable
from ...framework.concurrency import tasks
from ...storage.encryption.barrier import CorruptEntry
from ...storage.health import Finding
from ...storage.raft.interface import Listener
from ...storage.raft.log.wal import INCOMPLETE_MARKER
from ...storage.sqlite_file.digest import DigestMismatch
from ..cluster.store import ClusterStore
from ..seal.root_key import UNENCRYPTED_KEYS
from .local_healing import LocalHealer

if TYPE_CHECKING:
    from ..seal.unseal import SealCore

_log = logging.getLogger("caveau.server.cluster.healing")

_POLL_INTERVAL_SECONDS = 0.1
_POLL_INTERVAL_WITHOUT_PEERS_SECONDS = 10.0
_TRANSFER_RETRY_SECONDS = 1.0
_RECOVERING = (
    "this node may have lost log entries, and does not vote until it has recovered them. "
    "It recovers automatically once all other voters are running and unsealed"
)


class Healer(Listener):
    """Drives the repair of this node. It runs no task while the node is healthy."""

    def __init__(self, store: ClusterStore, seal: SealCore) -> None:
        engine = self._engine = store.driver
        self._seal = seal
        self.local = LocalHealer(store, seal.barrier)
        self._health = seal.barrier.health
        self._marker = str(engine.path / INCOMPLETE_MARKER)  # the subject of the finding for an incomplete log
        self.transfer_leadership: Callable[[], Awaitable[None]] = engine.transfer_leadership
        """Transfers the leadership. The server replaces it with a function that lets requests finish first."""
        self._root_key: bytes | None = None  # while the node waits to be unsealed
        self._transfer_lock = asyncio.Lock()
        self._watch_task: asyncio.Task[None] | None = None
        self._tasks = tasks.Group()
        self._closed = False
        self._health.subscribe(self._on_finding)
        self._health.can_fail_over = self._can_fail_over
        self._health.can_heal = self._can_heal
        self._health.lacks_healthy_peer = self._lacks_healthy_peer
        engine.on_damage_change = self.start
        engine.on_damaged_snapshot = lambda error: self._tasks.spawn(self._report(error))
        engine.check_snapshots_with(self._check_entry)
        engine.subscribe(self)

    @property
    def is_damaged(self) -> bool:
        return self._engine.is_damaged

    def has_unreliable_data(self) -> bool:
        """Return whether this node must leave requests to another, because its entries may be outdated or missing.

        If all voters are damaged, the leader stays, so that there are no further elections.
        """
        return self._engine.is_damaged and (not self._engine.is_leader or self._has_healthy_successor())

    def start(self) -> None:
        """Start to watch the repair if this node is damaged."""
        if self._watch_task is None and not self._closed and self._engine.is_damaged:
            self._watch_task = tasks.essential(self._tasks.spawn(self._watch()))

    def post_unseal(self) -> None:
        self.local.post_unseal()

    async def pre_seal(self) -> None:
        await self.local.pre_seal()

    async def close(self) -> None:
        self._closed, self._root_key = True, None
        await self.local.close()
        await tasks.cancel_and_wait(*self._tasks)

    # Damage

    def _on_finding(self, finding: Finding, is_present: bool) -> None:
        if finding.kind in ("entry", "file") and finding.subject != self._marker:
            self._update_engine()
            self.start()

    def _can_heal(self, finding: Finding) -> bool:
        if self._closed or finding.subject == self._marker or finding.is_about_log:
            return False
        return self.local.can_heal() or len(self._engine.status.configuration.voters) > 1

    def _update_engine(self) -> None:
        """Tell Raft whether the storage health has findings about the state machine.

        A snapshot would not replace a damaged segment of the log, and the node has the log's entries in memory.
        """
        self._engine.set_state_damaged(bool(self._health.count("entry")) or self._is_state_file_damaged())

    def _is_state_file_damaged(self) -> bool:
        return any(file.subject != self._marker and not file.is_about_log for file in self._health.findings("file"))

    async def require_reliable_entries(self, timeout_seconds: float) -> None:
        """Wait until the peers have replaced a state file whose entries may be outdated or missing. Raises Unavailable.

        A leader without a healthy successor is exempt, because only requests to it can repair the cluster.
        """

        def is_waiting() -> bool:
            return self._is_state_file_damaged() and self.has_unreliable_data()

        if self._watch_task is not None and is_waiting():
            await asyncio.wait({self._watch_task}, timeout=timeout_seconds)
            if is_waiting():
                raise Unavailable(
                    "the storage of this node is damaged, so it cannot check permissions until its peers have "
                    "repaired it. If this lasts, see the server log, and run `caveau operator verify` on the active "
                    "node. To seal this node, stop its process"
                )

    @override
    def on_applied(self, index: int, keys: Collection[str] | None) -> None:
        if keys is None:  # A snapshot has replaced the state machine.
            self._health.clear_damage()

    def _check_entry(self, key: str, value: bytes) -> None:
        """Decrypt an entry of a snapshot that is about to be sent, unless this node is sealed. Runs on a thread."""
        if key not in UNENCRYPTED_KEYS:
            with suppress(Sealed):
                self._seal.barrier.decrypt(key, value)

    async def _report(self, error: StorageDamaged) -> None:
        """Record damage in the storage health. An entry is read again first, because the keyring may have changed."""
        if isinstance(error, CorruptEntry):
            with suppress(CaveauError):
                await self._seal.barrier.check_entry(error.key)
        else:
            subject = error.path if isinstance(error, DigestMismatch) else str(self._engine.table.path)
            self._health.report("file", subject, str(error))

    async def _watch(self) -> None:
        """Keep the findings current and give up the leadership until the node is healthy. Then unseal it, if it is
        waiting for that."""
        has_peers = len(self._engine.status.configuration.servers) > 1
        if has_peers:
            _log.warning("the storage of this node is damaged: it forwards requests until its peers have repaired it")
        try:
            while self._engine.is_damaged:
                if self._engine.status.log_incomplete:
                    self._health.report("file", self._marker, _RECOVERING)
                if not await self.step_down() and self.must_step_down:
                    await asyncio.sleep(_TRANSFER_RETRY_SECONDS)
                await asyncio.sleep(_POLL_INTERVAL_SECONDS if has_peers else _POLL_INTERVAL_WITHOUT_PEERS_SECONDS)
                self._update_engine()
        finally:
            self._watch_task = None
        self._health.clear("file", self._marker)
        if has_peers:
            _log.warning("the storage of this node is healthy again")
        await self._unseal()

    # Leadership

    @property
    def must_step_down(self) -> bool:
        return self._engine.is_leader and self.has_unreliable_data()

    async def step_down(self) -> bool:
        """Transfer the leadership if ``must_step_down`` is true. Returns whether the node no longer leads."""
        async with self._transfer_lock:
            if self.must_step_down:
                _log.warning("transferring the leadership, because the storage of this node is damaged")
                try:
                    await self.transfer_leadership()
                except CaveauError as error:
                    _log.warning("the leadership was not transferred: %s", error)
            return not self._engine.is_leader

    async def wait_for_commits(self) -> None:
        """Wait until everything that this leader has proposed is applied, or has failed."""
        with suppress(CaveauError):
            await self._engine.propose({})

    def _lacks_healthy_peer(self) -> bool:
        has_other_voters = len(self._engine.status.configuration.voters) > 1
        is_damaged_leader = self._engine.is_leader and self._is_state_file_damaged()
        return has_other_voters and is_damaged_leader and not self._can_fail_over()

    def _can_fail_over(self) -> bool:
        """Return whether this node is healing itself, or leads and is connected to an undamaged voter."""
        if self.local.attempt is not None:
            return True
        if not self._engine.is_leader:
            return False
        status = self._engine.status
        voters = {server.id for server in status.configuration.voters}
        return any(peer.id in voters and peer.connected and not peer.damaged for peer in status.peers)

    def _has_healthy_successor(self) -> bool:
        """Return whether an undamaged voter is connected to this leader, and can catch up from the log."""
        status = self._engine.status
        voters = {server.id for server in status.configuration.voters}
        return any(
            peer.id in voters and peer.connected and not peer.damaged and peer.match_index >= status.first_index
            for peer in status.peers
        )

    # Unsealing

    @property
    def is_waiting_to_unseal(self) -> bool:
        """Whether the node must stay connected to its peers although it is sealed."""
        return self._root_key is not None

    async def load_or_wait(self, load: Callable[[], Awaitable[None]]) -> None:
        """Call ``load``, the last step of unsealing. If it fails because of damage that peers can repair, raise
        Unavailable, and keep the root key in order to unseal after the repair."""
        self._root_key = None
        try:
            await load()
        except (StorageDamaged, Unavailable) as error:
            if isinstance(error, StorageDamaged):
                await self._report(error)
                if await self.local.heal():
                    await self.load_or_wait(load)
                    return
            status = self._engine.status
            if not status.damaged or all(voter.id == status.node for voter in status.configuration.voters):
                raise
            self._root_key = self._seal.barrier.keyring.root_key
            raise Unavailable(
                f"the storage of this node is damaged: {error}. The node unseals automatically after it has received "
                "a good copy from the active node"
            ) from None

    async def _unseal(self) -> None:
        """Unseal the node if it has been waiting for the repair."""
        if (root_key := self._root_key) is None:
            return
        try:
            await self._seal.unseal_with_root_key(root_key)
        except CaveauError as error:
            _log.error("this node was repaired, but is still sealed: %s", error)
            if not self._engine.is_damaged:
                self._root_key = None
