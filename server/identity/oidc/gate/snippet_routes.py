"""``identity/oidc/client/NAME/proxy``: the configuration with which a reverse proxy protects an application.

The web UI, the CLI and the tests all get the snippets from here.
"""

import re
from collections.abc import Callable
from typing import Annotated, Final

from .....common.errors import InvalidRequest, existing
from .....framework import Field, read
from ....access.requests.request import CoreRequest
from ..base import Name, OidcEngine
from ..protected_addresses import MAX_PUBLIC_PATHS, PLAIN_PATH, is_wildcard
from ..protected_clients import parse_origin
from . import caddy, nginx, traefik
from .site import Site

_FILE_PATH: Final = re.compile(r"/[\w./-]{1,256}", re.ASCII)
_DEFAULT_UPSTREAM: Final = "http://127.0.0.1:8080"


class ProxyParams(Name):
    upstream: Annotated[str, Field(
        "URL at which the proxy reaches the application. Defaults to the client's upstream, or else to "
        "http://127.0.0.1:8080.",
    )] = ""  # fmt: skip
    server_address: Annotated[str, Field(
        "URL at which the proxy reaches this server. Defaults to the listener that "
        "trusts a proxy, or else to the public address.",
    )] = ""  # fmt: skip
    ca_file: Annotated[str, Field("File on the proxy's host with the CA of this server's TLS certificate.")] = ""
    public_paths: Annotated[tuple[str, ...], Field("Exact paths that need no login, besides those of the client.")] = ()


class ProxySnippetRoutes(OidcEngine):
    proxy_listener_url: Callable[[], str]

    @read("oidc/client/{name}/proxy", not_in_vault=True)
    async def read_oidc_proxy_snippets(self, req: CoreRequest, p: ProxyParams) -> dict[str, str]:
        """Generate the configuration of Caddy, Traefik and nginx for a client that has a protected_address."""
        client = existing(await self.oidc.clients.get(req.storage, p.name))
        if not client.protected_address:
            raise InvalidRequest("this client has no protected_address")
        default = self.proxy_listener_url() or self.public_url() or self.api_addr()
        server = parse_origin("server_address", p.server_address or default)
        if len(p.public_paths) > MAX_PUBLIC_PATHS or not all(map(PLAIN_PATH.fullmatch, p.public_paths)):
            raise InvalidRequest(
                f"public_paths must have at most {MAX_PUBLIC_PATHS} exact paths, such as /health. For a prefix, "
                "set public_paths on the client"
            )
        if p.public_paths and is_wildcard(client.protected_address):
            raise InvalidRequest("a wildcard address cannot have public_paths: add an application for the one host")
        exact_paths = [path for path in client.public_paths if not path.endswith("*")]
        if p.ca_file and not _FILE_PATH.fullmatch(p.ca_file):
            raise InvalidRequest("ca_file must be an absolute path without spaces or special characters")
        gate = f"/gate/{req.namespace.path}{p.name}"
        if not PLAIN_PATH.fullmatch(gate):
            raise InvalidRequest("the namespace's name may have only letters, digits, dots, hyphens and underscores")
        site = Site(
            name=re.sub(r"[^\w-]", "-", req.namespace.path + p.name),
            address=client.protected_address,
            upstream=parse_origin("upstream", p.upstream or client.upstream or _DEFAULT_UPSTREAM),
            server=server,
            gate=f"{gate}/@",
            ca_file=p.ca_file if server.startswith("https://") else "",
            public_paths=tuple(dict.fromkeys([*exact_paths, *p.public_paths])),
        )
        snippets = {"caddy": caddy.render(site), "traefik": traefik.render(site), "nginx": nginx.render(site)}
        return snippets | {"server_address": server}
