"""Two-factor authentication (2FA) that users manage themselves, and the administrator's view of it.

It consists of ordinary login MFA objects, so that Vault's API and exports see the same state: a TOTP
method, the enforcement ``own-choice`` for users who have a key, and the enforcement ``two-factor-required`` for the
auth mounts on which everyone needs one. Existing objects with the first two names are reused.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any

from ....common.errors import InvalidRequest, existing
from ....framework import Field, NoParams, Params, Response, list_, read, update
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.mounts import Router
from ...mounts.route_groups import RouteGroup
from ..accounts import Accounts
from ..base import list_response
from ..store.mfa_records import (
    MANDATORY_ENFORCEMENT,
    OPT_IN_ENFORCEMENT,
    PERSONAL_AUTH_TYPES,
    Enforcement,
    Method,
    Secret,
    TotpSettings,
)
from ..store.passkey_records import Passkey
from ..store.records import Profile, new_id
from ..store.store import IdentityStore
from . import recovery_codes
from .changes import Authority, change_factors
from .enforcer import MfaEnforcer
from .login import LoginMfa
from .methods import confirmed_secret
from .proof import NOT_A_DIRECT_LOGIN, FactorProof, ProofParams, Proofs, User
from .status import Authenticator, TwoFactor, TwoFactorStatus

_METHOD_NAME = "authenticator"
_DEFAULT_SETTINGS = TotpSettings(issuer="Caveau", max_validation_attempts=5)
_GENERATE_PATH = "identity/mfa/method/totp/generate"


class EnableParams(ProofParams):
    remove_passkeys: Annotated[
        bool, Field("Remove the caller's passkeys, which would otherwise also be a second factor.")
    ] = False
    key: Annotated[str, Field("The key from identity/mfa/self/generate.", sensitive=True)] = ""
    code: Annotated[str, Field("A TOTP code for the key.", sensitive=True)] = ""


class LoginEnrollmentParams(Params):
    mfa_request_id: Annotated[str, Field("MFA request ID from the login response.", sensitive=True)] = ""
    mfa_method_id: Annotated[
        str, Field("ID of an MFA method that the login response marks with self_enrollment_enabled.")
    ] = ""


class EntityId(Params):
    entity_id: Annotated[str, Field("ID of the entity.")]


class RequireParams(Params):
    mount_accessor: Annotated[str, Field("Accessor of the auth mount.")] = ""
    required: Annotated[bool, Field("If true, every login through this mount requires a TOTP code.")] = True


@dataclass
class SelfService:
    """Decides who may manage their own 2FA, and creates the method and the enforcement for it."""

    _identity: IdentityStore
    _mfa: MfaEnforcer
    _proofs: Proofs

    async def require_manageable(self, req: CoreRequest) -> tuple[User, Authenticator]:
        """Return the caller and their authenticator. Raises InvalidRequest if they may not manage their 2FA."""
        user = await self._proofs.logged_in_user(req)
        authenticator = await self.authenticator_of(req, user.status)
        if reason := await self.unavailable_reason(req, user.profile, user.status, authenticator):
            raise InvalidRequest(reason)
        return user, authenticator

    async def authenticator_of(self, req: CoreRequest, status: TwoFactorStatus) -> Authenticator:
        """Return the user's enrolled authenticator, or else the self-service method in which they could enroll."""
        return status.enrolled[0] if status.enrolled else await self._self_service_method(req)

    async def _self_service_method(self, req: CoreRequest) -> Authenticator:
        """Return the self-service TOTP method, without a key. Its method ID is empty if the method has not been created
        yet.
        """
        optional = await self._identity.mfa.enforcements.get(self._identity.view(req), OPT_IN_ENFORCEMENT)
        required = await self._identity.mfa.enforcements.get(self._identity.view(req), MANDATORY_ENFORCEMENT)
        for id_ in (
            id_ for enforcement in (optional, required) if enforcement is not None for id_ in enforcement.mfa_method_ids
        ):
            match = await self._mfa.find_method(req, id_)
            if match is not None and isinstance(match[1].settings, TotpSettings):
                return Authenticator(id_, match[1].settings)
        return Authenticator("", _DEFAULT_SETTINGS)

    async def unavailable_reason(
        self, req: CoreRequest, profile: Profile, status: TwoFactorStatus, authenticator: Authenticator
    ) -> str:
        """Return the reason why the caller cannot manage this authenticator, or "" if the caller can."""
        assigned = status.is_assigned(authenticator.method_id)
        if assigned and not Subrequests(req).may("update", _GENERATE_PATH, {"method_id": authenticator.method_id}):
            return "an administrator manages the second factor for your logins"
        if (mount := self._proofs.login_mount(req, profile)) is None:
            return NOT_A_DIRECT_LOGIN
        if authenticator.secret is not None:
            return ""  # every change needs a current code
        if status.external:
            return "an administrator manages the second factor for your logins"
        optional = await self._optional_enforcement(req, authenticator.method_id)
        kind = mount.entry.type.removeprefix("ns_")
        enforcements = self._mfa.enforcements_for(req.namespace, mount.entry, profile)
        if any(authenticator.method_id in enforcement.mfa_method_ids for enforcement in enforcements):
            return ""
        if kind in optional.auth_method_types and authenticator.method_id in optional.mfa_method_ids:
            return ""
        if kind in ("oidc", "jwt"):
            return "your identity provider is responsible for the second factor of this login"
        return f"two-factor authentication is not available for logins through {mount.point}"

    async def _optional_enforcement(self, req: CoreRequest, method_id: str) -> Enforcement:
        """Return the opt-in enforcement, which covers users who have a key, as it should be stored after an enrollment.

        An administrator's changes to it are preserved.
        """
        stored = await self._identity.mfa.enforcements.get(self._identity.view(req), OPT_IN_ENFORCEMENT)
        if stored is None:
            return Enforcement(
                new_id(), OPT_IN_ENFORCEMENT, (method_id,), auth_method_types=PERSONAL_AUTH_TYPES, with_key_only=True
            )
        # An enforcement that an earlier release stored names only userpass mounts.
        if stored.with_key_only and not stored.auth_method_types:
            return replace(stored, auth_method_types=PERSONAL_AUTH_TYPES)
        return stored

    async def provision(self, req: CoreRequest) -> str:
        """Create the self-service method and its enforcement if they are missing, and return the method ID.

        This needs no permission, because it only affects users who have a key for the method. A method that merely has
        the default name is not reused, because it may have keys that nobody expects to be enforced, or serve another
        purpose.
        """
        store = self._identity.mfa
        method_id = (await self._self_service_method(req)).method_id
        if not method_id:
            method_id = new_id()
            taken = _METHOD_NAME in [method.name async for _, method in store.methods.items(self._identity.view(req))]
            name = f"{_METHOD_NAME}-{method_id[:8]}" if taken else _METHOD_NAME
            store.methods.put(self._identity.view(req), method_id, Method(method_id, name, _DEFAULT_SETTINGS))
        enforcement = await self._optional_enforcement(req, method_id)
        store.enforcements.put(self._identity.view(req), OPT_IN_ENFORCEMENT, enforcement)
        req.on_commit(lambda: self._mfa.enforce(req.namespace, enforcement))
        return method_id

    async def save_with_recovery_codes(
        self,
        req: CoreRequest,
        user: User,
        owner: Authority,
        method_id: str,
        secret: Secret,
        remove_passkeys: Sequence[Passkey] = (),
    ) -> dict[str, Any]:
        """Store ``secret`` with new recovery codes. Returns the codes and the remaining passkeys."""
        codes, hashes = recovery_codes.generate()
        keys = {method_id: replace(secret, recovery_hashes=hashes)}
        await change_factors(self._identity, req, user.profile.id, owner, keys=keys, remove_passkeys=remove_passkeys)
        return {"recovery_codes": codes} | await self._identity.passkeys.wire(self._identity.view(req), user.profile.id)


