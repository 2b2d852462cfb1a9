"""What a login listener serves: only the routes that declare ``login_listener``, whichever token a request has."""

from typing import TYPE_CHECKING, Final

from ....common.errors import PermissionDenied
from ..tokens.entry import LOGIN, login_key

if TYPE_CHECKING:
    from ....framework.routes import Route
    from .request import CoreRequest, LogicalRequest

NOT_SERVED: Final = (
    "this address serves only logins and your own account, because it is a login listener: "
    "for anything else, connect from the server's own network or through its VPN"
)


def check_served(request: LogicalRequest, route: Route | None) -> None:
    """Raise PermissionDenied unless a login listener serves the request. The error is the same whether or not a mount
    or route exists."""
    if not is_served(request, route):
        raise PermissionDenied(NOT_SERVED)


def is_served(request: LogicalRequest, route: Route | None) -> bool:
    """Return whether a request's listener serves it. A declared route is responsible for its subrequests."""
    if not request.login_listener or request.parent is not None:
        return True
    # A wrapped response cannot be unwrapped here, and would let anonymous clients fill the storage.
    return route is not None and route.login_listener and request.op != "help" and not request.wrap_ttl


def check_own_account(req: CoreRequest, username: str) -> None:
    """Raise PermissionDenied unless the caller has logged in as ``username`` at the request's mount."""
    if req.caller.extensions.get(LOGIN) != login_key(req.mount.entry.accessor, username):
        raise PermissionDenied(NOT_SERVED)
