"""``identity/oidc/client/NAME/proxy``: the configuration with which a reverse proxy protects an application.

The web UI, the CLI and the tests all get the snippets from here. Values are restricted to characters that need no
quoting in any of the three formats. A public path is compared exactly: a prefix would also match ``/public/..;/admin``,
which some applications resolve to ``/admin``.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from textwrap import dedent
from typing import Annotated, Final, NamedTuple
from urllib.parse import urlsplit

from ....common.errors import InvalidRequest, existing
from ....framework import Field, read
from ...access.requests.request import CoreRequest
from ...config.public_address import parse_url
from .base import Name, OidcEngine

_IDENTITY_HEADERS: Final = ("Remote-User", "Remote-Name", "Remote-Email", "Remote-Groups")
_PLAIN_PATH: Final = re.compile(r"/|(/[\w~-][\w.~-]*|/\.well-known)+/?", re.ASCII)
_FILE_PATH: Final = re.compile(r"/[\w./-]{1,256}", re.ASCII)
_MAX_PUBLIC_PATHS: Final = 20
_SYSTEM_CA_FILE: Final = "/etc/ssl/certs/ca-certificates.crt"


class ProxyParams(Name):
    upstream: Annotated[str, Field("URL at which the proxy reaches the application.")] = "http://127.0.0.1:8080"
    server_address: Annotated[str, Field(
        "URL at which the proxy reaches this server, without passing through a proxy. Defaults to the listener that "
        "trusts a proxy, or else to the public address.",
    )] = ""  # fmt: skip
    ca_file: Annotated[str, Field("File on the proxy's host with the CA of this server's TLS certificate.")] = ""
    public_paths: Annotated[tuple[str, ...], Field("Exact paths that need no login, such as /health.")] = ()


class _Site(NamedTuple):
    """``server`` is the origin of this server, and ``gate`` the path of the check. ``ca_file`` may be empty."""

    name: str
    address: str
    upstream: str
    server: str
    gate: str
    ca_file: str
    public_paths: tuple[str, ...]


class ProxySnippetRoutes(OidcEngine):
    proxy_listener_url: Callable[[], str]

    @read("oidc/client/{name}/proxy", not_in_vault=True)
    async def read_oidc_proxy_snippets(self, req: CoreRequest, p: ProxyParams) -> dict[str, str]:
        """Generate the configuration of Caddy, Traefik and nginx for a client that has a protected_address."""
        client = existing(await self.oidc.clients.get(req.storage, p.name))
        if not client.protected_address:
            raise InvalidRequest("this client has no protected_address")
        default = self.proxy_listener_url() or self.public_url() or self.api_addr()
        server = _origin("server_address", p.server_address or default)
        if len(p.public_paths) > _MAX_PUBLIC_PATHS or not all(map(_PLAIN_PATH.fullmatch, p.public_paths)):
            raise InvalidRequest(
                f"public_paths must have at most {_MAX_PUBLIC_PATHS} exact paths, such as /health, without wildcards"
            )
        if p.ca_file and not _FILE_PATH.fullmatch(p.ca_file):
            raise InvalidRequest("ca_file must be an absolute path without spaces or special characters")
        gate = f"/gate/{req.namespace.path}{p.name}"
        if not _PLAIN_PATH.fullmatch(gate):
            raise InvalidRequest("the namespace's name may have only letters, digits, dots, hyphens and underscores")
        site = _Site(
            name=re.sub(r"[^\w-]", "-", req.namespace.path + p.name),
            address=client.protected_address,
            upstream=_origin("upstream", p.upstream),
            server=server,
            gate=gate,
            ca_file=p.ca_file if server.startswith("https://") else "",
            public_paths=tuple(dict.fromkeys(p.public_paths)),
        )
        return {"caddy": _caddy(site), "traefik": _traefik(site), "nginx": _nginx(site), "server_address": server}


def _origin(field: str, text: str) -> str:
    try:
        url = parse_url(text if "://" in text else f"http://{text}")
    except InvalidRequest:
        url = ""
    if not url or urlsplit(url).path:
        raise InvalidRequest(f"{field} must be a URL without a path, such as http://127.0.0.1:8080")
    return url


def _caddy(site: _Site) -> str:
    # Caddy sorts these directives: forward_auth, request_header, and then handle, route and reverse_proxy. So a handle
    # block that the owner adds is protected too, which it would not be if the check were inside a route block. For the
    # same reason, request_header must not remove the real identity headers on a protected path.
    lines, matcher = [], ""
    if site.public_paths:
        # The path matcher would ignore case and resolve "..", while the application gets the path as it was sent.
        pattern = "^(" + "|".join(path.replace(".", r"\.") for path in site.public_paths) + r")(\?|$)"
        lines += [f"@public vars_regexp {{uri}} {pattern}", f"@protected not vars_regexp {{uri}} {pattern}"]
        lines += ["request_header @public -Remote*"]
        matcher = "@protected "
    lines += [f"forward_auth {matcher}{site.server} {{", f"\turi {site.gate}"]
    lines += [f"\tcopy_headers {' '.join(_IDENTITY_HEADERS)}"]
    if site.ca_file:  # Debian's Caddy does not know the newer spelling, tls_trust_pool.
        lines += ["\ttransport http {", f"\t\ttls_trusted_ca_certs {site.ca_file}", "\t}"]
    lines += ["}", "request_header -Remote_*", "request_header -Remote.*"]
    # reverse_proxy removes the headers that Connection names, so a user could hide their identity or their groups.
    # Debian's Caddy takes an empty replacement for none, and would then overwrite the header, which WebSockets need.
    lines += ["request_header Connection (?i)remote ignored", f"reverse_proxy {site.upstream}"]
    return f"{site.address.removeprefix('https://')} {{\n" + "".join(f"\t{line}\n" for line in lines) + "}\n"


def _traefik(site: _Site) -> str:
    name, host = site.name, f"Host(`{urlsplit(site.address).hostname}`)"

    def router(suffix: str, rule: str, middleware: str) -> str:
        return f"""\
    {name}{suffix}:
      rule: "{rule}"
      middlewares: [{name}-{middleware}]
      service: "{name}"
      tls: {{}}
