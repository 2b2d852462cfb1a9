"""Logins: converts an auth method's `Auth` to a token in the request's transaction, and calls the method on renewal."""

import math
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

from ....common.clock import Clock
from ....common.errors import InvalidCredentials, InvalidRequest, MultipleErrors
from ....common.records import record_class
from ....framework import Auth, Params, Request, Response
from ....framework.accounts import AssignsPolicies
from ....framework.metrics import Counter, Metrics
from ....framework.toolkit.hosted import HostedEngine
from ....framework.toolkit.limits import min_limit
from ....storage.transactions.prefix import PrefixView
from ....storage.transactions.transaction import mark_as_login
from ..expiry.ttl import Lifetime, calculate_ttl
from ..namespaces.routing import Routing
from ..policy.policies import RESERVED_POLICIES, normalize_policy_names
from ..policy.subject import Subject, Subjects
from ..requests.privileged import root_view
from ..requests.request import CoreRequest
from ..tokens.entry import ACCOUNT, ALIAS_METADATA, BROWSER, LOGIN, MFA, MOUNT, TokenEntry, login_key
from ..tokens.tokens import TokenStore
from .browser import describe_browser
from .failures import LockoutSite
from .lockout import Lockout, full_name

_TTL_BUCKETS = {60: "1m", 600: "10m", 1200: "20m", 3600: "1h", 7200: "2h", 86400: "1d", 172800: "2d", 604800: "7d",
            2592000: "30d", math.inf: "+Inf"}  # fmt: skip
_TTL_BUCKET_LIMITS, _TTL_BUCKET_NAMES = tuple(_TTL_BUCKETS), tuple(_TTL_BUCKETS.values())


