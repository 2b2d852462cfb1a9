"""The hosts that a ``protected_address`` covers: its own, or with ``https://*.example.com`` any one label there."""

import re
from functools import lru_cache
from typing import Final
from urllib.parse import urlsplit

WILDCARD: Final = "https://*."
CALLBACK_PATH: Final = "/.caveau/callback"
PLAIN_PATH: Final = re.compile(r"(?=.{1,256}\Z)(?:/|(?:/[\w~-][\w.~-]*|/\.well-known)+/?)", re.ASCII)
"""A path that needs no quoting in any proxy's configuration, and is not one of the gate's own."""
MAX_PUBLIC_PATHS: Final = 20
MAX_HOST_LENGTH: Final = 260  # with a port. Longer text must not reach the cache of ``origin_at``.
_CACHE_SIZE: Final = 256  # The gate needs these results for each check.
_LABEL: Final = re.compile(r"[a-z0-9_-]{1,63}")
_PORT: Final = re.compile(r":\d+\Z")


def is_wildcard(address: str) -> bool:
    return address.startswith(WILDCARD)


@lru_cache(_CACHE_SIZE)
def host_of(address: str) -> str:
    return urlsplit(address).hostname or ""


@lru_cache(_CACHE_SIZE)
def origin_at(address: str, host: str) -> str:
    """Return the origin of an application at a visitor's host, or "" if its address does not cover that host.

    The visitor's port does not matter, because cookies ignore ports, and a router may forward another one to the proxy.
    """
    host = _PORT.sub("", host).lower()
    if is_wildcard(address):
        label = host.partition(".")[0]
        address = address.replace("*", label) if _LABEL.fullmatch(label) else ""
    return address if _PORT.sub("", address) == f"https://{host}" else ""
