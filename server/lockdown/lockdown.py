"""A rekey for leaked keys: it also revokes every token, and leaves one new root token.

The old keys and a snapshot reveal the batch generation, and thus let anyone forge batch tokens. The new generation must
be stored under the new encryption key, so the keys are replaced first. That commit also records that the revocation is
due, and no active node serves requests until it has finished that, even after a crash.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from functools import partial
from secrets import token_bytes
from typing import TYPE_CHECKING, Any

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.concurrency.tasks import shield
from ...framework.storage import View
from ...framework.toolkit.intact_reads import get_intact
from ..seal.rekey import Rekey
from ..seal.shares import ShareConfig
from ..seal.unseal import SealCore

if TYPE_CHECKING:
    from ..cluster.rotation import CaRotation
    from ..namespaces.namespaces import Namespaces

_log = logging.getLogger("caveau.server.maintenance.lockdown")

PENDING_KEY = "core/pending-lockdown"
"""The hash of the new root token, from the commit of the new keys until all other tokens are revoked."""
LOCKDOWN_ID_KEY = "core/lockdown-id"
"""A random value that tells each node to delete its local copies of the data. A restore does not bring it back."""


@record_class
class Lockdown:
    """``_rekey`` is the one that replaces the operators' shares: unseal shares, or with auto-unseal recovery shares."""

    _seal: SealCore
    _rekey: Rekey
    _suspend: Callable[[], Awaitable[None]]
    _resume: Callable[[], Awaitable[None]]
    _raft_ca: CaRotation | None  # With PostgreSQL, the CA is derived from the root key.
    _is_held: Callable[[], bool]

    async def start(self, shares: Sequence[str], config: ShareConfig, root_token_hash: str) -> dict[str, Any]:
        """Authorize a rekey with the current ``shares``, and return the new ones. Their verification completes it.

        All shares come in one request. Otherwise, holders who submit theirs for a routine rekey could unknowingly give
        a root token to the user who has started it.
        """
        required = (await self._seal.required_config()).threshold
        if not required:
            raise InvalidRequest("there are no recovery keys yet: create them with sys/rotate/recovery/init")
        if len(shares) != required:
            raise InvalidRequest(f"'keys' must have {required} of the current key shares, but has {len(shares)}")
        return await self._rekey.start_with_shares(shares, config, partial(self._activate, config, root_token_hash))

    async def _activate(self, config: ShareConfig, root_token_hash: str, secret: bytes) -> list[str]:
        switch = asyncio.ensure_future(self._switch(config, root_token_hash, secret))
        try:
            return await shield(switch)
        finally:
            await asyncio.wait([switch])  # a cancelled request must not leave the server suspended, or release the lock

    async def _switch(self, config: ShareConfig, root_token_hash: str, secret: bytes) -> list[str]:
        await self._suspend()  # so that nobody can create tokens faster than they are revoked
        try:
            entries = {PENDING_KEY: root_token_hash.encode()}
            async with AsyncExitStack() as stack:
                entries |= await stack.enter_async_context(self._raft_ca.replacing_leaked_ca()) if self._raft_ca else {}
                await self._seal.root_key.replace_with_shares(secret, config, entries)
        finally:
            self._seal.cancel_operations()
            try:
                await self._resume()
            except BaseException:
                await self._seal.close_barrier()
                raise
        from ..access.held import LEASES_REMAIN, forget_lease_owners

        warnings = await self._raft_ca.retire_leaked_ca() if self._raft_ca else []
        forget_lease_owners()  # an error would suggest that the old keys still apply
        return [*warnings, LEASES_REMAIN] if self._is_held() else warnings


async def revoke_all_credentials(namespaces: Namespaces) -> None:
    """Revoke all tokens, and schedule the revocation of all leases. Call this before serving requests."""
    from ..access.leases.revocations import PREFIX_LEASES_KIND
    from ..identity.credentials.credentials import (
        revoke_after_repair,  # a sealed server does not import the identity engine
    )

    async def revoke_leases(txn: View) -> None:
        """Revoking the tokens is not enough, because no stored token owns the leases of an orphan batch token."""
        for folder in await txn.list("namespaces/"):  # also those of namespaces whose record is damaged
            namespaces.expiry_index.add(txn, f"namespaces/{folder}", namespaces.clock.time(), PREFIX_LEASES_KIND, "")

    await namespaces.store.run(revoke_leases)
    await revoke_after_repair(namespaces.store, namespaces.tokens)


async def finish_lockdown(namespaces: Namespaces) -> None:
    """Revoke all tokens and replace the OIDC keys if a lockdown is pending. Call this before serving requests."""
    store, tokens = namespaces.store, namespaces.tokens
    if (token_hash := await get_intact(store, PENDING_KEY)) is None:
        return
    from ..access.leases.lease import LOCKDOWN_TIME_KEY
    from ..access.tokens.entry import ROOT_PATH, TokenEntry
    from ..identity.oidc.schedule import replace_leaked_keys

    async def add_root_token(txn: View) -> None:
        entry = TokenEntry(
            policies=("root",), path=ROOT_PATH, creation_time=namespaces.clock.time(), display_name="root"
        )
        tokens.adopt(txn, entry._replace(key=token_hash.decode()))
        txn.delete(PENDING_KEY)

    await store.change({LOCKDOWN_TIME_KEY: str(namespaces.clock.time()).encode(), LOCKDOWN_ID_KEY: token_bytes(8)})
    await revoke_all_credentials(namespaces)
    await replace_leaked_keys(store)
    await store.run(add_root_token)  # last, so that a working root token proves that the lockdown is complete
    _log.warning("a lockdown has replaced the keys, and revoked all tokens")
