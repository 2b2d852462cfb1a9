"""``If-None-Match: *``, with which a write creates an object but never replaces one (RFC 9110, section 13.1.2).

The check runs in the request's transaction, after the policies have allowed the write. It needs no other capability.
"""

from typing import Final

from ...common.errors import InvalidRequest, NotFound, UnsupportedOperation
from ...framework.routes import Route
from ..access.requests.request import IF_NONE_MATCH, CoreRequest
from ..mounts.route_groups import route_method
from .call import Call

_CANNOT_TELL: Final = f"{IF_NONE_MATCH} is not supported here, because this request does not create a named object"


async def check_absence(req: CoreRequest, call: Call) -> None:
    """Raise PreconditionFailed if the request's object exists, and InvalidRequest if the server cannot tell."""
    route = call.route
    if call.request.headers[IF_NONE_MATCH].strip() != "*":
        raise InvalidRequest(f"{IF_NONE_MATCH} must be *, because objects have no entity tags")
    if route.checks_absence:
        return
    # An external plugin has transactions of its own, and reports "absent" if it has no existence check.
    if route.op != "update" or not (route.writes and call.needs_token) or call.mount.entry.registered:
        raise InvalidRequest(_CANNOT_TELL)
    if req.existing if route.exists else await _can_be_read(req, call):
        req.forbid_replacement()


async def _can_be_read(req: CoreRequest, call: Call) -> bool:
    engine, reading = call.mount.engine, _reading_route(call)
    params, _ = engine.load(reading, call.captures, {})
    try:
        # As in Vault, the GitHub auth method returns an empty object for a missing mapping.
        return await route_method(engine, reading, reading.handler)(req, params) not in (None, {})
    except NotFound:
        return False


def _reading_route(call: Call) -> Route:
    """Return the route that reads the object whose name ends the path. Raises InvalidRequest if there is none.

    Only what can also be deleted is an object. Otherwise, the read may generate a credential or show a setting.
    """
    try:
        reading, deleting = (call.mount.engine.match(op, call.path)[0] for op in ("read", "delete"))
    except UnsupportedOperation:
        raise InvalidRequest(_CANNOT_TELL) from None
    is_same_object = reading.template == deleting.template == call.route.template
    if not (is_same_object and reading.template.endswith("}")) or reading.writes or reading.external:
        raise InvalidRequest(_CANNOT_TELL)
    return reading
