"""Selects the HTTP proxy for the server, the agent and the CLI, from the standard environment variables."""

from __future__ import annotations

import errno
import os
from base64 import b64encode
from contextlib import suppress
from functools import cache
from itertools import chain
from urllib.parse import SplitResult, unquote, urlsplit

from .formats.cidr import address_in
from .http_connection import DEFAULT_PORTS, Proxy


def proxy_for_url(url: str, *, by_default: bool = True, like_go: bool = False) -> str:
    """Return the URL of the proxy for a request, or "" to connect directly. Raises ValueError if ``url`` is invalid.

    ``HTTP_PROXY`` and ``HTTPS_PROXY`` apply to neither loopback addresses nor the hosts in ``NO_PROXY``. Without
    ``by_default``, for services that are usually in the local network, they apply only if ``CAVEAU_PROXY_ALL`` is set.

    Programs disagree on two details, and existing configurations rely on both. For curl and Python, a lower-case
    variable wins even if it is empty, and ``.example.com`` includes ``example.com``. ``like_go`` reverses both.
    """

    def getenv(name: str) -> str:
        return (os.environ.get(name) or os.environ.get(name.lower(), "")) if like_go else proxy_variable(name)

    if not by_default and os.environ.get("CAVEAU_PROXY_ALL") != "true":
        return ""
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not (proxy := getenv(f"{parts.scheme.upper()}_PROXY")):
        return ""
    host, port = parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)
    entries = (entry.strip() for entry in ["127.0.0.0/8", "::1", *getenv("NO_PROXY").lower().split(",")])
    exclusions = filter(None, (entry if like_go else entry.lstrip(".") for entry in entries))
    if host == "localhost" or any(_matches(entry, host, port) for entry in exclusions):
        return ""
    proxy = proxy.strip()
    return proxy if "://" in proxy else f"http://{proxy}"


def supported_proxy(url: str, *, by_default: bool = True, supports_tls: bool = True) -> str:
    """Like ``proxy_for_url``, but raises OSError if the proxy cannot be used.

    A direct connection would bypass a filter, and plain HTTP to another kind of proxy would expose its credentials.
    ``supports_tls`` says whether the caller can send a request for an http:// URL over TLS to the proxy.
    """
    if not (proxy := proxy_for_url(url, by_default=by_default)):
        return ""
    with suppress(ValueError):  # its message can contain a part of the password
        parts = urlsplit(proxy)
        if parts.scheme in ("http", "https") and parts.hostname and parts.port != 0:
            if parts.scheme == "http" or (supports_tls and urlsplit(url).scheme == "http"):
                return proxy
            # Python's urllib opens tunnels without TLS, so many plain proxies are configured as https://.
            if parts.username is None:
                _warn_about_missing_tls(parts.netloc)
                return f"http://{parts.netloc}{'' if parts.port else ':443'}"
    variable = f"{urlsplit(url).scheme.upper()}_PROXY"
    raise OSError(errno.EPROTONOSUPPORT, f"the proxy in {variable} is not supported: use the form http://HOST:PORT")


@cache
def _warn_about_missing_tls(proxy: str) -> None:
    import logging  # The CLI imports this module, and does not log.

    logging.getLogger("caveau.framework.clients.proxies").warning(
        "tunnels and audit entries go to the proxy %s without TLS, although its URL starts with https://", proxy
    )


def proxy_variable(name: str) -> str:
    """Return the value of a variable such as ``NO_PROXY``, spelled in lower case, or else in upper or mixed case."""
    spellings = chain((name.lower(), name), (key for key in os.environ if key.upper() == name))
    return next((os.environ[key] for key in spellings if key in os.environ), "")


def parse_proxy(url: str) -> Proxy | None:
    """Convert a result of ``supported_proxy`` for a ``Connection``."""
    parts = urlsplit(url)
    if not parts.hostname:
        return None
    return Proxy(parts.hostname, parts.port or DEFAULT_PORTS[parts.scheme], proxy_headers(parts))


def proxy_headers(proxy: SplitResult) -> dict[str, str]:
    """Return the header for the credentials in a proxy's URL, if it has any."""
    if proxy.username is None:
        return {}
    credentials = b64encode(unquote(f"{proxy.username}:{proxy.password or ''}").encode()).decode()
    return {"Proxy-Authorization": f"Basic {credentials}"}


def _matches(entry: str, host: str, port: int) -> bool:
    """Match an entry of ``NO_PROXY``: a host, a domain, an IP address or a CIDR block, with an optional port."""
    name, colon, entry_port = entry.rpartition(":")
    if colon and entry_port.isdigit() and (":" not in name or name.endswith("]")):
        if int(entry_port) != port:
            return False
        entry = name
    domain = entry.removeprefix("*")
    if not domain or host == domain or host.endswith(f".{domain.lstrip('.')}"):
        return True
    try:
        return address_in(host, (entry.strip("[]"),))
    except ValueError:  # the entry is a name
        return False