class SelfServiceRoutes(RouteGroup):
    router: Router
    identity: IdentityStore
    accounts: Accounts
    two_factor: TwoFactor
    proofs: Proofs
    self_service: SelfService
    mfa_logins: LoginMfa

    # Only the active node has up-to-date enforcements in memory, so it also serves the read-only routes.

    @read("mfa/self/status", any_token=True, own_account=True, node="active", not_in_vault=True, login_listener=True)
    async def read_own_two_factor(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read whether two-factor authentication is on for the caller, and whether the caller can change that."""
        profile = await self.proofs.caller_profile(req)
        status = await self.two_factor.status(req, profile)
        authenticator = await self.self_service.authenticator_of(req, status)
        reason = await self.self_service.unavailable_reason(req, profile, status, authenticator)
        return await self._format_status(req, profile, status) | {"available": not reason, "unavailable_reason": reason}

    @update(
        "mfa/self/generate",
        any_token=True,
        own_account=True,
        writes=False,
        node="active",
        not_in_vault=True,
        login_listener=True,
    )
    async def generate_own_two_factor(self, req: CoreRequest, p: NoParams) -> Response:
        """Generate a TOTP key for the caller. It has no effect until it is sent to identity/mfa/self/enable.

        The response also lists the caller's passkeys, if there are any.
        """
        user, authenticator = await self.self_service.require_manageable(req)
        _, response = await authenticator.generate(req.namespace, user.profile, user.mount)
        response.data.update(await self.identity.passkeys.wire(self.identity.view(req), user.profile.id))
        return response

    @update("mfa/self/enable", any_token=True, own_account=True, not_in_vault=True, login_listener=True)
    async def enable_own_two_factor(self, req: CoreRequest, p: EnableParams) -> dict[str, Any]:
        """Turn on two-factor authentication for the caller, or replace the authenticator. Returns new recovery codes.

        Replacing it requires current_code, and invalidates the previous key and recovery codes.
        """
        user, authenticator = await self.self_service.require_manageable(req)
        # The new code is checked first, so that a mistake in it does not count as an attempt to guess the current one.
        secret = confirmed_secret(authenticator.settings, p.key, p.code, self.clock.time())
        passkeys = await self.identity.passkeys_of(req, user.profile.id) if p.remove_passkeys else ()
        if passkeys and user.status.needs_passkey:
            raise InvalidRequest("your passkeys are your only second factor; remove them after you have set up the app")
        method_id = authenticator.method_id if authenticator.secret else await self.self_service.provision(req)
        owner = self.proofs.owner(p, p.password)
        return await self.self_service.save_with_recovery_codes(req, user, owner, method_id, secret, passkeys)

    @update("mfa/self/recovery-codes", any_token=True, own_account=True, not_in_vault=True, login_listener=True)
    async def renew_own_recovery_codes(self, req: CoreRequest, p: FactorProof) -> dict[str, Any]:
        """Replace the caller's recovery codes with new ones, which are returned only once."""
        user, authenticator = await self.self_service.require_manageable(req)
        return await self.self_service.save_with_recovery_codes(
            req, user, self.proofs.owner(p), authenticator.method_id, _current_key(authenticator)
        )

    @update("mfa/self/disable", any_token=True, own_account=True, not_in_vault=True, login_listener=True)
    async def disable_own_two_factor(self, req: CoreRequest, p: FactorProof) -> None:
        """Turn off two-factor authentication for the caller, unless an enforcement requires it."""
        user, authenticator = await self.self_service.require_manageable(req)
        if user.status.mandatory_enforcements(authenticator.method_id):
            raise InvalidRequest("an administrator requires two-factor authentication for your logins")
        _current_key(authenticator)
        keys = {authenticator.method_id: None}
        await change_factors(self.identity, req, user.profile.id, self.proofs.owner(p), keys=keys)

    @update("mfa/login-enrollment", auth=False, writes=False, node="active", not_in_vault=True, login_listener=True)
    async def enroll_during_login(self, req: CoreRequest, p: LoginEnrollmentParams) -> Response:
        """Generate a TOTP key and recovery codes for a pending login that requires MFA from a user who has not
        enrolled.

        They are stored when sys/mfa/validate completes the login with a valid code for the key.
        """
        return await self.mfa_logins.enroll(req, p.mfa_request_id, p.mfa_method_id)

    @read("mfa/status/{entity_id}", node="active", not_in_vault=True)
    async def read_two_factor_status(self, req: CoreRequest, p: EntityId) -> dict[str, Any]:
        """Read whether two-factor authentication is on for an entity, and which passkeys it has."""
        entity = existing(await self.identity.entities.get(self.identity.view(req), p.entity_id))
        passkeys = await self.identity.passkeys.wire(self.identity.view(req), entity.id)
        return await self._entity_status(req, entity.id) | passkeys

    @list_("mfa/status", node="active", not_in_vault=True)
    async def list_two_factor_status(self, req: CoreRequest, p: NoParams) -> Response:
        """List the IDs of all entities, with their two-factor authentication status.

        passkey_only is set for a user without a password, and needs_passkey for one whose only second factor is a
        passkey. Turning off passkeys locks both out.
        """
        entities = self.identity.entities.items(self.identity.view(req))
        return list_response({entity.id: await self._entity_status(req, entity.id) async for _, entity in entities})

    @update("mfa/require", not_in_vault=True)
    async def require_two_factor(self, req: CoreRequest, p: RequireParams) -> None:
        """Require two-factor authentication for all logins through an auth mount, or stop requiring it.

        Users without an authenticator set one up during their next login. This changes the login enforcement
        two-factor-required, and needs the permissions to do so.
        """
        entries = (mount.entry for mount in self.router if mount.entry.table == "auth")
        mounted = {entry.accessor for entry in entries if entry.type.removeprefix("ns_") != "token"}
        old = await self.identity.mfa.enforcements.get(self.identity.view(req), MANDATORY_ENFORCEMENT)
        listed = old.auth_method_accessors if old else ()
        if p.mount_accessor not in (*mounted, *listed):
            raise InvalidRequest("mount_accessor must be the accessor of an auth mount that supports login")
        accessors = {entry.accessor for entry in await self.accounts.auth_mounts(req, listed)} - {p.mount_accessor}
        if p.required:
            accessors.add(p.mount_accessor)
        subrequests, path = Subrequests(req), f"identity/mfa/login-enforcement/{MANDATORY_ENFORCEMENT}"
        if accessors or (old and (old.auth_method_types or old.identity_group_ids or old.identity_entity_ids)):
            data: dict[str, Any] = {"auth_method_accessors": sorted(accessors)}
            if old is None:
                data |= {"mfa_method_ids": [await self.self_service.provision(req)], "self_enrollment": True}
            else:
                data["mfa_method_ids"] = list(old.mfa_method_ids)
            await subrequests.send("update", path, data)
        else:
            await subrequests.send("delete", path)

    async def _entity_status(self, req: CoreRequest, entity_id: str) -> dict[str, Any]:
        """Return an entity's name and 2FA status in the format of the API. Raises NotFound if it does not exist."""
        profile = await self.identity.profile_of(req, entity_id)
        status = await self.two_factor.status(req, profile)
        data = {"name": profile.entity.name} | await self._format_status(req, profile, status)
        return data | {"needs_passkey": True} if status.passkeys and status.needs_passkey else data

    async def _format_status(self, req: CoreRequest, profile: Profile, status: TwoFactorStatus) -> dict[str, Any]:
        """Format a 2FA status for the API, with ``passkey_only`` if the user has no password for 2FA to protect."""
        passkey_only = status.passkeys and await self.accounts.logs_in_only_with_passkeys(req, profile)
        return status.wire() | ({"passkey_only": True} if passkey_only else {})


def _current_key(authenticator: Authenticator) -> Secret:
    """Return the user's key. Raises InvalidRequest if there is none."""
    if authenticator.secret is None:
        raise InvalidRequest("two-factor authentication is not enabled")
    return authenticator.secret
