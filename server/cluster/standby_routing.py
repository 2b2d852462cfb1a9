"""Decides from a request's route whether a standby can handle it or must forward it to the active node."""

from typing import TYPE_CHECKING, Final

from ...common.errors import CaveauError, NotFound

if TYPE_CHECKING:
    from ..access.requests.request import LogicalRequest
    from ..namespaces.namespaces import Namespaces

READ_OPERATIONS: Final = frozenset({"read", "list", "scan", "header", "help"})


async def can_standby_handle(namespaces: Namespaces, request: LogicalRequest) -> bool:
    """Return whether a standby can handle the request itself.

    This uses the standby's mount table. A stale table is harmless, because a request that tries to write is forwarded.
    """
    if request.wrap_ttl:
        return False
    try:
        namespace, path = namespaces.tree.of_request(request.namespace, request.path)
        tenant = await namespaces.tenant(namespace)
    except NotFound:
        return request.op in READ_OPERATIONS
    match = tenant.router.match(path)
    if match is not None and match[0].entry.registered:  # external plugins run only on the active node
        return False
    if request.op == "help":
        return True
    if match is None:
        return False
    mount, relative_path = match
    try:
        route, _ = mount.engine.match(request.op, relative_path)
    except CaveauError:  # there is no such route
        return request.op in READ_OPERATIONS
    if route.node or mount.point == "sys/":
        return route.node == "any"
    return not (route.writes or route.external or route.login)