"""

    routers = router("-protected", host, "login")
    middlewares = f"""\
    {name}-login:
      forwardAuth:
        address: "{site.server}{site.gate}"
        trustForwardHeader: false
        authResponseHeadersRegex: "^Remote"
"""
    if site.ca_file:
        middlewares += f"        tls:\n          ca: {site.ca_file}\n"
    if site.public_paths:
        paths = " || ".join(f"Path(`{path}`)" for path in site.public_paths)
        routers += router("-public", f"{host} && ({paths})", "anonymous")
        middlewares += f"    {name}-anonymous:\n      headers:\n        customRequestHeaders:\n"
        # Many applications treat these spellings as the same header.
        spellings = [header.replace("-", separator) for separator in "-_." for header in _IDENTITY_HEADERS]
        middlewares += "".join(f'          {spelling}: ""\n' for spelling in spellings)
    return f"""\
http:
  routers:
{routers}  middlewares:
{middlewares}  services:
    "{name}":
      loadBalancer:
        servers:
          - url: "{site.upstream}"
"""


def _nginx(site: _Site) -> str:
    variables = {header: header.lower().replace("-", "_") for header in _IDENTITY_HEADERS}
    forwarding = """\
    proxy_http_version 1.1;
    proxy_set_header Host $http_host;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection $caveau_connection;
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header X-Forwarded-Proto $scheme;
"""
    identity = "".join(
        f"auth_request_set $caveau_{name} $upstream_http_{name};\nproxy_set_header {header} $caveau_{name};\n"
        for header, name in variables.items()
    )
    anonymous = "".join(f'    proxy_set_header {header} "";\n' for header in _IDENTITY_HEADERS)
    # With a path in proxy_pass, the application gets the path that nginx has matched, and not another spelling of it.
    public = "".join(
        f"location = {path} {{\n    auth_request off;\n{anonymous}{forwarding}"
        f"    proxy_pass {site.upstream}{path};\n}}\n"
        for path in site.public_paths
    )
    tls = ""
    if site.server.startswith("https://"):
        tls = f"""\
    proxy_ssl_server_name on;
    proxy_ssl_verify on;
    proxy_ssl_verify_depth 3;
    proxy_ssl_trusted_certificate {site.ca_file or _SYSTEM_CA_FILE};
"""
    # The visitor's Connection header could name the identity headers, which a further proxy would then remove.
    # The check and the headers are outside the locations, so that they also apply to any that the owner adds.
    return f"""\
auth_request /.caveau/check;
auth_request_set $caveau_location $upstream_http_location;
auth_request_set $caveau_cookie $upstream_http_set_cookie;
error_page 401 = @caveau_login;
set $caveau_connection close;
if ($http_upgrade) {{
    set $caveau_connection upgrade;
}}
{identity}{dedent(forwarding)}location / {{
    proxy_pass {site.upstream};
}}
{public}location = /.caveau/check {{
    internal;
    client_max_body_size 0;
    proxy_method GET;
    proxy_pass_request_body off;
    proxy_buffer_size 8k;
    proxy_set_header Content-Length "";
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header X-Forwarded-Host $host;
    proxy_set_header X-Forwarded-Method $request_method;
    proxy_set_header X-Forwarded-Uri $request_uri;
    proxy_set_header X-Caveau-Redirect-Status 401;
{tls}    proxy_pass {site.server}{site.gate};
}}
location @caveau_login {{
    add_header Set-Cookie $caveau_cookie;
    add_header Cache-Control no-store;
    if ($caveau_location) {{
        return 302 $caveau_location;
    }}
    return 401;
}}
"""
