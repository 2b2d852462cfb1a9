"""The one rule for a lost entry, for ``operator verify -repair`` and for ``operator repair`` alike.

An exact copy is used if there is one. Otherwise:

1. A token is revoked.
2. A secret or a certificate comes from the snapshot. So does any other entry, but only with the owner's consent.
3. Any other entry stays damaged, so that the requests that depend on it fail, until the owner discards it.

What the last lockdown has replaced does not return. An OIDC key from before it gets new key pairs, even if its copy is
exact, and an older cluster CA is not used.

Index entries are then derived from their records (see ``links/``).

See docs/details/repair.md for what this guarantees.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable
from functools import partial
from typing import Protocol, override

from ...common.errors import DamagedEntry, DamagedFile
from ...framework.repair import RepairResult, Risk
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import Decrypt, decrypt_intact, is_stored
from ...storage.damage.damaged_keys import original_key
from ..access.leases.lease import LOCKDOWN_TIME_KEY
from ..cluster.certificates import CA_KEY
from ..identity.oidc.schedule import NAMED_KEY, with_new_pairs
from ..mounts.layout import ENTITY_INDEX_KEY, NAMESPACES
from ..namespaces.lost_mounts import MOUNT_ENTRY_KEY, can_return, detach_mount, detach_namespace
from ..snapshots.records import is_ledger_key
from .links.entries import Correction
from .links.scan import CREDENTIAL_LINK, FORMER_LOGIN_LINK, IDENTITY_LINK, Links
from .lost_tokens import revoke_lost_token
from .risks import Risks

_TERM, _NONCE, TAG = slice(4), slice(5, 17), slice(-16, None)  # of an entry, see ``storage/encryption/barrier.py``
MAX_KEY_SEARCHES = 100
"""Limits the search for flipped bits in keys. So many damaged entries have another cause."""

Step = Callable[[View], Awaitable[RepairResult | None]]


class Ciphertexts(Protocol):
    """Reads entries as they are stored."""

    def get(self, key: str) -> Awaitable[bytes | None]: ...

    def list(self, prefix: str, after: str, limit: int) -> Awaitable[list[str]]: ...


class UncachedView(ReadView):
    """Decrypts what it reads, without a cache and without reporting damage. Raises DamagedEntry."""

    def __init__(self, stored: Ciphertexts, decrypt: Decrypt) -> None:
        self.stored, self.decrypt = stored, decrypt

    @override
    async def get(self, key: str) -> bytes | None:
        entry = await self.stored.get(key)
        value = None if entry is None else decrypt_intact(self.decrypt, key, entry)
        if entry is not None and value is None:
            raise DamagedEntry(key)
        return value

    def is_intact(self, key: str, ciphertext: bytes) -> bool:
        return decrypt_intact(self.decrypt, key, ciphertext) is not None

    @override
    async def list(self, prefix: str = "", after: str = "", limit: int = 0) -> list[str]:
        return await self.stored.list(prefix, after, limit)


class Target(Protocol):
    """The storage of a running or a stopped server. A copy is a ciphertext, which may be damaged, or empty if there is
    none."""

    view: UncachedView

    def exact_copy(self, key: str) -> bytes: ...

    def older_copy(self, key: str) -> bytes: ...

    def may_be_missing(self, key: str) -> bool:
        """Return whether damage to a file may be the reason that there is no entry at ``key``."""

    def allows_older(self, key: str, risk: Risk) -> bool:
        """Return whether the owner consents to the older version of an entry that is not a secret or a certificate."""

    def restore(self, storage: View, key: str, ciphertext: bytes) -> None: ...

    def rewrite(self, storage: View, key: str, value: bytes) -> None:
        """Change an entry that the current step has restored, before the server can use it."""

    async def run(self, key: str, step: Step) -> RepairResult | None:
        """Run ``step``, which replaces the entry at ``key``, atomically."""

    async def raise_alarm(self) -> None:
        """Record that a revocation or a restriction may be lost. This precedes the commit of the current step."""


class RepairEngine:
    """One repair. Afterwards, ``results`` has the result for each storage key."""

    def __init__(self, target: Target, now: float, discard: Collection[str] = ()) -> None:
        """``discard`` has the keys that may be deleted as a last resort."""
        self._target, self._view, self._now, self._discard = target, target.view, now, discard
        self._risks, self._remaining_key_searches = Risks(), MAX_KEY_SEARCHES
        self.results: dict[str, RepairResult] = {}
        self.withheld: set[str] = set()
        """The keys that are still damaged, although an older version exists."""
        self._replaced: set[str] = set()
        self._links = Links(target.view, target.may_be_missing, self._replaced)

    async def restore_exactly(self, damaged: Iterable[str]) -> list[str]:
        """Restore the entries that have an exact copy, and return the keys of the others."""
        return [key for key in sorted(damaged) if not await self._run(key, self._restore_exactly)]

    async def replace(self, lost: Iterable[str]) -> None:
        """Replace the entries that have no exact copy, and make all links agree with their records."""
        # The intact records come first, so that one from a snapshot cannot take their names.
        can_derive, links, records = await self._derive_links(), list[str](), list[str]()
        for key in lost:
            (links if can_derive and IDENTITY_LINK.fullmatch(key) else records).append(key)
        # The mounts come first, because their types show which entries are secrets.
        for key in sorted(records, key=lambda key: (not MOUNT_ENTRY_KEY.fullmatch(key), key)):
            if await self._run(key, self._replace) not in (None, RepairResult.LOST):
                self._replaced.add(key)
        if can_derive and (links or self._replaced):
            await self._derive_links()
        for key in sorted(links):
            await self._run(key, self._drop_unclaimed)

    async def _derive_links(self) -> bool:
        """Apply the corrections that need no decision. Returns False if a damaged file hides some of the records."""
        try:
            corrections = await self._links.scan()
        except DamagedFile:
            return False
        for correction in corrections:
            derive = partial(self._derive, correction)
            if not correction.is_disputed and (result := await self._target.run(correction.key, derive)):
                self.withheld.discard(correction.key)
                if self.results.get(correction.key, RepairResult.LOST) is RepairResult.LOST:
                    self.results[correction.key] = result
        return True

    async def _derive(self, correction: Correction, storage: View) -> RepairResult | None:
        await is_stored(storage, correction.source)  # so that a concurrent change of the record repeats this step
        if correction not in await self._links.corrections(correction.source):
            return None
        # A damaged link has made requests fail, but a missing or wrong one may have let a revocation succeed in vain.
        stored = await self._view.stored.get(correction.key)
        if stored is None or self._view.is_intact(correction.key, stored):
            await self._target.raise_alarm()
        if correction.value is None:
            storage.delete(correction.key)
        else:
            storage.put(correction.key, correction.value)
        return RepairResult.REVOKED if correction.revokes else RepairResult.REPAIRED

    async def _drop_unclaimed(self, key: str, stored: bytes, storage: View) -> RepairResult:
        """Delete a damaged link that no record claims, unless it may belong to a record that is still damaged.

        Without the link to such a record, a disabled user would get a new entity at the next login.
        """
        await self._target.raise_alarm()  # its key may be what is left of another one
        if key.startswith(tuple(self._links.with_unreadable_identities)):
            return RepairResult.LOST
        storage.delete(key)
        return RepairResult.REPAIRED

    async def _run(
        self, key: str, replace: Callable[[str, bytes, View], Awaitable[RepairResult | None]]
    ) -> RepairResult | None:
        async def step(storage: View) -> RepairResult | None:
            stored = await self._view.stored.get(key)  # a request may have replaced it
            return None if stored is None or self._view.is_intact(key, stored) else await replace(key, stored, storage)

        if result := await self._target.run(key, step):
            self.results[key] = result
        return result

    async def _restore_exactly(self, key: str, stored: bytes, storage: View) -> RepairResult | None:
        older = self._target.older_copy(key)
        copies = self._target.exact_copy(key), older if is_same_write(stored, older) else b""
        if exact := next(filter(partial(self._view.is_intact, key), copies), None):
            return RepairResult.REBUILT if await self._restore(storage, key, exact) else RepairResult.REPAIRED
        # The entry may be intact under a key with a flipped bit. Without its real key, a policy would seem absent.
        self._remaining_key_searches -= 1
        search = partial(original_key, self._view.decrypt, key.encode(), stored)
        if self._remaining_key_searches < 0 or not (original := await asyncio.to_thread(search)):
            return None
        is_absent = await self._view.stored.get(original) is None  # otherwise the server has written a newer one
        is_rebuilt = is_absent and await self._restore(storage, original, stored)
        storage.delete(key)
        return RepairResult.REBUILT if is_rebuilt else RepairResult.REPAIRED

    async def _restore(self, storage: View, key: str, copy: bytes) -> bool:
        """Restore an intact copy. Returns whether it had leaked key pairs, which were replaced."""
        self._target.restore(storage, key, copy)
        if not (NAMED_KEY.fullmatch(key) and await self._predates_lockdown(copy)):
            return False
        self._target.rewrite(storage, key, await with_new_pairs(self._view.decrypt(key, copy)))
        return True

    async def _predates_lockdown(self, copy: bytes) -> bool:
        """Return whether a ciphertext may be from before the last lockdown."""
        # A lockdown adds an encryption key before it records its time, so the terms tell the order without a clock.
        lockdown = await self._view.stored.get(LOCKDOWN_TIME_KEY)
        if lockdown is None:
            return False
        return not self._view.is_intact(LOCKDOWN_TIME_KEY, lockdown) or copy[_TERM] < lockdown[_TERM]

    async def _replace(self, key: str, stored: bytes, storage: View) -> RepairResult:
        if await revoke_lost_token(storage, self._view, key, self._now):
            return RepairResult.REVOKED
        if is_ledger_key(key):  # The snapshot may be from the original of this server, whose files it would delete.
            storage.delete(key)
            return RepairResult.DISCARDED
        if key == ENTITY_INDEX_KEY:  # the server writes it again after a scan of the tokens
            storage.delete(key)
            return RepairResult.REBUILT
        if FORMER_LOGIN_LINK.fullmatch(key):  # No record claims it, or it would have been derived.
            storage.put(key, b"")
            return RepairResult.REPAIRED
        risk, copy = await self._risks.of(self._view, key), self._target.older_copy(key)
        if key == CA_KEY and await self._predates_lockdown(copy):  # Without a stored CA, the server creates one.
            copy = b""
        older, is_mount = decrypt_intact(self._view.decrypt, key, copy), MOUNT_ENTRY_KEY.fullmatch(key)
        is_usable = older is not None and (not is_mount or await can_return(storage, key, older))
        if is_usable and (risk is Risk.DATA or self._target.allows_older(key, risk)):
            has_new_pairs = await self._restore(storage, key, copy)
            is_rebuilt = has_new_pairs or await self._risks.reconcile(storage, key, older, self._now)
            result = RepairResult.REBUILT if is_rebuilt else RepairResult.OLDER
        elif is_usable and key not in self._discard:
            self.withheld.add(key)
            return RepairResult.LOST
        elif risk is not Risk.ESSENTIAL and key not in self._discard:
            result = RepairResult.LOST
        elif CREDENTIAL_LINK.fullmatch(key):
            storage.put(key, b"")
            result = RepairResult.REBUILT
        elif is_mount:
            result = await detach_mount(storage, key, older, self._now)
        else:
            storage.delete(key)
            result = (
                RepairResult.REBUILT
                if await self._risks.reconcile(storage, key, None, self._now)
                else RepairResult.DISCARDED
            )
            if key.startswith(NAMESPACES):
                await detach_namespace(storage, key)
        # Even a restriction that stays damaged may be lost, because no copy confirms that its key is intact.
        if result is not RepairResult.LOST or risk is not Risk.DATA:
            await self._target.raise_alarm()
        return result


def is_same_write(damaged: bytes, intact: bytes) -> bool:
    """Return whether two ciphertexts come from the same write. Each write has its own random nonce and its own tag."""
    return len(intact) > _NONCE.stop and any(damaged[part] == intact[part] for part in (_NONCE, TAG))
