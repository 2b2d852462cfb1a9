"""``sys/wrapping``: response wrapping, which stores a response behind a single-use token."""

from typing import Annotated, Any

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...framework import Field, Params, Response, read, update
from ...framework.leniency import vault_would_reject
from ..access.approvals.control_group import ControlGroups
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.tokens.tokens import TokenStore
from ..access.wrapping import wrapping
from ..access.wrapping.wrapping import Wrapping
from ..mounts.route_groups import RouteGroup


class WrapParams(Params):
    open = True


class WrappedToken(Params):
    token: Annotated[str, Field("The wrapping token. Defaults to the request's token.", sensitive=True)] = ""


class WrappingRoutes(RouteGroup):
    tokens: TokenStore
    control_groups: ControlGroups
    wrapping: Wrapping

    @update("wrapping/wrap", in_namespaces=True)
    async def wrap(self, req: CoreRequest, p: WrapParams) -> dict[str, Any]:
        """Wrap the request's data: return a token that can fetch it once."""
        if not req.logical_request.wrap_ttl:
            raise InvalidRequest("endpoint requires response wrapping to be used")
        return dict(p.extra)

    @read("wrapping/lookup", auth=False, in_namespaces=True, node="any")
    @update("wrapping/lookup", auth=False, writes=False, in_namespaces=True, node="any")
    async def lookup(self, req: CoreRequest, p: WrappedToken) -> dict[str, Any]:
        """Read when and through which path a wrapping token was created, without consuming it."""
        token = wrapping.wrapping_token_of(req.logical_request)
        entry = await self.tokens.lookup(root_view(req), token)
        if entry is not None and entry.policies == (wrapping.CONTROL_POLICY,):
            path, created, ttl = entry.path, entry.creation_time, entry.creation_ttl
        else:
            _, wrapped = await self.wrapping.look_up(root_view(req), token)
            path, created, ttl = wrapped.creation_path, wrapped.creation_time, wrapped.creation_ttl
        return {"creation_path": path, "creation_time": rfc3339(created), "creation_ttl": ttl}

    @update("wrapping/unwrap", in_namespaces=True)
    async def unwrap(self, req: CoreRequest, p: WrappedToken) -> Response:
        """Return the wrapped response, and consume the wrapping token."""
        token = wrapping.wrapping_token_of(req.logical_request)
        is_caller = token == req.logical_request.token
        token_entry = req.caller if is_caller else await self.tokens.lookup(root_view(req), token)
        if token_entry is not None and token_entry.policies == (wrapping.CONTROL_POLICY,):
            return await self.control_groups.release(req, token_entry)
        is_sent_twice = is_caller and bool(req.data.get("token"))
        vault_would_reject("the wrapping token must not be both the caller's token and a parameter", when=is_sent_twice)
        if is_caller:  # its only use is already counted, so it is revoked after this request
            if not req.caller.is_wrapping:
                raise InvalidRequest("wrapping token is not valid or does not exist")
            return await self.wrapping.unwrap_response(req, await wrapping.load_wrapped(root_view(req), req.caller))
        _, wrapped = await self.wrapping.consume(root_view(req), token)
        return await self.wrapping.unwrap_response(req, wrapped)

    @update("wrapping/rewrap", in_namespaces=True)
    async def rewrap(self, req: CoreRequest, p: WrappedToken) -> Response:
        """Exchange a wrapping token for a new one with the same lifetime."""
        return await self.wrapping.rewrap(root_view(req), wrapping.wrapping_token_of(req.logical_request))
