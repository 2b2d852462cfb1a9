"""``identity/revocation-effects``: says what an event would revoke, so that a client can ask for confirmation."""

from collections.abc import Collection
from typing import Annotated, Any, Final

from ....common.errors import InvalidRequest
from ....framework import Field, Params, Response, read
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.route_groups import RouteGroup
from ..accounts import Accounts
from ..credentials.kinds import KINDS, Event
from ..store.store import IdentityStore
from .offboarding import Offboarding
from .recovery import DISABLED_WARNING

_EVENTS: Final = {event.name.lower(): event for event in Event}


class EffectParams(Params):
    event: Annotated[str, Field(f"One of: {', '.join(_EVENTS)}.")]
    entity_id: Annotated[str, Field("ID of the user or machine. It is ignored unless the caller may read it.")] = ""
    auth_type: Annotated[str, Field("Type of the auth method, such as userpass, if the event concerns one login.")] = ""


class EffectRoutes(RouteGroup):
    identity: IdentityStore
    accounts: Accounts
    offboarding: Offboarding

    @read("revocation-effects/{event}", any_token=True, node="active", not_in_vault=True)
    async def read_revocation_effects(self, req: CoreRequest, p: EffectParams) -> Response:
        """List the kinds of credentials that an event revokes, and those that it suspends. This changes nothing.

        With an entity, the kinds that it cannot have are omitted. For the event offboarded, remaining_logins then lists
        the logins that would still work, each with a name and a reason.
        """
        if (event := _EVENTS.get(p.event)) is None:
            raise InvalidRequest(f"event must be one of: {', '.join(_EVENTS)}")
        if not (p.entity_id and Subrequests(req).may("read", f"identity/entity/id/{p.entity_id}")):
            return Response(_effects(event, {p.auth_type} if p.auth_type else None))
        entity = await self.identity.entity(req, p.entity_id)
        logins = await self.accounts.logins(req, entity, damaged=(damaged := set[str]()))
        data = _effects(event, {p.auth_type} if p.auth_type else {login.type for login in logins})
        if event is Event.OFFBOARDED and not damaged:
            data["remaining_logins"] = await self.offboarding.remaining_logins(req, entity, logins)
        is_recovery = event in (Event.PASSWORD_RESET, Event.LOST_PHONE)
        return Response(data, warnings=[DISABLED_WARNING] if is_recovery and entity.disabled else [])


def _effects(event: Event, auth_types: Collection[str] | None) -> dict[str, Any]:
    """``auth_types`` are the types of the logins that the event concerns, or None if they are unknown."""
    kinds = [kind for kind in KINDS if auth_types is None or not kind.auth_type or kind.auth_type in auth_types]
    revoked = [kind.label for kind in kinds if event in kind.revoked_by or event in kind.invalid_after]
    suspended = [kind.label for kind in kinds if event in kind.suspended_by]
    return {"revoked": list(dict.fromkeys(revoked)), "suspended": list(dict.fromkeys(suspended))}
