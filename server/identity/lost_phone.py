"""``identity/entity/id/ID/lost-phone``: removes a user's authenticator and passkeys, and revokes their sessions."""

from __future__ import annotations

from typing import Final

from ...framework import Response, update
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests
from ..mounts.mounts import Router
from ..mounts.route_groups import RouteGroup
from .accounts import Accounts
from .base import EntityId
from .credentials import UNTRACKED_NOTICE, CredentialRevoker, Event
from .mfa.enforcer import MfaEnforcer
from .mfa.status import TwoFactor
from .mfa_records import PASSKEY_METHOD_ID
from .records import Entity
from .store import IdentityStore

_TOTP_PATH: Final = "identity/mfa/method/totp"


class LostPhoneRoutes(RouteGroup):
    router: Router
    identity: IdentityStore
    accounts: Accounts
    mfa: MfaEnforcer
    revoker: CredentialRevoker
    two_factor: TwoFactor

    @update("entity/id/{id}/lost-phone", revokes=True)
    async def reset_lost_phone(self, req: CoreRequest, p: EntityId) -> Response:
        """Delete all TOTP keys and passkeys of an entity, and revoke its sessions except the caller's.

        If a login enforcement requires a code even from users without a key, the response contains a new key. The
        caller must also be allowed to use admin-destroy, admin-generate for a new key, and auth/token/revoke-accessor.

        If the user has no password, the response has passkey_only=true. They then need an invitation from
        reset-password, which is a separate request so that nothing can keep the phone from being locked out.
        """
        entity, subrequests = await self.identity.entity(req, p.id), Subrequests(req)
        methods = [method.id for _, method in await self.mfa.methods(req) if method.kind == "totp"]
        profile = await self.identity.profile_of(req, entity.id)
        passkey_only = await self.accounts.logs_in_only_with_passkeys(req, profile)
        revoked = await self.revoker.revoke(req, Event.LOST_PHONE, entity)
        for method_id in methods:  # authorizes and audits the event, even for a user without a key
            await subrequests.send(
                "update", f"{_TOTP_PATH}/admin-destroy", {"method_id": method_id, "entity_id": entity.id}
            )
        new_keys = []
        for method_id in await self._required_methods(req, entity, set(methods)):
            data = {"method_id": method_id, "entity_id": entity.id}
            new_keys.append((await subrequests.send("update", f"{_TOTP_PATH}/admin-generate", data)).data)
        result = {"new_keys": new_keys, "notice": UNTRACKED_NOTICE, "revoked_sessions": revoked.sessions}
        return Response(result | ({"passkey_only": True} if passkey_only else {}), warnings=revoked.warnings)

    async def _required_methods(self, req: CoreRequest, entity: Entity, totp_methods: set[str]) -> list[str]:
        """Return the IDs of the TOTP methods without which an entity, whose keys were deleted, could not log in."""
        view = self.identity.view(req)
        profile = await self.identity.profile(view, entity.id)
        required, can_enroll = list[str](), True
        for mount in [mount for mount in self.router if entity.alias_on(mount.entry.accessor)]:
            enrollable = await self.two_factor.enrollable_at_login(req, mount, profile)
            for enforcement in await self.mfa.required_enforcements(view, req.namespace, mount, profile):
                methods = [id_ for id_ in enforcement.mfa_method_ids if id_ != PASSKEY_METHOD_ID]
                can_enroll = can_enroll and not enrollable.keys().isdisjoint(methods)
                if totp_methods.issuperset(methods) and set(required).isdisjoint(methods):
                    required += methods[:1]
        return [] if can_enroll else required  # a user who can set up a key during the login needs none
