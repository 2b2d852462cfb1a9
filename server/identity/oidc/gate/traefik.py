"""Traefik's dynamic configuration for a protected application: routers, or for a wildcard only a shared middleware."""

from typing import Final

from ..protected_addresses import host_of
from .site import IDENTITY_HEADERS, PROOF_HEADER, Site

_SEPARATORS: Final = "-_.~!#$%&'*+^`|"  # CGI turns any punctuation in a header's name into an underscore.


def render(site: Site) -> str:
    name, host = site.name, host_of(site.address)
    middlewares = f"""\
    {name}-login:
      forwardAuth:
        address: "{site.server}{site.gate}{"" if site.is_wildcard else f"?host={host}"}"
        trustForwardHeader: false
        authResponseHeadersRegex: "^Remote"
"""
    if site.ca_file:
        middlewares += f"        tls:\n          ca: {site.ca_file}\n"
    if site.is_wildcard:
        return f"""\
# Add {name}-login@file as the first middleware of each router that it protects.
# It admits a visitor after any 2xx from its address, so check that a private window is asked to log in.
http:
  middlewares:
{middlewares}"""
    # forwardAuth cannot require a header. But a child router can, and sees only those of the response.
    routers = f"""\
    {name}-protected:
      rule: "Host(`{host}`)"
      middlewares: [{name}-login]
      tls: {{}}
    {name}-admitted:
      parentRefs: [{name}-protected]
      rule: "Header(`{PROOF_HEADER}`, `yes`)"
      service: "{name}"
"""
    if site.public_paths:
        paths = " || ".join(f"Path(`{path}`)" for path in site.public_paths)
        routers += f"""\
    {name}-public:
      rule: "Host(`{host}`) && ({paths})"
      middlewares: [{name}-anonymous]
      service: "{name}"
      tls: {{}}
"""
        middlewares += f"    {name}-anonymous:\n      headers:\n        customRequestHeaders: {{\n"
        for header in IDENTITY_HEADERS:
            entries = " ".join(f'"{header.replace("-", separator)}": "",' for separator in _SEPARATORS)
            middlewares += f"          {entries}\n"
        middlewares += "          }\n"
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
