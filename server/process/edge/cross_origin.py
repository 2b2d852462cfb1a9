"""Decides which web pages may call the server (Fetch standard, section 3.2).

``sys/config/cors`` applies to the whole API. In addition, the origins of an OIDC client's redirect URIs may call the
endpoints that the client needs for a login.
"""

from __future__ import annotations

import re
from typing import Final

from ....common.errors import NotFound, PermissionDenied, UnsupportedOperation
from ...core import Core
from ...http.cors import METHODS, Cors
from ...http.http_request import HttpRequest
from ...mounts.route_groups import own_storage, route_group
from .parsing import OPERATIONS, parse_api_path

_CLIENT_ENDPOINT: Final = re.compile(
    r"identity/oidc/provider/(?P<provider>[^/]+)/(?:token|userinfo|\.well-known/(?:keys|openid-configuration))"
)
_FORM_TARGET: Final = re.compile(
    r"/v1/(?:[^/]+/)*identity/oidc/provider/[^/]+/logout|/ui/vault/(?:[^/]+/)*identity/oidc/provider/[^/]+/authorize"
)
"""Applications send the browser to these pages, with a link or a form. Only a form adds an Origin header."""
_CLIENT_HEADERS: Final = {"Access-Control-Expose-Headers": "WWW-Authenticate"}


async def check_origin(core: Core, request: HttpRequest, origin: str) -> tuple[dict[str, str], bool]:
    """Return the CORS headers for a request, and whether it is a preflight request.

    Raises PermissionDenied if ``sys/config/cors`` is enabled and the origin is not allowed.
    """
    cors, path = core.cors.value, request.raw_path.partition("?")[0]
    if cors.allows(origin):
        headers = cors.response_headers(origin)
    elif await _is_oidc_client(core, path, origin):
        cors = Cors()  # the configured credentials and headers are meant for the configured origins
        headers = cors.response_headers(origin) | _CLIENT_HEADERS
    elif not cors.enabled or _is_same_origin(request, origin) or _is_form_submission(request, path):
        return {}, False
    else:
        raise PermissionDenied("origin not allowed")
    requested_method = request.headers.get("Access-Control-Request-Method")
    if request.method != "OPTIONS" or requested_method is None:
        return headers, False
    if requested_method not in METHODS:
        raise UnsupportedOperation("", OPERATIONS.values())
    return headers | cors.preflight_headers(), True


def _is_same_origin(request: HttpRequest, origin: str) -> bool:
    """Return whether the request comes from one of the server's own pages. A page can set neither of these headers."""
    if site := request.headers.get("Sec-Fetch-Site"):  # unlike Host, it survives a reverse proxy
        return site == "same-origin"
    return origin.partition("://")[2] == request.headers.get("Host")  # browsers omit Sec-Fetch-Site without TLS


def _is_form_submission(request: HttpRequest, path: str) -> bool:
    """Return whether the browser is navigating to the OIDC provider's login or logout page."""
    return request.headers.get("Sec-Fetch-Mode", "navigate") == "navigate" and bool(_FORM_TARGET.fullmatch(path))


async def _is_oidc_client(core: Core, raw_path: str, origin: str) -> bool:
    """Return whether the path is an endpoint of an OIDC provider that has a client with this origin."""
    namespaces = core.namespaces
    if namespaces is None or not (raw_path.startswith("/v1/") and _CLIENT_ENDPOINT.search(raw_path)):
        return False
    try:
        # The issuer URL names the namespace in its path, and a preflight request has no namespace header anyway.
        namespace, path = namespaces.tree.of_request("", parse_api_path(raw_path) or "")
        tenant = await namespaces.tenant(namespace)
    except NotFound:
        return False
    endpoint, mount = _CLIENT_ENDPOINT.fullmatch(path), tenant.router.get("identity/")
    if endpoint is None or mount is None:
        return False
    from ...identity.oidc.routes import OidcRoutes

    storage = own_storage(mount, OidcRoutes.routes[0], tenant.store)
    return await route_group(mount.engine, OidcRoutes).is_client_origin(storage, endpoint["provider"], origin)
