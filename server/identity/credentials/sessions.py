"""Finds and revokes the sessions of an entity.

A session is a service token of the entity that is not a child of another one of its tokens, usually the result of a
login. Revoking it revokes its child tokens and all their leases. Batch tokens are not stored, so they cannot be listed
or revoked individually.

A user's sessions are those of their entity, and those that their logins have left with other entities.
"""

from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from typing import Final, NamedTuple

from ....common.clock import Clock
from ....common.errors import DamagedEntry, InvalidRequest, PermissionDenied
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import ReadView
from ....framework.toolkit.intact_reads import IntactView
from ....storage.transactions.store import Store
from ...access.held import note_background_revocation
from ...access.leases.leases import Leases
from ...access.requests.privileged import root_view, with_root_view
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests, constant_handler
from ...access.tokens.entry import TokenEntry, login_key
from ...access.tokens.generations import ALL_MOUNTS
from ...access.tokens.lease_parents import is_lease_parent, login_path, needs_lease_parent, own_lease_parent
from ...access.tokens.tokens import TokenStore
from ...mounts.layout import Namespace
from ...mounts.mounts import Router
from ..base import AliasFormatter
from ..store.former_logins import Record
from ..store.records import Entity
from ..store.store import IdentityStore
from .session_revocations import SessionRevocations

MAX_EXAMINED_TOKENS: Final = 10_000
"""How many tokens a revocation reads to count them, so that its duration does not depend on their number."""
_MAX_LEASE_OWNERS: Final = 1000  # tokens whose leases are listed
REVOKE_PATH: Final = "auth/token/revoke-accessor"


class Scope(NamedTuple):
    """The sessions of an entity from the auth mounts at ``points`` (by accessor). The others are as in ``Cutoff``."""

    entity: Entity
    points: Mapping[str, str]
    login: str = ""
    role: str = ""

    def has(self, token: TokenEntry) -> bool:
        return login_path(token).startswith(tuple(self.points.values())) and self.has_user_of(token)

    def has_user_of(self, token: TokenEntry) -> bool:
        is_from_login = token.may_be_from(min(self.points, default=""), self.login) and token.may_be_of_role(self.role)
        return token.entity_id in _ids(self.entity) and is_from_login


