"""Withholds the token of a login until the required MFA credentials have been verified.

A login without MFA credentials is kept in memory for a few minutes, under a request ID for ``sys/mfa/validate``. A
login with credentials (``X-Vault-MFA``) is completed immediately by the same code. Credentials are verified outside of
any transaction, because this may call external providers. A single transaction then marks the codes as used and creates
the token.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import field
from typing import Any

from ....common.clock import Clock
from ....common.errors import InvalidRequest, MultipleErrors, PermissionDenied
from ....common.records import record_class
from ....framework import Auth, Response
from ....framework.storage import ReadView, View
from ....storage.transactions.store import Store, Transaction
from ...access.logins.logins import Logins
from ...access.quotas.enforcement import QuotaEnforcer
from ...access.requests.privileged import root_view, with_root_view
from ...access.requests.request import CoreRequest
from ...access.wrapping.wrapping import Wrapping, has_content
from ...mounts.layout import Namespace
from ...mounts.mounts import Mount, MountEntry, Router
from ..passkeys.ceremonies import Ceremonies, PasskeyRejected, parse_assertion
from ..store.mfa_records import PASSKEY_METHOD_ID, Enforcement, Secret
from ..store.passkey_records import Passkey
from ..store.records import Profile, new_id
from ..store.store import IdentityStore
from . import recovery_codes
from .changes import Enrollments, change_factors
from .enforcer import MfaEnforcer
from .factors import Credentials, CredentialVerifier, FactorState, Proof
from .remote import MfaFailed
from .status import TwoFactor

MFA_HEADER = "X-Vault-MFA"
PENDING_LOGIN_TTL_SECONDS = 300
_MAX_PENDING, _MAX_PENDING_PER_CLIENT = 10_000, 20  # At either limit, the oldest pending login is discarded.
_PASSKEY_NEEDED = "this login requires a passkey: log in to the web UI, and copy your token from the account page"
_WARNING = (
    "A login request was issued that is subject to MFA validation. Please make sure to validate the login by sending "
    "another request to mfa/validate endpoint."
)


@record_class(frozen=True, slots=True)
class PendingLogin:
    """A login that has passed its first factor and awaits MFA validation.

    ``path`` is the request path, and ``relative_path`` the part after the mount. ``role`` is the login role, if a quota
    needs it. ``expires`` is a monotonic time. ``enrolling`` holds the TOTP keys that were generated for this
    login, by method ID. They are stored when the login completes. ``passkey_verified`` is true if the first factor
    was a passkey. ``generation`` is that of the entity's pending logins, which a revocation changes.
    """

    id: str
    namespace: Namespace
    mount: Mount
    path: str
    relative_path: str
    auth: Auth = field(repr=False)
    entity_id: str
    role: str
    expires: float
    warnings: Sequence[str]
    passkey_verified: bool
    generation: str
    login_name: str  # as in ``Outcome``
    enrolling: dict[str, Secret] = field(default_factory=dict, repr=False)

    @property
    def client(self) -> tuple[str, str, str]:
        """The key that identifies the client, for the per-client limit on pending logins."""
        return self.entity_id, self.auth.alias_name, self.mount.entry.accessor


class MfaState:
    """The pending logins and the attempt counters. All namespaces share them, and thus their limits."""

    def __init__(self, clock: Clock) -> None:
        self.pending: dict[str, PendingLogin] = {}
        self.factors = FactorState(clock)


@record_class
class LoginMfa:
    _router: Router
    _store: Store
    _identity: IdentityStore
    _mfa: MfaEnforcer
    _ceremonies: Ceremonies
    _two_factor: TwoFactor
    _enrollments: Enrollments
    _logins: Logins
    _quota_enforcer: QuotaEnforcer
    _wrapping: Wrapping
    _clock: Clock
    _state: MfaState
    _stored_entry: Callable[[View, Mount], Awaitable[MountEntry]]

    async def begin(
        self,
        req: CoreRequest,
        response: Response,
        auth: Auth,
        profile: Profile | None,
        role: str,
        required: Sequence[Enforcement],
    ) -> None:
        """Withhold the token of a login until it satisfies the ``required`` enforcements.

        If the request has an ``X-Vault-MFA`` header, the login is completed after the commit. Otherwise ``response``
        gets the MFA requirement. Raises InvalidRequest if the header is malformed.
        """
        # A passwordless login has already proved two factors: the passkey, and the PIN or biometrics that unlock it.
        passkey_verified = (parent := req.logical_request.parent) is not None and parent.passkey_verified
        if passkey_verified and profile is not None:
            await self._enrollments.close(req, profile, required)
            required = [enforcement for enforcement in required if not enforcement.accepts_passkeys]
            if not required:
                await self._logins.issue_token(
                    req, response, auth, profile, role, req.logical_request.path, has_mfa=True
                )
                return
        pending = PendingLogin(
            new_id(),
            req.namespace,
            req.mount,
            req.logical_request.path,
            req.path,
            auth,
            "" if profile is None else profile.id,
            role,
            self._clock.monotonic() + PENDING_LOGIN_TTL_SECONDS,
            response.warnings,
            passkey_verified,
            "" if profile is None else await self._identity.login_generations.current(root_view(req), profile.id),
            req.logical_request.outcome.login_name,
        )
        if credentials := _parse_mfa_headers(req.logical_request.headers):
            response.auth, response.bare = None, True  # there is nothing to wrap until there is a token

            async def finish() -> None:
                try:
                    await self._complete_login(req, response, pending, credentials)
                except MfaFailed:
                    raise PermissionDenied from None

            req.after_commit.append(finish)
            return
        response.auth = _auth_block(await self._describe_requirement(req, pending.id, profile, required))
        response.warnings = [*response.warnings, _WARNING]
        req.on_commit(lambda: self._add_pending(pending))

    async def _describe_requirement(
        self, req: CoreRequest, request_id: str, profile: Profile | None, required: Sequence[Enforcement]
    ) -> dict[str, Any]:
        """Build the ``mfa_requirement`` of a login response.

        Vault's CLI prompts for a code only if a constraint has a single method. Passkeys are therefore offered in a
        field of their own, and a constraint lists them only if it has no other method.
        """
        constraints: dict[str, Any] = {}
        passkeys, passkey_constraints = await self._ceremonies.usable_passkeys(req, profile), []
        enrollable = await self._two_factor.enrollable_at_login(req, req.mount, profile)
        for enforcement in required:
            name = enforcement.name
            while name in constraints:  # a parent namespace can have an enforcement of the same name
                name += "'"
            ids = [id_ for id_ in enforcement.mfa_method_ids if id_ != PASSKEY_METHOD_ID]
            methods = [await self._describe_method(req, id_) for id_ in ids]
            if passkeys and enforcement.accepts_passkeys:
                passkey_constraints.append(name)
            for method in methods:
                if method["id"] in enrollable:
                    method["self_enrollment_enabled"] = True
                elif profile is not None and name in passkey_constraints and method["type"] == "totp":
                    secret = await self._identity.mfa.key(root_view(req), method["id"], profile.id)
                    if secret is None or secret.passkey_only:
                        method["recovery_codes_only"] = True
            constraints[name] = {"any": methods or [{"type": "passkey", "id": PASSKEY_METHOD_ID}]}
        requirement: dict[str, Any] = {"mfa_request_id": request_id, "mfa_constraints": constraints}
        if passkey_constraints:
            options = await self._ceremonies.request_options(req, f"mfa {request_id}", passkeys)
            requirement["passkey"] = {"constraints": passkey_constraints, "options": options}
        return requirement

    async def _describe_method(self, req: CoreRequest, id_: str) -> dict[str, Any]:
        match = await self._mfa.find_method(req, id_)
        if match is None:
            return {"type": "", "id": id_}
        method = match[1]
        data: dict[str, Any] = {"type": method.kind, "id": id_}
        if method.settings.use_passcode:
            data["uses_passcode"] = True
        if method.name:
            data["name"] = method.name
        return data

    def _add_pending(self, pending: PendingLogin) -> None:
        """Store a pending login, after removing expired ones and evicting the oldest if a limit is reached."""
        now = self._clock.monotonic()
        for id_ in [id_ for id_, other in self._state.pending.items() if other.expires <= now]:
            del self._state.pending[id_]
        same_client = [id_ for id_, other in self._state.pending.items() if other.client == pending.client]
        if len(same_client) >= _MAX_PENDING_PER_CLIENT:
            del self._state.pending[same_client[0]]
        elif len(self._state.pending) >= _MAX_PENDING:
            del self._state.pending[next(iter(self._state.pending))]
        self._state.pending[pending.id] = pending

    async def _get_pending(self, req: CoreRequest, request_id: str) -> PendingLogin:
        """Return a pending login. Raises InvalidRequest if it is unknown, expired or revoked, or belongs to another
        namespace.
        """
        pending = self._state.pending.get(request_id)
        if (
            pending is None
            or pending.expires <= self._clock.monotonic()
            or pending.namespace.id != req.namespace.id
            or await self._is_revoked(root_view(req), pending)
        ):
            raise InvalidRequest("invalid request ID")
        return pending

    async def enroll(self, req: CoreRequest, request_id: str, method_id: str) -> Response:
        """Generate a TOTP key and recovery codes for a pending login.

        Raises InvalidRequest if the request ID is invalid, and PermissionDenied if the user may not enroll in this
        method.
        """
        pending = await self._get_pending(req, request_id)
        profile = await self._identity.enabled_profile(root_view(req), pending.entity_id)
        authenticator = (await self._two_factor.enrollable_at_login(req, pending.mount, profile)).get(method_id)
        if authenticator is None:
            raise PermissionDenied("self-enrollment in this MFA method is not available for this login")
        totp, response = await authenticator.generate(req.namespace, profile, pending.mount)
        response.data["recovery_codes"], hashes = recovery_codes.generate()
        pending.enrolling[method_id] = Secret(totp, recovery_hashes=hashes)
        return response

    async def validate(self, req: CoreRequest, request_id: str, credentials: Credentials) -> Response:
        """Verify ``credentials`` and complete a pending login, after ``req`` commits. Raises InvalidRequest if the
        request ID is invalid.
        """
        pending = await self._get_pending(req, request_id)
        response = Response(warnings=pending.warnings, bare=True)

        async def finish() -> None:
            if self._state.pending.pop(request_id, None) is None:  # only one of several concurrent requests succeeds
                raise InvalidRequest("invalid request ID")
            try:
                await self._complete_login(req, response, pending, credentials)
            except BaseException as error:
                self._state.pending[request_id] = pending
                if isinstance(error, MfaFailed):
                    raise PermissionDenied(str(error)) from None
                raise

        req.after_commit.append(finish)
        return response

    async def _complete_login(
        self, req: CoreRequest, response: Response, pending: PendingLogin, credentials: Credentials
    ) -> None:
        """Verify the credentials, issue the token, and add it to ``response``, wrapped if requested.

        Raises MfaFailed if verification fails, and PermissionDenied if the mount, entity or login is no longer valid.
        """
        request = req.logical_request
        request.outcome.login_name = pending.login_name
        mount = self._router.get(pending.mount.point)
        if mount is None or mount.entry.uuid != pending.mount.entry.uuid:
            raise PermissionDenied
        proofs, passkey, has_mfa = await self._verify_enforcements(
            with_root_view(req, self._store), pending, credentials
        )

        async def complete(txn: Transaction) -> Response:
            # The user may have taken a minute to confirm the login. Disabling or moving a mount revokes its tokens.
            if (await self._stored_entry(txn, mount)).point != mount.point:
                raise PermissionDenied
            profile = await self._identity.enabled_profile(txn, pending.entity_id) if pending.entity_id else None
            login_req = with_root_view(req, txn, path=pending.relative_path, mount=mount)
            if profile is not None:
                if new_keys := {id_: proof.secret for id_, proof in proofs.items() if proof.enrolls}:
                    authority = self._enrollments.authorize
                    await change_factors(self._identity, login_req, profile.id, authority, keys=new_keys)
                await self._state.factors.mark_used(txn, self._identity.mfa, profile.id, proofs)
                if passkey is not None:
                    if not await self._identity.passkeys.record_use(txn, profile.id, passkey, self._clock.time()):
                        raise MfaFailed("the passkey has been removed")
                    matching = self._mfa.enforcements_for(req.namespace, mount.entry, profile)
                    await self._enrollments.close(login_req, profile, matching)
            if await self._is_revoked(txn, pending):
                raise PermissionDenied
            await self._quota_enforcer.enforce_lease_quota(login_req)
            issued = Response(warnings=response.warnings)
            await self._logins.issue_token(
                login_req, issued, pending.auth, profile, pending.role, pending.path, has_mfa=has_mfa
            )
            if request.wrap_ttl and has_content(issued):
                return await self._wrapping.wrap(txn, issued, request.path, request.wrap_ttl, request.id)
            return issued

        issued = await self._store.run(complete)
        response.auth, response.warnings, response.wrap_info, response.bare = (
            issued.auth, issued.warnings, issued.wrap_info, False
        )  # fmt: skip

    async def _verify_enforcements(
        self, req: CoreRequest, pending: PendingLogin, credentials: Credentials
    ) -> tuple[dict[str, Proof], Passkey | None, bool]:
        """Verify the credentials against all required enforcements. Return the codes and passkey to mark as used, and
        whether the login has proved a second factor, which it need not if the enforcements are gone by now.

        Raises MfaFailed if an enforcement is not satisfied. ``req`` must read outside any transaction.
        """
        profile = await self._identity.enabled_profile(self._store, pending.entity_id) if pending.entity_id else None
        verifier = CredentialVerifier(
            self._state.factors, self._store, self._identity.mfa, profile, credentials, req.remote_address
        )
        if pending.enrolling:  # an administrator may have changed the enforcements since the key was generated
            enrollable = await self._two_factor.enrollable_at_login(req, pending.mount, profile)
            verifier.enrolling = {id_: secret for id_, secret in pending.enrolling.items() if id_ in enrollable}
        passkey = await self._verify_passkey(req, pending.id, profile, credentials)
        required = await self._mfa.required_enforcements(self._store, req.namespace, pending.mount, profile)
        for enforcement in required:
            if enforcement.accepts_passkeys and (passkey is not None or pending.passkey_verified):
                continue
            if enforcement.mfa_method_ids == (PASSKEY_METHOD_ID,):
                raise MfaFailed(_PASSKEY_NEEDED)
            failures, missing = [], []
            for id_ in enforcement.mfa_method_ids:
                match = await self._mfa.find_method(req, id_)
                try:
                    if match is not None and await verifier.verify(match[1]):
                        break
                    missing.append(f"method ID {id_}, method name {match[1].name if match else ''}")
                except MfaFailed as error:
                    failures.append(str(error))
            else:
                raise MfaFailed(_failure_message(enforcement, failures, missing))
        return verifier.proofs, passkey, bool(required) or pending.passkey_verified

    async def _is_revoked(self, view: ReadView, pending: PendingLogin) -> bool:
        """Return whether the entity of a pending login was deleted or merged, or its pending logins were revoked."""
        identity, entity_id = self._identity, pending.entity_id
        return bool(entity_id) and (
            await identity.entities.get(view, entity_id) is None
            or await identity.login_generations.current(view, entity_id) != pending.generation
        )

    async def _verify_passkey(
        self, req: CoreRequest, request_id: str, profile: Profile | None, credentials: Credentials
    ) -> Passkey | None:
        """Verify the passkey in a login's MFA credentials. Returns None if there is none, and raises MfaFailed if it is
        wrong.

        The challenge is valid only for this pending login, which can be completed once. It is not consumed here, so
        that the user can try again if another factor was wrong.
        """
        values = credentials.get(PASSKEY_METHOD_ID, ())
        if profile is None or len(values) != 1 or not isinstance(values[0], Mapping):
            return None
        try:
            assertion = await parse_assertion(values[0])
            verified = await self._ceremonies.verify_assertion(req, profile, assertion, f"mfa {request_id}")
        except PasskeyRejected as error:
            raise MfaFailed(str(error)) from None
        return verified.passkey


def _failure_message(enforcement: Enforcement, failures: Sequence[str], missing: Sequence[str]) -> str:
    """Explain why an enforcement is not satisfied: the ``failures`` if there are any, otherwise the ``missing``
    credentials.
    """
    if failures:
        ids = " ".join(enforcement.mfa_method_ids)
        reason = MultipleErrors(*failures, f"login MFA validation failed for methodID: [{ids}]").args[0]
    else:
        absent = (f"failed to find MFA credentials associated with an MFA {method}" for method in missing)
        reason = "failed to sanitize MFA creds, " + MultipleErrors(*absent).args[0]
    return f"failed to satisfy enforcement {enforcement.name}. error: {reason}"


def _parse_mfa_headers(headers: Mapping[str, str]) -> Credentials:
    """Parse ``X-Vault-MFA: METHOD[:VALUE]`` headers into values by method ID or name. Raises InvalidRequest if one is
    malformed.
    """
    get_all = getattr(headers, "getall", None)
    lines: list[str] = get_all(MFA_HEADER, []) if get_all else [value] if (value := headers.get(MFA_HEADER)) else []
    credentials: dict[str, list[Any]] = {}
    for line in filter(None, lines):
        method, colon, value = line.partition(":")
        if not method or (colon and not value):
            part = "value" if method else "name or ID"
            raise InvalidRequest(
                f'failed to parse X-Vault-MFA header: invalid data in header "X-Vault-MFA"; missing method {part}'
            )
        credentials.setdefault(method, []).extend([value] if colon else [])
    return credentials


def _auth_block(requirement: dict[str, Any]) -> dict[str, Any]:
    """Build the ``auth`` block of a login response that carries an MFA requirement instead of a token."""
    return {
        "client_token": "",
        "accessor": "",
        "policies": None,
        "metadata": None,
        "lease_duration": 0,
        "renewable": False,
        "entity_id": "",
        "token_type": "default",
        "orphan": False,
        "mfa_requirement": requirement,
        "num_uses": 0,
    }
