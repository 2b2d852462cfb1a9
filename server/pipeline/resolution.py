"""Finds the route and canonical path of a request. A field that names the optional end of a path moves into the path.

``POST pki/sign-verbatim`` with ``role=web`` means ``POST pki/sign-verbatim/web``. If the handler read the field from
the body, policies, quotas and the audit log would see the wrong path. If the field were ignored, the request would
apply to more than its sender intended. Routes opt in with ``Field(path=True, completes_path=True)``.
"""

from dataclasses import replace

from ...common.errors import InvalidRequest, UnsupportedOperation, UnsupportedPath
from ..access.requests.request import LogicalRequest
from ..mounts.canonical import ResolvedPath, path_problem, resolve
from ..namespaces.tenant import Tenant


def validate_path(request: LogicalRequest) -> None:
    """Raise InvalidRequest if the path of a request or subrequest is not valid."""
    problem = path_problem(request.op, request.path)
    if problem and not (request.parent is not None and request.parent.stored_name):
        raise InvalidRequest(problem)


async def resolve_request(tenant: Tenant, request: LogicalRequest) -> tuple[LogicalRequest, ResolvedPath]:
    """Find the route of a request. Also returns the request with its canonical path, which all later steps use."""
    resolved = await resolve(tenant.router, tenant.store, request.op, request.path)
    if resolved.mount is not None and not resolved.mount.engine.path_fields.isdisjoint(request.data):
        try:
            request = _complete_path(request, resolved)
            resolved = await resolve(tenant.router, tenant.store, request.op, request.path)
        except InvalidRequest as error:  # reported after the token is checked, because it reveals the mount
            resolved.route, resolved.problem = None, error.with_traceback(None)
    if resolved.path != request.path:
        request = replace(request, path=resolved.path, original_path=request.path)
    if request.outcome.audit is not None:
        request.outcome.audit.request = request
    return request, resolved


def _complete_path(request: LogicalRequest, resolved: ResolvedPath) -> LogicalRequest:
    """Return the request with its full path. Raises InvalidRequest if the value of the field is not valid in the
    path."""
    route, captures = resolved.route, resolved.captures
    spec = None if route is None else route.path_field
    if resolved.mount is None or spec is None or spec.name in captures or spec.key not in request.data:
        return request
    value = spec.parse(spec.key, request.data[spec.key]).strip("/")
    if not value:
        return request
    engine, path = resolved.mount.engine, resolved.relative
    full_path = f"{path}/{value}"
    # The value must not select another route, as method_id=generate would, or contain relative segments.
    try:
        full_route, full_captures = engine.match(request.op, full_path)
    except UnsupportedPath, UnsupportedOperation:
        full_route, full_captures = None, {}
    if (
        full_route is not route
        or full_captures != {**captures, spec.name: value}
        or path_problem("update", value)
        or "//" in value
    ):
        raise InvalidRequest(f"invalid {spec.key}: its value must be usable as the last part of the request path")
    data = {key: item for key, item in request.data.items() if key != spec.key}
    return replace(request, path=f"{resolved.path}/{value}", data=data)
