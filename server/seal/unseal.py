"""Seals and unseals the server, with key shares or with auto-unseal."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from typing import Any
from uuid import uuid4

from ... import __version__
from ...common.clock import Clock
from ...common.errors import AlreadyInitialized, InvalidRequest, Sealed, StorageDamaged, StoreError, Unavailable
from ...common.records import record_class
from ...framework.concurrency import tasks
from ...framework.storage import Physical, SharedDatabase
from ...storage.encryption.barrier import Barrier, WrongRootKey
from ...storage.seals import LOCAL_SEAL_TYPES, WrongSealKey
from ...storage.seals.group import SealGroup, ServerSeal
from ...storage.seals.shamir import ShamirSeal
from .root_key import RootKey, WrongShares
from .shares import ShareCollector, ShareConfig, decode_share

log = logging.getLogger(__name__)
_UNSEAL_BACKOFF_SECONDS = 1.0, 60.0  # minimum and maximum backoff between auto-unseal attempts
_KEYRING_TIMEOUT_SECONDS = 5.0
_STALE_SHARES_MESSAGE = (
    "the root key was replaced while this node was out of sync: unseal it again, with the cluster's current key shares"
)


@record_class(frozen=True, slots=True, kw_only=True)
class Hooks:
    """Callbacks into the rest of the server, for sealing, unsealing and root token generation.

    All except ``cluster`` are called with ``SealCore.lock`` held, so they must not wait for another seal operation.
    """

    on_unseal: Callable[[Barrier], Awaitable[None]]
    """Starts everything that needs the unsealed barrier. If it raises an error, the server is sealed again."""
    on_seal: Callable[[], Awaitable[None]]
    """Stops everything while the barrier is still unsealed. Also called after ``on_unseal`` has failed."""
    create_root_token: Callable[[], Awaitable[str]]
    revoke_root_token: Callable[[str], Awaitable[None]]
    """Called if the new token could not be returned."""
    cluster: Callable[[], Mapping[str, str]]
    """Returns ``cluster_name`` and ``cluster_id``. Only called while the server is unsealed."""
    on_initialize: Callable[[], Awaitable[None]] | None = None
    """Prepares the store for its first entry."""


@record_class(frozen=True, slots=True)
class PendingJoin:
    """A pending cluster join, which completes once operators submit the shares of the cluster's unseal key."""

    config: ShareConfig
    accept: Callable[[bytes], Awaitable[None]]
    """Joins the cluster with the combined shares, or raises WrongShares. The server unseals once it has the cluster's
    state.
    """


