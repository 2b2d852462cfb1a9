"""Decides which web pages may call the server (Fetch standard, section 3.2).

``sys/config/cors`` applies to the whole API. In addition, the origins of an OIDC client's redirect URIs may call the
endpoints that the client needs for a login.
"""

import re
from typing import Final

from ....common.errors import PermissionDenied, UnsupportedOperation
from ..cors import METHODS, Cors
from ..http_request import HttpRequest
from .backend import Backend
from .parsing import OPERATIONS, parse_api_path

_FORM_TARGET: Final = re.compile(
    r"/v1/(?:[^/]+/)*identity/oidc/provider/[^/]+/logout|/ui/vault/(?:[^/]+/)*identity/oidc/provider/[^/]+/authorize"
)
"""Applications send the browser to these pages, with a link or a form. Only a form adds an Origin header."""
_CLIENT_HEADERS: Final = {"Access-Control-Expose-Headers": "WWW-Authenticate"}


async def check_origin(core: Backend, request: HttpRequest, origin: str) -> tuple[dict[str, str], bool]:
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


async def _is_oidc_client(core: Backend, raw_path: str, origin: str) -> bool:
    is_provider = raw_path.startswith("/v1/") and "/identity/oidc/provider/" in raw_path
    return is_provider and await core.is_oidc_client_origin(parse_api_path(raw_path) or "", origin)
