"""Seals and unseals the server: opens the barrier with key shares or automatically, and closes it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Any
from uuid import uuid4

from ... import __version__
from ...framework import tasks
from ...framework.clock import Clock
from ...framework.errors import InvalidRequest, Sealed, StoreError, Unavailable
from ...framework.records import dataclass
from ...framework.storage import Physical
from ...storage.barrier import Barrier
from ...storage.seals.group import SealGroup, ServerSeal
from ...storage.seals.shamir import ShamirSeal
from .root_key import RootKey, WrongShares
from .shares import Collector, ShareConfig, decode_share

log = logging.getLogger(__name__)
_REOPEN_SECONDS = 1.0, 60.0  # shortest and longest pause between attempts to unseal again


@dataclass(frozen=True, slots=True, kw_only=True)
class Hooks:
    """Callbacks for the rest of the server, called when it is sealed or unsealed, and for new root tokens.

    All except ``cluster`` are called with ``SealCore.lock`` held, so they must not wait for an operation of the seal.
    """

    on_unseal: Callable[[Barrier], Awaitable[None]]
    """Start everything that needs the open barrier. If this raises an error, the server is sealed again."""
    on_seal: Callable[[], Awaitable[None]]
    """Stop everything. The barrier is still open. Also called after ``on_unseal`` has failed."""
    create_root_token: Callable[[], Awaitable[str]]
    revoke_root_token: Callable[[str], Awaitable[None]]
    """Called if the new token could not be returned."""
    cluster: Callable[[], Mapping[str, str]]
    """Returns ``cluster_name`` and ``cluster_id``. Only called while the server is unsealed."""
    on_initialize: Callable[[], Awaitable[None]] | None = None
    """Prepares the store for its first entry."""


@dataclass(frozen=True, slots=True)
class Invitation:
    """A cluster that this node can join as soon as people give the shares of the cluster's unseal key."""

    config: ShareConfig
    accept: Callable[[bytes], Awaitable[None]]
    """Joins it with the combined shares. Raises WrongShares. The server is unsealed when it has the cluster's state."""


