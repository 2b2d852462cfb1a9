"""Stores the root key, wrapped by a seal. Replaces the root key, and migrates it to another seal."""

import contextlib
import hmac
import logging
import math
import os
from collections.abc import Awaitable, Callable, Container, Mapping
from typing import Any, NamedTuple

import orjson

from ...common.clock import Clock, rfc3339
from ...common.errors import InvalidRequest, StoreError
from ...framework.storage import LEADER_ADDRESS, Batch, Physical
from ...storage.encryption.barrier import Barrier
from ...storage.encryption.keyring import KEY_SIZE
from ...storage.encryption.seal_keys import RECOVERY_KEY as RECOVERY_KEY
from ...storage.encryption.seal_keys import SEAL_CONFIG as SEAL_CONFIG
from ...storage.encryption.seal_keys import SEAL_KEYS
from ...storage.encryption.seal_keys import STORED_ROOT as STORED_ROOT
from ...storage.seals import WrongSealKey
from ...storage.seals.group import MULTISEAL_TYPE, SealGroup, SealHealth, ServerSeal
from ...storage.seals.shamir import ShamirSeal
from .shares import ShareConfig

_log = logging.getLogger(__name__)

SHAMIR_KEY = "core/shamir-key"  # the unseal key, for ``shamir`` only
"""It is encrypted by the barrier, so that an unsealed server can replace the root key without requiring shares."""
UNENCRYPTED_KEYS = SEAL_KEYS | {LEADER_ADDRESS}
"""Entries that a sealed server reads. They are not encrypted with the barrier's keyring."""
LEAK_ADVICE = "Tokens stay valid, so if the old keys have leaked, run `caveau operator lockdown`"
_WRONG_KEY_ADVICE = (
    "Restore the seal's key before you restart the server, or accept its new key with `caveau write -f "
    "sys/rotate/root`. Until then, adding, removing or rotating another seal has no effect on the stored keys, so keep "
    "the previous keys of all seals."
)
_HEALTH_CHECK_INTERVAL_SECONDS = 600.0


class WrongShares(InvalidRequest):
    """The shares can be combined, but do not produce the right key."""


class _WrappedKeys(NamedTuple):
    root: bytes
    recovery: bytes | None


