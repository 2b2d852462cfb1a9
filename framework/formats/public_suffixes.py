"""The Public Suffix List: the domains under which unrelated parties have names, such as co.uk or duckdns.org."""

from collections.abc import Callable
from functools import cache


def registrable_domain(name: str) -> str | None:
    """Return the public suffix of a host name with one more label, or None if the name is itself a public suffix.

    As in browsers, an unknown top-level domain counts as a public suffix. The first call blocks to read the list.
    """
    return _load_lookup()(name)


@cache
def _load_lookup() -> Callable[[str], str | None]:
    """Parse the list only once, because that takes much longer than a request."""
    from publicsuffixlist import PublicSuffixList

    lookup: Callable[[str], str | None] = PublicSuffixList().privatesuffix
    return lookup