class SealCore:
    """The only class that opens and closes the barrier.

    Answers are dicts in the format of the API's JSON. ``lock`` serializes all changes of the seal: unsealing, sealing,
    initialization, rekeying and the generation of root tokens.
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
        leaving: SealGroup | None = None,
    ) -> None:
        """``leaving``: the previous seal, if ``seal`` is to replace it."""
        self.physical, self.mechanism = physical, seal
        self.barrier = Barrier(physical)
        self.root_key = RootKey(physical, self.barrier, seal, leaving, clock)
        self.by_shares = self.root_key.by_shares
        self._migrating: bytes | None = None  # the combined shares, until the seal migration is complete
        self.hooks = hooks
        self.clock = clock
        self.lock = asyncio.Lock()
        self._build = {"version": version, "caveau_version": __version__, "build_date": build_date}
        self.storage_type = storage_type
        self._collector = Collector()
        self._nonce = ""
        self._at_seal: list[Callable[[], None]] = []
        self._reopening: asyncio.Task[None] | None = None
        self.invitation: Invitation | None = None  # only while the store is empty

    @property
    def sealed(self) -> bool:
        return self.barrier.sealed

    def at_seal(self, forget: Callable[[], None]) -> None:
        """Call ``forget`` whenever the server is sealed."""
        self._at_seal.append(forget)

    async def status(self) -> dict[str, Any]:
        """Return the answer of ``sys/seal-status``."""
        config = await self.share_config()
        answer: dict[str, Any] = {
            "type": self.mechanism.type,
            "initialized": config is not None,
            "sealed": self.sealed,
            "t": config.threshold if config else 0,
            "n": config.shares if config else 0,
            "progress": self._collector.progress,
            "nonce": self._nonce,
            **self._build,
            "migration": config is not None and self.invitation is None and await self.root_key.migrates(),
        }
        if not self.sealed:
            answer |= self.hooks.cluster()
        answer["recovery_seal"] = not self.by_shares
        if not self.by_shares:
            answer["recovery_seal_type"] = ShamirSeal.type
        answer["storage_type"] = self.storage_type
        return answer

    async def unseal(self, key: str = "", reset: bool = False, migrate: bool = False) -> dict[str, Any]:
        """Handle ``sys/unseal``: add a key share, or with ``reset`` discard the previous ones. Returns the status.

        Raises InvalidRequest if the share is invalid. Also raises it after the last required share if the shares do not
        open the seal. Then all of them are discarded.
        """
        if not key and not reset:
            raise InvalidRequest("'key' must be specified in request body as JSON, or 'reset' set to true")
        async with self.lock:
            if reset:
                if not self.sealed:
                    raise InvalidRequest("vault is unsealed")
                self._forget()
                return await self.status()
            share = decode_share(key)
            config = await self.share_config()
            if config is None:
                raise InvalidRequest("Vault is not initialized")
            if self.sealed:
                migrates = self.invitation is None and await self.root_key.is_left()
                if migrates and not migrate:
                    raise InvalidRequest(
                        f"the seal is to become {self.mechanism.type!r}: give every key with 'migrate' (-migrate)"
                    )
                if migrate and not migrates:
                    raise InvalidRequest("can't perform a seal migration, no migration seal found")
                await self._give(share, config)
            return await self.status()

    @contextlib.asynccontextmanager
    async def unsealed(self) -> AsyncIterator[None]:
        """Keep the server unsealed, and its seal unchanged, until the end of the block. Raises Sealed if it was sealed
        in the meantime."""
        async with self.lock:
            if self.sealed:
                raise Sealed
            yield

    async def auto_unseal(self) -> bool:
        """Unseal without key shares, if the seal can do this and the store is initialized. Returns whether the server
        is unsealed.

        Raises StoreError if the seal cannot be reached. The caller can try again later.
        """
        async with self.lock:
            if self.sealed and not self.by_shares and await self.share_config() is not None:
                if await self.root_key.is_left():
                    log.warning("the seal is to be replaced: give the key shares with 'operator unseal -migrate'")
                else:
                    await self._open(await self.root_key.read())
            return not self.sealed

    async def open_with(self, secret: bytes) -> None:
        """Unseal with ``secret``, the combined shares that were given before the store had its first entry. Raises
        WrongShares."""
        async with self.lock:
            if self.sealed:
                await self._open(await self.root_key.by_authority_of(secret))

    async def open_with_root(self, root_key: bytes) -> None:
        """Unseal with the root key, which another process or member of the cluster has provided."""
        async with self.lock:
            if self.sealed:
                await self._open(root_key)

    async def initialized(self) -> bool:
        """Whether there is a keyring, or this server will receive one from a cluster."""
        return self.invitation is not None or await self.barrier.initialized()

    async def seal(self) -> None:
        """Seal the server, as for ``sys/seal``. Does nothing if it is already sealed."""
        if self._reopening is not None:
            self._reopening.cancel()
            await asyncio.wait([self._reopening])
        async with self.lock:
            await self.close_barrier()

    async def share_config(self) -> ShareConfig | None:
        """Return the number of key shares of this server, or of the cluster that it is to join. None before
        initialization."""
        config = await self.root_key.config()
        return self.invitation.config if config is None and self.invitation is not None else config

    async def required_config(self) -> ShareConfig:
        config = await self.share_config()
        assert config is not None, "an open server is initialized"
        return config

    async def authorize(self, secret: bytes, problem: str) -> None:
        """Check the combined shares of people who authorize an operation. Raises WrongShares, whose message begins with
        ``problem``."""
        try:
            await self.root_key.by_authority_of(secret)
        except WrongShares as error:
            raise WrongShares(f"{problem}: {error}") from None

    async def close_barrier(self) -> None:
        """Seal the server. Call this with ``lock`` held."""
        if self.sealed:
            return
        try:
            await self.hooks.on_seal()
        finally:
            self.barrier.seal()
            self._forget()
            self.abandon()

    async def outdated(self) -> None:
        """Seal the server, because the root key was replaced and this server only has the old one. If the seal can
        unseal it automatically, that happens as soon as possible. Call this with ``lock`` held."""
        if self.by_shares:
            log.error("the root key was replaced while this node could not see it: unseal it again")
        else:
            log.warning("the root key was replaced while this node could not see it; it is sealed, and unseals again")
        await self.close_barrier()
        if not self.by_shares:
            opening = tasks.until_done(self.auto_unseal, "the server could not be unsealed", *_REOPEN_SECONDS)
            self._reopening = asyncio.create_task(opening, name="unseal again")

    def abandon(self) -> None:
        """Cancel operations that need key shares (rekeying, new root token). They can be started again on another
        node."""
        for forget in self._at_seal:
            forget()

    def _forget(self) -> None:
        self._migrating = None
        self._collector.clear()
        self._nonce = ""

    async def maintain(self, *, writes: bool = True) -> None:
        """Complete a seal migration, wrap the root key with the seal's newest key, and check whether the seal can be
        reached. Call this every few minutes on every unsealed server. ``writes``: whether this is the node that
        writes."""
        async with self.lock:
            if self.sealed:
                return
            if writes and self._migrating is not None:
                await self.root_key.migrate(self._migrating)
                self._migrating = None
        # Without the lock, since nobody should wait for a seal that does not answer, least of all to seal the server
        if await self.root_key.examine() and writes:
            async with self.lock:
                if not self.sealed:
                    await self.root_key.renew()

    async def _give(self, share: bytes, config: ShareConfig) -> None:
        self._collector.add(share, "invalid key: ")
        self._nonce = self._nonce or str(uuid4())
        if self._collector.progress < config.threshold:
            return
        try:
            secret = self._collector.combine("invalid key: failed to compute combined key")
        finally:
            self._forget()
        if self.invitation is not None:
            await self.invitation.accept(secret)
            return
        try:
            root_key = await self.root_key.by_authority_of(secret)
        except WrongShares as error:
            if await self.root_key.is_by_shares():
                raise WrongShares(f"unable to retrieve stored keys: {error}") from None
            raise WrongShares(f"invalid key: failed to verify recovery key: {error}") from None
        if self.root_key.on_unseal_key is not None:
            await self.root_key.on_unseal_key(secret)
        await self._open(root_key)
        if await self.root_key.is_left():
            self._migrating = secret
            with contextlib.suppress(StoreError, Unavailable):  # ``maintain`` does it on the node that writes
                await self.root_key.migrate(secret)
                self._migrating = None

    async def _open(self, root_key: bytes) -> None:
        await self.barrier.unseal(root_key)
        try:
            await self.hooks.on_unseal(self.barrier)
        except BaseException:
            log.exception("setting up after unsealing failed; the server stays sealed")
            await self.close_barrier()
            raise
