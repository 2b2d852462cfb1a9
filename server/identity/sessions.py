"""Finds and revokes the sessions of an entity.

A session is a service token of the entity that is not a child of another one of its tokens, usually the result of a
login. Revoking it revokes its child tokens and all their leases. Batch tokens are not stored, so they cannot be listed
or revoked individually.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from typing import Final

from ...framework.clock import Clock
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.errors import InvalidRequest, PermissionDenied
from ...storage.store import Store
from ..access.leases.leases import Leases
from ..access.requests.privileged import root_view, with_root_view
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests, constant_handler
from ..access.tokens.anchors import is_anchor, needs_anchor, own_anchor
from ..access.tokens.entry import TokenEntry
from ..access.tokens.generations import ALL_MOUNTS
from ..access.tokens.tokens import TokenStore
from ..mounts.layout import Namespace
from ..mounts.mounts import Router
from .records import Entity
from .session_revocations import SessionRevocations

MAX_EXAMINED_TOKENS: Final = 10_000
"""How many tokens a revocation reads to count them, so that its duration does not depend on their number."""
_MAX_LEASE_OWNERS: Final = 1000  # tokens whose leases are listed
_REVOKE_PATH: Final = "auth/token/revoke-accessor"


@dataclass
class Sessions:
    _namespace: Namespace
    _router: Router
    _store: Store
    _tokens: TokenStore
    _leases: Leases
    _session_revocations: SessionRevocations
    _clock: Clock

    async def tokens_of(self, entity: Entity) -> list[TokenEntry]:
        """Return all stored tokens of an entity and of those that were merged into it, even expired ones.

        This reads outside the transaction, which the entity could otherwise make conflict by renewing a token.
        """
        keys = await self._tokens.by_entity.keys(self._store, self._namespace.prefix, _ids(entity))
        return [token async for token in self._read_tokens(keys) if not is_anchor(token.key)]

    async def _first_tokens_of(self, entity: Entity, limit: int) -> tuple[list[TokenEntry], bool]:
        """Return up to ``limit`` stored tokens of an entity, with its anchors, and whether that is all.

        This is for what a revocation reports. It reads outside the transaction, so it conflicts with nothing.
        """
        keys = list[str]()
        for entity_id in _ids(entity):
            async for key in self._tokens.by_entity.walk(self._store, self._namespace.prefix, entity_id):
                if len(keys) > limit:
                    break
                keys.append(key)
        tokens = [token async for token in self._read_tokens(keys[:limit])]
        return tokens, len(keys) <= limit

    async def leases_of(self, entity: Entity, limit: int) -> tuple[list[tuple[str, str]], bool]:
        """Return the (namespace ID, lease ID) pairs of the leases of the entity's tokens and their descendants, and
        whether the list is complete.

        Descendants can belong to other entities and namespaces. The list is only for the report, so it is bounded, and
        is read outside the transaction.
        """
        yielder = CooperativeYield()
        tokens, is_complete = await self._first_tokens_of(entity, _MAX_LEASE_OWNERS // 2)  # half are descendants
        keys = [token.key for token in tokens]
        seen, leases = set(keys), list[tuple[str, str]]()
        while keys and len(leases) <= limit and len(seen) <= _MAX_LEASE_OWNERS:
            key = keys.pop()
            leases += await self._leases.owned_by(self._store, key, limit + 1)
            children = set(await self._store.list(self._tokens.children(key), limit=_MAX_LEASE_OWNERS + 1)) - seen
            seen |= children
            keys += children
            await yielder.maybe_yield()
        return leases[:limit], is_complete and not keys and len(leases) <= limit

    async def _read_tokens(self, keys: Iterable[str]) -> AsyncIterator[TokenEntry]:
        yielder = CooperativeYield()
        for key in keys:
            if (token := await self._tokens.for_revocation(self._store, key)) is not None:
                yield token
            await yielder.maybe_yield()

    async def of(self, entity: Entity, mounts: Collection[str] | None = None) -> list[TokenEntry]:
        """Return the valid sessions of an entity, newest first. ``mounts`` selects auth mounts by their accessors."""
        sessions = await self._sessions_among(entity, await self.tokens_of(entity), self._mount_points(mounts))
        unexpired = (token for token in sessions if not 0 < token.expire_time <= self._clock.time())
        return sorted(unexpired, key=lambda token: token.creation_time, reverse=True)

    async def _sessions_among(
        self, entity: Entity, candidates: Iterable[TokenEntry], points: Mapping[str, str]
    ) -> list[TokenEntry]:
        """Return those of an entity's tokens that are sessions from the auth mounts at ``points``, and may be valid."""
        tokens, store, now = self._tokens, self._store, self._clock.earliest()
        sessions, yielder = list[TokenEntry](), CooperativeYield()
        prefixes = tuple(points.values())
        for token in candidates:
            await yielder.maybe_yield()
            if is_anchor(token.key) or not token.path.startswith(prefixes) or 0 < token.expire_time <= now:
                continue
            parent = await tokens.for_revocation(store, token.parent) if token.parent else None
            if (parent is None or parent.entity_id not in _ids(entity)) and await tokens.unless_revoked(store, token):
                sessions.append(token)
        return sessions

    async def revoke(
        self, req: CoreRequest, entity: Entity, accessor: str, mounts: Collection[str] | None, *, is_own: bool
    ) -> None:
        """Revoke one session. Raises InvalidRequest if the entity has none with this accessor.

        Unless it is the caller's own, this raises PermissionDenied if the caller may not revoke it by its accessor.
        """
        trees, token = self._tokens.trees, await self._tokens.by_accessor(root_view(req), accessor, to_revoke=True)
        candidates = [token] if token is not None and token.entity_id in _ids(entity) else []
        sessions = await self._sessions_among(entity, candidates, self._mount_points(mounts))
        if not sessions:
            raise InvalidRequest("the entity has no session with this accessor")
        if not is_own:
            await self._authorize(req, [accessor])
        await trees.revoke(root_view(req), sessions[0].key)
        req.after_commit.append(partial(trees.wait_until_revoked, sessions[0].key))

    async def revoke_all(
        self, req: CoreRequest, entity: Entity, mounts: Collection[str] | None, spared: Collection[str], *, is_own: bool
    ) -> tuple[int, bool]:
        """Revoke an entity's sessions except ``spared``. Returns their number, and whether all of them were counted.

        Unless they are the caller's own, this raises PermissionDenied if the caller may not revoke them by their
        accessors.
        """
        revocations, points = self._session_revocations, self._mount_points(mounts)
        tokens, is_complete = await self._first_tokens_of(entity, MAX_EXAMINED_TOKENS)
        sessions = [token for token in await self._sessions_among(entity, tokens, points) if token.key not in spared]
        if not is_own:
            # The sessions that were not examined need a rule that allows any accessor.
            await self._authorize(req, [session.accessor for session in sessions] + ([] if is_complete else ["*"]))
        await revocations.revoke(root_view(req), entity, points, spared)
        if is_complete:  # then the response can wait until they no longer appear in listings
            req.after_commit.append(partial(revocations.delete_tokens_now, entity))
        return len(sessions), is_complete

    async def authorize_batch_revocation(self, req: CoreRequest, entity: Entity) -> None:
        """Raise PermissionDenied if an entity has batch tokens from logins, unless the caller may revoke any
        accessor."""
        tokens, _ = await self._first_tokens_of(entity, MAX_EXAMINED_TOKENS)
        keys = [token.key for token in tokens]
        for entity_id in _ids(entity):  # A revocation that spared a batch token has deleted its shared anchor.
            generation = await self._tokens.generations.get(root_view(req), self._namespace.token_id, entity_id)
            keys += [key for cutoff in generation.cutoffs for key in cutoff.spared]
        await self._authorize(req, ["*"] if any(map(is_anchor, keys)) else [])

    async def _caller_lineage(self, req: CoreRequest) -> list[TokenEntry]:
        """Return the caller's token and its ancestors. Revoking any of them would revoke the caller."""
        lineage, token, yielder = list[TokenEntry](), req.token, CooperativeYield()
        while token is not None:
            lineage.append(token)
            token = await self._tokens.by_key(root_view(req), token.parent) if token.parent else None
            await yielder.maybe_yield()
        return lineage

    async def of_caller(self, req: CoreRequest, entity: Entity) -> set[str]:
        """Return the hashes of the entity's sessions on which the caller's token or its leases depend."""
        lineage = await self._caller_lineage(req)
        sessions = {
            token.key or self._tokens.hash(req.logical_request.token)  # a batch token has no key
            for token, parent in zip_longest(lineage, lineage[1:])
            if token.entity_id in _ids(entity) and (parent is None or parent.entity_id != token.entity_id)
        }
        return sessions | {own_anchor(req.caller).key} if sessions and needs_anchor(req.caller) else sessions

    async def _authorize(self, req: CoreRequest, accessors: Sequence[str]) -> None:
        """Raise PermissionDenied unless the caller may revoke each accessor. Subrequests name them in the audit log.

        All but the first follow the commit, so that a user with many sessions cannot delay their revocation.
        """
        subrequests, yielder = Subrequests(req), CooperativeYield()
        for accessor in accessors:
            if not subrequests.may("update", _REVOKE_PATH, {"accessor": accessor}):
                await _send_revocation(req, accessor)
            await yielder.maybe_yield()
        for accessor in accessors[:1]:
            await _send_revocation(req, accessor)

        async def audit_others() -> None:
            if (connection := req.logical_request.connection) is not None:
                connection.has_no_limit = True  # The work is bounded, and the response may hold the only invitation.
            committed = with_root_view(req, self._store, after_commit=[])
            for accessor in accessors[1:]:
                with suppress(PermissionDenied):  # The caller has lost access meanwhile, which is logged too.
                    await _send_revocation(committed, accessor)
                await yielder.maybe_yield()

        if len(accessors) > 1:
            req.after_commit.append(audit_others)

    def _mount_points(self, mounts: Collection[str] | None) -> Mapping[str, str]:
        """Return the points of the auth mounts with these accessors, by accessor. None stands for all mounts."""
        if mounts is None:
            return ALL_MOUNTS
        return {mount.entry.accessor: mount.point for mount in self._router if mount.entry.accessor in mounts}


async def _send_revocation(req: CoreRequest, accessor: str) -> None:
    """Make a subrequest that is authorized and audited like the revocation of one accessor, but has no effect."""
    await Subrequests(req).send("update", _REVOKE_PATH, {"accessor": accessor}, constant_handler({}))


def _ids(entity: Entity) -> tuple[str, ...]:
    return entity.id, *entity.merged