@record_class(eq=False)
class Logins:
    """Issues and renews the tokens of one namespace, and counts its failed logins."""

    routing: Routing
    _tokens: TokenStore
    _identity: Subjects
    _site: LockoutSite
    _lockout: Callable[[], Lockout]
    _cluster_name: Callable[[], str]
    _clock: Clock
    _metrics: Metrics
    _on_login: Callable[[CoreRequest, str], Awaitable[None]]  # gets the entity's ID, in the login's transaction

    async def issue_token(
        self,
        req: CoreRequest,
        response: Response,
        auth: Auth,
        profile: Subject | None,
        role: str,
        path: str,
        *,
        has_mfa: bool,
    ) -> None:
        """Create the token for a login through ``path``, and add it to the response. Raises InvalidRequest.

        ``role`` is the role of the login, if a quota needs it.
        """
        mount, now = req.mount, self._clock.time()
        policies = normalize_policy_names(auth.policies, default=not auth.no_default_policy)
        if "root" in policies:
            raise InvalidRequest("auth methods cannot create root tokens")
        for name in RESERVED_POLICIES:
            if name in policies:
                raise InvalidRequest(f'cannot assign policy "{name}"')
        # Batch tokens are not stored, so their uses cannot be counted.
        kind = "service" if auth.num_uses else token_type(mount.entry.config.token_type, auth.token_type)
        default, maximum = self.routing.ttls(mount.point)
        granted = calculate_ttl(wanted=auth.ttl, default=default, system_max=maximum, max_ttl=auth.max_ttl,
                     explicit_max=auth.explicit_max_ttl, period=auth.period, start=now, now=now)  # fmt: skip
        extensions: dict[str, Any] = {MFA: True} if has_mfa else {}
        if profile is not None:
            extensions[LOGIN] = login_key(mount.entry.accessor, auth.alias_name)
            extensions[ALIAS_METADATA] = _alias_metadata(profile, mount.entry.accessor, auth)
        if kind == "batch":
            if isinstance(mount.engine, AssignsPolicies):
                extensions[ACCOUNT] = mount.engine.login_account(auth.internal)
            extensions[MOUNT] = mount.entry.accessor
        elif browser := describe_browser(req.logical_request.headers.get("User-Agent", "")):
            extensions[BROWSER] = browser
        entry = TokenEntry(
            namespace=self.routing.namespace.token_id,
            path=path,
            policies=policies,
            creation_time=now,
            creation_ttl=granted.ttl,
            type=kind,
            display_name=f"{mount.entry.path.replace('/', '-')}{auth.display_name}".removesuffix("-"),
            meta=auth.meta,
            num_uses=auth.num_uses,
            explicit_max_ttl=auth.explicit_max_ttl,
            period=auth.period,
            renewable=auth.renewable,
            bound_cidrs=tuple(auth.bound_cidrs),
            entity_id="" if profile is None else profile.id,
            internal=auth.internal,
            login_role=role,
            extensions=extensions,
        )
        entry, text = await self._tokens.create(root_view(req), entry)
        await self._on_login(req, entry.entity_id)
        # The address is remembered only now. A password without the second factor must neither exempt an address from
        # the account's limit, nor displace the addresses of its user.
        if name := req.logical_request.outcome.login_name:
            remember = self._lockout().remember_address
            req.after_commit.append(partial(remember, self._site, mount, name, req.remote_address))
        mark_as_login(root_view(req))
        self.count_token_creation(req, entry)
        response.auth = build_auth_response(req, entry, text, () if profile is None else profile.policies)
        if granted.warnings:
            response.warnings = [*response.warnings, *granted.warnings]

    async def attempt(
        self, req: CoreRequest, name: str, handler: Callable[[CoreRequest, Params], Awaitable[Any]], params: Params
    ) -> Any:
        """Run the login handler for ``name``, and count failures for its lockout. Raises PermissionDenied."""
        lockout, mount = self._lockout(), req.mount
        if req.logical_request.login_listener:
            return await self._attempt_at_login_listener(req, name, partial(handler, req, params))
        if await mount.engine.is_exempt_from_lockout(req, params):
            return await handler(req, params)  # The failures still count against the name's other credentials.
        lockout.check(mount, name)
        try:
            result = await handler(req, params)
        except InvalidCredentials as error:
            lockout.check(mount, name)
            if error.counts:
                await lockout.record_failure(self._site, mount, name, known=error.known)
            raise
        lockout.check(mount, name)  # concurrent guesses must not bypass the lockout, even if one is correct
        lockout.check(mount, full_name(name, result))
        await lockout.record_success(self._site, mount, name)
        return result

    async def _attempt_at_login_listener(
        self, req: CoreRequest, name: str, log_in: Callable[[], Awaitable[Any]]
    ) -> Any:
        lockout, parent = self._lockout(), req.logical_request.parent
        if parent is not None and parent.passkey_verified:  # It cannot be guessed, so a stranger must not block it.
            result = await log_in()
        else:
            result = await lockout.attempt_at_login_listener(self._site, req.mount, name, req.remote_address, log_in)
        req.logical_request.outcome.login_name = name
        return result

    async def renew_with_auth_method(
        self, req: CoreRequest, entry: TokenEntry, increment: int, now: float
    ) -> tuple[TokenEntry, Lifetime]:
        """Renew a token of this namespace with its auth method, and return the updated entry with its new TTL.

        ``now`` is in seconds since the epoch. Raises InvalidRequest if the token cannot be renewed.
        """
        match = self.routing.router.match(entry.path)
        if match is None:
            raise InvalidRequest("the auth method of this token no longer exists, so it cannot be renewed")
        mount, path = match
        auth = Auth(
            list(entry.policies),
            display_name=entry.display_name,
            meta=entry.meta,
            explicit_max_ttl=entry.explicit_max_ttl,
            period=entry.period,
            num_uses=entry.num_uses,
            bound_cidrs=list(entry.bound_cidrs),
            token_type=entry.type,
            internal=entry.internal,
            issue_time=entry.creation_time,
        )
        renew_request: Request = CoreRequest(
            "update", path, PrefixView(root_view(req), mount.prefix), id=req.id, mount_point=mount.point,
            remote_address=req.remote_address, peer_certificates=req.peer_certificates,
            logical_request=req.logical_request,
        )  # fmt: skip
        try:
            auth = await mount.engine.renew_login(renew_request, auth)
        except InvalidRequest as error:
            raise MultipleErrors(f"failed to renew entry: {error}") from None
        if entry.entity_id and auth.group_aliases is not None:
            profile = await self._identity.profile(root_view(req), entry.entity_id)  # the entity may have been merged
            if profile is not None:
                await self._identity.refresh_groups(root_view(req), mount.entry, profile.id, auth.group_aliases)
        default, maximum = self.routing.ttls(mount.point)
        granted = calculate_ttl(wanted=increment, default=auth.ttl or default, system_max=maximum, max_ttl=auth.max_ttl,
                     explicit_max=min_limit(entry.explicit_max_ttl, auth.explicit_max_ttl), period=auth.period,
                     start=entry.creation_time, now=now)  # fmt: skip
        # External plugins may update it, as in Vault. Other auth methods need not even return it.
        internal = auth.internal if isinstance(mount.engine, HostedEngine) else entry.internal
        return entry._replace(period=auth.period, internal=internal), granted

    async def identity_policies(self, req: CoreRequest, entry: TokenEntry) -> tuple[str, ...]:
        """Return the policies that a token of this namespace gets from its entity and groups."""
        if not entry.entity_id:
            return ()
        profile = await self._identity.profile(root_view(req), entry.entity_id)
        return () if profile is None else profile.policies

    def count_token_creation(self, req: CoreRequest, entry: TokenEntry) -> None:
        """Count a new token once the request that creates it is committed."""
        bucket = ttl_bucket(entry)
        counters = req.mount.tokens
        counter = counters.get((entry.type, bucket))
        if counter is None:
            counter = counters[entry.type, bucket] = self._metrics.counter(
                "token.creation",
                auth_method=req.mount.entry.type,
                cluster=self._cluster_name(),
                creation_ttl=bucket,
                mount_point=req.mount.point,
                namespace=req.namespace.path or "root",
                token_type=entry.type,
            )
        if entry.key:
            req.on_commit(counter.add)
        else:  # nothing is stored for it, and the counter alone must not cause a commit
            req.after_commit.append(partial(_count, counter))
            req.logical_request.outcome.issues_batch_token = True


