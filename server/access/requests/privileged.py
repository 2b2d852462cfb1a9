"""The parts of a request that its handler cannot use. Only the kernel may import this module."""

# ruff: noqa: SLF001 - this module is the accessor of the private fields

from dataclasses import replace
from typing import Any

from ....framework import Request, View
from ...mounts.route_groups import route_method
from ..namespaces.routing import Routing
from .request import CoreRequest, ParentRequest


def root_view(req: CoreRequest | ParentRequest) -> View:
    """Return the whole store, in the transaction of the request."""
    return req._root


def routing_of(req: CoreRequest) -> Routing:
    return req._routing


def with_root_view(req: CoreRequest, view: View, **changes: Any) -> CoreRequest:
    """Return a copy of a request for work in another transaction."""
    return replace(req, _root=view, **changes)


async def transactional(req: Request, p: Any) -> Any:
    """A handler that calls the route's own, for a subrequest that writes in ``sys/``.

    The pipeline rejects those by default, because many of them change the running server. Use this only for a handler
    that has no effect before the commit.
    """
    assert isinstance(req, CoreRequest)
    route, _ = req.mount.engine.match(req.logical_request.op, req.path)
    return await route_method(req.mount.engine, route, route.handler)(req, p)
