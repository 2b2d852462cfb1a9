"""Selects the HTTP proxy for the CLI and the agent, from the same environment variables as Vault."""

from __future__ import annotations

import os
from urllib.parse import urlsplit

from . import environment
from .transport import Address, Proxy, TransportError, basic_credentials


def proxy_for(address: Address) -> Proxy | None:
    """Return the proxy for a server, or None to connect directly. Raises TransportError if it is not supported.

    ``VAULT_PROXY_ADDR`` applies to all servers. The standard variables, such as ``HTTPS_PROXY``, do not apply to
    loopback addresses or to hosts in ``NO_PROXY``.
    """
    if address.scheme == "unix":
        return None
    url = environment.lookup("PROXY_ADDR") or environment.lookup("HTTP_PROXY")
    if not url and not address.is_loopback and not _is_excluded(address, _getenv_any_case("NO_PROXY")):
        url = _getenv_any_case(f"{address.scheme.upper()}_PROXY")
    return _parse_proxy(url) if url else None


def _getenv_any_case(name: str) -> str:
    """Return an environment variable by its upper-case or else its lower-case name, or ""."""
    return os.environ.get(name) or os.environ.get(name.lower(), "")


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
    return Proxy(Address("http", host, port, "", f"http://{host}:{port}"), headers)


def _is_excluded(address: Address, names: str) -> bool:
    """Return whether the ``NO_PROXY`` list ``names`` (hosts, domains, IPs, CIDRs, optional ports) matches the
    address.
    """
    if not names:
        return False
    from ..framework.formats.cidr import address_in

    for name in filter(None, (entry.strip().lower() for entry in names.split(","))):
        host, colon, port = name.rpartition(":")
        if colon and port.isdigit() and ":" not in host:
            if int(port) != address.port:
                continue
            name = host
        domain = name.removeprefix("*")
        if not domain or address.host == domain or address.host.endswith(f".{domain.lstrip('.')}"):
            return True
        try:
            if address_in(address.host, (name.strip("[]"),)):
                return True
        except ValueError:
            pass  # a host name, not an IP address
    return False
