"""How users prove their identity to change their own factors. A token alone must not be enough, or a stolen token could
be turned into a permanent login."""

from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from functools import partial
from typing import Annotated, Any, Final

from ....common.clock import Clock
from ....common.errors import InvalidCredentials, InvalidRequest, PermissionDenied
from ....common.records import record_class
from ....framework import Field, NoParams, Params
from ....framework.wire import MAP
from ...access.logins.logins import Logins
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.mounts import Mount, Router
from ..accounts import Account, Accounts
from ..passkeys.ceremonies import Ceremonies, Verified, parse_assertion
from ..store.mfa_records import PASSKEY_METHOD_ID, Enforcement
from ..store.records import Profile
from ..store.store import IdentityStore
from .changes import Authority, Change
from .enforcer import MfaEnforcer
from .factors import FactorState
from .remote import MfaFailed
from .status import Authenticator, TwoFactor, TwoFactorStatus

NOT_A_DIRECT_LOGIN: Final = (
    "only a token issued at login can change your second factors, not child tokens or batch tokens"
)
_SELF_SERVICE_PATH: Final = "identity/mfa/self"
_PASSKEY_REQUIRED: Final = "current_passkey is required: confirm this change with a passkey in the web UI"
_RECENT_LOGIN_SECONDS: Final = 300


class FactorProof(Params):
    current_code: Annotated[
        str,
        Field("A code from the current authenticator, or a recovery code. Required if 2FA is enabled.", sensitive=True),
    ] = ""
    current_passkey: Annotated[Mapping[str, Any], Field(
        "Instead of current_code, a passkey's response to identity/mfa/self/passkeys/challenge.", MAP, sensitive=True
    )] = field(default_factory=dict)  # fmt: skip


class ProofParams(FactorProof):
    password: Annotated[str, Field(
        "Password of a userpass account, to add or remove passkeys. Not needed with one of its passwordless passkeys.",
        sensitive=True,
    )] = ""  # fmt: skip


@record_class(frozen=True, slots=True)
class User:
    """The user behind a direct login through ``mount``. ``account`` is set if that is userpass."""

    profile: Profile
    status: TwoFactorStatus
    mount: Mount
    account: Account | None

    async def registration_purpose(self, req: CoreRequest) -> str:
        """Return the purpose of a challenge for a new passkey, which shows that the caller has just given a proof.

        A password reset or a new requirement changes the purpose, because that proof would no longer be enough.
        """
        binding = await self.account.binding(req) if self.account else ""
        status = self.status
        requirements = sorted((rule.id, sorted(status.held & rule.factor_ids)) for rule in status.active)
        return f"register {req.caller.key} {binding} {requirements}"


