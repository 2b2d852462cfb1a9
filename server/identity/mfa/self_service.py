"""Two-factor authentication (2FA) that users manage themselves, and the administrator's view of it.

It consists of ordinary login MFA objects, so that Vault's API, older nodes and exports see the same state: a TOTP
method, the enforcement ``own-choice`` for users who have a key, and the enforcement ``two-factor-required`` for the
auth mounts on which everyone needs one. The web UI of earlier releases created the first two under the same names.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any

from ....framework import Engine, Field, NoParams, Params, Response, list_, read, update
from ....framework.errors import InvalidRequest, existing
from ....framework.wire import MAP
from ...mounts.mounts import Mount
from ...requests.request import CoreRequest
from ...requests.subrequests import Subrequests
from ..entities import list_response
from ..passkeys import ceremonies
from ..records import Profile, new_id
from . import recovery_codes
from .methods import confirmed_secret
from .records import (
    MANDATORY_ENFORCEMENT,
    OPT_IN_ENFORCEMENT,
    PERSONAL_AUTH_TYPES,
    Enforcement,
    Method,
    Secret,
    TotpSettings,
)
from .remote import MfaFailed
from .status import Authenticator, TwoFactorStatus, two_factor_status

_METHOD_NAME = "authenticator"
_DEFAULT_SETTINGS = TotpSettings(issuer="Caveau", max_validation_attempts=5)
_GENERATE_PATH = "identity/mfa/method/totp/generate"
_MAX_WRONG_CODES = 10  # consecutive wrong values of current_code
_LOCKOUT_SECONDS = 3600


class CurrentCode(Params):
    current_code: Annotated[
        str,
        Field("A code from the current authenticator, or a recovery code. Required if 2FA is enabled.", sensitive=True),
    ] = ""
    current_passkey: Annotated[Mapping[str, Any], Field(
        "Instead of current_code, a passkey's response to identity/mfa/self/passkeys/challenge.", MAP, sensitive=True
    )] = field(default_factory=dict)  # fmt: skip


class EnableParams(CurrentCode):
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


class SelfServiceRoutes(Engine):
    # Only the active node has up-to-date enforcements in memory, so it also serves the read-only routes.

    @read("mfa/self/status", any_token=True, node="active")
    async def read_own_two_factor(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read whether two-factor authentication is on for the caller, and whether the caller can change that."""
        profile = await caller_profile(req)
        status = await two_factor_status(req.tenant, req.root, profile)
        authenticator = await _caller_authenticator(req, status)
        reason = await _unavailable_reason(req, profile, status, authenticator)
        return status.wire() | {"available": not reason, "unavailable_reason": reason}

    @update("mfa/self/generate", any_token=True, writes=False, node="active")
    async def generate_own_two_factor(self, req: CoreRequest, p: NoParams) -> Response:
        """Generate a TOTP key for the caller. It has no effect until it is sent to identity/mfa/self/enable."""
        profile, _, authenticator = await require_manageable(req)
        return (await authenticator.generate(req.tenant.namespace, profile, login_mount(req)))[1]

    @update("mfa/self/enable", any_token=True)
    async def enable_own_two_factor(self, req: CoreRequest, p: EnableParams) -> dict[str, Any]:
        """Turn on two-factor authentication for the caller, or replace the authenticator. Returns new recovery codes.

        Replacing it requires current_code, and invalidates the previous key and recovery codes.
        """
        profile, status, authenticator = await require_manageable(req)
        # The new code is checked first, so that a mistake in it does not count as an attempt to guess the current one.
        secret = confirmed_secret(authenticator.settings, p.key, p.code, self.clock.time())
        if authenticator.secret is None:
            if status.passkeys and status.enabled:  # the app would become an alternative to a required passkey
                await verify_current_passkey(req, profile, p)
            method_id = await provision(req)
        else:
            await verify_current_factor(req, profile, authenticator, p)
            method_id = authenticator.method_id
        return save_with_recovery_codes(req, profile, method_id, secret)

    @update("mfa/self/recovery-codes", any_token=True)
    async def renew_own_recovery_codes(self, req: CoreRequest, p: CurrentCode) -> dict[str, Any]:
        """Replace the caller's recovery codes with new ones, which are returned only once."""
        profile, _, authenticator = await require_manageable(req)
        secret = await verify_current_factor(req, profile, authenticator, p)
        return save_with_recovery_codes(req, profile, authenticator.method_id, secret)

    @update("mfa/self/disable", any_token=True)
    async def disable_own_two_factor(self, req: CoreRequest, p: CurrentCode) -> None:
        """Turn off two-factor authentication for the caller, unless an enforcement requires it."""
        profile, status, authenticator = await require_manageable(req)
        if status.mandatory_enforcements(authenticator.method_id):
            raise InvalidRequest("an administrator requires two-factor authentication for your logins")
        await verify_current_factor(req, profile, authenticator, p)
        req.tenant.identity.mfa.secrets(authenticator.method_id).delete(req.root, profile.id)

    @update("mfa/login-enrollment", auth=False, writes=False, node="active")
    async def enroll_during_login(self, req: CoreRequest, p: LoginEnrollmentParams) -> Response:
        """Generate a TOTP key and recovery codes for a pending login that requires MFA from a user who has not
        enrolled.

        They are stored when sys/mfa/validate completes the login with a valid code for the key.
        """
        return await req.tenant.namespaces.mfa.logins.enroll(req, p.mfa_request_id, p.mfa_method_id)

    @read("mfa/status/{entity_id}", node="active")
    async def read_two_factor_status(self, req: CoreRequest, p: EntityId) -> dict[str, Any]:
        """Read whether two-factor authentication is on for an entity."""
        entity = existing(await req.tenant.identity.entities.get(req.root, p.entity_id))
        return await _entity_status(req, entity.id)

    @list_("mfa/status", node="active")
    async def list_two_factor_status(self, req: CoreRequest, p: NoParams) -> Response:
        """List the IDs of all entities, with their two-factor authentication status."""
        entities = req.tenant.identity.entities.items(req.root)
        return list_response({entity.id: await _entity_status(req, entity.id) async for _, entity in entities})

    @update("mfa/require")
    async def require_two_factor(self, req: CoreRequest, p: RequireParams) -> None:
        """Require two-factor authentication for all logins through an auth mount, or stop requiring it.

        Users without an authenticator set one up during their next login. This changes the login enforcement
        two-factor-required, and needs the permissions to do so.
        """
        entries = (mount.entry for mount in req.tenant.router if mount.entry.table == "auth")
        mounted = {entry.accessor for entry in entries if entry.type.removeprefix("ns_") != "token"}
        if p.mount_accessor not in mounted:
            raise InvalidRequest("mount_accessor must be the accessor of an auth mount that supports login")
        old = await req.tenant.identity.mfa.enforcements.get(req.root, MANDATORY_ENFORCEMENT)
        accessors = mounted.intersection(old.auth_method_accessors if old else ()) - {p.mount_accessor}
        if p.required:
            accessors.add(p.mount_accessor)
        subrequests, path = Subrequests(req), f"identity/mfa/login-enforcement/{MANDATORY_ENFORCEMENT}"
        if accessors or (old and (old.auth_method_types or old.identity_group_ids or old.identity_entity_ids)):
            data: dict[str, Any] = {"auth_method_accessors": sorted(accessors)}
            if old is None:
                data |= {"mfa_method_ids": [await provision(req)], "self_enrollment": True}
            else:
                data["mfa_method_ids"] = list(old.mfa_method_ids)
            await subrequests.ask("update", path, data)
        else:
            await subrequests.ask("delete", path)


