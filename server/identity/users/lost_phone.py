"""``identity/entity/id/ID/lost-phone``: removes a user's authenticator and passkeys, and revokes their sessions."""

from contextlib import suppress
from typing import Any, Final

from ....common.errors import DamagedEntry, existing
from ....framework import Response, update
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.route_groups import RouteGroup
from ..accounts import Accounts
from ..base import EntityId
from ..credentials.credentials import UNTRACKED_NOTICE, CredentialRevoker
from ..credentials.kinds import Event
from ..mfa.enforcer import MfaEnforcer
from ..store.records import Entity
from ..store.store import IdentityStore
from .advice import advice
from .recovery import PASSKEY_STEPS, Need, Recovery, report

_TOTP_PATH: Final = "identity/mfa/method/totp"


class LostPhoneRoutes(RouteGroup):
    identity: IdentityStore
    accounts: Accounts
    mfa: MfaEnforcer
    revoker: CredentialRevoker
    recovery: Recovery

    @update("entity/id/{id}/lost-phone", revokes=True, not_in_vault=True)
    async def reset_lost_phone(self, req: CoreRequest, p: EntityId) -> Response:
        """Delete all TOTP keys and passkeys of an entity, and revoke its sessions except the caller's.

        If a login enforcement requires a code even from users without a key, the response contains a new key, provided
        that the caller may use admin-generate. The caller must be allowed to use admin-destroy and
        auth/token/revoke-accessor.

        Passwords stay valid, and remaining_logins names the logins. still_needed lists any steps without which the user
        cannot log in. If the user has no password, the response has passkey_only=true. They then need an invitation
        from reset-password, which is a separate request so that nothing can keep the phone from being locked out.
        disabled_webhooks is present if the user had any.
        """
        entity, subrequests = await self.identity.entity(req, p.id), Subrequests(req)
        methods = list[str]()
        for id_ in await self.mfa.method_ids(req):
            with suppress(DamagedEntry):  # The revocation removes the user's key for a damaged method too.
                methods += [id_] if existing(await self.mfa.find_method(req, id_))[1].kind == "totp" else []
        revoked = await self.revoker.revoke(req, Event.LOST_PHONE, entity)
        # An alias may have left passkeys with its previous entity, which would work again if it were moved back.
        await self.accounts.unbind_passkeys(req, await self.accounts.logins(req, entity, damaged=set()))
        for method_id in methods:  # authorizes and audits the event, even for a user without a key
            await subrequests.send(
                "update", f"{_TOTP_PATH}/admin-destroy", {"method_id": method_id, "entity_id": entity.id}
            )
        new_keys, warnings = list[Any](), revoked.warnings
        needs = await self._needs(req, entity, warnings)
        for _ in methods:  # A key can satisfy several enforcements, so the needs are determined again after each.
            if method_id := _method_to_issue(req, entity, needs):
                data = {"method_id": method_id, "entity_id": entity.id}
                new_keys.append((await subrequests.send("update", f"{_TOTP_PATH}/admin-generate", data)).data)
                needs = await self._needs(req, entity, warnings)
        result = {"new_keys": new_keys, "notice": UNTRACKED_NOTICE, "revoked_sessions": revoked.sessions}
        if revoked.webhooks:
            result["disabled_webhooks"] = revoked.webhooks
        remaining_logins = list[str]()
        with advice(warnings, "which logins remain"):
            remaining_logins = await self.recovery.remaining_logins(req, entity)
            if await self.accounts.logs_in_only_with_passkeys(req, await self.identity.profile_of(req, entity.id)):
                result["passkey_only"] = True  # Clients that know this field create the invitation themselves.
                needs = [need for need in needs if need.action != "set_password"]
        fields, steps = report(entity, remaining_logins, needs)
        return Response(result | fields, warnings=[*warnings, *steps])

    async def _needs(self, req: CoreRequest, entity: Entity, warnings: list[str]) -> list[Need]:
        needs = list[Need]()
        with advice(warnings, "what the user needs to log in"):
            needs += await self.recovery.needs(req, entity)
        return needs


def _method_to_issue(req: CoreRequest, entity: Entity, needs: list[Need]) -> str:
    """Return a TOTP method for which the user needs a key now and the caller may issue one, or ""."""
    waiting = {need.login.key for need in needs if need.action in PASSKEY_STEPS}
    for need in needs:
        if need.action == "issue_key" and need.login.key not in waiting:
            data = {"method_id": need.method_id, "entity_id": entity.id}
            if Subrequests(req).may("update", f"{_TOTP_PATH}/admin-generate", data):
                return need.method_id
    return ""
