"""The paths that a plugin declares as unauthenticated, or as requiring the ``sudo`` capability."""

import re
from collections.abc import Iterable
from dataclasses import replace
from functools import lru_cache

from ..framework.routes import Route
from .proto.backend import Paths


class SpecialPaths:
    """In a pattern, ``+`` matches one path segment, and a trailing ``*`` matches any suffix."""

    def __init__(self, paths: Paths) -> None:
        self._sudo = _compile_patterns(paths.root)
        self._unauthenticated = _compile_patterns(paths.unauthenticated)

    def is_unauthenticated(self, path: str) -> bool:
        return self._unauthenticated.fullmatch(path) is not None

    def apply(self, route: Route, path: str) -> Route:
        """Return ``route`` with the token and ``sudo`` requirements of ``path``."""
        if self.is_unauthenticated(path):
            return _with_requirements(route, auth=False, sudo=False)
        return _with_requirements(route, auth=True, sudo=True) if self._sudo.fullmatch(path) else route


def _compile_patterns(patterns: Iterable[str]) -> re.Pattern[str]:
    """Combine patterns into one regular expression. Without patterns, it matches nothing."""
    alternatives = []
    for pattern in patterns:
        prefix = pattern.removesuffix("*")
        segments = ("[^/]+" if segment == "+" else re.escape(segment) for segment in prefix.split("/"))
        alternatives.append("/".join(segments) + (".*" if prefix != pattern else ""))
    return re.compile("|".join(alternatives) if alternatives else r"(?!)", re.DOTALL)


@lru_cache(64)
def _with_requirements(route: Route, *, auth: bool, sudo: bool) -> Route:
    return replace(route, auth=auth, sudo=sudo)
