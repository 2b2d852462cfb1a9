"""The plugin catalog: programs made for Vault that administrators have registered.

All versions of a plugin are stored in one record, ``core/plugins/<type>/<name>``. The programs themselves are in the
``plugin_directory`` of each node.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Any
from urllib.parse import quote, unquote

import orjson

from ...framework import View
from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ...framework.storage import ReadView
from ...framework.stored_record import from_stored, to_stored, tuples
from ...plugins import Kind
from .plugin_versions import order

KINDS: tuple[Kind, ...] = ("auth", "database", "secret")  # older clients send their numbers, from 1
_FOLDER = "core/plugins/"


@dataclass(frozen=True, slots=True)
class Registered:
    """One version of a plugin. ``command`` is a path in the plugin directory. ``environment`` has texts such as
    ``NAME=value``, which nobody can read again."""

    command: str
    sha256: str
    args: tuple[str, ...] = ()
    environment: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Listed:
    """A plugin in the catalog. ``versions`` has an empty key for a program without a version. ``pinned``: the version
    that all mounts use, if it is not None."""

    kind: Kind
    name: str
    versions: Mapping[str, Registered] = field(default_factory=dict)
    pinned: str | None = None

    def choose(self, version: str = "") -> str:
        """The version for a new mount that asks for this one. Without one, a program without a version is preferred,
        then the latest version. Raises InvalidRequest."""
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
        """The version for those who do not choose: none, if the program is registered without one."""
        return "" if "" in self.versions else max(self.versions, key=order)

    def registration(self, version: str) -> Registered:
        found = self.versions.get(version)
        if found is None:
            raise not_found(self.name, version)
        return found


def not_found(name: str, version: str = "") -> InvalidRequest:
    wanted = f", version={version}" if version else ""
    return InvalidRequest(f"plugin not found in the catalog: {name[:128]}{wanted}")


async def find(view: ReadView, kind: Kind, name: str) -> Listed | None:
    """The registered plugin with this name. ``view`` is of the whole store."""
    raw = await view.get(_key(kind, name))
    if raw is None:
        return None
    stored: dict[str, Any] = orjson.loads(raw)
    versions = {version: from_stored(Registered, tuples(each)) for version, each in stored["versions"].items()}
    return Listed(kind, name, versions, stored["pinned"])


async def everything(view: ReadView) -> list[Listed]:
    names = [(kind, unquote(key)) for kind in KINDS for key in await view.list(f"{_FOLDER}{kind}/")]
    found = [await find(view, kind, name) for kind, name in sorted(names)]
    return [each for each in found if each is not None]


async def register(view: View, kind: Kind, name: str, version: str, registration: Registered) -> None:
    listed = await find(view, kind, name) or Listed(kind, name)
    _store(view, replace(listed, versions={**listed.versions, version: registration}))


async def remove(view: View, kind: Kind, name: str, version: str) -> None:
    """Remove a version of a plugin, if it is registered. Raises InvalidRequest if it is pinned."""
    listed = await find(view, kind, name)
    if listed is None or version not in listed.versions:
        return
    if listed.pinned == version:
        raise InvalidRequest("cannot delete a pinned version")
    _store(view, replace(listed, versions={key: each for key, each in listed.versions.items() if key != version}))


async def pin(view: View, kind: Kind, name: str, version: str | None) -> None:
    """Let all mounts of a plugin use this version from their next start; None: each its own. Raises InvalidRequest."""
    listed = await find(view, kind, name)
    if version is not None and (listed is None or version not in listed.versions):
        raise InvalidRequest(
            f'plugin not found in the catalog; {kind} plugin "{name[:128]}" version {version} does not exist'
        )
    if listed is not None:
        _store(view, replace(listed, pinned=version))


def _key(kind: Kind, name: str) -> str:
    return f"{_FOLDER}{kind}/{quote(name, safe='')}"


def _store(view: View, listed: Listed) -> None:
    key = _key(listed.kind, listed.name)
    if listed.versions:
        view.put(key, to_stored({"versions": listed.versions, "pinned": listed.pinned}))
    else:
        view.delete(key)
