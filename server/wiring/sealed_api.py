"""The routes that a sealed server can serve: the public ones, and those that a listener opens to unauthenticated
clients.
"""

from typing import TYPE_CHECKING, Any

from ...common.errors import Sealed
from ...framework import Context, Response
from ...framework.vault_types import compare_request
from ..access.requests.login_listener import check_served
from ..access.requests.request import CoreRequest, LogicalRequest
from ..access.requests.uncancelled import run_to_completion
from ..mounts.route_groups import route_method
from . import route_index
from .engines import WiredEngine
from .scope import Scope

if TYPE_CHECKING:
    from .components import Components


class RoutesWhileSealed(WiredEngine):
    """The ``sys/`` groups that have routes for a sealed server. They load at startup, because the edge reads their
    flags."""

    groups = route_index.SYSTEM_AT_START


class SealedApi:
    """Handles requests without policies or storage, so that a sealed server can serve them.

    ``operations`` maps each path to the operations that are available on it while the server is sealed.
    """

    routes = RoutesWhileSealed.routes

    def __init__(self, server: Components) -> None:
        self._engine = RoutesWhileSealed(Context("sys/", clock=server.clock), Scope(server))
        self._server = server
        self.operations: dict[str, set[str]] = {}
        self._by_shares: dict[str, str] = {}
        for route in RoutesWhileSealed.routes:
            if route.sealed:
                self.operations.setdefault(f"sys/{route.template}", set()).add(route.op)
            if route.by_shares:
                self._by_shares[f"sys/{route.template}"] = route.by_shares

    def is_public(self, path: str) -> bool:
        """Return whether ``path`` is available while sealed, and needs no token."""
        if path not in self.operations:
            return False
        operation = self._by_shares.get(path)
        return operation is None or not self._server.config.needs_token(operation)

    async def handle(self, logical_request: LogicalRequest) -> Response:
        """Handle a request for a ``sys/`` path. Raises CaveauError if it fails.

        No token is checked, and the server may be unsealed by the time the handler runs. The handler of a route that
        needs a token must therefore test ``req.token``, and not whether the server is sealed.
        """
        if logical_request.path in self._by_shares:  # these need an unsealed server, which may require a token for them
            raise Sealed
        op = "update" if logical_request.op == "create" else logical_request.op
        path = logical_request.path.removeprefix("sys/")
        request = CoreRequest(
            op, path, _NoStorage(), logical_request.data, logical_request.id, "sys/", logical_request=logical_request
        )
        request.headers = {
            "accept": logical_request.headers.get("accept", "")
        }  # as for the mount of an unsealed server
        route, captures = self._engine.match(op, path)
        if logical_request.login_listener:
            check_served(logical_request, route)
        params, _ = self._engine.load(route, captures, request.data)
        compare_request(route, captures, request.data)
        if op != "read":
            logical_request.lift_time_limit()
        work = route_method(self._engine, route, route.handler)(request, params)
        result = await (work if op == "read" else run_to_completion(work))
        return result if isinstance(result, Response) else Response(data=result)


class _NoStorage:
    """A stand-in for storage that raises Sealed on any access."""

    def __getattr__(self, name: str) -> Any:
        raise Sealed
