"""``identity/mfa/self/passkeys``: the routes with which users manage their own passkeys."""

from collections.abc import Mapping
from dataclasses import field
from functools import partial
from typing import Annotated, Any

from ....common.errors import InvalidRequest
from ....framework import Field, NoParams, Params, read, update
from ....framework.wire import MAP
from ...access.requests.request import CoreRequest
from ...mounts.mounts import Mount
from ...mounts.route_groups import RouteGroup
from ..accounts import Accounts
from ..passkeys.ceremonies import Ceremonies
from ..store.mfa_records import PASSKEY_METHOD_ID, PERSONAL_AUTH_TYPES, Secret
from ..store.passkey_records import Passkey
from ..store.records import Profile
from ..store.store import IdentityStore
from .changes import Change, Enrollments, change_factors
from .enforcer import MfaEnforcer
from .proof import NOT_A_DIRECT_LOGIN, ProofParams, Proofs, User, proof_purpose
from .self_service import SelfService
from .status import TwoFactor, account_name


class AddParams(Params):
    name: Annotated[str, Field("Name under which the passkey is listed.")] = ""
    credential: Annotated[
        Mapping[str, Any], Field("The result of navigator.credentials.create, as JSON.", MAP, sensitive=True)
    ] = field(default_factory=dict)


class RemoveParams(ProofParams):
    id: Annotated[str, Field("ID of the passkey.")] = ""


class RequireParams(ProofParams):
    remove_passkeys: Annotated[bool, Field("Remove the caller's passkeys, except the one in current_passkey.")] = False


