"""Matches OAuth redirect URIs against registered ones.

URL parsers disagree about malformed URIs: a browser reads ``http://other.example\\[::1]/`` as a request to
``other.example``, and some versions of ``urlsplit`` as one to ``::1``. The URIs are therefore compared as text.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

_LOOPBACK_URI: Final = re.compile(
    r"(?P<scheme>[a-z][a-z0-9+.-]*)://(?P<userinfo>[\w.~:%-]*@)?(?P<host>localhost|127\.0\.0\.1|\[::1\])"
    r"(?::(?P<port>[0-9]{0,5}))?(?P<rest>[/?#].*)?",
    re.ASCII | re.IGNORECASE,
)
_ORIGIN: Final = re.compile(
    r"(?P<origin>[a-z][a-z0-9+.-]*://(?:[\w.-]+|\[[0-9a-f:]+\])(?::[0-9]+)?)(?:[/?#]|$)", re.ASCII
)
_DEFAULT_PORT: Final = re.compile(r"^(http://.*):80$|^(https://.*):443$")
_MAX_PORT: Final = 65535
_MISTAKES: Final = (
    (r"""[\s"<>]|^['\[]|;https?://""", "contains spaces, quotes or brackets, or is a list: separate URIs with commas"),
    (r"^(?![A-Za-z][A-Za-z0-9+.-]*:)|^[^:]*:[0-9]+(/|$)", "has no scheme, such as https://"),
    (r"^https?:(?!//[^/])|^https?://https?:", "has no host after its scheme"),
    (r"\*", "contains *, but URIs are compared exactly: list each one"),
    (r"^[A-Za-z]+://(0\.0\.0\.0|\[::\])", "has a listen address: use the host that browsers open"),
)


def is_allowed_redirect(uri: str, allowed: Collection[str]) -> bool:
    """Return whether ``uri`` is in ``allowed``. A loopback URI may have any port (RFC 8252, section 7.3)."""
    if uri in allowed:
        return True
    loopback = _without_loopback_port(uri)
    return loopback is not None and loopback in map(_without_loopback_port, allowed)


def redirect_mistake(uri: str) -> str:
    """Return why no application is likely to use this registered URI, or "".

    Such a URI is not corrected, because a guess could allow a redirect that the administrator did not intend.
    """
    return next((reason for pattern, reason in _MISTAKES if re.search(pattern, uri)), "")


def redirects_warning(uris: Collection[str]) -> str:
    """Return the end of a sentence about the first URI with a mistake, or ""."""
    return next((f"has {uri[:200]!r}, which {mistake}." for uri in uris if (mistake := redirect_mistake(uri))), "")


def is_allowed_origin(origin: str, allowed: Collection[str]) -> bool:
    """Return whether a browser's ``Origin`` header names the origin of one of the ``allowed`` redirect URIs."""
    matches = filter(None, (_ORIGIN.match(uri.lower()) for uri in allowed))
    return is_allowed_redirect(origin, [_DEFAULT_PORT.sub(r"\1\2", match["origin"]) for match in matches])


def _without_loopback_port(uri: str) -> str | None:
    """Return a loopback URI without its port, and with its scheme and host in lowercase. None for any other URI."""
    match = _LOOPBACK_URI.fullmatch(uri)
    if match is None or int(match["port"] or 0) > _MAX_PORT:
        return None
    return f"{match['scheme'].lower()}://{match['userinfo'] or ''}{match['host'].lower()}{match['rest'] or ''}"
