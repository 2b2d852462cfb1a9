"""The checks of a routed request that precede its handler: its token, its path, and whether its object exists."""

from functools import partial

from ...common.errors import DamagedEntry, InvalidRequest, PermissionDenied, StorageDamaged, UnsupportedPath
from ...framework import Params, View
from ..access.policy import Decision
from ..access.quotas.enforcement import forbid_revocation_quota
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import route_method
from .authorization import authenticate, authorize, authorize_without_body, load_policies
from .call import Call, Restart


async def look_up_token(view: View, req: CoreRequest, call: Call) -> Restart | None:
    """Set the token of ``req``, if the client sent a valid one. Returns Restart if its use must be counted first."""
    if call.token is not None:  # a use has been counted, but the token may have been revoked since
        tokens = call.tenant.tokens
        if await tokens.unless_revoked(view, await tokens.by_key(view, call.token.key)) is None:
            raise PermissionDenied
        req.client = req.token = call.token
    elif call.request.token:
        try:
            req.client = req.token = token = await authenticate(call.tenant, view, call.request)
        except DamagedEntry:
            if call.needs_token:
                raise
            return None  # A client that still sends its damaged token can log in again.
        if token is not None and token.num_uses and call.needs_token:
            if call.route.denies_limited_tokens:
                raise PermissionDenied
            return Restart.COUNT_TOKEN_USE
    return None


async def authorize_path(call: Call) -> Decision:
    """Raise PermissionDenied if the policies of ``call.token`` deny the request whatever its body contains."""
    req = call.engine_request(call.tenant.store)
    req.client = req.token = call.token
    await load_policies(call.tenant, req)
    return authorize_without_body(req, call.route)


async def check_existence(req: CoreRequest, call: Call) -> tuple[Params, list[str]]:
    """Run the route's existence check, and set ``req.op`` to ``create`` or ``update`` accordingly.

    The check needs the parsed parameters, so this returns them with their warnings.
    """
    engine, route = call.mount.engine, call.route
    try:
        params, warnings = engine.load(route, call.captures, req.data)
        req.existing = await route_method(engine, route, route.exists)(req, params)
    except InvalidRequest, UnsupportedPath, StorageDamaged:
        # The request has not been authorized yet, so only a caller who may create or update here sees this error.
        decide = partial(req.permissions.decide, path=req.acl_path, route=route, names=call.names, data=req.data)
        if not any(decide(op).allowed for op in ("create", "update")):
            authorize(req, route)  # raises PermissionDenied
        raise
    req.op = "update" if req.existing else "create"
    if not req.existing:
        forbid_revocation_quota(call.request)
    return params, warnings
