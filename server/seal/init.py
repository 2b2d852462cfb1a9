"""``sys/init``: creates the first keys, their shares, and the first root token."""

import base64
import os
from collections.abc import Mapping, Sequence
from typing import Any

from ...common.errors import AlreadyInitialized, InvalidRequest
from ...common.records import record_class
from ...framework.listing import list_recursive
from ...framework.messages import NOTHING
from ...storage.encryption.barrier import KEYRING, ROOT
from ...storage.encryption.keyring import KEY_SIZE
from ...storage.encryption.pgp import PgpKey, check_cost
from ...storage.seals.shamir import ShamirSeal
from .root_key import RECOVERY_KEY, SEAL_CONFIG, SHAMIR_KEY, STORED_ROOT
from .shares import ShareConfig, format_shares, split_key, validate_share_config
from .unseal import SealCore


@record_class(frozen=True, slots=True)
class ExistingKey:
    """An unseal key or recovery key whose shares operators already hold."""

    key: bytes
    config: ShareConfig


async def init_status(core: SealCore) -> dict[str, bool]:
    """Handle ``GET sys/init``."""
    return {"initialized": await core.initialized()}


async def initialize(
    core: SealCore,
    *,
    secret_shares: int = 0,
    secret_threshold: int = 0,
    pgp_keys: Sequence[str] = (),
    root_token_pgp_key: str = "",
    recovery_shares: int = 0,
    recovery_threshold: int = 0,
    recovery_pgp_keys: Sequence[str] = (),
    entries: Mapping[str, bytes] = NOTHING,
    with_token: bool = True,
    stay_open: bool = False,
    existing: ExistingKey | None = None,
) -> dict[str, Any]:
    """Handle ``PUT sys/init``: create the keys, unseal, create a root token, and seal again.

    With ``stay_open``, or if the seal can unseal the server automatically, the server stays unsealed. Returns ``keys``,
    ``keys_base64`` and ``root_token``, and ``recovery_keys`` and ``recovery_keys_base64`` if there are recovery shares.
    The server does not keep any of these. ``entries`` are stored with the keys. Without ``with_token`` there is no root
    token, and ``root_token`` is empty. With an ``existing`` key, its shares are used, and no new ones are created.

    All parameters are checked before anything is written. The keys are written in one batch. If the root token cannot
    be created, the store is restored to its previous state.
    """
    shamir = {
        "secret_shares": secret_shares,
        "secret_threshold": secret_threshold,
        "pgp_keys": pgp_keys,
    }
    recovery = {
        "recovery_shares": recovery_shares,
        "recovery_threshold": recovery_threshold,
        "recovery_pgp_keys": recovery_pgp_keys,
    }
    inapplicable = ",".join(name for name, value in (recovery if core.uses_shamir else shamir).items() if value)
    if inapplicable:
        raise InvalidRequest(f"parameters {inapplicable} not applicable to seal type {core.mechanism.type}")
    await check_cost([*pgp_keys, *recovery_pgp_keys])
    await check_cost([root_token_pgp_key])
    if existing is not None:
        config, keys = existing.config, list[PgpKey]()
    elif core.uses_shamir:
        config = ShareConfig(secret_shares, secret_threshold)
        keys = validate_share_config(config, pgp_keys, "seal")
    else:
        config = ShareConfig(recovery_shares, recovery_threshold)
        keys = validate_share_config(config, recovery_pgp_keys, "recovery") if any(recovery.values()) else []
    token_key = PgpKey(root_token_pgp_key) if root_token_pgp_key else None

    async with core.lock:
        if await core.initialized():
            raise AlreadyInitialized
        if core.hooks.on_initialize is not None:
            await core.hooks.on_initialize()
        was_empty = not await core.physical.list("", limit=1)
        response = await _create_keys(core, config, keys, entries, existing)
        try:
            await core.hooks.on_unseal(core.barrier)
            token = await core.hooks.create_root_token() if with_token else ""
            if token_key:
                token = base64.b64encode(token_key.encrypt(token.encode())).decode()
        except BaseException:
            await core.close_barrier()
            await _roll_back(core, was_empty)
            raise
        if core.uses_shamir and not stay_open:
            await core.close_barrier()
        return response | {"root_token": token}


async def _create_keys(
    core: SealCore,
    config: ShareConfig,
    keys: list[PgpKey],
    extra_entries: Mapping[str, bytes],
    existing: ExistingKey | None,
) -> dict[str, Any]:
    """Generate and store the initial keys, which unseals the barrier, and return the new shares in API format."""
    root_key = os.urandom(KEY_SIZE)
    shared_key = os.urandom(KEY_SIZE) if existing is None else existing.key
    shares = split_key(shared_key, config, keys) if config.shares and existing is None else []
    raw, entries = {SEAL_CONFIG: core.root_key.dump_config(config)}, dict(extra_entries)
    if core.uses_shamir:
        raw[STORED_ROOT] = await ShamirSeal(shared_key).wrap(root_key)
        entries[SHAMIR_KEY] = shared_key
        response: dict[str, Any] = format_shares(shares)
    else:
        raw[STORED_ROOT] = await core.mechanism.wrap(root_key)
        response = format_shares([])
        if config.shares:
            raw[RECOVERY_KEY] = await core.mechanism.wrap(shared_key)
            response |= {f"recovery_{name}": encoded for name, encoded in format_shares(shares).items()}
    await core.barrier.initialize(root_key, core.clock.time(), raw, entries)
    return response


async def _roll_back(core: SealCore, was_empty: bool) -> None:
    """Roll back a failed initialization, whose keys nobody has. If the store was empty before, delete everything."""
    keys = [KEYRING, ROOT, SEAL_CONFIG, STORED_ROOT, SHAMIR_KEY, RECOVERY_KEY]
    if was_empty:
        keys += await list_recursive(core.physical, "")
    await core.physical.commit(dict.fromkeys(keys))