@record_class
class Proofs:
    _router: Router
    _identity: IdentityStore
    _mfa: MfaEnforcer
    _accounts: Accounts
    _ceremonies: Ceremonies
    _two_factor: TwoFactor
    _logins: Logins
    _clock: Clock
    _factors: FactorState

    async def caller_profile(self, req: CoreRequest) -> Profile:
        """Return the caller's profile. Raises InvalidRequest if the token has no entity in this namespace."""
        entity_id = req.caller.entity_id
        profile = await self._identity.profile(self._identity.view(req), entity_id) if entity_id else None
        if profile is None:
            raise InvalidRequest("this token has no entity in this namespace; log in as a user")
        return profile

    def login_mount(self, req: CoreRequest, profile: Profile) -> Mount | None:
        """Return the auth mount of the caller's direct login, or None. Without an alias there, it is no longer the
        user's login, and the user's status would omit its enforcements."""
        match = self._router.match(req.caller.path) if req.caller.is_direct_login else None
        return match[0] if match is not None and match[0].entry.accessor in profile.aliases else None

    async def logged_in_user(self, req: CoreRequest) -> User:
        """Return the caller. Raises InvalidRequest unless the token is from a direct login."""
        profile = await self.caller_profile(req)
        if (mount := self.login_mount(req, profile)) is None:
            raise InvalidRequest(NOT_A_DIRECT_LOGIN)
        status = await self._two_factor.status(req, profile)
        return User(profile, status, mount, self._accounts.account_on(mount, profile))

    def owner(self, proof: FactorProof, password: str = "") -> Authority:
        """Return the authority of a user who proves everything that the changed factors stand for at a login: the
        enforcements that they satisfy and, for passkeys, the password."""
        return partial(self._authorize_owner, proof, password)

    async def _authorize_owner(self, proof: FactorProof, password: str, req: CoreRequest, change: Change) -> None:
        user, methods = await self.logged_in_user(req), change.added | change.removed
        assert user.profile.id == change.entity_id
        _check_self_service_allowed(req)
        status, passkey = user.status, None
        if proof.current_passkey:
            assertion = await parse_assertion(proof.current_passkey)
            passkey = await self._ceremonies.authenticate(req, user.profile, assertion, proof_purpose(req))
        if PASSKEY_METHOD_ID in methods and user.account is not None:
            await self._verify_password(req, user.profile, user.account, passkey, password)

        rules = _enforcements_to_prove(status, methods)
        proven = set() if passkey is None else {PASSKEY_METHOD_ID}
        unproven = [rule for rule in rules if proven.isdisjoint(rule.factor_ids)]
        if (authenticator := _best_authenticator(status, unproven)) is not None:
            await self._verify_code(req, user.profile, authenticator, proof.current_code)
            proven.add(authenticator.method_id)

        for rule in (rule for rule in unproven if proven.isdisjoint(rule.factor_ids)):
            # Duo, Okta and PingID cannot be checked here, and an enforcement that lists passkeys does not let users
            # create their first one. In both cases, only a recent login shows that the caller can satisfy it.
            if status.external_ids & rule.factor_ids:
                self._require_recent_login(req, user, rule)
            elif PASSKEY_METHOD_ID in status.held & rule.factor_ids:
                raise InvalidRequest(_PASSKEY_REQUIRED)
            elif status.held & rule.factor_ids:
                raise InvalidRequest("this change needs codes from several authenticators; ask an administrator")
            elif PASSKEY_METHOD_ID in methods.intersection(rule.mfa_method_ids):
                self._require_recent_login(req, user, rule)
        if PASSKEY_METHOD_ID in methods and user.account is None and not proven:
            self._require_recent_login(req, user)  # in place of the password
        # No enforcement has to name the passkeys of such a user: each login has proved one.
        if status.passkeys and not proven and await self._accounts.logs_in_only_with_passkeys(req, user.profile):
            raise InvalidRequest(_PASSKEY_REQUIRED)

    async def confirm_registration(self, challenge: bytes, req: CoreRequest, change: Change) -> None:
        """Authorize a new passkey that has signed a challenge, which was issued after ``owner`` allowed adding one."""
        user = await self.logged_in_user(req)
        assert change == Change(user.profile.id, added=frozenset({PASSKEY_METHOD_ID}))
        self._ceremonies.use_challenge(req, challenge, await user.registration_purpose(req))

    async def _verify_code(self, req: CoreRequest, profile: Profile, authenticator: Authenticator, code: str) -> None:
        """Verify a TOTP code or a recovery code, and mark it as used. Raises InvalidRequest.

        Wrong codes are counted apart from those of logins, which a stolen token could otherwise keep delaying.
        """
        if not code:
            raise InvalidRequest("current_code is required: a code from your authenticator, or a recovery code")
        assert authenticator.secret is not None
        factors, method_id = self._factors, authenticator.method_id
        try:
            proof = factors.verify_code(
                method_id, authenticator.settings, profile.id, authenticator.secret, code, "proof"
            )
        except MfaFailed as error:
            raise InvalidRequest(f"current_code was not accepted: {error}") from None
        await factors.mark_used(self._identity.view(req), self._identity.mfa, profile.id, {method_id: proof})

    async def _verify_password(
        self, req: CoreRequest, profile: Profile, account: Account, passkey: Verified | None, password: str
    ) -> None:
        """Raise InvalidRequest unless the password is correct, or ``passkey`` replaces it. A wrong password counts as a
        failed login."""
        # The passkey must belong to this very account. The holder of an older token and passkey could otherwise gain
        # access to an account that has since been reset, or deleted and created for someone else.
        if (
            passkey
            and passkey.user_verified
            and await self._accounts.bound_account(req, profile, passkey.passkey) == account
        ):
            return
        if not password:
            raise InvalidRequest("password is required")

        async def check(*_: object) -> None:
            await account.check_password(req, password, req.remote_address)

        try:
            await self._logins.attempt(replace(req, mount=account.mount), account.username, check, NoParams())
        except InvalidCredentials:
            raise InvalidRequest("the password is wrong") from None

    def _require_recent_login(self, req: CoreRequest, user: User, rule: Enforcement | None = None) -> None:
        """Raise InvalidRequest unless the caller has just logged in, through a mount to which ``rule`` applies."""
        at_login = self._mfa.enforcements_for(req.namespace, user.mount.entry, user.profile)
        if rule is not None and rule not in at_login:
            raise InvalidRequest(
                "to make this change, log in with the auth method for which an administrator requires MFA"
            )
        if abs(self._clock.time() - req.caller.creation_time) > _RECENT_LOGIN_SECONDS:
            raise InvalidRequest("log in again, and then make this change within five minutes")


def proof_purpose(req: CoreRequest) -> str:
    """Return the purpose of the challenges that ``current_passkey`` signs. They are valid for one token."""
    return f"proof {req.caller.key}"


def _check_self_service_allowed(req: CoreRequest) -> None:
    """Raise PermissionDenied if the request bypasses a rule that is written for self-service and blocks it.

    A broader rule does not count, because Vault's way to let users enroll is to deny identity/* and allow only
    totp/generate.
    """
    if not (req.mount.point + req.path).startswith(_SELF_SERVICE_PATH):
        decision = Subrequests(req).decision("update", f"{_SELF_SERVICE_PATH}/enable")
        if decision is not None and not decision.allowed and "/self" in decision.path:
            raise PermissionDenied(f"permission denied: a policy blocks {_SELF_SERVICE_PATH}/ for this account")


def _enforcements_to_prove(status: TwoFactorStatus, methods: frozenset[str]) -> list[Enforcement]:
    """Return the enforcements that the changed methods satisfy. A user who has 2FA always proves a current factor, so
    if those protect nothing yet, the result includes one that does."""
    affected = [rule for rule in status.active if methods & rule.factor_ids]
    protecting = [rule for ids in (status.held, status.external_ids) for rule in status.active if ids & rule.factor_ids]
    return affected if any(rule in protecting for rule in affected) else affected + protecting[:1]


def _best_authenticator(status: TwoFactorStatus, rules: Sequence[Enforcement]) -> Authenticator | None:
    """Return the user's authenticator that satisfies the most ``rules``, or None if none satisfies any."""
    candidates = [auth for auth in status.enrolled if any(auth.method_id in rule.factor_ids for rule in rules)]
    return max(candidates, key=lambda auth: sum(auth.method_id in rule.factor_ids for rule in rules), default=None)
