"""Finds and revokes the sessions of an entity.

A session is a service token of the entity that is not a child of another one of its tokens, usually the result of a
login. Revoking it revokes its child tokens and all their leases. Batch tokens are not stored, so they cannot be listed
or revoked individually.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from functools import partial
from itertools import zip_longest
from typing import Annotated, Final

from ...framework import Field, Params
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.errors import InvalidRequest, existing
from ..access.requests.subrequests import Subrequests, constant_handler
from ..access.tokens.anchors import is_anchor, needs_anchor, own_anchor
from ..access.tokens.entry import TokenEntry
from ..access.tokens.generations import ALL_MOUNTS
from ..mounts.mounts import Mount, MountEntry
from .mfa.status import auth_mounts
from .records import Alias, Entity
from .scope import AccountRequest

MAX_EXAMINED_TOKENS: Final = 500
"""How many tokens a revocation reads to count them, so that its duration does not depend on their number."""
_REVOKE_PATH: Final = "auth/token/revoke-accessor"


class EntityId(Params):
    id: Annotated[str, Field("ID of the entity.", path=True)]


async def entity_by_id(req: AccountRequest, entity_id: str) -> Entity:
    """Return the entity with this ID. Raises NotFound."""
    return existing(await req.tenant.identity.entities.get(req.root, entity_id))


def password_logins(req: AccountRequest, entity: Entity) -> list[tuple[Mount, Alias]]:
    """Return the userpass mounts on which an entity has an alias, each with that alias."""
    mounts = [mount for mount in req.tenant.router if mount.entry.type == "userpass"]
    return [(mount, alias) for mount in mounts if (alias := entity.alias_on(mount.entry.accessor))]


async def all_logins(req: AccountRequest, entity: Entity) -> list[tuple[MountEntry, Alias, Mount | None]]:
    """Return the entity's aliases with the entries of their auth mounts, including disabled ones that can be restored.

    The third item is the mount if it is a userpass mount. Only the engine of a disabled one can be called, because no
    request reaches it.
    """
    tenant, logins = req.tenant, list[tuple[MountEntry, Alias, Mount | None]]()
    aliases = {alias.mount_accessor: alias for alias in entity.aliases}
    enabled = {mount.entry.uuid: mount for mount in tenant.router}
    for entry in await auth_mounts(tenant, req.root, aliases.keys()):
        mount = enabled.get(entry.uuid) if entry.type == "userpass" else None
        if mount is None and entry.type == "userpass" and not entry.registered:
            mount = await tenant.mounts.build(entry, req.root)
        logins.append((entry, aliases[entry.accessor], mount))
    return sorted(logins, key=lambda login: login[0].point)


async def tokens_of(req: AccountRequest, entity: Entity) -> list[TokenEntry]:
    """Return all stored tokens of an entity and of those that were merged into it, even expired ones.

    This reads outside the transaction, which the entity could otherwise make conflict by renewing a token.
    """
    tenant = req.tenant
    keys = await tenant.tokens.by_entity.keys(tenant.store, tenant.namespace.prefix, _ids(entity))
    return [token async for token in _read_tokens(req, keys) if not is_anchor(token.key)]


async def first_tokens_of(req: AccountRequest, entity: Entity) -> tuple[list[TokenEntry], bool]:
    """Return up to ``MAX_EXAMINED_TOKENS`` stored tokens of an entity, with its anchors, and whether that is all.

    This is for what a revocation reports. It reads outside the transaction, so it conflicts with nothing.
    """
    tenant, keys = req.tenant, list[str]()
    for entity_id in _ids(entity):
        async for key in tenant.tokens.by_entity.walk(tenant.store, tenant.namespace.prefix, entity_id):
            if len(keys) > MAX_EXAMINED_TOKENS:
                break
            keys.append(key)
    tokens = [token async for token in _read_tokens(req, keys[:MAX_EXAMINED_TOKENS])]
    return tokens, len(keys) <= MAX_EXAMINED_TOKENS


async def _read_tokens(req: AccountRequest, keys: Iterable[str]) -> AsyncIterator[TokenEntry]:
    yielder = CooperativeYield()
    for key in keys:
        if (token := await req.tenant.tokens.for_revocation(req.tenant.store, key)) is not None:
            yield token
        await yielder.maybe_yield()


async def sessions_of(req: AccountRequest, entity: Entity, mounts: Collection[str] | None = None) -> list[TokenEntry]:
    """Return the valid sessions of an entity, newest first. ``mounts`` selects auth mounts by their accessors."""
    sessions = await _sessions_among(req, entity, await tokens_of(req, entity), _mount_points(req, mounts))
    return sorted(sessions, key=lambda token: token.creation_time, reverse=True)


async def _sessions_among(
    req: AccountRequest, entity: Entity, candidates: Iterable[TokenEntry], points: Mapping[str, str]
) -> list[TokenEntry]:
    """Return those of an entity's tokens that are valid sessions from the auth mounts at ``points``."""
    tokens, store, now = req.tenant.tokens, req.tenant.store, req.tenant.clock.earliest()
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


