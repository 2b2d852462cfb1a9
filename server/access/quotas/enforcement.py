"""Applies quotas to requests. This is the first step for a request, even before its token is looked up.

A client must not be able to block its own revocation by using up a rate limit that it shares with the administrator.
Every request is counted in the same way, but once the limit is used up, one that may remove someone else's access is
counted against a *revocation quota* of the same size. See ``revocation_quota_owner`` for who shares one.
"""

from collections.abc import AsyncIterator, Awaitable, Callable

from ....common.clock import Clock
from ....common.errors import CaveauError, MultipleErrors, RateLimited
from ....common.records import record_class
from ....framework import Request
from ....storage.transactions.prefix import PrefixView
from ....storage.transactions.store import Store
from ...mounts.canonical import ResolvedPath
from ...mounts.layout import Namespace
from ...mounts.mounts import Mount
from ..expiry.expiry_index import DueEntry
from ..expiry.lease_index import QuotaWatch, unescape
from ..requests.login_listener import is_served
from ..requests.request import CoreRequest, LogicalRequest
from ..tokens.entry import ORIGIN, TokenEntry, lease_id
from ..tokens.tokens import EXPIRY_KIND, TokenStore
from .quotas import LeaseCount, Quotas, RateLimit


@record_class(eq=False)
class QuotaEnforcer:
    _namespace: Namespace
    _quotas: Callable[[], Quotas]
    _store: Store
    _tokens: TokenStore
    _count_leases: Callable[[LeaseCount, str], Awaitable[int]]
    _expirations: Callable[[float], AsyncIterator[tuple[Namespace, DueEntry]]]
    _clock: Clock

    async def enforce_rate_limit(
        self,
        request: LogicalRequest,
        resolved: ResolvedPath,
        find_revocation_quota_owner: Callable[[], Awaitable[str]],
        *,
        has_body: bool = True,
    ) -> None:
        """Count a request against its rate limit quota. Raises RateLimited if it exceeds the quota.

        Without ``has_body``, the request is not counted yet, and is rejected only if it would certainly be rejected
        later. ``find_revocation_quota_owner`` returns "" if the request may not use a revocation quota.
        """
        quotas, namespace = self._quotas(), self._namespace.path
        # A login listener audits each request that it denies, so an exempt path would let a stranger fill the log.
        if quotas.is_exempt(namespace, request.path, resolved.names) and is_served(request, resolved.route):
            return
        mount, path = resolved.mount, resolved.relative
        point = mount.point if mount is not None else ""
        role = ""
        if mount is not None and quotas.rates.has_role_quotas(namespace, point):
            if not has_body:
                return  # the role is in the body
            role = await login_role(self._store, mount, path, request)
        quota = quotas.rates.find(namespace, point, path, role, resolved.names)
        if quota is None:
            return
        meter = quotas.meter(quota)  # fetched now, because the quota may be deleted while the client is determined
        client, secondary = await self._client_key(quota, request)
        owner = await find_revocation_quota_owner() if meter.would_reject(client, self._clock.monotonic()) else ""
        client += owner and f" revocation quota of {owner}"
        if not has_body:
            if meter.would_reject(client, self._clock.monotonic()):
                raise RateLimited
            return
        verdict = meter.take(client, self._clock.monotonic(), secondary=secondary)
        if quotas.config.response_headers:
            request.outcome.response_headers = verdict.headers()
        if not verdict.admitted:
            if not quotas.config.audit_logging:
                request.outcome.audit = None
            error = _exceeded(request)
            error.response = None if mount is None else mount.engine.refusal(path, error)
            raise error
        request.outcome.uses_revocation_quota = bool(owner)

    async def enforce_lease_quota(self, req: CoreRequest, *, login: bool = False) -> str:
        """Raise RateLimited if the lease count quota is exhausted. Return the role of a ``login``, if a quota needed
        it."""
        quotas = self._quotas()
        if not quotas.limits_leases:
            return ""
        namespace, point, role = self._namespace.path, req.mount.point, ""
        if login and quotas.leases.has_role_quotas(namespace, point):
            role = await login_role(self._store, req.mount, req.path, req.logical_request)
        quota = quotas.leases.find(namespace, point, req.path, role, req.path_names)
        if quota is None:
            return role
        suffix = quota.canonical_suffix(req.path, req.path_names)
        excess = await self._count_leases(quota, suffix) - quota.max_leases
        if excess < 0 or (self._clock.doubt() and await self._has_more_expired(quota, suffix, excess)):
            return role
        quotas.rejected_leases[quota.name] += 1
        raise RateLimited(
            MultipleErrors(f'request path "{req.logical_request.path}": lease count quota exceeded').args[0]
        )

    async def _has_more_expired(self, quota: LeaseCount, suffix: str, number: int) -> bool:
        """Return whether a quota counts more than ``number`` expired leases, which are kept during a doubt."""
        scope, is_deep = QuotaWatch(quota.mount, suffix or "*", quota.role), quota.inheritable and not quota.mount
        async for namespace, due in self._expirations(self._clock.time()):
            if namespace.path == quota.namespace or (is_deep and namespace.path.startswith(quota.namespace)):
                token = await self._tokens.for_revocation(self._store, due.id) if due.kind == EXPIRY_KIND else None
                id_, role = (lease_id(token), token.login_role) if token else (unescape(due.id), "")
                if id_ and scope.covers(id_, role) and (number := number - 1) < 0:
                    return True
        return False

    async def _client_key(self, quota: RateLimit, request: LogicalRequest) -> tuple[str, bool]:
        """Return the key under which a request is counted, and whether the secondary rate applies because it has no
        entity.
        """
        group, _, otherwise = quota.group_by.partition("_then_")
        if group == "entity":
            token = await self._tokens.lookup(self._store, request.token) if request.token else None
            if token is not None and token.entity_id:
                return f"entity {token.entity_id}", False
            return ("" if otherwise == "none" else request.remote_address), True
        return ("" if group == "none" else request.remote_address), False


def revocation_quota_owner(token: TokenEntry) -> str:
    """Return the name of a token's revocation quota.

    Each origin has one revocation quota for itself, and one for all tokens that were created from it. So more tokens
    give it no more requests, and neither they nor another origin can use up the revocation quota with which it revokes
    them.
    """
    return f"tokens from {token.origin}" if ORIGIN in token.extensions else token.origin


def forbid_revocation_quota(request: LogicalRequest) -> None:
    """Raise RateLimited if a request has exceeded its limit. Call this when it turns out to remove no access."""
    if request.outcome.uses_revocation_quota:
        raise _exceeded(request)


def _exceeded(request: LogicalRequest) -> RateLimited:
    return RateLimited(f'request path "{request.requested_path}": rate limit quota exceeded')


async def login_role(store: Store, mount: Mount, path: str, logical_request: LogicalRequest) -> str:
    engine = mount.engine
    try:
        route, captures = engine.match(logical_request.op, path)
        if route.auth:
            return ""
        params, _ = engine.load(route, captures, logical_request.data)
        storage = PrefixView(store, mount.prefix)
        request = Request(
            logical_request.op,
            path,
            storage,
            logical_request.data,
            logical_request.id,
            mount.point,
            remote_address=logical_request.remote_address,
            peer_certificates=logical_request.peer_certificates,
        )
        return await engine.login_role(request, params)
    except CaveauError:  # the request will fail anyway, and is counted like any other
        return ""
