"""Decides whether a request counts against the rate limit quotas, and whose revocation quota it may use instead."""

import contextlib

from ...common.errors import CaveauError
from ..access.quotas.enforcement import revocation_quota_owner
from ..access.requests.request import LogicalRequest
from ..mounts.canonical import ResolvedPath
from ..namespaces.tenant import Tenant
from .authorization import authenticate
from .call import new_call
from .call_checks import authorize_path


def is_rate_limited(request: LogicalRequest) -> bool:
    """Return whether a request counts against the rate limit quotas.

    The subrequests of a read do not, because a search makes one for each result. Neither do those of a request that
    removes access, which must not fail halfway because its target has used up a quota. Nor does a check of the gate,
    unless it is being repeated for the audit log, which a denied user could otherwise fill.
    """
    if (parent := request.parent) is None:
        return not request.is_gate_check or request.outcome.audit is not None
    return parent.after_commit is not None and not parent.exempts_subrequests


async def quota_owner(tenant: Tenant, request: LogicalRequest, resolved: ResolvedPath) -> str:
    """Return whose revocation quota a request may use if it is rate-limited, or "" if it removes nobody else's
    access."""
    if resolved.route is not None and resolved.route.removes_access:
        call = new_call(tenant, request, resolved)
        with contextlib.suppress(CaveauError):
            call.token = await authenticate(tenant, tenant.store, request)
            # A templated rule is for the caller's own entity, account or leases, and every user may have one.
            if call.token is not None and not (await authorize_path(call)).templated:
                return revocation_quota_owner(call.token)
    return ""
