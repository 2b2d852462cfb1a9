"""Completes a login that an auth method has accepted: finds the entity, and requires MFA or issues the token."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ...common.errors import PermissionDenied
from ...framework import Auth, Response, View
from ...framework.messages import PROFILE_OPTION
from ...storage.transactions.store import Store
from ..access.logins.logins import Logins
from ..access.quotas.enforcement import QuotaEnforcer
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from .alias_case import check_case
from .mfa.enforcer import MfaEnforcer

if TYPE_CHECKING:
    from ..mounts.mounts import MountEntry
    from .credentials.session_revocations import SessionRevocations
    from .mfa.login import LoginMfa
    from .store.records import Profile
    from .store.store import IdentityStore


@dataclass
class EntityLogins:
    """The logins of one namespace. ``_mfa_logins`` imports login MFA when a login first requires it."""

    _store: Store
    _identity: IdentityStore
    _mfa: MfaEnforcer
    _logins: Logins
    _quota_enforcer: QuotaEnforcer
    _session_revocations: SessionRevocations
    _mfa_logins: Callable[[], LoginMfa]

    async def log_in(self, req: CoreRequest, response: Response) -> None:
        """Create the token for a login, or start MFA if it is required. Raises InvalidRequest or PermissionDenied."""
        if response.status >= 400:  # the engine reports a failure in a response of its own
            response.auth = None
            return
        self._store.require_intact_file()  # the damage may hide an MFA enforcement
        auth: Auth = response.auth
        role = await self._quota_enforcer.enforce_lease_quota(req, login=True)
        view, profile = root_view(req), None
        if auth.alias_name:
            if warnings := await check_case(self._identity, view, req.mount.entry, auth):
                response.warnings = [*response.warnings, *warnings]
            profile = await self._find_or_create_user(view, req.mount.entry, auth)
            since, revocations = auth.verified_time, self._session_revocations
            if since and (
                await revocations.has_revoked_since(view, profile.entity, since)
                or await revocations.has_locked_down_since(view, since)
            ):
                raise PermissionDenied("your sessions were revoked while this login was pending: log in again")
        mfa, namespace = self._mfa, req.namespace
        if mfa.enforcements and (needed := await mfa.required_enforcements(view, namespace, req.mount, profile)):
            await self._mfa_logins().begin(req, response, auth, profile, role, needed)
        else:
            request = req.logical_request
            has_mfa = request.parent is not None and request.parent.passkey_verified
            await self._logins.issue_token(req, response, auth, profile, role, request.path, has_mfa=has_mfa)

    async def _find_or_create_user(self, view: View, mount: MountEntry, auth: Auth) -> Profile:
        identity, name = self._identity, auth.alias_name
        uses_profile = (mount.options or {}).get(PROFILE_OPTION) == "true"
        gets_profile = uses_profile and await identity.profile_by_alias(view, mount, name) is None
        profile = await identity.login(view, mount, name, auth.alias_meta, auth.group_aliases, auth.new_alias_custom)
        if not gets_profile:
            return profile
        from .provider_profile import apply_profile  # few servers use it

        await apply_profile(identity, self._logins.routing.router, view, profile.entity, auth)
        return await identity.enabled_profile(view, profile.id)
