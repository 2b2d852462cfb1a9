"""Holds back the token of a login until the required second factors have been verified.

If a login has no second factor, it is kept in memory for some minutes, under a request id for ``sys/mfa/validate``. If
it has one (``X-Vault-MFA``), it is completed immediately in the same way. Factors are verified outside of transactions,
because this may involve external services. A single transaction then marks the codes as used and creates the token.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from typing import Any, Protocol

from ....framework import Auth, Response
from ....framework.clock import Clock
from ....framework.errors import InvalidRequest, MultipleErrors, PermissionDenied
from ....framework.records import dataclass
from ....framework.storage import ReadView
from ....storage.store import Transaction
from ...logins.logins import issue
from ...mounts.layout import Namespace
from ...mounts.mounts import Mount
from ...requests.limiting import admit_lease
from ...requests.request import CoreRequest
from ...requests.wrapping import has_content, wrap
from ..records import Profile, new_id
from . import recovery_codes
from .factors import Credentials, Factors, Given, Proof
from .records import Enforcement, Method, Secret
from .remote import Refused
from .status import enrollable_at_login

HEADER = "X-Vault-MFA"
VALID_SECONDS = 300
_KEPT, _KEPT_OF_ONE = 10_000, 20  # pending logins, in total and per client; at the limit, the oldest one is discarded
_WARNING = (
    "A login request was issued that is subject to MFA validation. Please make sure to validate the login by sending "
    "another request to mfa/validate endpoint."
)


@dataclass(frozen=True, slots=True)
class Pending:
    """A login whose first factor was correct. ``path`` is that of its request, and ``below`` the part after the mount.
    ``role`` is the role of the login, if a quota needs it. ``expires`` is in seconds since the epoch. ``enrolling``
    has the TOTP keys that were generated for this login, by method. They are stored when the login is completed."""

    id: str
    namespace: Namespace
    mount: Mount
    path: str
    below: str
    auth: Auth = field(repr=False)
    entity_id: str
    role: str
    expires: float
    warnings: Sequence[str]
    enrolling: dict[str, Secret] = field(default_factory=dict, repr=False)

    @property
    def client(self) -> tuple[str, str, str]:
        """What all logins of the same client have in common."""
        return self.entity_id, self.auth.alias_name, self.mount.entry.accessor


class Enforcements(Protocol):
    """Looks up the MFA methods and login enforcements that apply in a namespace. See ``Enforced``."""

    async def method(self, view: ReadView, namespace: Namespace, id_: str) -> tuple[Namespace, Method] | None: ...
    async def needed(
        self, view: ReadView, namespace: Namespace, mount: Mount, profile: Profile | None
    ) -> list[Enforcement]: ...


class LoginMfa:
    """Logins that need a second factor, in all namespaces. ``enforced`` determines which do."""

    def __init__(self, enforced: Enforcements, clock: Clock) -> None:
        self._enforced = enforced
        self._clock = clock
        self._pending: dict[str, Pending] = {}
        self._verifying: dict[str, Pending] = {}  # logins whose factors are being verified right now
        self.factors = Factors(clock)

    async def begin(
        self,
        req: CoreRequest,
        response: Response,
        auth: Auth,
        profile: Profile | None,
        role: str,
        needed: Sequence[Enforcement],
    ) -> None:
        """Hold back the token of a login until it satisfies the enforcements in ``needed``. Raises InvalidRequest."""
        pending = Pending(
            new_id(), req.tenant.namespace, req.mount, req.incoming.path, req.path, auth,
            "" if profile is None else profile.id, role, self._clock.time() + VALID_SECONDS, response.warnings,
        )  # fmt: skip
        if credentials := _of_header(req.incoming.headers):
            response.auth, response.bare = None, True  # there is nothing to wrap until there is a token

            async def finish() -> None:
                self._verifying[pending.id] = pending
                try:
                    await self._finish(req, response, pending, credentials)
                except Refused:
                    raise PermissionDenied from None
                finally:
                    self._verifying.pop(pending.id, None)

            req.after_commit.append(finish)
            return
        constraints: dict[str, Any] = {}
        enrollable = await enrollable_at_login(req.tenant, req.root, req.mount, profile)
        for enforcement in needed:
            name = enforcement.name
            while name in constraints:  # a parent namespace can have an enforcement of the same name
                name += "'"
            methods = [await self._told(req, id_) for id_ in enforcement.mfa_method_ids]
            for method in methods:
                if method["id"] in enrollable:
                    method["self_enrollment_enabled"] = True
            constraints[name] = {"any": methods}
        response.auth = _wire({"mfa_request_id": pending.id, "mfa_constraints": constraints})
        response.warnings = [*response.warnings, _WARNING]
        req.on_commit(lambda: self._keep(pending))

    async def _told(self, req: CoreRequest, id_: str) -> dict[str, Any]:
        found = await self._enforced.method(req.root, req.tenant.namespace, id_)
        if found is None:
            return {"type": "", "id": id_}
        method = found[1]
        told: dict[str, Any] = {"type": method.kind, "id": id_}
        if method.settings.use_passcode:
            told["uses_passcode"] = True
        if method.name:
            told["name"] = method.name
        return told

    def _keep(self, pending: Pending) -> None:
        now = self._clock.time()
        for id_ in [id_ for id_, other in self._pending.items() if other.expires <= now]:
            del self._pending[id_]
        same = [id_ for id_, other in self._pending.items() if other.client == pending.client]
        if len(same) >= _KEPT_OF_ONE:
            del self._pending[same[0]]
        elif len(self._pending) >= _KEPT:
            del self._pending[next(iter(self._pending))]
        self._pending[pending.id] = pending

    def discard(self, entity_ids: set[str]) -> None:
        """Discard the pending logins of these entities, including those whose factors are being verified."""
        for logins in (self._pending, self._verifying):
            for id_ in [id_ for id_, pending in logins.items() if pending.entity_id in entity_ids]:
                del logins[id_]

    def _find(self, req: CoreRequest, request_id: str) -> Pending:
        pending = self._pending.get(request_id)
        if pending is None or pending.expires <= self._clock.time() or pending.namespace.id != req.tenant.namespace.id:
            raise InvalidRequest("invalid request ID")
        return pending

    async def enroll(self, req: CoreRequest, request_id: str, method_id: str) -> Response:
        """Generate a TOTP key and recovery codes for a pending login. Raises InvalidRequest and PermissionDenied."""
        pending = self._find(req, request_id)
        profile = await req.tenant.enabled(pending.entity_id, req.root)
        authenticator = (await enrollable_at_login(req.tenant, req.root, pending.mount, profile)).get(method_id)
        if authenticator is None:
            raise PermissionDenied("this login cannot set up a key for this method")
        totp, response = await authenticator.generate(req.tenant.namespace, profile, pending.mount)
        response.data["recovery_codes"], hashes = recovery_codes.generate()
        pending.enrolling[method_id] = Secret(totp, recovery_hashes=hashes)
        return response

    def validate(self, req: CoreRequest, request_id: str, credentials: Credentials) -> Response:
        """Complete a pending login, after the commit of ``req``. Raises InvalidRequest if there is none."""
        pending = self._find(req, request_id)
        response = Response(warnings=pending.warnings, bare=True)

        async def finish() -> None:
            if self._pending.pop(request_id, None) is None:  # only one of several concurrent requests succeeds
                raise InvalidRequest("invalid request ID")
            self._verifying[request_id] = pending
            try:
                await self._finish(req, response, pending, credentials)
            except BaseException as error:
                if request_id in self._verifying:  # otherwise it was discarded in the meantime
                    self._pending[request_id] = pending
                if isinstance(error, Refused):
                    raise PermissionDenied(str(error)) from None
                raise
            finally:
                self._verifying.pop(request_id, None)

        req.after_commit.append(finish)
        return response

    async def _finish(self, req: CoreRequest, response: Response, pending: Pending, credentials: Credentials) -> None:
        """Add the token to ``response``, wrapped if requested. Raises Refused and PermissionDenied."""
        tenant, incoming = req.tenant, req.incoming
        mount = tenant.router.get(pending.mount.point)
        if mount is None or mount.entry.uuid != pending.mount.entry.uuid:
            raise PermissionDenied
        spent = await self._satisfied(req, pending, credentials)

        async def complete(txn: Transaction) -> Response:
            # The user may have taken a minute to confirm the login. Disabling or moving a mount revokes its tokens.
            if (await tenant.mounts.stored_entry(txn, mount)).point != mount.point:
                raise PermissionDenied
            profile = await tenant.enabled(pending.entity_id, txn) if pending.entity_id else None
            if profile is not None:
                await self.factors.spend(txn, tenant.identity.mfa, profile.id, spent)
            call = replace(req, path=pending.below, root=txn, mount=mount)
            if tenant.current.quotas.limits_leases:
                await admit_lease(call)
            made = Response(warnings=response.warnings)
            await issue(call, made, pending.auth, profile, pending.role, pending.path)
            if pending.id not in self._verifying:  # the user's sessions were revoked in the meantime
                raise PermissionDenied
            if incoming.wrap_ttl and has_content(made):
                return await wrap(tenant, txn, made, incoming.path, incoming.wrap_ttl, incoming.id)
            return made

        made = await tenant.store.run(complete)
        response.auth, response.warnings, response.wrap_info, response.bare = (
            made.auth, made.warnings, made.wrap_info, False
        )  # fmt: skip

    async def _satisfied(self, req: CoreRequest, pending: Pending, credentials: Credentials) -> dict[str, Proof]:
        """Verify the factors. Returns the codes to mark as used (`Factors.spend`), and raises Refused if an enforcement
        is not satisfied."""
        tenant = req.tenant
        profile = await tenant.enabled(pending.entity_id) if pending.entity_id else None
        given = Given(self.factors, tenant.store, tenant.identity.mfa, profile, credentials, req.remote_address)
        if pending.enrolling:  # an administrator may have changed the enforcements since the key was generated
            enrollable = await enrollable_at_login(tenant, tenant.store, pending.mount, profile)
            given.enrolling = {id_: secret for id_, secret in pending.enrolling.items() if id_ in enrollable}
        for enforcement in await self._enforced.needed(tenant.store, tenant.namespace, pending.mount, profile):
            wrong, missing = [], []
            for id_ in enforcement.mfa_method_ids:
                found = await self._enforced.method(tenant.store, tenant.namespace, id_)
                try:
                    if found is not None and await given.verify(found[1]):
                        break
                    missing.append(f"method ID {id_}, method name {found[1].name if found else ''}")
                except Refused as refused:
                    wrong.append(str(refused))
            else:
                raise Refused(_refusal(enforcement, wrong, missing))
        return given.spent


def _refusal(enforcement: Enforcement, wrong: Sequence[str], missing: Sequence[str]) -> str:
    """Why an enforcement is not satisfied: because of ``wrong`` factors if there are any, else because of ``missing``
    ones."""
    if wrong:
        ids = " ".join(enforcement.mfa_method_ids)
        what = MultipleErrors(*wrong, f"login MFA validation failed for methodID: [{ids}]").args[0]
    else:
        absent = (f"failed to find MFA credentials associated with an MFA {method}" for method in missing)
        what = "failed to sanitize MFA creds, " + MultipleErrors(*absent).args[0]
    return f"failed to satisfy enforcement {enforcement.name}. error: {what}"


def _of_header(headers: Mapping[str, str]) -> Credentials:
    """Parse ``X-Vault-MFA`` headers, by id or name of the method: ``METHOD[:VALUE]``. Raises InvalidRequest."""
    every = getattr(headers, "getall", None)
    lines: list[str] = every(HEADER, []) if every else [value] if (value := headers.get(HEADER)) else []
    found: dict[str, list[Any]] = {}
    for line in filter(None, lines):
        method, colon, value = line.partition(":")
        if not method or (colon and not value):
            what = "value" if method else "name or ID"
            raise InvalidRequest(
                f'failed to parse X-Vault-MFA header: invalid data in header "X-Vault-MFA"; missing method {what}'
            )
        found.setdefault(method, []).extend([value] if colon else [])
    return found


def _wire(requirement: dict[str, Any]) -> dict[str, Any]:
    """The ``auth`` of an answer without a token."""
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
