"""Subrequests, which the server makes on behalf of a caller whose request names additional paths in its body.

Each goes through the same steps as an external request: namespace, rate limits, policies, approvals, filters and audit
log. Nothing else decides what is allowed on those paths.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any, Final, override

from ....common.errors import PermissionDenied
from ....framework import Request, Response
from ....framework.messages import NOTHING, Caller, Handler
from ....storage.transactions.restricted import RestrictedView
from ...mounts.canonical import path_problem, resolve_by_route
from ...mounts.mounts import Mount, Router
from ..policy import Decision
from .privileged import root_view, routing_of
from .request import CoreRequest, LogicalRequest, ParentRequest

_LIMITED_USES_HINT: Final = (
    "This operation consists of several requests, so it cannot use a token with a limited number of uses."
)


class Subrequests(Caller):
    """Makes subrequests with the caller's token, in the parent's transaction if it has one. ``point`` prefixes all
    paths.

    With ``stored_names``, paths are not validated, so that a secret can be found and renamed if an earlier release has
    stored it under an invalid name. Policies still apply to the literal name. Never use this to create anything.
    """

    def __init__(self, req: CoreRequest, point: str = "", *, stored_names: bool = False) -> None:
        self._req = req
        self._point = point
        self._stored_names = stored_names

    @override
    async def send(
        self,
        op: str,
        path: str,
        data: Mapping[str, Any] = NOTHING,
        handler: Handler | None = None,
        *,
        large: bool = False,
    ) -> Response:
        """Make a subrequest and return its response. See ``Caller``."""
        req, parent = self._req, self._req.logical_request
        if req.caller.num_uses:
            raise PermissionDenied(hint=_LIMITED_USES_HINT)
        if req._is_outside_kernel:  # noqa: SLF001
            handler = partial(_call_without_mount, handler)
        parent.outcome.subrequest_count += 1
        request = LogicalRequest(
            f"{parent.id}-{parent.outcome.subrequest_count}",
            op,
            self._point + path,
            token=parent.token,
            data=data,
            headers=parent.headers,
            remote_address=parent.remote_address,
            peer_certificates=parent.peer_certificates,
            peer=parent.peer,
            namespace=parent.namespace,
            large=large,
            login_listener=parent.login_listener,
            parent=ParentRequest(
                root_view(req), req.after_commit, handler, self._stored_names, parent.outcome.exempts_subrequests
            ),
        )
        try:
            return await req._handle_subrequest(request)  # noqa: SLF001
        except PermissionDenied as error:
            route = resolve_by_route(routing_of(req).router, op, request.path).route
            needed = "create" if op == "update" and route is not None and route.exists else op
            message = f"permission denied: this request requires the capability {needed} for {request.path}"
            raise PermissionDenied(message, error.hint) from None

    @override
    def may(self, op: str, path: str, data: Mapping[str, Any] = NOTHING, *, below: str = "") -> bool:
        """Return whether the caller's policies allow a request, without making it.

        ``below`` is the relative path of a child namespace, if the request is not for the current one.
        """
        return (decision := self.decision(op, path, data, below)) is not None and decision.allowed

    @override
    def needs_grant_after(self, time: float, op: str, path: str) -> bool:
        req = self._req
        return req.permissions.needs_grant_after(time, op, routing_of(req).acl_path(req.caller, self._point + path))

    def decision(self, op: str, path: str, data: Mapping[str, Any] = NOTHING, below: str = "") -> Decision | None:
        """Return the policy decision for a request without making it, or None if it needs approval or has no route."""
        return self._decide(routing_of(self._req).router, op, path, data, below)

    def may_if_enabled(self, mount: Mount, op: str, path: str) -> bool:
        """Return whether the caller's policies would allow a request to a disabled mount."""
        router = Router()
        router.add(mount)
        return (decision := self._decide(router, op, path, NOTHING, "")) is not None and decision.allowed

    def _decide(self, router: Router, op: str, path: str, data: Mapping[str, Any], below: str) -> Decision | None:
        req, path = self._req, self._point + path
        resolved = resolve_by_route(router, op, path)
        if (route := resolved.route) is None or (path_problem(op, path) and not self._stored_names):
            return None
        acl_path = routing_of(req).acl_path(req.caller, below + resolved.path)
        decision = req.permissions.decide(op, acl_path, route, names=resolved.names, data=data)
        if decision.control is not None and decision.control.required_factors(sudo=route.sudo):
            return None
        return decision


async def _call_without_mount(handler: Handler | None, req: Request, p: Any) -> Response:
    """Call a handler from outside the kernel. It gets none of the mount's data, and cannot return a lease or a login.

    The route's own handler never runs, because its parent could have forged the client's address or certificate.
    """
    if handler is None:
        raise TypeError("a subrequest from outside the kernel needs a handler")
    result = await handler(Request(req.op, req.path, RestrictedView(req.storage, ()), req.data), p)
    return Response(data=result.data if isinstance(result, Response) else result)


def is_allowed_in_namespace(req: CoreRequest, namespace: str) -> bool:
    """Return whether the caller's policies also allow the same request in ``namespace``.

    ``namespace`` is the full path of the request's namespace or of a descendant, which may be locked or deleted.
    """
    below, request = namespace.removeprefix(req.namespace.path), req.logical_request
    return not below or Subrequests(req).may(request.op, request.path, request.data, below=below)


def constant_handler(data: Mapping[str, Any]) -> Handler:
    """Return a handler that responds with ``data``, which the client receives in another form."""

    async def respond(req: Request, p: Any) -> Mapping[str, Any]:
        return data

    return respond
