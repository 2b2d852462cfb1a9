"""Completes a handler's response with its token, lease, warnings and wrapping (step 10 of the pipeline)."""

from functools import partial
from typing import Any, Final

from ...common.errors import (
    CaveauError,
    NeedsLeader,
)
from ...framework import Auth, Lease, Response
from ...framework.messages import Advice
from ...framework.toolkit.limits import min_limit
from ...framework.trials import wants_advice
from ..access.policy import Decision
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.wrapping.wrapping import (
    has_content,
)
from ..mounts.route_groups import GroupedEngine
from ..namespaces.namespaces import Namespaces
from .authorization import (
    filter_keys,
)
from .call import Call

_WITHHELD_MESSAGE: Final = (
    "the request failed, at least in part. Its results were withheld, because wrapping was requested and an error "
    "cannot be wrapped"
)


async def complete_response(
    namespaces: Namespaces, req: CoreRequest, call: Call, decision: Decision | None, result: Any, warnings: list[str]
) -> Response:
    """Turn a handler's result into the client's response. ``warnings`` are those about the parameters."""
    response = result if isinstance(result, Response) else Response(data=result)
    if call.needs_token and response.status in (0, 200):  # Vault sets it in no other response
        response.mount_type = call.mount.entry.type
    if type(response.auth) is Auth:
        if call.needs_token or call.mount.entry.table != "auth" or not call.verifies_credentials:
            raise CaveauError(
                f"the engine at {call.mount.point} returned an auth block in its response, which is allowed only "
                "on the login path of an auth method"
            )
        await call.tenant.entity_logins.log_in(req, response)
    if response.lease is not None:
        await _issue_lease(req, call, response.lease, response)
    if decision is not None and decision.filter_path:
        await filter_keys(req, decision.filter_path, response)
    if call.route.op in ("update", "patch") and call.needs_token and call.mount.entry.table == "auth":
        warnings = [*warnings, *call.tenant.hooks.webhook_advice(req)]
    if warnings and (result is not None or req.op != "delete"):
        response.warnings = [*warnings, *response.warnings]
    if response.warnings and not wants_advice(call.request.headers):
        response.warnings = [warning for warning in response.warnings if not isinstance(warning, Advice)]
    if (call.request.wrap_ttl or response.wrap_ttl) and call.supports_wrapping:
        if has_content(response):
            return await _wrap(namespaces, req, call, response)
        if _may_reveal_secret(call, response):
            return Response(status=response.status, data={"errors": [_WITHHELD_MESSAGE]}, bare=True)
    return response


def _may_reveal_secret(call: Call, response: Response) -> bool:
    """Return whether a response is an error with an engine's data. The server's own errors have no secrets."""
    # A message is no result. It would also reach the client if the engine had raised the error.
    is_message = isinstance(response.data, dict) and response.data.keys() <= {"error", "errors"}
    has_data = (response.data and not is_message) or response.body or response.auth or response.stream
    is_own = isinstance(call.mount.engine, GroupedEngine)
    return response.status >= 400 and bool(has_data) and not (response.has_no_secret or is_own)


async def _issue_lease(req: CoreRequest, call: Call, lease: Lease, response: Response) -> None:
    """Store the lease that an engine returned, and add its ID and TTL to the response."""
    leases, mount = call.tenant.leases, call.tenant.router.current(call.mount)
    leases.assign_id(mount, call.path, lease)
    if call.route.external:
        call.external_lease = lease
    await call.tenant.quota_enforcer.enforce_lease_quota(req)
    lifetime = await leases.issue(root_view(req), mount, lease, req.token)
    req.on_commit(partial(leases.changed, "issue", lease.id))
    response.lease_id, response.renewable, response.lease_duration = lease.id, lease.renewable, lifetime.ttl
    response.warnings = [*response.warnings, *lifetime.warnings]


async def _wrap(namespaces: Namespaces, req: CoreRequest, call: Call, response: Response) -> Response:
    """Store ``response`` and return one with a wrapping token for it. Raises NeedsLeader on a standby."""
    if not namespaces.active:
        raise NeedsLeader
    request = call.request
    ttl = min_limit(request.wrap_ttl or 0, response.wrap_ttl)
    # Anyone can get a wrapping token from an unauthenticated route. A token with a use limit does not make the
    # caller authenticated there, because such a route does not count its uses.
    public = not (call.needs_token or response.auth) and (req.token is None or bool(req.token.num_uses))
    return await call.tenant.wrapping.wrap(
        root_view(req), response, request.requested_path, ttl, request.id, public=public
    )
