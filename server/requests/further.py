"""Requests that the server makes for a caller, because a request of theirs names further paths in its body.

Each of them takes the same steps as a request from outside: namespace, rate limits, policies, approvals, filters and
audit log. Only this decides what may happen at further paths.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from ...framework import Request, Response
from ...framework.errors import PermissionDenied
from ...framework.messages import NOTHING, Handler
from ..mounts.canonical import path_problem, resolve_by_route
from ..policy import Decision
from .request import CoreRequest, Incoming, Within

_FEW_USES: Final = "This consists of several requests, for which a token with a limited number of uses is not enough."


class FurtherRequests:
    """If the request writes, its further requests are in its transaction. ``point``: the start of all paths.

    With ``stored_names``, paths are not validated, so that a secret can be found and renamed if an earlier release has
    stored it under an invalid name. Policies still apply to the literal name. Never use this to create anything.
    """

    def __init__(self, req: CoreRequest, point: str = "", *, stored_names: bool = False) -> None:
        self._req = req
        self._point = point
        self._stored_names = stored_names

    async def ask(
        self,
        op: str,
        path: str,
        data: Mapping[str, Any] = NOTHING,
        handler: Handler | None = None,
        *,
        large: bool = False,
    ) -> Response:
        """Make a request, see ``Caller``."""
        req, outer = self._req, self._req.incoming
        if req.caller.num_uses:
            raise PermissionDenied(hint=_FEW_USES)
        outer.outcome.further += 1
        incoming = Incoming(
            f"{outer.id}-{outer.outcome.further}",
            op,
            self._point + path,
            token=outer.token,
            data=data,
            headers=outer.headers,
            remote_address=outer.remote_address,
            peer_certificates=outer.peer_certificates,
            peer=outer.peer,
            namespace=outer.namespace,
            large=large,
            within=Within(req.root, req.after_commit, handler, self._stored_names),
        )
        try:
            return await req.tenant.hooks.handle_subrequest(incoming)
        except PermissionDenied as error:
            route = resolve_by_route(req.tenant.router, op, incoming.path).route
            needed = "create" if op == "update" and route is not None and route.exists else op
            message = f"permission denied: this needs the capability {needed} for {incoming.path}"
            raise PermissionDenied(message, error.hint) from None

    def may(self, op: str, path: str, data: Mapping[str, Any] = NOTHING, *, below: str = "") -> bool:
        """``below``: the relative path of a namespace, if not that of the request."""
        return (decision := self.decision(op, path, data, below)) is not None and decision.allowed

    def decision(self, op: str, path: str, data: Mapping[str, Any] = NOTHING, below: str = "") -> Decision | None:
        """What the policies say about a request, which is not made. None if it needs approval, or does not exist."""
        req, path = self._req, self._point + path
        resolved = resolve_by_route(req.tenant.router, op, path)
        if (route := resolved.route) is None or (path_problem(op, path) and not self._stored_names):
            return None
        acl_path = req.tenant.below(req.caller, below + resolved.path)
        decision = req.permissions.decide(op, acl_path, route, names=resolved.names, data=data)
        if decision.control is not None and decision.control.of(sudo=route.sudo):
            return None
        return decision


def may_below(req: CoreRequest, namespace: str) -> bool:
    """Whether the policies also allow the same request in ``namespace``: the full path of the request's own, or of one
    below, which may be locked or deleted."""
    below, incoming = namespace.removeprefix(req.tenant.namespace.path), req.incoming
    return not below or FurtherRequests(req).may(incoming.op, incoming.path, incoming.data, below=below)


def answering(data: Mapping[str, Any]) -> Handler:
    """A handler that answers with ``data``, which the caller of the server gets in another form."""

    async def answer(req: Request, p: Any) -> Mapping[str, Any]:
        return data

    return answer


def transactional(handler_name: str) -> Handler:
    """Return a handler that calls the route's own, for a subrequest that writes in ``sys/``.

    The pipeline rejects those by default, because many of them change the running server. Use this only for a handler
    that has no effect before the commit.
    """

    async def handle(req: Request, p: Any) -> Any:
        assert isinstance(req, CoreRequest)
        return await getattr(req.mount.engine, handler_name)(req, p)

    return handle
