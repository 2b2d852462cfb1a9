"""The sessions of an entity, and the routes that list and revoke them.

A session is a service token of the entity that is not a child of another one of its tokens, usually the result of a
login. Revoking it revokes its child tokens and all their leases. Batch tokens are not stored, so they are not sessions.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any, Final

from ...framework import Engine, Field, NoParams, Params, Response, read, update
from ...framework.clock import rfc3339
from ...framework.cooperative_yield import CooperativeYield
from ...framework.errors import InvalidRequest, PermissionDenied, existing
from ...framework.storage import View
from ...storage.store import MAX_ATTEMPTS
from ..mounts.mounts import Mount
from ..requests.request import CoreRequest
from ..requests.subrequests import Subrequests, constant_handler
from ..tokens.entry import TokenEntry
from .records import Alias, Entity

_MAX_LISTED_SESSIONS: Final = 1000
_BATCH_SIZE: Final = 100  # sessions that one transaction revokes


class EntityId(Params):
    id: Annotated[str, Field("ID of the entity.", path=True)]


class RevokeParams(Params):
    accessor: Annotated[str, Field("Accessor of the session to revoke.")] = ""
    all: Annotated[bool, Field("Revoke all sessions, except the one that makes this request.")] = False


class EntityRevokeParams(EntityId, RevokeParams):
    pass


class SessionRoutes(Engine):
    @read("self/sessions", any_token=True, node="active")
    async def list_own_sessions(self, req: CoreRequest, p: NoParams) -> Response:
        """List the sessions of the caller's entity, newest first."""
        entity = await _authorize_own_sessions(req, "list", "sys/leases/lookup/{login}/")
        return await _sessions_response(req, await sessions_of(req, entity))

    @update("self/sessions/revoke", any_token=True)
    async def revoke_own_sessions(self, req: CoreRequest, p: RevokeParams) -> dict[str, Any]:
        """Revoke one session of the caller's entity, or all others, with their child tokens and leases."""
        entity = await _authorize_own_sessions(req, "update", "sys/leases/revoke/{login}/session")
        sessions = await _select_sessions(req, entity, p)
        await _revoke(req, sessions)
        return {"revoked_sessions": len(sessions)}

    @read("entity/id/{id}/sessions", node="active")
    async def list_entity_sessions(self, req: CoreRequest, p: EntityId) -> Response:
        """List the sessions of an entity, newest first.

        The caller must also be allowed to list auth/token/accessors and to use auth/token/lookup-accessor.
        """
        sessions = await sessions_of(req, await entity_by_id(req, p.id))
        subrequests, accessors = Subrequests(req), [session.accessor for session in sessions]
        listed = await subrequests.ask("list", "auth/token/accessors/", handler=constant_handler({"keys": accessors}))
        visible = set(listed.data["keys"])
        sessions = [session for session in sessions if session.accessor in visible]
        for session in sessions[:_MAX_LISTED_SESSIONS]:
            await subrequests.ask(
                "update", "auth/token/lookup-accessor", {"accessor": session.accessor}, constant_handler({})
            )
        return await _sessions_response(req, sessions)

    @update("entity/id/{id}/sessions/revoke")
    async def revoke_entity_sessions(self, req: CoreRequest, p: EntityRevokeParams) -> dict[str, Any]:
        """Revoke one session of an entity, or all of them, with their child tokens and leases.

        The caller must also be allowed to use auth/token/revoke-accessor.
        """
        sessions = await _select_sessions(req, await entity_by_id(req, p.id), p)
        await revoke_as_caller(req, sessions)
        return {"revoked_sessions": len(sessions)}


async def entity_by_id(req: CoreRequest, entity_id: str) -> Entity:
    """Return the entity with this ID. Raises NotFound."""
    return existing(await req.tenant.identity.entities.get(req.root, entity_id))


def password_logins(req: CoreRequest, entity: Entity) -> list[tuple[Mount, Alias]]:
    """Return the userpass mounts on which an entity has an alias, each with that alias."""
    mounts = [mount for mount in req.tenant.router if mount.entry.type == "userpass"]
    return [(mount, alias) for mount in mounts if (alias := entity.alias_on(mount.entry.accessor))]


async def tokens_of(req: CoreRequest, entity: Entity) -> list[TokenEntry]:
    """Return all stored tokens of an entity and of those that were merged into it, even expired ones."""
    tenant, tokens, yielder = req.tenant, list[TokenEntry](), CooperativeYield()
    ids = (entity.id, *entity.merged)
    for key in await tenant.tokens.by_entity.keys(tenant.store, req.root, tenant.namespace.prefix, ids):
        if (token := await tenant.tokens.for_revocation(req.root, key)) is not None:
            tokens.append(token)
        await yielder.maybe_yield()
    return tokens


async def sessions_of(req: CoreRequest, entity: Entity) -> list[TokenEntry]:
    """Return the unexpired sessions of an entity, newest first."""
    tokens, now = await tokens_of(req, entity), req.tenant.clock.time()
    keys = {token.key for token in tokens}
    sessions = [token for token in tokens if token.parent not in keys and not 0 < token.expire_time <= now]
    return sorted(sessions, key=lambda token: token.creation_time, reverse=True)


