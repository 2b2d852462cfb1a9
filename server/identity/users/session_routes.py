"""The routes that list and revoke sessions."""

from collections.abc import Collection, Mapping, Sequence
from typing import Annotated, Final

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest, PermissionDenied
from ....framework import Field, NoParams, Params, Response, read, update
from ....framework.toolkit.intact_reads import IntactView
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests, constant_handler
from ...access.tokens.entry import TokenEntry
from ...mounts.route_groups import RouteGroup
from ..accounts import Accounts, name_list, visible_name
from ..base import EntityId
from ..credentials.credentials import UNTRACKED_NOTICE, CredentialRevoker
from ..credentials.kinds import Event
from ..credentials.sessions import Scope, Sessions
from ..oidc.records import OidcCollections
from ..store.records import Entity
from ..store.refresh_grants import RefreshGrant
from ..store.store import IdentityStore

_MAX_LISTED_SESSIONS: Final = 1000
_GATE_ACCESSOR_PREFIX: Final = "app-"
_GATE_ACCESSOR_DIGITS: Final = 20


class RevokeParams(Params):
    accessor: Annotated[str, Field("Accessor of the session to revoke.")] = ""
    all: Annotated[bool, Field("Revoke all sessions, except the one that makes this request.")] = False


class EntityRevokeParams(EntityId, RevokeParams):
    pass


