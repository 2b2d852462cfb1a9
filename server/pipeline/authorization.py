"""Authenticates the token of a request, and applies its ACL policies."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final, NoReturn

from ...common.errors import CaveauError, InvalidRequest, MultipleErrors, PermissionDenied
from ...framework import Response
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.params import PageParams
from ...framework.routes import Route
from ...framework.storage import ReadView
from ...framework.wire import INT
from ...storage.transactions.store import Transaction
from ..access.approvals.control_group import NeedsApproval
from ..access.policy import Decision
from ..access.policy.parameters import allows_derived, denies_value, mentions
from ..access.policy.parse import Rule
from ..access.policy.templating import fill_filter_path
from ..access.requests.privileged import root_view, routing_of
from ..access.requests.request import CoreRequest, LogicalRequest
from ..access.tokens.tokens import TokenEntry
from ..access.wrapping.wrapping import invalid_token_error
from ..mounts.canonical import resolve_any
from ..mounts.layout import visited_namespaces_prefix
from ..namespaces.tenant import Tenant
from .denial_hints import denial_hint

DENIED: Final = MultipleErrors("permission denied").args[0]


async def authenticate(tenant: Tenant, view: ReadView, request: LogicalRequest) -> TokenEntry | None:
    """Look up the request's token. Returns None if it is invalid, or not valid for this address or namespace."""
    token = await tenant.tokens.lookup(view, request.token)
    if token is None:
        request.outcome.invalid_token = True
        return None
    if token.bound_cidrs and not token.allows_address(request.remote_address):
        return None
    if token.namespace != tenant.namespace.token_id and not tenant.routing.accepts_token(token):
        return None
    return token


async def load_policies(tenant: Tenant, req: CoreRequest) -> None:
    """Set ``req.acl`` to the token's compiled policies, and ``req.acl_path`` to the path that they must allow."""
    token, path = req.caller, req.logical_request.path
    req.acl_path = path
    if token.entity_id or token.extensions or token.namespace != tenant.namespace.token_id:
        req.acl = await tenant.acl(token)
        req.acl_path = tenant.routing.acl_path(token, path)
        if req.mount.point == "cubbyhole/" and req.acl_path != path and isinstance(root_view(req), Transaction):
            # Record that the token has a cubbyhole in this namespace, so that revoking the token deletes it.
            root_view(req).put(visited_namespaces_prefix(token.key) + tenant.namespace.id, b"")
    else:
        req.acl = tenant.policies.cached_acl(token.policies) or await tenant.policies.acl(tenant.store, token.policies)


def authorize(req: CoreRequest, route: Route) -> Decision:
    """Check a request against the token's policies, and apply their pagination limit and list filter to it.

    Raises PermissionDenied, or NeedsApproval if a control group must approve the request first.
    """
    request = req.logical_request
    decision = req.permissions.decide(
        req.op, req.acl_path, route, names=req.path_names, data=request.data, wrap_ttl=request.wrap_ttl
    )
    if not decision.allowed:
        _deny(req, decision)
    if decision.control is not None and (
        factors := decision.control.unsatisfied_factors(request.approved, sudo=route.sudo)
    ):
        if request.outcome.audit is not None:
            request.outcome.audit.set_routing(req, decision)
        raise NeedsApproval(req.caller, factors, decision.control.ttl)
    req.decision = decision
    if decision.pagination_limit and _is_unlimited(request.data.get("limit")):
        req.data = {**request.data, "limit": decision.pagination_limit}
    # A route that does not declare "after" may still honour it, for example that of an external plugin.
    if decision.filter_path and req.op == "list" and (issubclass(route.params, PageParams) or "after" in req.data):
        req.decision = replace(decision, filter_before_paging=True)
        req.data = {name: value for name, value in req.data.items() if name not in ("after", "limit")}
    return decision


def authorize_without_body(req: CoreRequest, route: Route) -> Decision:
    """Raise PermissionDenied if the policies deny the request with any body. ``authorize`` must still follow."""
    acl, path = req.permissions, req.acl_path
    decision = acl.decide_without_body(req.op, path, route, req.path_names)
    if route.exists and not decision.allowed:  # it may also create something
        decision = acl.decide_without_body("create", path, route, req.path_names)
    if not decision.allowed:
        _deny(req, decision)
    return decision


def authorize_derived_parameter(req: CoreRequest, name: str, value: str | list[str], source: str) -> None:
    """Implement ``Request.authorize_parameter`` with the rule that has allowed the request."""
    if not all(allows_derived(rule, name, value, source, req.data) for rule in _allowing_rules(req)):
        origin = f"the value that {source} sets" if source else "the default value"
        raise PermissionDenied(DENIED, f"The policy does not allow {origin} for the parameter {name}.")


