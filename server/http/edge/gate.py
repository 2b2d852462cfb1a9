"""Translates ``/gate/[NAMESPACE/]NAME``, at which a reverse proxy asks whether to admit a visitor to an application.

The proxy admits the visitor after any 2xx response, and passes on the visitor's headers and often their query. So the
path is outside ``/v1/``, where ``?help=1``, a CORS preflight, ``X-Vault-Namespace`` or ``X-Vault-Index`` would let the
visitor choose the response. The decision is made in ``identity/oidc/gate/routes.py``.

The generated configurations append ``/@``. That shows that the proxy removes a visitor's identity headers, which a
public path needs, and that the query is the proxy's own. It has the host, because a second proxy would
overwrite ``X-Forwarded-Host``. Nothing from the visitor is in the path, where a second proxy could resolve it to
another gate.
"""

import re
from typing import Final
from urllib.parse import unquote

from ....common.errors import NotFound, Unavailable
from ....framework import Response
from ....framework.messages import NOTHING
from ..http_request import HttpRequest, Target
from ..request_headers import RequestHeaders
from ..response import HttpResponse

PREFIX: Final = "/gate/"
_PATH: Final = re.compile(r"/gate/(?P<namespace>(?:[\w-][\w.-]*/)*)(?P<name>\w(?:[\w.-]*\w)?)(?:/@)?", re.ASCII)
_WRITING_PATHS: Final = "/.caveau/callback", "/.caveau/logout"
_HEADERS: Final = (
    "accept",
    "sec-fetch-mode",
    "user-agent",
    "x-forwarded-host",
    "x-forwarded-method",
    "x-forwarded-uri",
)


def parse(request: HttpRequest) -> tuple[Target, RequestHeaders, str]:
    """Return a request's route, namespace and path after the prefix. Raises NotFound."""
    match = _PATH.fullmatch(request.raw_path.partition("?")[0])
    if match is None:
        raise NotFound("the path must be /gate/NAME, with the name of a protected application")
    writes = request.headers.get("X-Forwarded-Uri", "").partition("?")[0] in _WRITING_PATHS
    target = Target("update" if writes else "read", f"identity/oidc/gate/{match['name']}", NOTHING)
    return target, RequestHeaders("", match["namespace"], None, ""), match["namespace"] + match["name"]


def select_headers(request: HttpRequest) -> dict[str, str]:
    """Return the only headers that the rest of the server gets to see."""
    headers = {name: request.headers.get(name, "") for name in _HEADERS}
    headers["cookie"] = "; ".join(request.headers.getall("Cookie", ()))
    path, _, query = request.raw_path.partition("?")
    headers["replaces-identity"] = "yes" if path.endswith("/@") else ""
    if headers["replaces-identity"] and query.startswith("host="):
        host = unquote(query.removeprefix("host="))
        headers["x-forwarded-host"] = (
            f"[{host}]" if host.count(":") > 1 and host[0] != "[" else host
        )  # as Caddy sends IPv6
    return headers


def check_decision(response: Response) -> None:
    """Raise Unavailable unless a response admits the visitor, redirects to or from the login, or is an error."""
    admits = response.status == 200 and "Remote-User" in response.headers
    if not (admits or response.status == 302 or response.status >= 400):
        # A standby that cannot forward responds with 307, which the proxy would pass on to the visitor.
        raise Unavailable("this node cannot decide: the proxy must send its checks to the active node")


def finish(response: HttpResponse, request: HttpRequest) -> None:
    """Adapt a response to the proxy, which sends it to the visitor as the application's unless it is a 2xx."""
    if response.status != 200:
        response.headers["Strict-Transport-Security"] = ""
    # The auth_request module of nginx treats a redirect as a failure, so its configuration turns this back into one.
    if response.status == 302 and request.headers.get("X-Caveau-Redirect-Status") == "401":
        response.status = 401
