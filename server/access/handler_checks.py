"""Policy checks that only a handler can make, because they depend on parameters or stored data."""

from collections.abc import Mapping
from typing import Any

from ...common.errors import PermissionDenied
from ..mounts.canonical import resolve_by_route
from .approvals.control_group import NeedsApproval
from .policy.paths import specificity
from .requests.privileged import routing_of
from .requests.request import CoreRequest


def uses_sudo(req: CoreRequest) -> bool:
    """Return whether the caller has ``sudo`` for this request.

    Call this only when sudo is needed: it raises NeedsApproval if a control group must approve its use.
    """
    decision = req.decision
    if decision is None or not decision.sudo:
        return False
    if decision.control is not None and (
        factors := decision.control.unsatisfied_factors(req.logical_request.approved, sudo=True)
    ):
        raise NeedsApproval(req.caller, factors, decision.control.ttl)
    return True


def authorize_as(req: CoreRequest, path: str) -> None:
    """Authorize the request against ``path``, on which it really acts, if the caller has a more specific rule for that.

    Raises PermissionDenied or NeedsApproval.
    """
    assert req.decision is not None
    request, resolved = req.logical_request, resolve_by_route(routing_of(req).router, req.op, path)
    route, acl_path = resolved.route, routing_of(req).acl_path(req.caller, resolved.path)
    decision = req.permissions.decide(
        req.op, acl_path, route, names=resolved.names, data=request.data, wrap_ttl=request.wrap_ttl
    )
    if specificity(decision.path) <= specificity(req.decision.path):
        return
    if not decision.allowed:
        raise PermissionDenied(f"permission denied: this request is equivalent to a request for {path}")
    sudo = route is not None and route.sudo
    if decision.control is not None and (factors := decision.control.unsatisfied_factors(request.approved, sudo=sudo)):
        raise NeedsApproval(req.caller, factors, decision.control.ttl)


def allows_parameters(req: CoreRequest, data: Mapping[str, Any]) -> bool:
    """Return whether the caller's policies would allow this request with the parameters ``data`` instead of its own.

    A control group does not depend on the parameters, so the request's approval also covers these.
    """
    request = req.logical_request
    resolved = resolve_by_route(routing_of(req).router, req.op, request.path)
    acl_path = routing_of(req).acl_path(req.caller, resolved.path)
    return req.permissions.decide(
        req.op, acl_path, resolved.route, names=resolved.names, data=data, wrap_ttl=request.wrap_ttl
    ).allowed