class SessionRoutes(RouteGroup):
    identity: IdentityStore
    accounts: Accounts
    sessions: Sessions
    revoker: CredentialRevoker

    @read("self/sessions", any_token=True, own_account=True, node="active", not_in_vault=True, login_listener=True)
    async def list_own_sessions(self, req: CoreRequest, p: NoParams) -> Response:
        """List the sessions of the caller's entity, newest first, and then its logins to protected applications.

        The default policy does not allow this, because machines that share an entity could then revoke each other's
        tokens. To let users manage their sessions from every auth method, allow read here and update on
        identity/self/sessions/revoke. Batch and orphan tokens are not sessions.
        """
        entity, mounts = await self._authorize_own_sessions(req, "list", "sys/leases/lookup/{login}/")
        scopes = await self.sessions.scopes(req, entity, mounts, damaged := set[str]())
        logins = await self._gate_logins(req, entity, mounts)
        return await self._sessions_response(req, scopes, await self.sessions.of(scopes), logins, damaged)

    @update("self/sessions/revoke", any_token=True, own_account=True, not_in_vault=True, login_listener=True)
    async def revoke_own_sessions(self, req: CoreRequest, p: RevokeParams) -> Response:
        """Revoke one session of the caller's entity, or all others, with their child tokens and leases."""
        entity, mounts = await self._authorize_own_sessions(req, "update", "sys/leases/revoke/{login}/session")
        return await self._revoke(req, p, entity, mounts, is_own=True)

    @read("entity/id/{id}/sessions", node="active", not_in_vault=True)
    async def list_entity_sessions(self, req: CoreRequest, p: EntityId) -> Response:
        """List the sessions of an entity, newest first, and then its logins to protected applications.

        The caller must also be allowed to list auth/token/accessors and to use auth/token/lookup-accessor.
        """
        scopes = await self.sessions.scopes(req, await self.identity.entity(req, p.id), None, damaged := set[str]())
        sessions = await self.sessions.of(scopes)
        logins = await self._gate_logins(req, scopes[0].entity, None)
        subrequests, accessors = Subrequests(req), [*(session.accessor for session in sessions), *logins]
        listed = await subrequests.send("list", "auth/token/accessors/", handler=constant_handler({"keys": accessors}))
        visible = set(listed.data["keys"])
        sessions = [session for session in sessions if session.accessor in visible]
        logins = {accessor: login for accessor, login in logins.items() if accessor in visible}
        for accessor in (*(session.accessor for session in sessions[:_MAX_LISTED_SESSIONS]), *logins):
            await subrequests.send("update", "auth/token/lookup-accessor", {"accessor": accessor}, constant_handler({}))
        return await self._sessions_response(req, scopes, sessions, logins, damaged)

    @update("entity/id/{id}/sessions/revoke", revokes=True, not_in_vault=True)
    async def revoke_entity_sessions(self, req: CoreRequest, p: EntityRevokeParams) -> Response:
        """Revoke one session of an entity, or all of them, with their child tokens and leases.

        The caller must also be allowed to use auth/token/revoke-accessor. Unless that applies to any accessor, batch
        tokens stay valid, and the response has batch_tokens_kept=true if the entity may have any.

        revoked_sessions counts each login once, together with its child tokens. It includes logins to protected
        applications, but not batch tokens. Only 10,000 tokens are examined for the count, and a warning says if the
        entity has more.
        """
        return await self._revoke(req, p, await self.identity.entity(req, p.id))

    async def _revoke(
        self,
        req: CoreRequest,
        p: RevokeParams,
        entity: Entity,
        mounts: Collection[str] | None = None,
        *,
        is_own: bool = False,
    ) -> Response:
        """Revoke the sessions that a request selects. Raises InvalidRequest unless it has a valid accessor or
        ``all``."""
        if bool(p.accessor) == p.all:
            raise InvalidRequest("provide either accessor or all=true")
        logins = await self._gate_logins(req, entity, mounts)
        if p.all:
            revoked = await self.revoker.revoke(req, Event.SESSIONS_REVOKED, entity, mounts, is_own=is_own)
            if not (is_own or revoked.sessions or revoked.keeps_batch):
                await self.sessions.authorize(req, ["*"])  # This stands for the batch tokens in the audit log.
            remaining: dict[str, object] = {"batch_tokens_kept": True} if revoked.has_batch else {}
            if not is_own:
                remaining["notice"] = (
                    f"{UNTRACKED_NOTICE} Its webhooks, invitations, join codes and join tokens stay valid too."
                )
            warnings = [*revoked.warnings, *await self._other_login_warnings(req, entity, mounts)]
            count = revoked.sessions + len(logins.keys() - await self._gate_logins(req, entity, mounts))
            return Response({"revoked_sessions": count, **remaining}, warnings=warnings)
        if (login := logins.get(p.accessor)) is not None:
            if not is_own:
                await self.sessions.authorize(req, [p.accessor])
            await self.identity.refresh_grants.revoke(self.identity.view(req), entity.id, lambda grant: grant == login)
            return Response({"revoked_sessions": 1})
        scopes = await self.sessions.scopes(req, entity, mounts, set())
        await self.sessions.revoke(req, scopes, p.accessor, is_own=is_own)
        return Response({"revoked_sessions": 1})

    async def _gate_logins(
        self, req: CoreRequest, entity: Entity, mounts: Collection[str] | None
    ) -> dict[str, RefreshGrant]:
        """Return an entity's logins to protected applications by accessor. ``mounts`` selects auth mounts."""
        grants = await self.identity.refresh_grants.gate_logins(self.identity.view(req), entity.id, self.clock.time())
        # Deleting an application or changing its address invalidates its logins, which stay stored until they expire.
        clients = OidcCollections().clients.items(IntactView(req.storage))
        applications = [client async for _, client in clients] if grants else []
        return {
            _GATE_ACCESSOR_PREFIX + name[:_GATE_ACCESSOR_DIGITS]: grant
            for name, grant in grants.items()
            if any(application.has_gate_login(grant) for application in applications)
            if (alias := entity.alias(grant.alias_id)) and (mounts is None or alias.mount_accessor in mounts)
        }

    async def _other_login_warnings(
        self, req: CoreRequest, entity: Entity, mounts: Collection[str] | None
    ) -> list[str]:
        """Name the logins whose sessions stay valid, because the caller may manage only those of ``mounts``."""
        if mounts is None:
            return []
        logins = await self.accounts.logins(req, entity, damaged=set())  # The revocation has reported any damage.
        others = [
            visible_name(req, entity, each) for each in logins if each.accessor not in mounts and not each.is_purged
        ]
        warning = f"Any sessions of these logins stay valid, unless an administrator revokes them: {name_list(others)}."
        return [warning] if others else []

    async def _authorize_own_sessions(
        self, req: CoreRequest, lease_op: str, lease_path: str
    ) -> tuple[Entity, set[str] | None]:
        """Return the caller's entity, and the accessors of the auth mounts whose sessions it may manage (None for all).

        Many machines can share an entity, so having one is not enough. A policy rule for the request's path covers all
        sessions. Permission for the leases of the caller's own userpass logins, which the UI of earlier releases
        granted, covers only those logins. Raises PermissionDenied without either, and InvalidRequest if the token has
        no entity.
        """
        caller = req.caller
        if not caller.entity_id or caller.namespace != req.namespace.token_id:
            raise InvalidRequest("this token has no entity in this namespace")
        entity = (await self.identity.enabled_profile(self.identity.view(req), caller.entity_id)).entity
        if req.decision is not None and req.decision.path:
            return entity, None
        mounts = {
            login.accessor
            for login in await self.accounts.logins(req, entity, former=False)
            if login.mount is not None
            and login.mount.entry.type == "userpass"
            and login.alias == entity.alias_on(login.accessor)
            and Subrequests(req).may(lease_op, lease_path.replace("{login}", f"{login.point}login/{login.name}"))
        }
        if not mounts:
            raise PermissionDenied(hint=f"this request requires the capability {req.op} for {req.logical_request.path}")
        return entity, mounts

    async def _sessions_response(
        self,
        req: CoreRequest,
        scopes: Sequence[Scope],
        sessions: Sequence[TokenEntry],
        logins: Mapping[str, RefreshGrant],
        damaged: set[str],
    ) -> Response:
        """Build the response that lists sessions, marking the caller's as current, and the user's webhooks."""
        current = await self.sessions.of_caller(req, scopes)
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
        entries += [
            {
                "accessor": accessor,
                "application": login.protected_address,
                "browser": login.browser,
                "current": False,
                "display_name": scopes[0].entity.name,
                "expire_time": rfc3339(login.expire_time),
                "issue_time": rfc3339(login.creation_time),
                "path": "",
            }
            for accessor, login in sorted(logins.items(), key=lambda item: -item[1].creation_time)
        ]
        warnings = (
            [f"Only the newest {_MAX_LISTED_SESSIONS} sessions are listed."]
            if len(sessions) > _MAX_LISTED_SESSIONS
            else []
        )
        if damaged:
            warnings.append("A record of former logins is damaged, so this list may be incomplete.")
        webhooks = self.revoker.webhooks_of(req, scopes[0].entity)
        total = len(sessions) + len(logins)
        return Response({"sessions": entries, "total": total, "webhooks": webhooks}, warnings=warnings)
