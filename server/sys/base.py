"""Helpers that several ``sys/`` routes share."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from time import perf_counter
from typing import Any, Protocol, TypeVar

from ...common.errors import MultipleErrors, UnsupportedPath
from ...framework.metrics import Metrics


def unsupported_path() -> UnsupportedPath:
    """Return Vault's "unsupported path" error, for a path that matches a route but is disabled or names nothing."""
    return UnsupportedPath(MultipleErrors("unsupported path").args[0])


class _HasMetrics(Protocol):
    metrics: Metrics


_Group = TypeVar("_Group", bound=_HasMetrics)
_Handler = Callable[[_Group, Any, Any], Awaitable[Any]]


def measured(name: str) -> Callable[[_Handler[_Group]], _Handler[_Group]]:
    """Return a decorator that records a handler's duration in the metric ``name``. Place it below the route
    decorators, in a group that has ``metrics``.
    """

    def measure(handler: _Handler[_Group]) -> _Handler[_Group]:
        @functools.wraps(handler)
        async def timed(self: _Group, req: Any, p: Any) -> Any:
            start = perf_counter()
            try:
                return await handler(self, req, p)
            finally:
                self.metrics.observe(name, perf_counter() - start)

        return timed

    return measure