async def _entity_status(req: CoreRequest, entity_id: str) -> dict[str, Any]:
    """Return an entity's name and 2FA status in the format of the API. Raises NotFound if it does not exist."""
    profile = existing(await req.tenant.identity.profile(req.root, entity_id))
    return {"name": profile.entity.name} | (await two_factor_status(req.tenant, req.root, profile)).wire()


async def caller_profile(req: CoreRequest) -> Profile:
    """Return the profile of the caller's entity. Raises InvalidRequest if the token has no entity in this namespace."""
    entity_id = req.caller.entity_id
    profile = await req.tenant.identity.profile(req.root, entity_id) if entity_id else None
    if profile is None:
        raise InvalidRequest("this token has no entity in this namespace; log in as a user")
    return profile


def login_mount(req: CoreRequest) -> Mount | None:
    """Return the auth mount that issued the caller's token, or None if the token was created by another token."""
    match = req.tenant.router.match(req.caller.path)
    return None if match is None or match[0].entry.type.removeprefix("ns_") == "token" else match[0]


async def require_manageable(req: CoreRequest) -> tuple[Profile, TwoFactorStatus, Authenticator]:
    """Return the caller's profile, 2FA status and authenticator. Raises InvalidRequest if the caller may not manage
    their own 2FA.
    """
    profile = await caller_profile(req)
    status = await two_factor_status(req.tenant, req.root, profile)
    authenticator = await _caller_authenticator(req, status)
    if reason := await _unavailable_reason(req, profile, status, authenticator):
        raise InvalidRequest(reason)
    return profile, status, authenticator