def _alias_metadata(profile: Subject, accessor: str, auth: Auth) -> dict[str, Mapping[str, str] | None]:
    """Return the extension ``ALIAS_METADATA`` for the token of a login at the mount with this accessor."""
    # The alias may have the metadata of another login, which has happened while this one waited for MFA.
    recorded: dict[str, Mapping[str, str] | None] = dict(profile.alias_metadata)
    recorded.pop(accessor, None)
    if auth.alias_meta:  # Most auth methods repeat the token's metadata, which would double the size of a batch token.
        recorded[accessor] = None if auth.alias_meta == auth.meta else dict(auth.alias_meta)
    return recorded


def token_type(required: str | None, chosen: str) -> str:
    """Return the token type, ``service`` or ``batch``.

    A type that the mount or token role requires takes precedence, then the choice of the auth method or client, then
    the default of the mount or role.
    """
    for kind in (required or "", chosen):
        if kind in ("service", "batch"):
            return kind
    return "batch" if required == "default-batch" else "service"


def build_auth_response(
    req: CoreRequest, entry: TokenEntry, text: str, extra_policies: tuple[str, ...], ttl: int | None = None
) -> dict[str, Any]:
    """Build the ``auth`` object of a response with a new or renewed token.

    ``text`` is the client token, and ``extra_policies`` are the policies of its entity and groups.
    """
    if req.logical_request.outcome.audit is not None:
        req.logical_request.outcome.audit.issued_token = entry
    auth: dict[str, Any] = {
        "client_token": text,
        "accessor": entry.accessor,
        "policies": entry.policies,
        "token_policies": entry.policies,
        "metadata": entry.meta or None,
        "lease_duration": entry.creation_ttl if ttl is None else ttl,
        "renewable": entry.renewable,
        "entity_id": entry.entity_id,
        "token_type": entry.type,
        "orphan": not entry.parent,
        "mfa_requirement": None,
        "num_uses": max(entry.num_uses, 0),
    }
    if extra_policies:
        auth |= {"policies": sorted({*entry.policies, *extra_policies}), "identity_policies": extra_policies}
    return auth


def ttl_bucket(entry: TokenEntry) -> str:
    """Return the metric label ``creation_ttl`` of a token, which is Vault's name for a range of TTLs."""
    return _TTL_BUCKET_NAMES[bisect_left(_TTL_BUCKET_LIMITS, entry.creation_ttl or math.inf)]


async def _count(counter: Counter) -> None:
    counter.add()
