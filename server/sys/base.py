"""Helpers that several ``sys/`` routes share."""

import functools
from collections.abc import Awaitable, Callable
from time import perf_counter
from typing import Any, Protocol

from ...common.errors import MultipleErrors, UnsupportedPath
from ...framework.metrics import Metrics


def unsupported_path() -> UnsupportedPath:
    """Return Vault's "unsupported path" error, for a path that matches a route but is disabled or names nothing."""
    return UnsupportedPath(MultipleErrors("unsupported path").args[0])


class _HasMetrics(Protocol):
    metrics: Metrics


type _Handler[Group] = Callable[[Group, Any, Any], Awaitable[Any]]


def measured[Group: _HasMetrics](name: str) -> Callable[[_Handler[Group]], _Handler[Group]]:
    """Return a decorator that records a handler's duration in the metric ``name``. Place it below the route
    decorators, in a group that has ``metrics``.
    """

    def measure(handler: _Handler[Group]) -> _Handler[Group]:
        @functools.wraps(handler)
        async def timed(self: Group, req: Any, p: Any) -> Any:
            start = perf_counter()
            try:
                return await handler(self, req, p)
            finally:
                self.metrics.observe(name, perf_counter() - start)

        return timed

    return measure