async def _caller_authenticator(req: CoreRequest, status: TwoFactorStatus) -> Authenticator:
    """Return the user's enrolled authenticator, or else the self-service method in which they could enroll."""
    return status.enrolled[0] if status.enrolled else await _self_service_method(req)


async def _self_service_method(req: CoreRequest) -> Authenticator:
    """Return the self-service TOTP method, without a key. Its method ID is empty if the method has not been created
    yet.
    """
    optional = await req.tenant.identity.mfa.enforcements.get(req.root, OPT_IN_ENFORCEMENT)
    required = await req.tenant.identity.mfa.enforcements.get(req.root, MANDATORY_ENFORCEMENT)
    for id_ in (
        id_ for enforcement in (optional, required) if enforcement is not None for id_ in enforcement.mfa_method_ids
    ):
        match = await req.tenant.namespaces.mfa.find_method(req.root, req.tenant.namespace, id_)
        if match is not None and isinstance(match[1].settings, TotpSettings):
            return Authenticator(id_, match[1].settings)
    return Authenticator("", _DEFAULT_SETTINGS)


async def _unavailable_reason(
    req: CoreRequest, profile: Profile, status: TwoFactorStatus, authenticator: Authenticator
) -> str:
    """Return the reason why the caller cannot manage this authenticator, or "" if the caller can."""
    assigned = status.is_assigned(authenticator.method_id)
    if assigned and not Subrequests(req).may("update", _GENERATE_PATH, {"method_id": authenticator.method_id}):
        return "an administrator manages the second factor for your logins"
    # A token that was given to an application must not lock out its creator, with a new key or with wrong codes.
    if (mount := login_mount(req)) is None:
        return "only a token issued at login can change two-factor authentication, not its child tokens"
    if authenticator.secret is not None:
        return ""  # every change needs a current code
    if status.external:
        return "an administrator manages the second factor for your logins"
    if req.caller.type == "batch":  # it survives "Lost phone", after which it could enroll the lost phone again
        return "a batch token cannot enable two-factor authentication, because it cannot be revoked"
    optional = await _optional_enforcement(req, authenticator.method_id)
    kind = mount.entry.type.removeprefix("ns_")
    enforcements = req.tenant.namespaces.mfa.matching_enforcements(req.tenant.namespace, mount, profile)
    if any(authenticator.method_id in enforcement.mfa_method_ids for enforcement in enforcements):
        return ""
    if kind in optional.auth_method_types and authenticator.method_id in optional.mfa_method_ids:
        return ""
    if kind in ("oidc", "jwt"):
        return "your identity provider is responsible for the second factor of this login"
    return f"two-factor authentication is not available for logins through {mount.point}"


