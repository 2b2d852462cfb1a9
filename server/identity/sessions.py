"""Finds and revokes the sessions of an entity.

A session is a service token of the entity that is not a child of another one of its tokens, usually the result of a
login. Revoking it revokes its child tokens and all their leases. Batch tokens are not stored, so they are not sessions.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Annotated, Final

from ...framework import Field, Params
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.errors import existing
from ...framework.storage import View
from ...storage.store import MAX_ATTEMPTS
from ..access.requests.subrequests import Subrequests, constant_handler
from ..access.tokens.entry import TokenEntry
from ..mounts.mounts import Mount, MountEntry
from .mfa.status import auth_mounts
from .records import Alias, Entity
from .scope import AccountRequest

_BATCH_SIZE: Final = 100  # sessions that one transaction revokes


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
    """Return all stored tokens of an entity and of those that were merged into it, even expired ones."""
    tenant, tokens, yielder = req.tenant, list[TokenEntry](), CooperativeYield()
    ids = (entity.id, *entity.merged)
    for key in await tenant.tokens.by_entity.keys(tenant.store, req.root, tenant.namespace.prefix, ids):
        if (token := await tenant.tokens.for_revocation(req.root, key)) is not None:
            tokens.append(token)
        await yielder.maybe_yield()
    return tokens


async def sessions_of(req: AccountRequest, entity: Entity, mounts: Collection[str] | None = None) -> list[TokenEntry]:
    """Return the unexpired sessions of an entity, newest first. ``mounts`` selects auth mounts by their accessors."""
    tokens, now = await tokens_of(req, entity), req.tenant.clock.time()
    keys = {token.key for token in tokens}
    sessions = [token for token in tokens if token.parent not in keys and not 0 < token.expire_time <= now]
    if mounts is not None:
        points = tuple(mount.point for mount in req.tenant.router if mount.entry.accessor in mounts)
        sessions = [session for session in sessions if session.path.startswith(points)]
    return sorted(sessions, key=lambda token: token.creation_time, reverse=True)


async def revoke_sessions(req: AccountRequest, sessions: Sequence[TokenEntry], *, is_own: bool) -> None:
    """Revoke sessions. Those that do not fit into the request's transaction are revoked before the response is sent.

    Unless they are the caller's own, this raises PermissionDenied if the caller may not revoke each by its accessor.
    """
    if not is_own:
        for session in sessions:
            data = {"accessor": session.accessor}
            await Subrequests(req).send("update", "auth/token/revoke-accessor", data, constant_handler({}))
    trees = req.tenant.tokens.trees

    async def revoke_batch(view: View, start: int) -> None:
        for session in sessions[start : start + _BATCH_SIZE]:
            await trees.revoke(view, session.key)

    async def finish() -> None:
        for start in range(_BATCH_SIZE, len(sessions), _BATCH_SIZE):
            await req.tenant.store.run(revoke_batch, MAX_ATTEMPTS, start)
        for session in sessions:
            await trees.wait_until_revoked(session.key)

    await revoke_batch(req.root, 0)
    req.after_commit.append(finish)


async def caller_lineage(req: AccountRequest) -> set[str]:
    """Return the keys of the caller's token and its ancestors. Revoking any of them would revoke the caller."""
    keys, token, yielder = {req.caller.key}, req.token, CooperativeYield()
    while token is not None and token.parent:
        keys.add(token.parent)
        token = await req.tenant.tokens.by_key(req.root, token.parent)
        await yielder.maybe_yield()
    return keys
