"""HTTP cookies that only one HTTPS host can set and receive (RFC 6265, with the ``__Host-`` prefix)."""

from __future__ import annotations

from typing import NamedTuple


class HostCookie(NamedTuple):
    """A cookie that scripts cannot read. Its ``name`` must begin with ``__Host-``."""

    name: str
    lifetime_seconds: int
    same_site: str

    def read(self, header: str) -> str:
        """Return the value in a Cookie header, or "".

        ``http.cookies`` would discard all cookies if another one, such as an application's, is malformed.
        """
        for pair in header.split(";"):
            name, _, value = pair.strip(" \t").partition("=")
            if name == self.name:
                return value
        return ""

    def header(self, value: str) -> dict[str, str]:
        """Return the response header that sets the cookie, or that deletes it if ``value`` is empty."""
        attributes = f"Max-Age={self.lifetime_seconds if value else 0}; Path=/; Secure; HttpOnly"
        return {"Set-Cookie": f"{self.name}={value}; {attributes}; SameSite={self.same_site}"}