async def _optional_enforcement(req: CoreRequest, method_id: str) -> Enforcement:
    """Return the opt-in enforcement, which covers users who have a key, as it should be stored after an enrollment.

    An administrator's changes to it are preserved.
    """
    stored = await req.tenant.identity.mfa.enforcements.get(req.root, OPT_IN_ENFORCEMENT)
    if stored is None:
        return Enforcement(
            new_id(), OPT_IN_ENFORCEMENT, (method_id,), auth_method_types=PERSONAL_AUTH_TYPES, with_key_only=True
        )
    if stored.with_key_only and not stored.auth_method_types:  # the UI of earlier releases only named userpass mounts
        return replace(stored, auth_method_types=PERSONAL_AUTH_TYPES)
    return stored


async def provision(req: CoreRequest) -> str:
    """Create the self-service method and its enforcement if they are missing, and return the method ID.

    This needs no permission, because it only affects users who have a key for the method. A method that merely has the
    default name is not reused, because it may have keys that nobody expects to be enforced, or serve another purpose.
    """
    tenant, store = req.tenant, req.tenant.identity.mfa
    method_id = (await _self_service_method(req)).method_id
    if not method_id:
        method_id = new_id()
        taken = _METHOD_NAME in [method.name async for _, method in store.methods.items(req.root)]
        name = f"{_METHOD_NAME}-{method_id[:8]}" if taken else _METHOD_NAME
        store.methods.put(req.root, method_id, Method(method_id, name, _DEFAULT_SETTINGS))
    enforcement = await _optional_enforcement(req, method_id)
    store.enforcements.put(req.root, OPT_IN_ENFORCEMENT, enforcement)
    req.on_commit(lambda: tenant.namespaces.mfa.enforce(tenant.namespace, enforcement))
    return method_id


def proof_purpose(req: CoreRequest) -> str:
    """Return the purpose of the challenges that ``current_passkey`` signs. They are valid for one token."""
    return f"proof {req.caller.key}"


async def verify_current_passkey(req: CoreRequest, profile: Profile, p: CurrentCode) -> ceremonies.Verified:
    """Verify ``current_passkey``, and consume its challenge. Raises InvalidRequest on failure."""
    if not p.current_passkey:
        raise InvalidRequest("current_passkey is required")
    assertion = await ceremonies.parse_assertion(p.current_passkey)
    return await ceremonies.authenticate(req, profile.id, assertion, proof_purpose(req))


async def verify_current_factor(
    req: CoreRequest, profile: Profile, authenticator: Authenticator, p: CurrentCode
) -> Secret:
    """Verify a passkey, a TOTP code or a recovery code, and return the secret with the code marked as used. Raises
    InvalidRequest on failure.

    The attempt limit for logins alone would allow a stolen token 14,400 guesses a day, and let it block the user's
    logins for as long as it is valid. A second, stricter limit therefore applies here.
    """
    if authenticator.secret is None:
        raise InvalidRequest("two-factor authentication is not enabled")
    if p.current_passkey:
        rules = (await two_factor_status(req.tenant, req.root, profile)).enforcements
        if not all(rule.accepts_passkeys for rule in rules if authenticator.method_id in rule.mfa_method_ids):
            raise InvalidRequest("current_code is required, because a passkey cannot replace this authenticator")
        await verify_current_passkey(req, profile, p)
        return authenticator.secret
    if not (code := p.current_code):
        raise InvalidRequest("current_code is required: a code from your authenticator, or a recovery code")
    factors = req.tenant.namespaces.mfa.logins.factors
    attempts_key = "current_code", profile.id
    try:
        factors.count_attempt(attempts_key, _MAX_WRONG_CODES, _LOCKOUT_SECONDS)
        proof = factors.verify_code(
            authenticator.method_id, authenticator.settings, profile.id, authenticator.secret, code
        )
    except MfaFailed as error:
        raise InvalidRequest(f"current_code was not accepted: {error}") from None
    factors.attempts.pop(attempts_key, None)
    return proof.applied_to(authenticator.secret)


def save_with_recovery_codes(req: CoreRequest, profile: Profile, method_id: str, secret: Secret) -> dict[str, Any]:
    """Store ``secret`` with new recovery codes, and return the response data that contains them."""
    codes, hashes = recovery_codes.generate()
    req.tenant.identity.mfa.secrets(method_id).put(req.root, profile.id, replace(secret, recovery_hashes=hashes))
    return {"recovery_codes": codes}
