"""Finds engines, auth methods, stores and seals by entry point, and imports them on first use."""

from __future__ import annotations

from functools import cache, lru_cache
from importlib.metadata import Distribution, EntryPoint, PackageNotFoundError, distribution, entry_points
from typing import Any

from ... import VAULT_VERSION
from ...common.errors import InvalidRequest

BUILTIN_VERSION = f"v{VAULT_VERSION}+builtin.vault"
"""The version that Vault shows for built-in plugins."""

_DISTRIBUTION = __name__.partition(".")[0]
GROUPS = {"secret": "caveau.engines", "auth": "caveau.auth", "storage": "caveau.storage", "seal": "caveau.seals",
          "audit": "caveau.audit", "database": "caveau.databases"}  # fmt: skip


@lru_cache(maxsize=len(GROUPS))
def installed(kind: str) -> dict[str, EntryPoint]:
    """Return the installed entry points of one kind (secret, auth, storage, seal, audit or database), by name."""
    points = {point.name: point for point in entry_points(group=GROUPS[kind])}
    return points | {name: point for (group, name), point in _builtin_entry_points().items() if group == GROUPS[kind]}


@lru_cache(maxsize=1)
def _builtin_entry_points() -> dict[tuple[str, str], EntryPoint]:
    """Return Caveau's own entry points by group and name, without searching all installed distributions."""
    try:
        return {(point.group, point.name): point for point in distribution(_DISTRIBUTION).entry_points}
    except PackageNotFoundError:
        return {}


def find(kind: str, name: str) -> EntryPoint | None:
    """Return the entry point for a name, or None if it is not installed. Built-in ones cannot be overridden.
    This blocks."""
    return _builtin_entry_points().get((GROUPS[kind], name)) or installed(kind).get(name)


def load(kind: str, name: str) -> Any:
    """Import and return a plugin's factory. Raises InvalidRequest if it is not installed."""
    point = find(kind, name)
    if point is None:
        raise InvalidRequest(f"plugin not found in the catalog: {name}")
    try:
        return point.load()
    except ImportError as error:
        raise InvalidRequest(f"{kind} plugin {name!r} cannot be loaded: {error}") from error


def is_builtin(point: EntryPoint) -> bool:
    return point.value.partition(".")[0] == _DISTRIBUTION


def version(point: EntryPoint) -> str:
    """Return the version of the plugin's distribution, in Vault's format."""
    if is_builtin(point):
        return BUILTIN_VERSION
    return f"v{(point.dist and _first_version(point.dist)) or '0.0.0'}"


@cache
def _first_version(package: Distribution) -> str:
    """An upgrade replaces the package's metadata, but not the code that the server has imported."""
    return package.version


def needs_restart(kind: str, name: str) -> bool:
    """Return whether a plugin's package was upgraded or removed while the server was running. This blocks."""
    point = find(kind, name)
    if point is None or is_builtin(point):
        return False
    current = [f"v{other.dist.version}" for other in entry_points(group=GROUPS[kind], name=name) if other.dist]
    return version(point) not in current
