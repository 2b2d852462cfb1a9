"""``sys/capabilities``, ``-self`` and ``-accessor``: a token's capabilities on paths."""

from typing import Annotated

from ...common.errors import InvalidRequest, MultipleErrors, PermissionDenied
from ...framework import Field, Params, Response, update
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.vault_types import empty_item_problem
from ...framework.wire import TOKEN
from ..access.logins.token_lookup import RedactedTokenLookup
from ..access.requests.request import CoreRequest
from ..access.tokens.entry import TokenEntry
from ..mounts.route_groups import RouteGroup
from ..namespaces.inspector import Inspector


class PathsParams(Params):
    paths: Annotated[
        tuple[str, ...],
        Field("Paths on which to check capabilities.", aliases=("path",), vault_check=empty_item_problem),
    ] = ()


class TokenPathsParams(PathsParams):
    token: Annotated[str, Field("Token whose capabilities to check.", TOKEN, sensitive=True)] = ""


class AccessorPathsParams(PathsParams):
    accessor: Annotated[str, Field("Accessor of the token.")] = ""


class CapabilityRoutes(RouteGroup):
    inspector: Inspector
    tokens: RedactedTokenLookup

    @update("capabilities", writes=False, in_namespaces=True, node="any")
    async def capabilities(self, req: CoreRequest, p: TokenPathsParams) -> Response:
        """Show the capabilities of a token on paths."""
        if not p.token:
            raise MultipleErrors("no token found")
        token = await self.tokens.related(req, p.token)
        if token is None:
            raise MultipleErrors("invalid token")
        return await self._capabilities_response(req, token, p)

    @update("capabilities-self", writes=False, in_namespaces=True, node="any", login_listener=True)
    async def capabilities_self(self, req: CoreRequest, p: TokenPathsParams) -> Response:
        """Show the capabilities of the caller's token on paths."""
        return await self._capabilities_response(req, req.caller, p)

    @update("capabilities-accessor", writes=False, in_namespaces=True, node="any")
    async def capabilities_accessor(self, req: CoreRequest, p: AccessorPathsParams) -> Response:
        """Show the capabilities of a token on paths, given its accessor."""
        if not p.accessor:
            raise InvalidRequest("missing accessor")
        return await self._capabilities_response(req, await self.tokens.by_accessor(req, p.accessor), p)

    async def _capabilities_response(self, req: CoreRequest, token: TokenEntry, p: PathsParams) -> Response:
        if not p.paths:
            raise InvalidRequest("paths must be supplied")
        try:
            acl = await self.inspector.token_acl(token)
        except PermissionDenied:  # its entity is disabled or deleted
            raise MultipleErrors("invalid token") from None
        token_namespace = self.inspector.routing.tree.of_token(token).path
        by_path, yielder = dict[str, list[str]](), CooperativeYield()
        for path in p.paths:
            await yielder.maybe_yield()
            target, relative_path = await self.inspector.locate(path)
            resolved = await target.resolve(req, relative_path)
            full_path = target.routing.namespace.path + resolved.path
            is_reachable = full_path.startswith(token_namespace)
            by_path[path] = (
                acl.capabilities(full_path.removeprefix(token_namespace), resolved.names) if is_reachable else ["deny"]
            )
        if len(p.paths) == 1:
            by_path["capabilities"] = by_path[p.paths[0]]
        return Response(data=by_path, flat=True)
