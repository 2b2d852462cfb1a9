"""The route group of ``identity/oidc``."""

from .applications import ApplicationRoutes
from .gate.routes import GateRoutes
from .gate.snippet_routes import ProxySnippetRoutes
from .logout import LogoutRoutes
from .roles import RoleRoutes


class OidcRoutes(LogoutRoutes, RoleRoutes, GateRoutes, ApplicationRoutes, ProxySnippetRoutes):
    """All OIDC routes, which form one route group."""
