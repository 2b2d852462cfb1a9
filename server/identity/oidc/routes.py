"""The route group of ``identity/oidc``."""

from __future__ import annotations

from .applications import ApplicationRoutes
from .gate import GateRoutes
from .logout import LogoutRoutes
from .proxy_snippets import ProxySnippetRoutes
from .roles import RoleRoutes


class OidcRoutes(LogoutRoutes, RoleRoutes, GateRoutes, ApplicationRoutes, ProxySnippetRoutes):
    """All OIDC routes, which form one route group."""