class SealCore:
    """Manages the seal state. No other class seals or unseals the barrier.

    Responses are dicts in the API's JSON format. ``lock`` serializes all seal operations: unsealing, sealing,
    initialization, rekeying and root token generation.
    """

    def __init__(
        self,
        physical: Physical,
        seal: ServerSeal,
        hooks: Hooks,
        *,
        clock: Clock,
        version: str,
        build_date: str,
        storage_type: str,
        disabled_seals: SealGroup | None = None,
    ) -> None:
        """Create a sealed core. ``disabled_seals`` are the previous seals, if ``seal`` is to replace them."""
        self.physical, self.mechanism = physical, seal
        self.barrier = Barrier(physical)
        self.problems = self.barrier.health.problems
        self.problems.now = clock.time
        self.root_key = RootKey(physical, self.barrier, seal, disabled_seals, clock)
        self.uses_shamir = self.root_key.uses_shamir
        self._migration_key: bytes | None = None  # the combined shares, until the seal migration is complete
        self.hooks = hooks
        self.clock = clock
        self.lock = asyncio.Lock()
        self._build = {"version": version, "caveau_version": __version__, "build_date": build_date}
        self.repair_advice = ""  # set if the storage has local files
        self.storage_type = storage_type
        self._collector = ShareCollector()
        self._nonce = ""
        self._cancel_callbacks: list[Callable[[], None]] = []
        self._auto_unseal_task: asyncio.Task[None] | None = None
        self.pending_join: PendingJoin | None = None  # only while the store is empty
        self.accepts_shares = asyncio.Event()  # cleared from a join with a token until the keyring has arrived
        self.accepts_shares.set()
        self.initializes_itself = False  # if true, clients may not initialize the server
        self.accepts_snapshot = False  # if true, local clients may still restore a snapshot that the seal decrypts
        self._shared_database = physical if isinstance(physical, SharedDatabase) else None
        self._last_stored_status: tuple[ShareConfig | None, bool] | None = None

    @property
    def sealed(self) -> bool:
        return self.barrier.sealed

    def call_on_seal(self, cancel: Callable[[], None]) -> None:
        """Register a callback that cancels an in-memory operation whenever the server is sealed."""
        self._cancel_callbacks.append(cancel)

    async def status(self) -> dict[str, Any]:
        """Return the response for ``sys/seal-status``: the seal type and state, the share threshold, and the unseal
        progress.
        """
        config, migration = await self._stored_status()
        response: dict[str, Any] = {
            "type": self.mechanism.type,
            "initialized": config is not None,
            "sealed": self.sealed,
            "t": config.threshold if config else 0,
            "n": config.shares if config else 0,
            "progress": self._collector.progress,
            "nonce": self._nonce,
            **self._build,
            "migration": migration,
        }
        if not self.sealed:
            response |= self.hooks.cluster()
        response["recovery_seal"] = not self.uses_shamir
        if not self.uses_shamir:
            response["recovery_seal_type"] = ShamirSeal.type
        response["storage_type"] = self.storage_type
        return response

    async def _stored_status(self) -> tuple[ShareConfig | None, bool]:
        """Return the share configuration, and whether a seal migration is pending.

        While a shared database is unreachable, return the last known values, so that status requests keep working.
        """
        if self._last_stored_status is None or not self.is_disconnected:
            config = await self.share_config()
            migration = config is not None and self.pending_join is None and await self.root_key.is_migration_pending()
            self._last_stored_status = config, migration
        return self._last_stored_status

    @property
    def is_disconnected(self) -> bool:
        """Whether the store is a shared database that is not responding."""
        return self._shared_database is not None and not self._shared_database.is_connected

    async def unseal(self, key: str = "", reset: bool = False, migrate: bool = False) -> dict[str, Any]:
        """Handle ``sys/unseal``: add a key share or, with ``reset``, discard the submitted ones. Return the status.

        Raises InvalidRequest if the share is invalid, or if the threshold is reached and the shares are wrong. In the
        latter case, all shares are discarded.
        """
        if not key and not reset:
            raise InvalidRequest("'key' must be specified in request body as JSON, or 'reset' set to true")
        if not self.accepts_shares.is_set():
            await tasks.wait_at_most(_KEYRING_TIMEOUT_SECONDS, self.accepts_shares)
        if not self.accepts_shares.is_set():
            raise Unavailable("this node has joined a cluster, but has not received its data yet; try again")
        async with self.lock:
            if reset:
                if not self.sealed:
                    raise InvalidRequest("vault is unsealed")
                self._reset_progress()
                return await self.status()
            share = decode_share(key)
            config = await self.share_config()
            if config is None:
                raise InvalidRequest("Vault is not initialized")
            if self.sealed:
                needs_migration = self.pending_join is None and await self.root_key.needs_migration()
                if needs_migration and not migrate:
                    raise InvalidRequest(
                        f"a seal migration to {self.mechanism.type!r} is pending: submit every key with "
                        "'migrate' (-migrate)"
                    )
                if migrate and not needs_migration:
                    raise InvalidRequest("can't perform a seal migration, no migration seal found")
                with self._advising_repair():
                    await self._submit_share(share, config)
            return await self.status()

    @contextlib.asynccontextmanager
    async def unsealed(self) -> AsyncIterator[None]:
        """Hold the seal lock for the block, so that the server stays unsealed. Raises Sealed if it is already
        sealed.
        """
        async with self.lock:
            if self.sealed:
                raise Sealed
            yield

    async def auto_unseal(self) -> bool:
        """Unseal without key shares if the seal supports it and the store is initialized. Return whether it is
        unsealed.

        Raises StoreError if the seal cannot be reached. The caller can retry later.
        """
        async with self.lock:
            if self.sealed and not self.uses_shamir and await self.share_config() is not None:
                if await self.root_key.needs_migration():
                    log.warning("a seal migration is pending: submit the key shares with 'operator unseal -migrate'")
                else:
                    with self._advising_repair():
                        await self._open_barrier(await self.root_key.read())
            return not self.sealed

    async def unseal_with_shares(self, secret: bytes) -> None:
        """Unseal with ``secret``, the shares that were submitted and combined while the store was still empty.

        Raises WrongShares if they are wrong.
        """
        async with self.lock:
            if self.sealed:
                await self._open_barrier(await self.root_key.unwrap_with_shares(secret))

    async def unseal_with_root_key(self, root_key: bytes) -> None:
        """Unseal with the root key, which another process or member of the cluster has provided."""
        async with self.lock:
            if self.sealed:
                await self._open_barrier(root_key)

    async def initialized(self) -> bool:
        """Return whether the store has a keyring, or will receive one from a cluster that this node is joining."""
        if not self.sealed:
            return True  # health checks must not wait for the disk or the database
        return self.pending_join is not None or await self.barrier.initialized()

    async def check_clients_may_initialize(self) -> None:
        """Raise AlreadyInitialized or Unavailable if this server initializes itself. Call this in every route that lets
        a client without a token fill an empty store."""
        if self.initializes_itself:
            if await self.initialized():
                raise AlreadyInitialized
            raise Unavailable("this server initializes itself from the initialize blocks in its configuration")

    async def seal(self) -> None:
        """Seal the server, as for ``sys/seal``. Does nothing if it is already sealed."""
        if self._auto_unseal_task is not None:
            self._auto_unseal_task.cancel()
            await asyncio.wait([self._auto_unseal_task])
        async with self.lock:
            await self.close_barrier()

    async def share_config(self) -> ShareConfig | None:
        """Return the share configuration of this server or of the cluster it is joining, or None if uninitialized."""
        config = await self.root_key.config()
        return self.pending_join.config if config is None and self.pending_join is not None else config

    async def required_config(self) -> ShareConfig:
        """Return the share configuration of a server that is known to be initialized."""
        config = await self.share_config()
        assert config is not None, "an open server is initialized"
        return config

    async def authorize(self, secret: bytes, error_prefix: str) -> None:
        """Verify the combined shares that authorize an operation.

        Raises WrongShares, whose message begins with ``error_prefix``, if they are wrong.
        """
        try:
            await self.root_key.unwrap_with_shares(secret)
        except WrongShares as error:
            raise WrongShares(f"{error_prefix}: {error}") from None

    async def close_barrier(self) -> None:
        """Seal the server. Call this with ``lock`` held."""
        if self.sealed:
            return
        try:
            await self.hooks.on_seal()
        finally:
            self.barrier.seal()
            self.root_key.forget_recovery_key()
            self._reset_progress()
            self.cancel_operations()

    async def seal_for_stale_root_key(self) -> None:
        """Seal the server because another node replaced the root key, and this one has only the old key.

        With auto-unseal, the server then retries unsealing in the background. Call this with ``lock`` held.
        """
        if self.uses_shamir:
            log.error(_STALE_SHARES_MESSAGE)
        else:
            log.warning(
                "the root key was replaced while this node was out of sync; the node is sealed and will auto-unseal"
            )
        await self.close_barrier()
        if not self.uses_shamir:
            retry_unseal = tasks.retry_until_success(
                self.auto_unseal,
                "the server could not be unsealed",
                *_UNSEAL_BACKOFF_SECONDS,
                job=self.problems.job("unseal"),
            )
            self._auto_unseal_task = asyncio.create_task(retry_unseal, name="retry unseal")

    def cancel_operations(self) -> None:
        """Cancel any rekey or root token generation in progress. They can be started again on another node."""
        for cancel in self._cancel_callbacks:
            cancel()

    def _reset_progress(self) -> None:
        """Discard the submitted shares, the unseal nonce, and the key kept for a pending seal migration."""
        self._migration_key = None
        self._collector.clear()
        self._nonce = ""

    async def maintain(self, *, writes: bool = True) -> None:
        """Complete a pending seal migration, check the seals' health, and rewrap the root key if a seal has changed.

        Call this every few minutes on every unsealed server. ``writes`` is whether this node may write to the store.
        """
        async with self.lock:
            if self.sealed:
                return
            if writes and self._migration_key is not None:
                await self.root_key.migrate(self._migration_key)
                self._migration_key = None
        # The check runs without the lock, so that an unresponsive seal blocks no operation, least of all sealing.
        if await self.root_key.check_seals() and writes:
            async with self.lock:
                if self.barrier.sealed:
                    return
                await self.root_key.rewrap()
            await self.root_key.check_seals()  # a seal may have failed during the rewrap

    @contextlib.contextmanager
    def _advising_repair(self) -> Iterator[None]:
        """Log ``repair_advice`` if unsealing fails in a way that damaged storage can cause.

        A damaged copy of the root key cannot be told apart from a wrong unseal key.
        """
        try:
            yield
        except (StoreError, WrongShares) as error:
            is_damage = isinstance(error, WrongShares | WrongSealKey | WrongRootKey | StorageDamaged)
            if self.repair_advice and (is_damage or self.mechanism.type in LOCAL_SEAL_TYPES):
                may_be_stale = isinstance(error, WrongShares) and self.storage_type == "raft"
                log.warning(
                    "unsealing failed. %sIf the keys are correct, the storage is damaged. %s",
                    "A node that has missed a rekey needs the old shares first. " if may_be_stale else "",
                    self.repair_advice,
                )
            raise

    async def _submit_share(self, share: bytes, config: ShareConfig) -> None:
        """Add an unseal share. At the threshold, join the pending cluster, or unseal and migrate the seal if needed."""
        self._collector.add(share, "invalid key: ")
        self._nonce = self._nonce or str(uuid4())
        if self._collector.progress < config.threshold:
            return
        try:
            secret = self._collector.combine("invalid key: failed to compute combined key")
        finally:
            self._reset_progress()
        if self.pending_join is not None:
            await self.pending_join.accept(secret)
            return
        try:
            root_key = await self.root_key.unwrap_with_shares(secret)
        except WrongShares as error:
            if await self.root_key.is_wrapped_by_shamir():
                raise WrongShares(f"unable to retrieve stored keys: {error}") from None
            raise WrongShares(f"invalid key: failed to verify recovery key: {error}") from None
        if self.root_key.on_unseal_key is not None:
            await self.root_key.on_unseal_key(secret)
        await self._open_barrier(root_key, is_manual=True)
        if await self.root_key.needs_migration():
            self._migration_key = secret
            with contextlib.suppress(StoreError, Unavailable):  # ``maintain`` retries on the active node
                await self.root_key.migrate(secret)
                self._migration_key = None

    async def _open_barrier(self, root_key: bytes, *, is_manual: bool = False) -> None:
        """Unseal the barrier and run the ``on_unseal`` hook. If the hook fails, seal again."""
        await self.barrier.unseal(root_key)
        try:
            await self.hooks.on_unseal(self.barrier)
        except BaseException as error:
            if is_manual and isinstance(error, WrongRootKey):
                # The root key was right a moment ago, so this node has just caught up with a rekey. The status is not
                # 5xx, because clients would retry, and their old share would spoil the next attempt.
                await self.close_barrier()
                raise InvalidRequest(_STALE_SHARES_MESSAGE) from None
            log.exception("post-unseal setup failed; the server remains sealed")
            await self.close_barrier()
            raise
