"""The route group of ``identity/oidc``."""

from __future__ import annotations

from .applications import ApplicationRoutes
from .logout import LogoutRoutes
from .roles import RoleRoutes
from .token import TokenRoutes


class OidcRoutes(LogoutRoutes, RoleRoutes, TokenRoutes, ApplicationRoutes):
    """All OIDC routes, which form one route group."""
