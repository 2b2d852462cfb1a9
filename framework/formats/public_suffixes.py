"""The Public Suffix List: the domains under which unrelated parties have names, such as co.uk or duckdns.org."""

from __future__ import annotations


def registrable_domain(name: str) -> str | None:
    """Return the public suffix of a host name with one more label, or None if the name is itself a public suffix.

    As in browsers, an unknown top-level domain counts as a public suffix. This blocks while it reads the list.
    """
    from publicsuffixlist import PublicSuffixList

    domain: str | None = PublicSuffixList().privatesuffix(name)
    return domain