async def other_sessions(req: CoreRequest, entity: Entity) -> list[TokenEntry]:
    """Return the sessions of an entity, except the caller's, which the caller is about to revoke.

    Logins that are waiting for MFA validation are discarded at the commit, since they would become new sessions.
    OIDC refresh tokens are revoked here too, because they can come from sessions that have already expired.
    """
    req.on_commit(partial(req.tenant.namespaces.mfa.logins.discard, {entity.id, *entity.merged}))
    current = await caller_lineage(req)
    await req.tenant.identity.refresh_grants.revoke(req.root, entity.id, lambda grant: grant.session not in current)
    return [session for session in await sessions_of(req, entity) if session.key not in current]


async def revoke_as_caller(req: CoreRequest, sessions: Sequence[TokenEntry]) -> None:
    """Revoke sessions if the caller may revoke each by its accessor. Raises PermissionDenied otherwise."""
    subrequests = Subrequests(req)
    for session in sessions:
        await subrequests.ask(
            "update", "auth/token/revoke-accessor", {"accessor": session.accessor}, constant_handler({})
        )
    await _revoke(req, sessions)


async def revoke_after_password_change(req: CoreRequest, username: str) -> None:
    """Revoke the other sessions of a user of the request's auth mount. The caller is authorized because it has proved
    that it knows the user's password.
    """
    entity = await req.tenant.identity.entities.by_alias(req.root, req.mount.entry.accessor, username)
    if entity is not None:
        await _revoke(req, await other_sessions(req, entity))


async def revoke_refresh_tokens(req: CoreRequest, username: str) -> None:
    """Revoke the OIDC refresh tokens of a user of the request's auth mount."""
    identity = req.tenant.identity
    entity = await identity.entities.by_alias(req.root, req.mount.entry.accessor, username)
    if entity is not None:
        await identity.refresh_grants.revoke(req.root, entity.id)


async def _revoke(req: CoreRequest, sessions: Sequence[TokenEntry]) -> None:
    """Revoke tokens. Those that do not fit into the request's transaction are revoked before the response is sent."""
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


async def caller_lineage(req: CoreRequest) -> set[str]:
    """Return the keys of the caller's token and its ancestors. Revoking any of them would revoke the caller."""
    keys, token, yielder = {req.caller.key}, req.token, CooperativeYield()
    while token is not None and token.parent:
        keys.add(token.parent)
        token = await req.tenant.tokens.by_key(req.root, token.parent)
        await yielder.maybe_yield()
    return keys


async def _select_sessions(req: CoreRequest, entity: Entity, p: RevokeParams) -> list[TokenEntry]:
    """Return the sessions that a revoke request selects. Raises InvalidRequest unless it has either a valid accessor or
    ``all``.
    """
    if bool(p.accessor) == p.all:
        raise InvalidRequest("provide either accessor or all=true")
    if p.all:
        return await other_sessions(req, entity)
    sessions = [session for session in await sessions_of(req, entity) if session.accessor == p.accessor]
    if not sessions:
        raise InvalidRequest("the entity has no session with this accessor")
    return sessions


async def _authorize_own_sessions(req: CoreRequest, lease_op: str, lease_path: str) -> Entity:
    """Return the caller's entity if the caller may manage its sessions.

    Many machines can share an entity, so having one is not enough. The caller needs a policy rule for the request's
    path, or permission for the leases of its own userpass logins, which is what the UI of earlier releases granted.
    Raises PermissionDenied otherwise, and InvalidRequest if the token has no entity.
    """
    tenant, caller = req.tenant, req.caller
    if not caller.entity_id or caller.namespace != tenant.namespace.token_id:
        raise InvalidRequest("this token has no entity in this namespace")
    entity = (await tenant.enabled_profile(caller.entity_id, req.root)).entity
    if req.decision is not None and req.decision.path:
        return entity
    subrequests = Subrequests(req)
    for mount, alias in password_logins(req, entity):
        if subrequests.may(lease_op, lease_path.replace("{login}", f"{mount.point}login/{alias.name}")):
            return entity
    raise PermissionDenied(hint=f"this request requires the capability {req.op} for {req.incoming.path}")


async def _sessions_response(req: CoreRequest, sessions: Sequence[TokenEntry]) -> Response:
    """Build the response that lists sessions, marking the caller's as current."""
    current = await caller_lineage(req)
    entries = [
        {
            "accessor": session.accessor,
            "browser": session.browser,
            "current": session.key in current,
            "display_name": session.display_name,
            "expire_time": rfc3339(session.expire_time) if session.expire_time else None,
            "issue_time": rfc3339(session.creation_time),
            "path": session.path,
        }
        for session in sessions[:_MAX_LISTED_SESSIONS]
    ]
    warnings = (
        [f"Only the newest {_MAX_LISTED_SESSIONS} sessions are listed."] if len(sessions) > _MAX_LISTED_SESSIONS else []
    )
    return Response({"sessions": entries, "total": len(sessions)}, warnings=warnings)