@dataclass
class Sessions:
    _namespace: Namespace
    _router: Router
    _store: Store
    _tokens: TokenStore
    _leases: Leases
    _identity: IdentityStore
    _session_revocations: SessionRevocations
    _clock: Clock

    async def scopes(
        self, req: CoreRequest, entity: Entity, mounts: Collection[str] | None, damaged: set[str]
    ) -> list[Scope]:
        """Return the scopes of a user's sessions, the entity's own first. ``mounts`` selects mounts by accessor.

        The keys of damaged records are added to ``damaged``. The scopes of former logins may then be incomplete.
        """
        view, former_logins = IntactView(self._identity.view(req)), self._identity.former_logins
        records = list[Record]()
        for alias in entity.aliases:
            records += await self._records_named(self._identity.view(req), alias.mount_accessor, alias.name)
        for id_ in (*_ids(entity), *(alias.id for alias in entity.aliases)):
            records += await former_logins.owned_by(view, id_)
        damaged |= view.skipped
        selected = [record for record in records if mounts is None or record[2] in mounts]
        former = await self._scopes_of(self._identity.view(req), selected, damaged)
        own = Scope(entity, ALL_MOUNTS if mounts is None else self._mount_points(mounts))
        return [own, *(scope for scope in former if scope.entity.id != entity.id)]

    def login_scope(self, entity: Entity, accessor: str, alias_name: str) -> Scope:
        return Scope(entity, self._mount_points([accessor]), login_key(accessor, alias_name))

    async def former_scopes(self, view: ReadView, accessor: str, alias_name: str, damaged: set[str]) -> list[Scope]:
        """Return the scopes of the sessions that a login has left with the entities that it has belonged to."""
        return await self._scopes_of(view, await self._records_named(view, accessor, alias_name), damaged)

    async def _records_named(self, view: ReadView, accessor: str, alias_name: str) -> list[Record]:
        mount = AliasFormatter(self._router).entry(accessor)
        return await self._identity.former_logins.named(view, accessor, alias_name, mount)

    async def _scopes_of(self, view: ReadView, records: Iterable[Record], damaged: set[str]) -> list[Scope]:
        scopes = dict[tuple[str, str], Scope]()  # Several records can lead to one entity, for example after a merge.
        for _, entity_id, accessor, name in records:
            try:
                entity = await self._identity.resolve(view, entity_id)
            except DamagedEntry as error:
                entity = Entity.unknown(entity_id)
                damaged.add(error.key)
            scope = entity and self.login_scope(entity, accessor, name)
            # The tokens of the token mount come from no login, and look like all child tokens.
            if scope and scope.points[accessor] != "auth/token/":
                scopes[scope.entity.id, scope.login] = scope
        return list(scopes.values())

    async def tokens_of(self, entity: Entity) -> list[TokenEntry]:
        """Return all stored tokens of an entity and of those that were merged into it, even expired ones.

        This reads outside the transaction, which the entity could otherwise make conflict by renewing a token.
        """
        keys = await self._tokens.by_entity.keys(self._store, self._namespace.prefix, _ids(entity))
        return [token async for token in self._read_tokens(keys) if not is_lease_parent(token.key)]

    async def first_tokens_of(self, scopes: Sequence[Scope], limit: int) -> tuple[list[TokenEntry], bool]:
        """Return up to ``limit`` stored tokens and lease parents of the scopes' entities, and whether that is all.

        It does not complete the index. It reads outside the transaction, so it conflicts with nothing.
        """
        keys = dict[str, None]()
        for entity_id in dict.fromkeys(id_ for scope in scopes for id_ in _ids(scope.entity)):
            async for key in self._tokens.by_entity.walk(self._store, self._namespace.prefix, entity_id):
                if len(keys) > limit:
                    break
                keys[key] = None
        tokens = [token async for token in self._read_tokens([*keys][:limit])]
        return tokens, len(keys) <= limit

    async def leases_of(self, scopes: Sequence[Scope], limit: int) -> tuple[list[tuple[str, str]], bool]:
        """Return the (namespace ID, lease ID) pairs of the leases of the tokens in ``scopes`` and their descendants,
        and whether the list is complete. It includes the leases that have outlived a token of these entities.

        Descendants can belong to other entities and namespaces. The list is only for the report, so it is bounded, and
        is read outside the transaction.
        """
        yielder = CooperativeYield()
        tokens, is_complete = await self.first_tokens_of(scopes, _MAX_LEASE_OWNERS // 2)  # half are descendants
        seen = {token.key for token in tokens if _is_in(scopes, token) or not token.entity_id}  # or it is damaged
        for entity_id in {id_ for scope in scopes for id_ in _ids(scope.entity)}:
            owners = await self._leases.tokens_of(self._store, entity_id, _MAX_LEASE_OWNERS + 1)
            seen.update([key for key in owners if await self._tokens.for_revocation(self._store, key) is None])
            is_complete = is_complete and len(owners) <= _MAX_LEASE_OWNERS
        keys, leases = sorted(seen), list[tuple[str, str]]()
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

    async def of(self, scopes: Sequence[Scope]) -> list[TokenEntry]:
        """Return the valid sessions in ``scopes``, newest first."""
        tokens = {token.key: token for scope in scopes for token in await self.tokens_of(scope.entity)}
        sessions = await self._sessions_among(scopes, tokens.values())
        unexpired = (token for token in sessions if not 0 < token.expire_time <= self._clock.time())
        return sorted(unexpired, key=lambda token: token.creation_time, reverse=True)

    async def _sessions_among(self, scopes: Sequence[Scope], candidates: Iterable[TokenEntry]) -> list[TokenEntry]:
        """Return the tokens that are sessions in ``scopes``, and may be valid."""
        tokens, store, now = self._tokens, self._store, self._clock.earliest()
        sessions, yielder = list[TokenEntry](), CooperativeYield()
        for token in candidates:
            await yielder.maybe_yield()
            if is_lease_parent(token.key) or not _is_in(scopes, token) or 0 < token.expire_time <= now:
                continue
            parent = await tokens.for_revocation(store, token.parent) if token.parent else None
            if (parent is None or not _is_in(scopes, parent)) and await tokens.may_be_valid(store, token):
                sessions.append(token)
        return sessions

    async def revoke(self, req: CoreRequest, scopes: Sequence[Scope], accessor: str, *, is_own: bool) -> None:
        """Revoke one session. Raises InvalidRequest if ``scopes`` have none with this accessor.

        Unless it is the caller's own, this raises PermissionDenied if the caller may not revoke it by its accessor.
        """
        token = await self._tokens.by_accessor(root_view(req), accessor, to_revoke=True)
        # Nothing shows whose a damaged token is, so reading it again raises DamagedEntry.
        token = token and await self._tokens.by_key(root_view(req), token.key)
        sessions = await self._sessions_among(scopes, [] if token is None else [token])
        if not sessions:
            raise InvalidRequest("the entity has no session with this accessor")
        if not is_own:
            await self.authorize(req, [accessor])
        await self._revoke_each(req, sessions)

    async def _revoke_each(self, req: CoreRequest, sessions: Iterable[TokenEntry]) -> None:
        for session in sessions:
            await self._tokens.trees.revoke(root_view(req), session.key)
            req.after_commit.append(partial(self._tokens.trees.wait_until_revoked, session.key))

    async def revoke_all(
        self, req: CoreRequest, scopes: Sequence[Scope], spared: Collection[str], *, is_own: bool, keeps_batch: bool
    ) -> tuple[int, bool]:
        """Revoke the sessions in ``scopes`` except ``spared``. Returns their number, and whether all were counted.

        Unless they are the caller's own, this raises PermissionDenied if the caller may not revoke them by their
        accessors. ``keeps_batch`` leaves batch tokens valid, and also damaged tokens, which cannot be counted.
        """
        if keeps_batch:  # No generation will reject the sessions that the index lacks.
            await self._tokens.by_entity.complete(self._store, self._namespace.prefix)
        tokens, is_complete = await self.first_tokens_of(scopes, MAX_EXAMINED_TOKENS)
        sessions = [token for token in await self._sessions_among(scopes, tokens) if token.key not in spared]
        if not is_own:
            # The sessions that were not examined need a rule that allows any accessor.
            await self.authorize(req, [session.accessor for session in sessions] + ([] if is_complete else ["*"]))
        if keeps_batch:
            await self._revoke_each(req, sessions)
            is_intact = all(token.entity_id for token in tokens)  # a damaged token has no entity
            return len(sessions), is_intact and not self._tokens.by_entity.may_lack_tokens(self._namespace.prefix)
        for entity, points, login, role in scopes:
            await self._session_revocations.revoke(root_view(req), entity, points, spared, login, role)
            if is_complete:  # then the response can wait until they no longer appear in listings
                req.after_commit.append(partial(self._session_revocations.delete_tokens_now, entity))
            else:
                note_background_revocation()
        return len(sessions), is_complete

    async def _caller_lineage(self, req: CoreRequest) -> list[TokenEntry]:
        """Return the caller's token and its ancestors. Revoking any of them would revoke the caller."""
        lineage, token, yielder = list[TokenEntry](), req.token, CooperativeYield()
        while token is not None:
            lineage.append(token)
            token = await self._tokens.by_key(root_view(req), token.parent) if token.parent else None
            await yielder.maybe_yield()
        return lineage

    async def of_caller(self, req: CoreRequest, scopes: Sequence[Scope]) -> set[str]:
        """Return the hashes of the sessions in ``scopes`` on which the caller's token or its leases depend."""
        lineage = await self._caller_lineage(req)
        sessions = {
            token.key or self._tokens.hash(req.logical_request.token)  # a batch token has no key
            for token, parent in zip_longest(lineage, lineage[1:])
            if any(scope.has_user_of(token) for scope in scopes)
            and (parent is None or parent.entity_id != token.entity_id)
        }
        return (
            sessions | {own_lease_parent(req.caller).key} if sessions and needs_lease_parent(req.caller) else sessions
        )

    async def authorize(self, req: CoreRequest, accessors: Sequence[str]) -> None:
        """Raise PermissionDenied unless the caller may revoke each accessor. Subrequests name them in the audit log.

        All but the first follow the commit, so that a user with many sessions cannot delay their revocation.
        """
        subrequests, yielder = Subrequests(req), CooperativeYield()
        for accessor in accessors:
            if not subrequests.may("update", REVOKE_PATH, {"accessor": accessor}):
                await _send_revocation(req, accessor)
            await yielder.maybe_yield()
        for accessor in accessors[:1]:
            await _send_revocation(req, accessor)

        async def audit_others() -> None:
            req.logical_request.lift_time_limit()  # the work is bounded, and the log must name every session
            committed = with_root_view(req, self._store, after_commit=[])
            for accessor in accessors[1:]:
                with suppress(PermissionDenied):  # The caller has lost access meanwhile, which is logged too.
                    await _send_revocation(committed, accessor)
                await yielder.maybe_yield()

        if len(accessors) > 1:
            req.after_commit.append(audit_others)

    def _mount_points(self, accessors: Iterable[str]) -> Mapping[str, str]:
        """Return the points of auth mounts by accessor. A disabled one matches no path."""
        points = {mount.entry.accessor: mount.entry.point for mount in self._router}
        return {accessor: points.get(accessor, accessor) for accessor in accessors}


def manageable_webhooks(req: CoreRequest, full_paths: Iterable[str]) -> list[str]:
    """Return the relative paths of the webhooks that the caller may disable. A response names no others."""
    paths = (path.removeprefix(req.namespace.path).partition("sys/events/webhooks/") for path in full_paths)
    return [
        below + folder + name
        for below, folder, name in paths
        if Subrequests(req).may("update", folder + name, {"enabled": False}, below=below)
    ]


async def _send_revocation(req: CoreRequest, accessor: str) -> None:
    """Make a subrequest that is authorized and audited like the revocation of one accessor, but has no effect."""
    await Subrequests(req).send("update", REVOKE_PATH, {"accessor": accessor}, constant_handler({}))


def _is_in(scopes: Iterable[Scope], token: TokenEntry) -> bool:
    return any(scope.has(token) for scope in scopes)


def _ids(entity: Entity) -> tuple[str, ...]:
    return entity.id, *entity.merged
