"""The plugin catalog: external Vault plugins that administrators have registered.

All versions of a plugin are stored in one record, ``core/plugins/<type>/<name>``. The binaries are in the
``plugin_directory`` of each node. Versions are ordered as in Semantic Versioning 2.0.0.
"""

import re
from collections.abc import Mapping
from dataclasses import field, replace
from typing import Any
from urllib.parse import quote, unquote

import orjson

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import View
from ...framework.storage import ReadView
from ...framework.stored_record import from_stored, to_stored, tuples
from ...plugins import Kind

KINDS: tuple[Kind, ...] = ("auth", "database", "secret")  # older clients send their numbers, from 1
_PREFIX = "core/plugins/"
type VersionKey = tuple[tuple[int, ...], bool, tuple[tuple[bool, int, str], ...]]

_IDENTIFIERS = r"[0-9A-Za-z~-]+(?:\.[0-9A-Za-z~-]+)*"
_VERSION = re.compile(rf"v?([0-9]+(?:\.[0-9]+)*)(?:-({_IDENTIFIERS}))?(?:\+({_IDENTIFIERS}))?", re.ASCII)
_MAX_VERSION_LENGTH = 128


@record_class(frozen=True, slots=True)
class PluginRegistration:
    """One version of a plugin. ``command`` is a path in the plugin directory.

    ``environment`` holds ``NAME=value`` strings, which the API never returns.
    """

    command: str
    sha256: str
    args: tuple[str, ...] = ()
    environment: tuple[str, ...] = ()


@record_class(frozen=True, slots=True)
class CatalogEntry:
    """A plugin in the catalog. The empty key in ``versions`` is the unversioned plugin.

    If ``pinned`` is not None, all mounts use that version.
    """

    kind: Kind
    name: str
    versions: Mapping[str, PluginRegistration] = field(default_factory=dict)
    pinned: str | None = None

    def select_version(self, version: str = "") -> str:
        """Select the version for a new mount that requests ``version``. Raises InvalidRequest.

        Without a requested version, the unversioned plugin is preferred, then the latest version.
        """
        if self.pinned is not None:
            if version not in ("", self.pinned):
                raise InvalidRequest(
                    f'cannot specify plugin_version for {self.kind} plugin "{self.name}", as it is pinned to version '
                    f"{self.pinned}"
                )
            return self.pinned
        if not version:
            return self.latest()
        self.registration(version)
        return version

    def latest(self) -> str:
        """Return the default version: empty if an unversioned plugin is registered, otherwise the latest."""
        return "" if "" in self.versions else max(self.versions, key=version_sort_key)

    def registration(self, version: str) -> PluginRegistration:
        """Return the registration of one version of the plugin. Raises InvalidRequest if it is not registered."""
        registration = self.versions.get(version)
        if registration is None:
            raise not_found(self.name, version)
        return registration


def not_found(name: str, version: str = "") -> InvalidRequest:
    suffix = f", version={version}" if version else ""
    return InvalidRequest(f"plugin not found in the catalog: {name[:128]}{suffix}")


async def find(view: ReadView, kind: Kind, name: str) -> CatalogEntry | None:
    """Return the catalog entry with this name, or None. ``view`` must cover the whole store."""
    raw = await view.get(_key(kind, name))
    if raw is None:
        return None
    stored: dict[str, Any] = orjson.loads(raw)
    versions = {
        version: from_stored(PluginRegistration, tuples(record)) for version, record in stored["versions"].items()
    }
    return CatalogEntry(kind, name, versions, stored["pinned"])


async def list_all(view: ReadView) -> list[CatalogEntry]:
    """Return all registered plugins, sorted by kind and name."""
    names = [(kind, unquote(key)) for kind in KINDS for key in await view.list(f"{_PREFIX}{kind}/")]
    entries = [await find(view, kind, name) for kind, name in sorted(names)]
    return [entry for entry in entries if entry is not None]


async def register(view: View, kind: Kind, name: str, version: str, registration: PluginRegistration) -> None:
    """Add a version of a plugin to the catalog, replacing any earlier registration of that version."""
    plugin = await find(view, kind, name) or CatalogEntry(kind, name)
    _store(view, replace(plugin, versions={**plugin.versions, version: registration}))


async def remove(view: View, kind: Kind, name: str, version: str) -> None:
    """Remove a version of a plugin, if it is registered. Raises InvalidRequest if it is pinned."""
    plugin = await find(view, kind, name)
    if plugin is None or version not in plugin.versions:
        return
    if plugin.pinned == version:
        raise InvalidRequest("cannot delete a pinned version")
    _store(
        view,
        replace(
            plugin, versions={key: registration for key, registration in plugin.versions.items() if key != version}
        ),
    )


async def pin(view: View, kind: Kind, name: str, version: str | None) -> None:
    """Pin all mounts of a plugin to a version from their next start, or unpin with None. Raises InvalidRequest."""
    plugin = await find(view, kind, name)
    if version is not None and (plugin is None or version not in plugin.versions):
        raise InvalidRequest(
            f'plugin not found in the catalog; {kind} plugin "{name[:128]}" version {version} does not exist'
        )
    if plugin is not None:
        _store(view, replace(plugin, pinned=version))


def _key(kind: Kind, name: str) -> str:
    return f"{_PREFIX}{kind}/{quote(name, safe='')}"


def _store(view: View, plugin: CatalogEntry) -> None:
    """Store a catalog entry, or delete it if it has no versions left."""
    key = _key(plugin.kind, plugin.name)
    if plugin.versions:
        view.put(key, to_stored({"versions": plugin.versions, "pinned": plugin.pinned}))
    else:
        view.delete(key)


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
