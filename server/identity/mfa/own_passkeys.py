"""``identity/mfa/self/passkeys``: the routes with which users manage their own passkeys.

A token alone never changes passkeys. Otherwise a stolen token could be turned into a permanent login, or into a second
factor. Each change needs a fresh proof of the user's identity (see ``_check_proof``).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any, Final

from ....framework import Engine, Field, NoParams, Params, read, update
from ....framework.clock import rfc3339
from ....framework.errors import InvalidCredentials, InvalidRequest
from ....framework.records import dataclass
from ....framework.wire import MAP
from ...logins.logins import attempt_login
from ...mounts.mounts import Mount
from ...requests.request import CoreRequest
from ..passkeys import ceremonies
from ..passkeys.accounts import Account, account_on, bound_account
from ..passkeys.records import Passkey
from ..records import Profile
from . import self_service
from .passkey_factor import close_enrollment, usable_passkeys
from .records import PASSKEY_METHOD_ID, PERSONAL_AUTH_TYPES, Secret
from .status import TwoFactorStatus, account_name, two_factor_status

_RECENT_LOGIN_SECONDS: Final = 300


class ProofParams(self_service.CurrentCode):
    password: Annotated[
        str, Field("Password of a userpass account. Not needed with one of its passwordless passkeys.", sensitive=True)
    ] = ""


class AddParams(Params):
    name: Annotated[str, Field("Name under which the passkey is listed.")] = ""
    credential: Annotated[
        Mapping[str, Any], Field("The result of navigator.credentials.create, as JSON.", MAP, sensitive=True)
    ] = field(default_factory=dict)


class RemoveParams(ProofParams):
    id: Annotated[str, Field("ID of the passkey.")] = ""


@dataclass(frozen=True, slots=True)
class _Caller:
    """A user who may manage passkeys. ``mount`` issued the token, and ``account`` is set if it is userpass."""

    profile: Profile
    status: TwoFactorStatus
    mount: Mount
    account: Account | None


class OwnPasskeyRoutes(Engine):
    @read("mfa/self/passkeys", any_token=True, node="active")
    async def read_own_passkeys(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the caller's passkeys, and report whether the caller can change them."""
        profile = await self_service.caller_profile(req)
        passkeys = await req.tenant.identity.passkeys.of(req.root, profile.id)
        mount, status = self_service.login_mount(req), await two_factor_status(req.tenant, req.root, profile)
        return {
            "code_required": bool(status.enrolled),
            "passkeys": [await _format_passkey(req, profile, passkey) for passkey in passkeys],
            "password_required": mount is not None and account_on(mount, profile) is not None,
            "unavailable_reason": _unavailable_reason(req, profile, mount),
        }

    @update("mfa/self/passkeys/challenge", any_token=True, writes=False, node="active")
    async def challenge_own_passkeys(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Return the options for navigator.credentials.get, whose result is the current_passkey of one request."""
        passkeys = await usable_passkeys(req.tenant, req.root, (await _require_caller(req)).profile)
        if not passkeys:
            raise InvalidRequest("you have no passkey")
        return await ceremonies.request_options(req, self_service.proof_purpose(req), passkeys)

    @update("mfa/self/passkeys/options", any_token=True)
    async def prepare_own_passkey(self, req: CoreRequest, p: ProofParams) -> dict[str, Any]:
        """Check the caller's identity, and return the options for navigator.credentials.create."""
        await ceremonies.relying_party(req)
        caller = await _require_caller(req)
        await _check_proof(req, caller, p)
        profile, binding = caller.profile, await caller.account.bind(req.root) if caller.account else ""
        # An authenticator whose passkey has lost its account may create a new one.
        excluded = [
            passkey
            for passkey in await usable_passkeys(req.tenant, req.root, profile)
            if not passkey.binding or await bound_account(req.tenant, req.root, profile, passkey)
        ]
        name = account_name(req.tenant.namespace, profile, caller.mount)
        purpose = _registration_purpose(req, binding)
        return await ceremonies.creation_options(req, purpose, profile.id, name, excluded, strict=False)

    @update("mfa/self/passkeys/add", any_token=True)
    async def add_own_passkey(self, req: CoreRequest, p: AddParams) -> dict[str, Any]:
        """Add the passkey that was created with the options from identity/mfa/self/passkeys/options."""
        caller = await _require_caller(req)
        profile, binding = caller.profile, await caller.account.binding(req.root) if caller.account else ""
        passkey = await ceremonies.register(
            req,
            _registration_purpose(req, binding),
            profile.id,
            p.credential,
            p.name,
            mount_accessor=caller.mount.entry.accessor,
            binding=binding,
        )
        await close_enrollment(req.tenant, req.root, profile, caller.status.enforcements)
        return await _format_passkey(req, profile, passkey)

    @update("mfa/self/passkeys/remove", any_token=True)
    async def remove_own_passkey(self, req: CoreRequest, p: RemoveParams) -> None:
        """Check the caller's identity, and remove one of the caller's passkeys."""
        caller, store = await _require_caller(req), req.tenant.identity.passkeys
        ids = {passkey.id for passkey in await store.of(req.root, caller.profile.id)}
        if p.id not in ids:
            raise InvalidRequest("you have no passkey with this ID")
        if len(ids) == 1 and caller.status.needs_passkey:
            raise InvalidRequest("this passkey is your only second factor; add another one before you remove it")
        await _check_proof(req, caller, p)
        passkeys = await store.of(req.root, caller.profile.id)  # the proof may have updated a signature counter
        store.save(req.root, caller.profile.id, tuple(passkey for passkey in passkeys if passkey.id != p.id))

    @update("mfa/self/passkeys/require", any_token=True)
    async def require_own_passkey(self, req: CoreRequest, p: ProofParams) -> dict[str, Any]:
        """Turn on two-factor authentication with the caller's passkeys instead of an app. Returns recovery codes."""
        caller = await _require_caller(req)
        _, _, authenticator = await self_service.require_manageable(req)
        if authenticator.secret is not None:
            raise InvalidRequest("two-factor authentication is already on")
        if not p.current_passkey:  # this also shows that the user is not about to lock themselves out
            raise InvalidRequest("current_passkey is required")
        await _check_proof(req, caller, p)
        secret = Secret(authenticator.settings.new_key(), passkey_only=True)
        return self_service.save_with_recovery_codes(req, caller.profile, await self_service.provision(req), secret)


def _registration_purpose(req: CoreRequest, binding: str) -> str:
    """Return the purpose of a registration challenge. The challenge shows that the holder of this token has just
    given a proof, and a password reset invalidates it.
    """
    return f"register {req.caller.key} {binding}"


def _unavailable_reason(req: CoreRequest, profile: Profile, mount: Mount | None) -> str:
    """Return the reason why the caller, who logged in through ``mount``, cannot manage passkeys, or ""."""
    if mount is None:
        return "only a token issued at login can change passkeys, not its child tokens"
    if req.caller.type == "batch":
        return "a batch token cannot change passkeys, because it cannot be revoked"
    enforcements = req.tenant.namespaces.mfa.matching_enforcements(req.tenant.namespace, mount, profile)
    kind = mount.entry.type.removeprefix("ns_")
    if kind in PERSONAL_AUTH_TYPES or any(enforcement.accepts_passkeys for enforcement in enforcements):
        return ""
    return f"passkeys are not used for logins through {mount.point}"


async def _require_caller(req: CoreRequest) -> _Caller:
    """Return the caller. Raises InvalidRequest if the caller may not manage passkeys."""
    profile, mount = await self_service.caller_profile(req), self_service.login_mount(req)
    if (reason := _unavailable_reason(req, profile, mount)) or mount is None:
        raise InvalidRequest(reason)
    return _Caller(profile, await two_factor_status(req.tenant, req.root, profile), mount, account_on(mount, profile))


async def _check_proof(req: CoreRequest, caller: _Caller, p: ProofParams) -> None:
    """Raise InvalidRequest unless the request proves everything that a new passkey could replace at a login.

    A passkey replaces the password of a userpass account, and the second factor of any login.
    """
    profile, status = caller.profile, caller.status
    verified = await self_service.verify_current_passkey(req, profile, p) if p.current_passkey else None
    if caller.account is not None:
        # The passkey must belong to this very account. The holder of an older token and passkey could otherwise gain
        # access to an account that has since been reset, or deleted and created for someone else.
        passwordless = verified is not None and verified.user_verified
        bound = await bound_account(req.tenant, req.root, profile, verified.passkey) if verified else None
        if not (passwordless and bound is not None and bound.mount is caller.account.mount):
            await _check_password(req, caller.account, p.password)
    if verified is not None:
        return
    if status.enrolled:
        # A code for another method would not do, because the caller may have generated that key with the same token.
        replaced = {id_ for rule in status.enforcements if rule.accepts_passkeys for id_ in rule.mfa_method_ids}
        authenticator = next((auth for auth in status.enrolled if auth.method_id in replaced), status.enrolled[0])
        secret = await self_service.verify_current_factor(req, profile, authenticator, p)
        req.tenant.identity.mfa.secrets(authenticator.method_id).put(req.root, profile.id, secret)
    # An administrator's enforcement may list passkeys alone, or next to a factor that cannot be checked here, such as
    # Duo. Only a recent login that was subject to that enforcement shows that the caller can satisfy it.
    listing = {rule.id for rule in status.enforcements if PASSKEY_METHOD_ID in rule.mfa_method_ids}
    at_login = req.tenant.namespaces.mfa.matching_enforcements(req.tenant.namespace, caller.mount, profile)
    if not listing <= {rule.id for rule in at_login}:
        raise InvalidRequest(
            "to change your passkeys, log in with the auth method for which an administrator requires a passkey"
        )
    needs_recent_login = listing or (not status.enrolled and (caller.account is None or status.enabled))
    if needs_recent_login and req.caller.creation_time + _RECENT_LOGIN_SECONDS < req.tenant.clock.time():
        raise InvalidRequest("log in again, and then change your passkeys within five minutes")


async def _check_password(req: CoreRequest, account: Account, password: str) -> None:
    """Raise InvalidRequest unless the password is correct. A wrong one counts as a failed login."""
    if not password:
        raise InvalidRequest("password is required")

    async def check(*_: object) -> None:
        await account.check_password(req.root, password, req.remote_address)

    try:
        await attempt_login(replace(req, mount=account.mount), account.username, check, NoParams())
    except InvalidCredentials:
        raise InvalidRequest("the password is wrong") from None


async def _format_passkey(req: CoreRequest, profile: Profile, passkey: Passkey) -> dict[str, Any]:
    """Format a passkey for the API. It is ``usable`` if it was created for the configured relying party ID."""
    usable = passkey in await usable_passkeys(req.tenant, req.root, profile)
    return {
        "creation_time": rfc3339(passkey.creation_time),
        "id": passkey.id,
        "last_use_time": rfc3339(passkey.last_use_time) if passkey.last_use_time else None,
        "name": passkey.name,
        "passwordless": usable and await bound_account(req.tenant, req.root, profile, passkey) is not None,
        "usable": usable,
    }
