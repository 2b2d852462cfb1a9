"""Selects the HTTP proxy for the CLI and the agent, from the same environment variables as Vault."""

from __future__ import annotations

import os
from urllib.parse import urlsplit

from ...common.http_connection import Proxy
from .. import environment
from .transport import Address, TransportError, basic_credentials


def proxy_for(address: Address) -> Proxy | None:
    """Return the proxy for a server, or None to connect directly. Raises TransportError if it is not supported.

    ``VAULT_PROXY_ADDR`` applies to all servers, and overrides the standard variables, such as ``HTTPS_PROXY``.
    """
    if address.scheme == "unix":
        return None
    url = environment.lookup("PROXY_ADDR") or environment.lookup("HTTP_PROXY")
    if not url and not address.is_loopback and f"{address.scheme}_proxy" in map(str.lower, os.environ):
        from ...common.proxies import proxy_for_url  # slow to import

        url = proxy_for_url(address.text, like_go=True)
    return _parse_proxy(url) if url else None


def _parse_proxy(url: str) -> Proxy:
    """Parse an ``http://`` proxy URL, with optional Basic credentials. Raises TransportError for other URLs."""
    parts = urlsplit(url if "://" in url else f"http://{url}")
    try:
        host, port = parts.hostname, parts.port or 80
    except ValueError:
        host, port = None, 0
    if parts.scheme != "http" or not host:
        raise TransportError("the proxy in the environment is not supported: use the form http://HOST:PORT")
    credentials = basic_credentials(parts)
    headers = {"Proxy-Authorization": credentials} if credentials else {}
    return Proxy(host, port, headers)
