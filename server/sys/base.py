"""Shared code of all files in ``sys/``."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from time import perf_counter
from typing import TYPE_CHECKING, Any, Protocol

from ...framework import Context, Engine
from ...framework.errors import MultipleErrors, UnsupportedPath
from ...framework.routes import Route

if TYPE_CHECKING:
    from ...framework.metrics import Metrics
    from ..config import ServerConfig


class CommonDependencies(Protocol):
    """The parts of the server that all routes of ``sys/`` can use.

    A file whose routes need more extends this as its ``Dependencies``, and adds those to ``system.AllDependencies``.
    Read the attributes at each use, because a reload, a seal or a change of role replaces some of them.
    """

    config: ServerConfig
    metrics: Metrics


class SystemRoutes(Engine):
    """Base class of the routes in this folder. Each subclass has the routes of one resource."""

    def __init__(self, context: Context, server: CommonDependencies) -> None:
        super().__init__(context)
        self.server = server

    def needs_token(self, route: Route) -> bool:
        """Like ``Engine.needs_token``. It depends on the configuration where key shares can replace a token."""
        return route.auth or (route.by_shares != "" and self.server.config.needs_token(route.by_shares))


def unsupported_path() -> UnsupportedPath:
    """The error for a path that fits a route, but is disabled or names nothing, in Vault's format."""
    return UnsupportedPath(MultipleErrors("unsupported path").args[0])


def measured(name: str) -> Callable[[Callable[..., Awaitable[Any]]], Callable[..., Awaitable[Any]]]:
    """Record the duration of a handler in one of Vault's metrics. Must be placed below the route decorators."""

    def measure(handler: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
        @functools.wraps(handler)
        async def timed(self: SystemRoutes, req: Any, p: Any) -> Any:
            began = perf_counter()
            try:
                return await handler(self, req, p)
            finally:
                self.server.metrics.observe(name, perf_counter() - began)

        return timed

    return measure