async def revoke_session(
    req: AccountRequest, entity: Entity, accessor: str, mounts: Collection[str] | None, *, is_own: bool
) -> None:
    """Revoke one session. Raises InvalidRequest if the entity has none with this accessor.

    Unless it is the caller's own, this raises PermissionDenied if the caller may not revoke it by its accessor.
    """
    trees, token = req.tenant.tokens.trees, await req.tenant.tokens.by_accessor(req.root, accessor, to_revoke=True)
    candidates = [token] if token is not None and token.entity_id in _ids(entity) else []
    sessions = await _sessions_among(req, entity, candidates, _mount_points(req, mounts))
    if not sessions:
        raise InvalidRequest("the entity has no session with this accessor")
    if not is_own:
        await _authorize(req, [accessor])
    await trees.revoke(req.root, sessions[0].key)
    req.after_commit.append(partial(trees.wait_until_revoked, sessions[0].key))


async def revoke_all_sessions(
    req: AccountRequest, entity: Entity, mounts: Collection[str] | None, spared: Collection[str], *, is_own: bool
) -> tuple[int, bool]:
    """Revoke an entity's sessions except ``spared``. Returns their number, and whether all of them were counted.

    Unless they are the caller's own, this raises PermissionDenied if the caller may not revoke them by their accessors.
    """
    revocations, points = req.tenant.session_revocations, _mount_points(req, mounts)
    tokens, is_complete = await first_tokens_of(req, entity)
    sessions = [token for token in await _sessions_among(req, entity, tokens, points) if token.key not in spared]
    if not is_own:
        # The sessions that were not examined need a rule that allows any accessor.
        await _authorize(req, [session.accessor for session in sessions] + ([] if is_complete else ["*"]))
    await revocations.revoke(req.root, entity, points, spared)
    if is_complete:  # then the response can wait until they no longer appear in listings
        req.after_commit.append(partial(revocations.delete_tokens_now, entity))
    return len(sessions), is_complete


async def authorize_batch_revocation(req: AccountRequest, entity: Entity) -> None:
    """Raise PermissionDenied if an entity has batch tokens from logins, unless the caller may revoke any accessor."""
    tokens, _ = await first_tokens_of(req, entity)
    keys, tenant = [token.key for token in tokens], req.tenant
    for entity_id in _ids(entity):  # A revocation that spared a batch token has deleted its shared anchor.
        generation = await tenant.tokens.generations.get(req.root, tenant.namespace.token_id, entity_id)
        keys += [key for cutoff in generation.cutoffs for key in cutoff.spared]
    await _authorize(req, ["*"] if any(map(is_anchor, keys)) else [])


async def _authorize(req: AccountRequest, accessors: Sequence[str]) -> None:
    """Raise PermissionDenied unless the caller may revoke each accessor. One subrequest records this for the audit."""
    subrequests = Subrequests(req)
    denied = [accessor for accessor in accessors if not subrequests.may("update", _REVOKE_PATH, {"accessor": accessor})]
    for accessor in (denied or accessors)[:1]:
        await subrequests.send("update", _REVOKE_PATH, {"accessor": accessor}, constant_handler({}))


async def caller_lineage(req: AccountRequest) -> list[TokenEntry]:
    """Return the caller's token and its ancestors. Revoking any of them would revoke the caller."""
    lineage, token, yielder = list[TokenEntry](), req.token, CooperativeYield()
    while token is not None:
        lineage.append(token)
        token = await req.tenant.tokens.by_key(req.root, token.parent) if token.parent else None
        await yielder.maybe_yield()
    return lineage


async def caller_sessions(req: AccountRequest, entity: Entity) -> set[str]:
    """Return the hashes of the entity's sessions on which the caller's token or its leases depend."""
    lineage = await caller_lineage(req)
    sessions = {
        token.key or req.tenant.tokens.hash(req.logical_request.token)  # a batch token has no key
        for token, parent in zip_longest(lineage, lineage[1:])
        if token.entity_id in _ids(entity) and (parent is None or parent.entity_id != token.entity_id)
    }
    return sessions | {own_anchor(req.caller).key} if sessions and needs_anchor(req.caller) else sessions


def _mount_points(req: AccountRequest, mounts: Collection[str] | None) -> Mapping[str, str]:
    """Return the points of the auth mounts with these accessors, by accessor. None stands for all mounts."""
    if mounts is None:
        return ALL_MOUNTS
    return {mount.entry.accessor: mount.point for mount in req.tenant.router if mount.entry.accessor in mounts}


def _ids(entity: Entity) -> tuple[str, ...]:
    return entity.id, *entity.merged
