"""Revokes all sessions of an entity by starting a new generation, and deletes their tokens in the background.

Until then, the generation rejects the tokens (see ``access/tokens/generations.py``).
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from ....common.clock import Clock, is_from_future
from ....common.errors import CaveauError, DamagedEntry
from ....common.records import record_class
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.concurrency.tasks import NamedLocks
from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import IntactView, get_intact
from ....storage.transactions.store import MAX_ATTEMPTS, Store
from ....storage.transactions.transaction import on_commit
from ...access.expiry.expiry import Expiry
from ...access.expiry.expiry_index import DueEntry
from ...access.held import note_background_revocation
from ...access.leases.lease import LOCKDOWN_TIME_KEY
from ...access.tokens.entry import GENERATION
from ...access.tokens.generations import CLEANUP_KIND, CLEANUP_TIME, FIRST, Generation, batch_expiry_key
from ...access.tokens.tokens import TokenStore
from ...mounts.layout import Namespace
from ..store.records import Entity
from ..store.store import IdentityStore

_BATCH_SIZE: Final = 32  # tokens that one transaction examines
_MAX_DESCENDANTS: Final = 8  # of each session in that transaction; ``TokenTrees`` deletes the others
_MAX_WAIT_SECONDS: Final = 10.0


@record_class(eq=False)
class SessionRevocations:
    _namespace: Namespace
    _store: Store
    _tokens: TokenStore
    _identity: IdentityStore
    _expiry: Expiry
    _clock: Clock

    def __post_init__(self) -> None:
        self._locks = NamedLocks()  # by entity ID
        self._expiry.register(CLEANUP_KIND, job=self._clean_up)

    async def revoke(
        self, view: View, entity: Entity, points: Mapping[str, str], spared: Collection[str], login: str, role: str
    ) -> None:
        """Revoke the entity's sessions that a ``Cutoff`` for each of ``points`` (by accessor) covers."""
        for entity_id in (entity.id, *entity.merged):  # tokens keep the ID that their entity had before a merge
            try:
                old = await self._generation(view, entity_id)
                new = old.next(self._clock.time(), points, spared, login, role)
            except DamagedEntry:  # It denies all of the entity's sessions, and may have revoked any of them.
                old, new = FIRST, FIRST.next(await self._time_after_tokens(entity_id))
            self._put(view, entity_id, new)
            if not old.is_pending:
                self._expiry.add(view, CLEANUP_TIME, CLEANUP_KIND, entity_id)
        on_commit(view, self._expiry.wake)

    async def _time_after_tokens(self, entity_id: str) -> float:
        """Return a time that is later than the generations of an entity's tokens, even if the clock was set back."""
        latest, yielder = self._clock.time(), CooperativeYield()
        async for key in self._tokens.by_entity.walk(self._store, self._namespace.prefix, entity_id):
            token = await self._tokens.for_revocation(self._store, key)
            number = token.extensions.get(GENERATION, 0) if token else 0
            latest = max(latest, (number + 1) / 1000)
            await yielder.maybe_yield()
        return latest

    async def may_have_batch_tokens(self, entities: Collection[Entity]) -> bool:
        """This reads outside the request's transaction, so that the user's logins cannot make a revocation fail."""
        for entity_id in {id_ for entity in entities for id_ in (entity.id, *entity.merged)}:
            expiry = await self._tokens.generations.batch_expiry(self._store, self._namespace.token_id, entity_id)
            if expiry > self._clock.time():
                return True
        return False

    async def has_locked_down_since(self, view: ReadView, time: float) -> bool:
        """Return whether a lockdown has revoked all sessions since ``time``. ``view`` is the whole store."""
        lockdown_time = float(await get_intact(view, LOCKDOWN_TIME_KEY) or 0)
        return time <= lockdown_time and not is_from_future(lockdown_time, self._clock.time())

    async def has_revoked_since(self, view: ReadView, entity: Entity, time: float) -> bool:
        """Return whether the entity's sessions were revoked after ``time``, which is in seconds since the epoch."""
        for entity_id in (entity.id, *entity.merged):
            generation = await self._generation(view, entity_id)
            # A revocation while the clock was ahead would otherwise deny logins until the clock has caught up.
            is_plausible = not is_from_future(generation.number / 1000, self._clock.time())
            if is_plausible and generation.has_locked_out("", time):
                return True
        return False

    def forget_batch_expiry(self, view: View, entity: Entity) -> None:
        """Call this for an entity that is being deleted. The cleanup of its tokens deletes its generations."""
        for entity_id in (entity.id, *entity.merged):
            view.delete(batch_expiry_key(self._namespace.token_id, entity_id))

    async def delete_tokens_now(self, entity: Entity) -> None:
        """Delete the revoked tokens of an entity. If that fails or is slow, it is left to the background job."""
        try:
            async with asyncio.timeout(_MAX_WAIT_SECONDS):
                for entity_id in (entity.id, *entity.merged):
                    await self._delete_tokens(entity_id)
        except TimeoutError, CaveauError:
            note_background_revocation()

    async def _clean_up(self, job: DueEntry) -> None:
        """Delete the revoked tokens of an entity, and then the job. Another revocation meanwhile repeats the pass."""
        await self._tokens.by_entity.complete(self._store, self._namespace.prefix)
        while not await self._store.run(self._finish, MAX_ATTEMPTS, job, await self._delete_tokens(job.id)):
            pass

    async def _delete_tokens(self, entity_id: str) -> Generation:
        """Delete the sessions that the current generation revokes, and return that generation.

        One pass finds them all, because the tokens that are issued meanwhile belong to that generation.
        """
        async with self._locks(entity_id):
            generation, keys = await self._generation(self._store, entity_id), list[str]()
            async for key in self._tokens.by_entity.walk(self._store, self._namespace.prefix, entity_id):
                keys.append(key)
                if len(keys) == _BATCH_SIZE:
                    await self._delete_batch(keys, generation)
                    keys.clear()
            await self._delete_batch(keys, generation)
        return generation

    async def _delete_batch(self, keys: Sequence[str], generation: Generation) -> None:
        tokens = self._tokens

        async def delete_sessions(txn: View) -> None:
            yielder = CooperativeYield()
            for key in keys:
                token = await tokens.for_revocation(txn, key)
                # A damaged token has no entity. It might be covered, and would be valid again after a repair.
                if token is not None and (
                    not token.entity_id or await tokens.is_revoked_session(txn, token, generation)
                ):
                    await tokens.trees.revoke(txn, key, limit=_MAX_DESCENDANTS)
                await yielder.maybe_yield()

        await self._store.run(delete_sessions)
        for key in keys:
            await tokens.trees.wait_until_revoked(key)

    async def _finish(self, txn: View, job: DueEntry, generation: Generation) -> bool:
        """Record that the tokens of ``generation`` are deleted. Return False if it is no longer the current one."""
        if await self._generation(txn, job.id) != generation:
            return False
        self._put(txn, job.id, generation.cleaned_up() if await self._may_exist(txn, job.id) else FIRST)
        txn.delete(job.key)
        return True

    async def _may_exist(self, view: ReadView, entity_id: str) -> bool:
        intact = IntactView(view)
        return bool(await self._identity.resolve(intact, entity_id) or intact.skipped)

    async def _generation(self, view: ReadView, entity_id: str) -> Generation:
        return await self._tokens.generations.get(view, self._namespace.token_id, entity_id)

    def _put(self, view: View, entity_id: str, generation: Generation) -> None:
        self._tokens.generations.put(view, self._namespace.token_id, entity_id, generation)