class OwnPasskeyRoutes(RouteGroup):
    identity: IdentityStore
    mfa: MfaEnforcer
    accounts: Accounts
    ceremonies: Ceremonies
    two_factor: TwoFactor
    enrollments: Enrollments
    proofs: Proofs
    self_service: SelfService

    @read("mfa/self/passkeys", any_token=True, own_account=True, node="active", not_in_vault=True, login_listener=True)
    async def read_own_passkeys(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the caller's passkeys, and report whether the caller can change them."""
        profile = await self.proofs.caller_profile(req)
        passkeys = await self.identity.passkeys_of(req, profile.id)
        mount, status = self.proofs.login_mount(req, profile), await self.two_factor.status(req, profile)
        account = self.accounts.account_on(mount, profile) if mount else None
        return {
            "code_required": bool(status.enrolled),
            "passkey_only": account is not None and await account.is_passkey_only(req),
            "passkeys": [await self._format_passkey(req, profile, passkey) for passkey in passkeys],
            "password_required": account is not None,
            "unavailable_reason": self._unavailable_reason(req, profile, mount),
        }

    @update(
        "mfa/self/passkeys/challenge",
        any_token=True,
        own_account=True,
        writes=False,
        node="active",
        not_in_vault=True,
        login_listener=True,
    )
    async def challenge_own_passkeys(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Return the options for navigator.credentials.get, whose result is the current_passkey of one request."""
        passkeys = await self.ceremonies.usable_passkeys(req, (await self._require_caller(req)).profile)
        if not passkeys:
            raise InvalidRequest("you have no passkey")
        return await self.ceremonies.request_options(req, proof_purpose(req), passkeys)

    @update("mfa/self/passkeys/options", any_token=True, own_account=True, not_in_vault=True, login_listener=True)
    async def prepare_own_passkey(self, req: CoreRequest, p: ProofParams) -> dict[str, Any]:
        """Check the caller's identity, and return the options for navigator.credentials.create.

        The proof is a passkey, or else the password and, if 2FA is on, a current factor. Without a userpass account and
        2FA, a login within the last five minutes is enough. A user can have 20 passkeys.
        """
        await self.ceremonies.relying_party(req)
        caller = await self._require_caller(req)
        profile = caller.profile
        await self.proofs.owner(p, p.password)(req, Change(profile.id, added=frozenset({PASSKEY_METHOD_ID})))
        if caller.account is not None:
            await caller.account.bind(req)
        # An authenticator whose passkey has lost its account may create a new one.
        excluded = [
            passkey
            for passkey in await self.ceremonies.usable_passkeys(req, profile)
            if not passkey.binding or await self.accounts.bound_account(req, profile, passkey)
        ]
        name = account_name(req.namespace, profile, caller.mount)
        purpose = await caller.registration_purpose(req)
        return await self.ceremonies.creation_options(req, purpose, profile.id, name, excluded, strict=False)

    @update("mfa/self/passkeys/add", any_token=True, own_account=True, not_in_vault=True, login_listener=True)
    async def add_own_passkey(self, req: CoreRequest, p: AddParams) -> dict[str, Any]:
        """Add the passkey that was created with the options from identity/mfa/self/passkeys/options."""
        caller = await self._require_caller(req)
        profile, binding = caller.profile, await caller.account.binding(req) if caller.account else ""
        passkey, challenge = await self.ceremonies.register(
            req,
            await caller.registration_purpose(req),
            profile.id,
            p.credential,
            p.name,
            mount_accessor=caller.mount.entry.accessor,
            binding=binding,
        )
        authority = partial(self.proofs.confirm_registration, challenge)
        await change_factors(self.identity, req, profile.id, authority, add_passkeys=[passkey])
        await self.enrollments.close(req, profile, caller.status.enforcements)
        return await self._format_passkey(req, profile, passkey)

    @update("mfa/self/passkeys/remove", any_token=True, own_account=True, not_in_vault=True, login_listener=True)
    async def remove_own_passkey(self, req: CoreRequest, p: RemoveParams) -> None:
        """Check the caller's identity, and remove one of the caller's passkeys."""
        caller = await self._require_caller(req)
        removed = [key for key in await self.identity.passkeys_of(req, caller.profile.id) if key.id == p.id]
        if not removed:
            raise InvalidRequest("you have no passkey with this ID")
        if len(removed) == caller.status.passkeys and caller.status.needs_passkey:
            raise InvalidRequest("this passkey is your only second factor; add another one before you remove it")
        if caller.account is not None and await caller.account.is_passkey_only(req):
            usable = await self.ceremonies.usable_passkeys(req, caller.profile)
            binding = await caller.account.binding(req)
            if [passkey for passkey in usable if passkey.binding == binding] == removed:
                raise InvalidRequest("this passkey is your only way to log in; add another one before you remove it")
        owner = self.proofs.owner(p, p.password)
        await change_factors(self.identity, req, caller.profile.id, owner, remove_passkeys=removed)

    @update("mfa/self/passkeys/require", any_token=True, own_account=True, not_in_vault=True, login_listener=True)
    async def require_own_passkey(self, req: CoreRequest, p: RequireParams) -> dict[str, Any]:
        """Turn on two-factor authentication with the caller's passkeys instead of an app. Returns recovery codes."""
        caller = await self._require_caller(req)
        _, authenticator = await self.self_service.require_manageable(req)
        if authenticator.secret is not None:
            raise InvalidRequest("two-factor authentication is already on")
        if not p.current_passkey:  # this also shows that the user is not about to lock themselves out
            raise InvalidRequest("current_passkey is required")
        passkeys = await self.identity.passkeys_of(req, caller.profile.id) if p.remove_passkeys else ()
        others = [passkey for passkey in passkeys if passkey.id != p.current_passkey.get("id")]
        secret, method_id = (
            Secret(authenticator.settings.new_key(), passkey_only=True),
            await self.self_service.provision(req),
        )
        owner = self.proofs.owner(p, p.password)
        return await self.self_service.save_with_recovery_codes(req, caller, owner, method_id, secret, others)

    def _unavailable_reason(self, req: CoreRequest, profile: Profile, mount: Mount | None) -> str:
        """Return the reason why the caller, who logged in through ``mount``, cannot manage passkeys, or ""."""
        if mount is None:
            return NOT_A_DIRECT_LOGIN
        enforcements = self.mfa.enforcements_for(req.namespace, mount.entry, profile)
        kind = mount.entry.type.removeprefix("ns_")
        if kind in PERSONAL_AUTH_TYPES or any(enforcement.accepts_passkeys for enforcement in enforcements):
            return ""
        return f"passkeys are not used for logins through {mount.point}"

    async def _require_caller(self, req: CoreRequest) -> User:
        """Return the caller. Raises InvalidRequest if the caller may not manage passkeys."""
        user = await self.proofs.logged_in_user(req)
        if reason := self._unavailable_reason(req, user.profile, user.mount):
            raise InvalidRequest(reason)
        return user

    async def _format_passkey(self, req: CoreRequest, profile: Profile, passkey: Passkey) -> dict[str, Any]:
        """Format a passkey for the API. It is ``usable`` if it was created for the configured relying party ID."""
        usable = passkey in await self.ceremonies.usable_passkeys(req, profile)
        return passkey.wire() | {
            "passwordless": usable and await self.accounts.bound_account(req, profile, passkey) is not None,
            "usable": usable,
        }
