"""Versions of registered plugins, as Semantic Versioning 2.0.0 orders them."""

from __future__ import annotations

import re
from typing import TypeAlias

from ...framework.errors import InvalidRequest

VersionKey: TypeAlias = tuple[tuple[int, ...], bool, tuple[tuple[bool, int, str], ...]]

_IDENTIFIERS = r"[0-9A-Za-z~-]+(?:\.[0-9A-Za-z~-]+)*"
_VERSION = re.compile(rf"v?([0-9]+(?:\.[0-9]+)*)(?:-({_IDENTIFIERS}))?(?:\+({_IDENTIFIERS}))?", re.ASCII)
_MAX_VERSION_LENGTH = 128


def normalize_version(version: str) -> str:
    """Normalize a version: ``1.2`` becomes ``v1.2.0``, and an empty one stays empty. Raises InvalidRequest."""
    if not version:
        return ""
    match = _VERSION.fullmatch(version) if len(version) <= _MAX_VERSION_LENGTH else None
    if match is None:
        raise InvalidRequest(
            f'version "{version[:_MAX_VERSION_LENGTH]}" is not a valid semantic version: '
            f"malformed version: {version[:_MAX_VERSION_LENGTH]}"
        )
    numbers = [*map(int, match[1].split(".")), 0, 0]
    count = max(3, len(numbers) - 2)
    prerelease, build = f"-{match[2]}" if match[2] else "", f"+{match[3]}" if match[3] else ""
    return f"v{'.'.join(map(str, numbers[:count]))}{prerelease}{build}"


def version_sort_key(version: str) -> VersionKey:
    """Return the sort key of a normalized version. The empty version sorts first."""
    match = _VERSION.fullmatch(version)
    if match is None:
        return (), False, ()
    identifiers = (match[2] or "").split(".")
    keys = tuple(
        (not identifier.isdigit(), int(identifier) if identifier.isdigit() else 0, identifier)
        for identifier in identifiers
    )
    return tuple(map(int, match[1].split("."))), not match[2], keys
