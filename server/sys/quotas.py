"""``sys/quotas``: rate limit quotas and lease count quotas."""

import zlib
from collections.abc import Callable
from dataclasses import asdict, replace
from typing import Annotated, Any

from ...common.errors import InvalidRequest, existing
from ...framework import Engine, Field, NoParams, Params, View, delete, list_, read, update
from ...framework.leniency import vault_would_reject
from ...framework.wire import STRINGS
from ...storage.transactions.transaction import unsettled_names
from ..access.quotas.quotas import (
    CONFIG_KEY,
    FOLDER,
    LeaseCount,
    Quota,
    QuotaConfig,
    Quotas,
    RateLimit,
)
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from ..namespaces.namespaces import Namespaces

_MAX_EXEMPT_PATHS = 1000


class QuotaName(Params):
    name: Annotated[str, Field("Name of the quota.")]


class ScopeParams(QuotaName):
    path: Annotated[
        str,
        Field(
            "Namespace, mount, or path in a mount to which the quota applies. May end in *. Empty for a global quota."
        ),
    ] = ""


class RateLimitParams(ScopeParams, fields_of=RateLimit):
    type: Annotated[str, Field("Accepted for older clients; ignored.")] = ""


class LeaseCountParams(ScopeParams, fields_of=LeaseCount): ...


class QuotaConfigParams(Params):
    rate_limit_exempt_paths: Annotated[
        tuple[str, ...],
        Field(
            "Prefixes of paths that are exempt from rate limits in every namespace. An entry that starts with ! is "
            "an exception. Initially sys/health, sys/seal-status, sys/unseal and the paths that generate a root or "
            "recovery token.",
            STRINGS,
        ),
    ] = ()
    absolute_rate_limit_exempt_paths: Annotated[
        tuple[str, ...], Field("Path prefixes that are exempt from rate limits, including the namespace.", STRINGS)
    ] = ()
    enable_rate_limit_audit_logging: Annotated[
        bool, Field("If true, requests that a rate limit rejects are written to the audit log.")
    ] = False
    enable_rate_limit_response_headers: Annotated[
        bool,
        Field(
            "If true, responses include X-Ratelimit-Limit, X-Ratelimit-Remaining and X-Ratelimit-Reset, and "
            "rejections include Retry-After."
        ),
    ] = False