class RootKey:
    """The stored root key.

    ``seal`` is the configured seal. ``disabled_seals`` are those that the configuration marks as disabled, and that
    ``seal`` is to replace in a seal migration.
    """

    def __init__(
        self,
        physical: Physical,
        barrier: Barrier,
        seal: ServerSeal,
        disabled_seals: SealGroup | None,
        clock: Clock,
    ) -> None:
        self.seal = seal
        self.uses_shamir = isinstance(seal, ShamirSeal)
        """Whether the configured seal is Shamir, so that operators hold unseal key shares rather than recovery
        shares.
        """
        self._physical, self._barrier = physical, barrier
        self._disabled_seals = disabled_seals
        self._clock = clock
        # cache: a wrapped root key and the seal that wrapped it
        self._wrapping_seal_cache: tuple[bytes, ServerSeal] | None = None
        self._last_check = -math.inf  # when the seals were last checked
        self._verified: _WrappedKeys | None = None
        """The stored keys that every seal unwrapped in the last check. The result does not hold for any others."""
        self._recovery_keys: dict[bytes, bytes] = {}
        """The recovery key by its wrapped form, to wrap it again after the seal has retired that version of its key."""
        self._problems = barrier.health.problems
        self.on_unseal_key: Callable[[bytes], Awaitable[None]] | None = None
        """Called with each unseal key that is submitted or generated, before it is used. A dev server saves it."""
        self.handover_keys: Callable[[], Awaitable[Mapping[str, bytes]]] | None = None
        """``ClusterNode.handover_keys``, in a cluster."""
        if not self.uses_shamir:
            barrier.unwrap_root_key = self.read

    async def config(self) -> ShareConfig | None:
        """Return the share configuration, or None before initialization.

        With auto-unseal, it describes the recovery shares, and is 0 of 0 if there are none.
        """
        stored = await self._physical.get(SEAL_CONFIG)
        if stored is None:
            return None
        config = orjson.loads(stored)
        return ShareConfig(config["shares"], config["threshold"])

    def dump_config(self, config: ShareConfig) -> bytes:
        """Serialize the seal type and share configuration, as stored at ``SEAL_CONFIG``."""
        return orjson.dumps(
            {"version": 1, "type": self.seal.type, "shares": config.shares, "threshold": config.threshold}
        )

    # Determining which seal wrapped the root key

    async def needs_migration(self) -> bool:
        """Return whether the root key is wrapped by a seal other than the configured one.

        Raises InvalidRequest if that seal is not configured, and StoreError if the result depends on an unreachable
        seal.
        """
        return await self._wrapping_seal() is not self.seal

    async def is_wrapped_by_shamir(self) -> bool:
        """Return whether the root key is currently wrapped by a Shamir seal, regardless of the configuration."""
        return isinstance(await self._wrapping_seal(), ShamirSeal)

    async def is_migration_pending(self) -> bool:
        """Return the result of ``needs_migration`` without contacting a seal, or False if it is not known."""
        try:
            candidates = await self._candidate_seals()
        except InvalidRequest, StoreError:
            return False
        if len(candidates) == 2:
            cached = self._wrapping_seal_cache
            return cached is not None and cached[0] == await self._wrapped_root_key() and cached[1] is not self.seal
        return candidates[0] is not self.seal

    async def _wrapping_seal(self) -> ServerSeal:
        """Return the seal that wrapped the root key. If two are possible, try to unwrap it and cache the result."""
        first, *others = await self._candidate_seals()
        if not others:
            return first
        wrapped = await self._wrapped_root_key()
        if self._wrapping_seal_cache is None or self._wrapping_seal_cache[0] != wrapped:
            try:
                await first.unwrap(wrapped)
            except WrongSealKey:
                first = others[0]
            self._wrapping_seal_cache = wrapped, first
        return self._wrapping_seal_cache[1]

    async def _candidate_seals(self) -> list[ServerSeal]:
        """Return the seals that may have wrapped the root key, without contacting them.

        Two seals of the same type cannot be told apart this way. Raises InvalidRequest if no configured seal matches.
        """
        type_ = orjson.loads(await self._read_required(SEAL_CONFIG))["type"]
        if type_ == ShamirSeal.type:
            return [self.seal if self.uses_shamir else ShamirSeal()]
        wrapped = await self._wrapped_root_key()
        candidates = [
            seal for seal in (self.seal, self._disabled_seals) if isinstance(seal, SealGroup) and seal.may_unwrap(type_)
        ]
        if not candidates:
            raise InvalidRequest(
                f"the store was initialized with seal {type_!r}, but the configuration specifies "
                f'{self.seal.type!r}: configure the original seal, with disabled = "true" to migrate '
                "away from it"
            )
        return [seal for seal in candidates if seal.is_named_in(wrapped)] or [*candidates]

    # Reading the root key

    async def read(self) -> bytes:
        """Unwrap the root key with the configured seal. Raises WrongSealKey, and StoreError if the seal cannot be
        reached."""
        return await self.seal.unwrap(await self._wrapped_root_key())

    async def unwrap_with_shares(self, secret: bytes) -> bytes:
        """Verify ``secret``, the combined unseal or recovery shares, and return the root key. Raises WrongShares."""
        wrapping_seal = await self._wrapping_seal()
        if isinstance(wrapping_seal, ShamirSeal):
            try:
                return await ShamirSeal(secret).unwrap(await self._wrapped_root_key())
            except (WrongSealKey, InvalidRequest) as error:
                raise WrongShares(f"invalid key: {error}") from None
        stored = await self._physical.get(RECOVERY_KEY)
        if stored is None:
            raise WrongShares("no recovery key is configured")
        if not hmac.compare_digest(await wrapping_seal.unwrap(stored), secret):
            raise WrongShares("recovery key does not match submitted values")
        return await wrapping_seal.unwrap(await self._wrapped_root_key())

    async def current_seal_unwraps(self, config: bytes, stored_root: bytes) -> bool:
        """Return whether the current seal can also unwrap another store's root key, such as a snapshot's.

        ``config`` and ``stored_root`` are that store's ``SEAL_CONFIG`` and ``STORED_ROOT``. Raises StoreError if the
        seal cannot be reached.
        """
        wrapping_seal: ServerSeal = await self._wrapping_seal()
        type_ = orjson.loads(config)["type"]
        if isinstance(wrapping_seal, ShamirSeal):
            if type_ != wrapping_seal.type:
                return False
            wrapping_seal = ShamirSeal(await self._seal_key())
        elif type_ == ShamirSeal.type or not wrapping_seal.may_unwrap(type_):
            return False
        try:
            await wrapping_seal.unwrap(stored_root)
        except WrongSealKey:
            return False
        return True

    async def unwrap_other(self, stored_root: bytes) -> bytes:
        """Unwrap another store's ``STORED_ROOT`` with the configured seal, or with this server's unseal key.

        Raises WrongSealKey, and StoreError if the seal cannot be reached.
        """
        seal = ShamirSeal(await self._seal_key()) if self.uses_shamir else self.seal
        return await seal.unwrap(stored_root)

    async def any_seal_unwraps(self, config: bytes, stored_root: bytes) -> bool:
        """Return whether any configured seal, or the right key shares, could unwrap another store's root key.

        ``config`` and ``stored_root`` are that store's ``SEAL_CONFIG`` and ``STORED_ROOT``. Raises StoreError if a seal
        cannot be reached.
        """
        type_ = orjson.loads(config)["type"]
        if type_ == ShamirSeal.type:
            return True
        for seal in (self.seal, self._disabled_seals):
            if isinstance(seal, SealGroup) and seal.may_unwrap(type_):
                with contextlib.suppress(WrongSealKey):
                    await seal.unwrap(stored_root)
                    return True
        return False

    # Replacing the root key, while the barrier is unsealed

    async def replace(self) -> None:
        """Replace the root key, as for ``sys/rotate/root``. Key shares stay valid."""
        config = await self.config()
        assert config is not None, "an open server is initialized"
        if self.uses_shamir:
            # The old keyring decrypts the unseal key, which stays the same, so its holder cannot be locked out.
            await self.replace_seal_key(await self._seal_key(), config, {}, locks_out=False)
            return
        root_key, recovery = os.urandom(KEY_SIZE), await self._physical.get(RECOVERY_KEY)
        raw = {STORED_ROOT: await self.seal.wrap(root_key), SEAL_CONFIG: self.dump_config(config)}
        if recovery is not None:
            raw[RECOVERY_KEY] = await self.wrap_recovery_key(await self._unwrap_recovery_key(recovery))
        await self._store(root_key, raw, {})

    async def replace_seal_key(
        self, seal_key: bytes, config: ShareConfig, entries: Mapping[str, bytes], *, locks_out: bool = True
    ) -> None:
        """Replace the unseal key and the root key, so that neither old shares nor an old root key can open data that is
        stored from now on. ``entries`` (plaintext) are stored with them."""
        if self.on_unseal_key is not None:
            await self.on_unseal_key(seal_key)
        root_key = os.urandom(KEY_SIZE)
        raw = {
            STORED_ROOT: await ShamirSeal(seal_key).wrap(root_key),
            SEAL_CONFIG: self.dump_config(config),
        }
        await self._store(root_key, raw, {**entries, SHAMIR_KEY: seal_key}, locks_out=locks_out)

    async def replace_with_shares(self, secret: bytes, config: ShareConfig, entries: Mapping[str, bytes]) -> None:
        """Like ``replace_seal_key``, but for any seal. With auto-unseal, ``secret`` is the new recovery key."""
        if self.uses_shamir:
            await self.replace_seal_key(secret, config, entries)
            return
        root_key = os.urandom(KEY_SIZE)
        raw = {STORED_ROOT: await self.seal.wrap(root_key), RECOVERY_KEY: await self.wrap_recovery_key(secret)}
        if self.on_unseal_key is not None:
            await self.on_unseal_key(secret)
        await self._store(root_key, raw | {SEAL_CONFIG: self.dump_config(config)}, entries)

    async def migrate(self, secret: bytes) -> None:
        """Migrate to the configured seal, if another one still wraps the root key. ``secret`` is the combined shares.

        The shares stay valid: unseal key shares become recovery shares, or vice versa.
        """
        if not await self.needs_migration():
            return  # another node has already migrated it
        config, root_key = await self.config(), os.urandom(KEY_SIZE)
        assert config is not None, "an open server is initialized"
        raw: dict[str, bytes | None] = {SEAL_CONFIG: self.dump_config(config)}
        if self.uses_shamir:
            raw |= {STORED_ROOT: await ShamirSeal(secret).wrap(root_key), RECOVERY_KEY: None}
            # The old seal unwraps ``secret`` from an earlier snapshot, so only a rekey can lock it out.
            await self._store(root_key, raw, {SHAMIR_KEY: secret}, locks_out=False)
        else:
            raw |= {STORED_ROOT: await self.seal.wrap(root_key), SHAMIR_KEY: None}
            raw[RECOVERY_KEY] = await self.wrap_recovery_key(secret)
            await self._store(root_key, raw, {})
        _log.info("seal migration complete: the seal is now %s. %s", self.seal.type, LEAK_ADVICE)

    async def _store(
        self, root_key: bytes, raw: Batch, entries: Mapping[str, bytes], *, locks_out: bool = True
    ) -> None:
        """Commit a new root key. With ``locks_out``, the old keys cannot decrypt later writes."""
        keys = await self.handover_keys() if self.handover_keys is not None else {}
        rotate_at = self._clock.time() if locks_out else None
        await self._barrier.rekey(root_key, raw, entries, standbys=[*keys.values()], rotate_at=rotate_at)

    # The recovery key

    async def wrap_recovery_key(self, secret: bytes) -> bytes:
        wrapped = await self.seal.wrap(secret)
        self._recovery_keys[wrapped] = secret
        return wrapped

    async def _unwrap_recovery_key(self, wrapped: bytes) -> bytes:
        secret = self._recovery_keys.get(wrapped) or await self.seal.unwrap(wrapped)
        self._recovery_keys = {} if self._barrier.sealed else {wrapped: secret}  # sealing does not wait for the seal
        return secret

    def forget_recovery_key(self) -> None:
        self._recovery_keys, self._verified = {}, None
        self.expire_health_check()  # which reads it again

    # Seal health checks

    def expire_health_check(self) -> None:
        self._last_check = -math.inf

    @property
    def failing(self) -> dict[str, float]:
        """The time since which each failing seal has failed, by name."""
        return {name: problem.since for name, problem in self._problems.of_kind("seal").items()}

    async def check_seals(self) -> bool:
        """Check whether each seal unwraps the root key and the recovery key, unless that was confirmed recently.

        Return whether to call ``rewrap``, because a key lacks a seal, or a seal was removed or has a newer key. The
        server stays unsealed while seals are unreachable.
        """
        if isinstance(self.seal, ShamirSeal):
            return False
        keys = await self._wrapped_keys()
        is_recent = self._clock.monotonic() - self._last_check <= _HEALTH_CHECK_INTERVAL_SECONDS
        if is_recent and keys == self._verified:
            return False
        root = await self.seal.check_health(keys.root)
        causes = {name: f"would not be able to unseal this server: {error}" for name, error in root.failures.items()}
        is_complete, wrong_keys = root.complete, root.wrong_keys
        if keys.recovery is not None and len(causes) < len(self.seal.names):
            try:
                await self._unwrap_recovery_key(keys.recovery)
                recovery = await self.seal.check_health(keys.recovery)
            except StoreError as error:  # a rewrap would fail too
                recovery = SealHealth(True, dict.fromkeys(self.seal.names, str(error)))
            for name, reason in recovery.failures.items():
                causes.setdefault(name, f"would not be able to verify the recovery key: {reason}")
            is_complete &= recovery.complete
            wrong_keys |= recovery.wrong_keys
        self._report_failures(causes, wrong_keys)
        self._verified = keys if is_complete and not causes else None
        self._last_check = self._clock.monotonic()
        # A rewrap replaces the root key, so it cannot keep the part of one seal. It would accept a wrong key, and
        # discard the part that the right key still unwraps. Only the owner can decide that.
        return not is_complete and not wrong_keys and len(root.failures) < len(self.seal.names)

    def _report_failures(self, causes: Mapping[str, str], wrong_keys: Container[str]) -> None:
        for name, cause in causes.items():
            advice = _WRONG_KEY_ADVICE if name in wrong_keys and self.seal.type == MULTISEAL_TYPE else ""
            self._problems.report("seal", name, f"health check failed: seal {name} {cause}", advice=advice)
        for name in self.failing.keys() - causes.keys():
            self._problems.clear("seal", name)
            _log.info("seal %s is reachable again", name)

    async def rewrap(self) -> None:
        """Wrap a new root key, and the recovery key, with the newest keys of the seals."""
        assert isinstance(self.seal, SealGroup), "check_seals has found seals"
        await self.replace()
        _log.info("the root key was replaced, to wrap it with %s. %s", " and ".join(self.seal.names), LEAK_ADVICE)

    async def is_fully_wrapped(self) -> bool:
        """Return whether every seal has unwrapped the root key and the recovery key that are stored now."""
        if self._verified is None:
            return self.uses_shamir
        with contextlib.suppress(StoreError):
            return await self._wrapped_keys() == self._verified
        return False

    def health(self) -> dict[str, Any]:
        """Return the health of each seal and of all together, as in ``sys/seal-backend-status``."""
        names = (self.seal.type,) if isinstance(self.seal, ShamirSeal) else self.seal.names
        backends = [{"name": name, **_health(self.failing.get(name))} for name in names]
        return {**_health(min(self.failing.values(), default=None)), "backends": backends}

    async def _wrapped_keys(self) -> _WrappedKeys:
        return _WrappedKeys(await self._wrapped_root_key(), await self._physical.get(RECOVERY_KEY))

    async def _wrapped_root_key(self) -> bytes:
        return await self._read_required(STORED_ROOT)

    async def _seal_key(self) -> bytes:
        """Return the Shamir unseal key, from its copy behind the barrier."""
        return self._barrier.decrypt(SHAMIR_KEY, await self._read_required(SHAMIR_KEY))

    async def _read_required(self, key: str) -> bytes:
        """Read an entry from the physical store. Raises StoreError if it is missing."""
        value = await self._physical.get(key)
        if value is None:
            raise StoreError(f"storage entry {key!r} is missing: restore it from a snapshot")
        return value


def _health(unhealthy_since: float | None) -> dict[str, Any]:
    """Return the health fields of a seal that has been failing since ``unhealthy_since``. None means that it is
    healthy.
    """
    if unhealthy_since is None:
        return {"healthy": True}
    return {"healthy": False, "unhealthy_since": rfc3339(unhealthy_since)}
