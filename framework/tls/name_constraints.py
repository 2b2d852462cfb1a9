"""Checks names against an issuer's name constraints (RFC 5280, section 4.2.1.10)."""

from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from cryptography import x509


def forbidden_names(names: Mapping[type[x509.GeneralName], Sequence[Any]], limits: x509.NameConstraints) -> list[Any]:
    """Return the alternative names that violate ``limits``. ``names`` groups them by type."""
    violations = []
    for kind, values in names.items():
        permitted, excluded = (
            [subtree.value for subtree in trees or () if isinstance(subtree, kind)]
            for trees in (limits.permitted_subtrees, limits.excluded_subtrees)
        )
        for value in values:
            matches = [_matches(kind, value, limit) for limit in permitted]
            if (matches and not any(matches)) or any(
                _matches(kind, value, limit) or (kind is x509.DNSName and _wildcard_covers(value, limit))
                for limit in excluded
            ):
                violations.append(value)
    return violations


def _matches(kind: type[x509.GeneralName], value: Any, limit: Any) -> bool:
    """Return whether a name of type ``kind`` is within the subtree ``limit``."""
    if kind is x509.IPAddress:
        return value in limit
    limit, name = limit.lower(), value.lower()
    if kind is x509.RFC822Name:
        name = name if "@" in limit else name.partition("@")[2]
    elif kind is x509.UniformResourceIdentifier:
        try:
            name = urlsplit(name).hostname or ""
        except ValueError:  # such as http://[
            name = ""
    suffix = limit if limit.startswith(".") or not limit else f".{limit}"
    return name == limit or (name.endswith(suffix) and (kind is x509.DNSName or limit.startswith(".")))


def _wildcard_covers(name: str, host: str) -> bool:
    """Return whether ``name`` is a wildcard name, such as ``*.example.com``, that is also valid for ``host``."""
    return name.startswith("*.") and name[2:].lower() == host.lower().partition(".")[2]