class QuotaRoutes(RouteGroup):
    quotas: Callable[[], Quotas]
    namespaces: Namespaces

    @read("quotas/config", node="any")
    async def read_quota_config(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read the settings that apply to all rate limit quotas."""
        config = self.quotas().config
        return {
            "absolute_rate_limit_exempt_paths": config.absolute_exempt_paths,
            "enable_rate_limit_audit_logging": config.audit_logging,
            "enable_rate_limit_response_headers": config.response_headers,
            "rate_limit_exempt_paths": config.exempt_paths,
        }

    @update("quotas/config")
    async def write_quota_config(self, req: CoreRequest, p: QuotaConfigParams) -> None:
        """Replace the settings that apply to all rate limit quotas. An omitted setting becomes false or empty."""
        if len(p.rate_limit_exempt_paths) + len(p.absolute_rate_limit_exempt_paths) > _MAX_EXEMPT_PATHS:
            raise InvalidRequest(
                f"at most {_MAX_EXEMPT_PATHS} paths can be exempt; use a trailing * to match several paths"
            )
        config = QuotaConfig(
            tuple(p.rate_limit_exempt_paths),
            p.enable_rate_limit_audit_logging,
            p.enable_rate_limit_response_headers,
            tuple(p.absolute_rate_limit_exempt_paths),
        )
        root_view(req).put(CONFIG_KEY, config.dump())
        req.on_commit(lambda: self.quotas().configure(config))

    @list_("quotas/rate-limit", node="any")
    @list_("quotas/lease-count", not_in_vault=True)
    async def list_quotas(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the quotas of this type."""
        return {"keys": existing(await root_view(req).list(f"{FOLDER}{_quota_kind(req)}/"))}

    @delete("quotas/rate-limit/{name}", loses="nothing")
    @delete("quotas/lease-count/{name}", loses="nothing", not_in_vault=True)
    async def delete_quota(self, req: CoreRequest, p: QuotaName) -> None:
        """Delete a quota."""
        kind = _quota_kind(req)
        root_view(req).delete(f"{FOLDER}{kind}/{p.name}")
        req.on_commit(lambda: self.quotas().remove(kind, p.name))

    @read("quotas/rate-limit/{name}", node="any")
    async def read_rate_limit(self, req: CoreRequest, p: QuotaName) -> dict[str, Any]:
        """Read a rate limit quota."""
        return _format_quota(existing(self.quotas().rates.get(p.name)))

    @update("quotas/rate-limit/{name}", checks_absence=True)
    async def write_rate_limit(self, req: CoreRequest, p: RateLimitParams) -> None:
        """Create or replace a rate limit quota, which limits the number of requests per client and interval."""
        quota = RateLimit.given(p)
        secondary = quota.secondary_rate or (quota.rate if quota.group_by.startswith("entity") else 0.0)
        group_by, interval = quota.group_by or "ip", quota.interval or 1
        quota = replace(quota, group_by=group_by, interval=interval, secondary_rate=secondary)
        await self._put_quota(req, quota, p)

    @read("quotas/lease-count/{name}", not_in_vault=True)
    async def read_lease_count(self, req: CoreRequest, p: QuotaName) -> dict[str, Any]:
        """Read a lease count quota, including the current number of leases."""
        quota = existing(self.quotas().leases.get(p.name))
        if quota.role:  # only an open namespace knows the roles of its leases
            await self.namespaces.tenant(self.namespaces.tree.find(quota.namespace, "")[0])
        return _format_quota(quota) | {"counter": await self.namespaces.count_leases(quota, quota.suffix)}

    @update("quotas/lease-count/{name}", not_in_vault=True, checks_absence=True)
    async def write_lease_count(self, req: CoreRequest, p: LeaseCountParams) -> None:
        """Create or replace a lease count quota, which limits the number of concurrent leases and tokens."""
        await self._put_quota(req, LeaseCount.given(p), p)

    async def _put_quota(self, req: CoreRequest, quota: Quota, p: ScopeParams) -> None:
        """Resolve a quota's scope, store the quota, and activate it on commit. Raises InvalidRequest if another quota
        has the same scope.
        """
        quota = await self._resolve_scope(req, quota, p)
        if req.logical_request.only_creates and await root_view(req).get(quota.key):
            req.forbid_replacement()
        await _claim_scope(root_view(req), self.quotas(), quota)
        root_view(req).put(quota.key, quota.dump())
        req.on_commit(lambda: self.quotas().put(quota))

    async def _resolve_scope(self, req: CoreRequest, quota: Quota, p: ScopeParams) -> Quota:
        """Return ``quota`` with the namespace, mount and path suffix that the request names.

        Raises InvalidRequest if that scope does not exist, or does not support the quota's role.
        """
        namespaces = self.namespaces
        namespace, path = namespaces.tree.find("", p.path.removeprefix("/").removesuffix("/") + "/")
        mount = suffix = ""
        tenant = await namespaces.tenant(namespace)
        match = tenant.router.match(path) if path not in ("", "/") else None
        if match is not None:
            # This read makes the transaction retry if the mount is moved or disabled concurrently.
            mount, suffix = (await tenant.mounts.stored_entry(root_view(req), match[0])).point, match[1].rstrip("/")
            if mount != match[0].point:
                raise InvalidRequest(f"the mount at {match[0].point} has just been moved to {mount}")
        elif path not in ("", "/"):
            raise InvalidRequest(f'invalid mount path "{path[:512]}"')
        elif namespace.path:
            # Likewise, this read makes the transaction retry if the namespace is deleted concurrently.
            await namespaces.tree.stored(root_view(req), namespace)
        if quota.role:
            if suffix:
                raise InvalidRequest(
                    "Quotas cannot contain both a path suffix and a role. If a role is provided, path must be a valid "
                    "auth mount with a concept of roles"
                )
            if match is None or match[0].entry.table != "auth":
                raise InvalidRequest(
                    f'Mount path "{mount}" is not a valid auth method and therefore unsuitable for use with '
                    "role-based quotas"
                )
            if type(match[0].engine).login_role is Engine.login_role:
                raise InvalidRequest(f'Mount path "{mount}" does not support use with role-based quotas')
        inheritable = quota.inheritable if "inheritable" in p.given else not namespace.path and not mount
        vault_would_reject("only a quota without a path can be inheritable", when=bool(inheritable and mount))
        return replace(
            quota, name=p.name, namespace=namespace.path, mount=mount, suffix=suffix, inheritable=inheritable
        )


async def _claim_scope(view: View, quotas: Quotas, quota: Quota) -> None:
    """Raise InvalidRequest if another quota of this kind has the same scope, also in a concurrent transaction."""
    conflict_key = f"core/quota-scope/{zlib.crc32(ascii(quota.scope).encode()):x}"  # never stored
    await view.get(conflict_key)
    view.delete(conflict_key)
    folder = f"{FOLDER}{quota.kind}/"
    names = await unsettled_names(view, folder)
    index = quotas.rates if quota.kind == RateLimit.kind else quotas.leases
    if (active := index.with_scope(quota.scope)) is not None:
        names.append(active.name)
    for name in names:
        raw = await view.get(folder + name) if name != quota.name else None
        if raw is not None and type(quota).load(raw).scope == quota.scope:
            raise InvalidRequest(f'quota rule with similar properties exists under the name "{name}"')


def _quota_kind(req: CoreRequest) -> str:
    """Return the quota type in the request path: ``rate-limit`` or ``lease-count``."""
    return req.path.split("/")[1]


def _format_quota(quota: Quota) -> dict[str, Any]:
    """Format a quota for a response. Whole rates are returned as integers, since some clients cannot parse ``1.0`` as
    one.
    """
    data = {
        name: int(value) if isinstance(value, float) and value.is_integer() else value
        for name, value in asdict(quota).items()
        if name not in ("namespace", "mount", "suffix")
    }
    return data | {"type": quota.kind, "path": quota.path}