def policy_mentions(req: CoreRequest, name: str) -> bool:
    """Implement ``Request.policy_mentions``."""
    return any(mentions(rule, name) for rule in _allowing_rules(req))


def authorize_spelling(req: CoreRequest, name: str, values: list[str]) -> None:
    """Implement ``Request.authorize_spelling`` with the rule that has allowed the request."""
    if any(denies_value(rule, name, values) for rule in _allowing_rules(req)):
        raise PermissionDenied(DENIED, f"The policy denies another spelling of this value for the parameter {name}.")


def _allowing_rules(req: CoreRequest) -> tuple[Rule, ...]:
    return () if req.decision is None else req.decision.rules


def _deny(req: CoreRequest, decision: Decision) -> NoReturn:
    """Add the policy decision to the audit record, and raise PermissionDenied."""
    if req.logical_request.outcome.audit is not None:
        req.logical_request.outcome.audit.set_routing(req, decision)
    # The canonical path would reveal that there is a mount, and which names it normalizes.
    path = routing_of(req).acl_path(req.caller, req.logical_request.requested_path)
    raise PermissionDenied(DENIED, denial_hint(routing_of(req), req.caller, req.permissions, req.op, path, decision))


async def error_without_route(
    tenant: Tenant, token: TokenEntry | None, request: LogicalRequest, problem: CaveauError
) -> CaveauError:
    """Return the routing error ``problem`` if the token's policies allow the path, and a denial otherwise."""
    if token is None:
        return invalid_token_error(request)
    acl = await tenant.acl(token)
    path = tenant.routing.acl_path(token, request.path)
    decision = acl.allow(request.op, path, data=request.data, wrap_ttl=request.wrap_ttl)
    if request.outcome.audit is not None:
        request.outcome.audit.decision = decision
    if decision.allowed:
        return problem
    return PermissionDenied(DENIED, denial_hint(tenant.routing, token, acl, request.op, path, decision))


async def filter_keys(req: CoreRequest, filter_path: str, response: Response) -> None:
    """Remove entries from a list that the policy's filter does not allow the caller to see."""
    data = response.data
    if not isinstance(data, Mapping) or "keys" not in data:
        return
    visible, yielder = list[str](), CooperativeYield()
    for key in req.permissions.visible_keys(filter_path, req.acl_path, data["keys"]):
        await yielder.maybe_yield()
        if not await _denied_by_canonical_path(req, fill_filter_path(filter_path, req.acl_path, key)):
            visible.append(key)
    if req.decision is not None and req.decision.filter_before_paging:
        visible = _requested_page(visible, req.logical_request.data, req.decision.pagination_limit)
    hidden = frozenset(data["keys"]).difference(visible)
    response.data = {field: _remove_keys(hidden, value) for field, value in data.items()}


def _requested_page(keys: list[str], data: Mapping[str, Any], default_limit: int) -> list[str]:
    """Apply the parameters ``after`` and ``limit`` to a sorted list. Raises InvalidRequest."""
    try:
        limit = INT.parse(data.get("limit") or 0) or default_limit
    except ValueError:
        raise InvalidRequest("limit must be an integer") from None
    after = str(data.get("after") or "")
    return [key for key in keys if key > after][: limit if limit > 0 else None]


async def _denied_by_canonical_path(req: CoreRequest, acl_path: str) -> bool:
    """Return whether a rule for another spelling of a listed name keeps the caller from reading or listing it."""
    namespace = routing_of(req).acl_path(req.caller, "")
    resolved = await resolve_any(routing_of(req).router, root_view(req), acl_path.removeprefix(namespace))
    if not resolved.names or not acl_path.startswith(namespace):
        return False
    capability = "list" if acl_path.endswith("/") else "read"
    return capability not in req.permissions.capabilities(namespace + resolved.path, resolved.names)


def _remove_keys(names: frozenset[str], value: Any) -> Any:
    """Remove ``names`` from one field of a list response. Fields such as ``key_info`` repeat the listed keys."""
    if isinstance(value, Mapping):
        return {name: item for name, item in value.items() if name not in names}
    if isinstance(value, list | tuple):
        return [item for item in value if not (isinstance(item, str) and item in names)]
    return value


def _is_unlimited(limit: Any) -> bool:
    """Return whether a list request has no limit. Invalid values are left to the route."""
    try:
        return not INT.parse(limit or 0)
    except ValueError:
        return False
