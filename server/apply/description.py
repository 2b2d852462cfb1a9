"""The API's own description (OpenAPI): which objects an engine has, and their fields.

So new engines need no entry here. The tables name only what differs from the usual layout: objects are at
``FOLDER/NAME``, where they can be read, written and deleted, and settings at paths with ``config``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from ...framework.routes import Loss

_SETTINGS: Final = re.compile(r"(.+/)?[a-z-]*config(/[a-z-]+)?")
_ITEM: Final = re.compile(r"(.+)/\{\w+\}")
_SAME: Final = re.compile(
    r"identity/((alias|persona|entity|group|entity-alias|group-alias)/id|mfa/method/\w+)"
    r"|auth/.+/roletag-(black|deny)list"
)
"""Folders whose objects are in others too, or are not known by a name, or are only noted by the server."""
_OURS: Final = re.compile(
    r"sys/(config/cors|events/webhooks|grants/(entity|group)/name|policies|quotas/(config|rate-limit|lease-count)"
    r"|namespaces|storage/raft/snapshot-auto)(/.*)?"
)
"""What belongs to the people who use the server, of all that is below ``sys/``."""


class Description:
    """``document``: see ``Api.openapi``."""

    def __init__(self, document: Mapping[str, Any]) -> None:
        paths: Mapping[str, Any] = document.get("paths") or {}
        self._paths: dict[str, dict[str, Any]] = {}
        for path, item in sorted(paths.items()):  # a folder, whose path ends in a slash, comes after an object
            kinds = ("teams", "users") if "/map/{kind}" in path else ("{kind}",)  # GitHub's teams and users share one
            for kind in kinds:
                self._paths.setdefault(path.strip("/").replace("{kind}", kind), {}).update(item)
        self._schemas: Mapping[str, Any] = (document.get("components") or {}).get("schemas") or {}
        self._objects: dict[str, dict[str, Any]] = {}
        for path, item in self._paths.items():  # an object can have the same path as a folder of others
            self._objects.setdefault(re.sub(r"\{\w+\}", "{}", path), {}).update(item)

    def folders(self, point: str) -> Iterator[str]:
        """The folders with named objects in the mount at ``point``."""
        for path, item in self._within(point):
            found = _ITEM.fullmatch(path)
            if found is None or "{" in found[1] or not {"get", "post", "delete"} <= item.keys():
                continue
            if _lists(self._paths.get(found[1], {})) and not _SAME.fullmatch(found[1]):
                yield found[1]

    def settings(self, point: str) -> Iterator[str]:
        """The paths of single settings in the mount at ``point``."""
        for path, item in self._within(point):
            if "{" not in path and {"get", "post"} <= item.keys() and _SETTINGS.fullmatch(path[len(point) + 1 :]):
                yield path

    def lists(self) -> Iterator[str]:
        """All folders that can be listed and are not in an object."""
        return (path for path, item in self._paths.items() if "{" not in path and _lists(item))

    def template(self, path: str) -> str:
        """The path that describes an object, such as ``aws/roles/{}``. Names of some objects contain slashes."""
        folder = path.rpartition("/")[0]
        while folder and f"{folder}/{{}}" not in self._objects:
            folder = folder.rpartition("/")[0]
        return f"{folder or path.rpartition('/')[0]}/{{}}"

    def fields(self, path: str) -> Mapping[str, Mapping[str, Any]]:
        """The fields that can be written at ``path``, where names of objects are ``{}``; empty if all can."""
        body = self._objects.get(path, {}).get("post", {}).get("requestBody", {}).get("content", {})
        for media in body.values():
            schema = media.get("schema", {})
            schema = self._schemas.get(schema.get("$ref", "").rpartition("/")[2], schema)
            found: Mapping[str, Mapping[str, Any]] = schema.get("properties") or {}
            return found
        return {}

    def loses(self, path: str) -> Loss:
        """What is gone after a DELETE of ``path``, as its route declares."""
        operation = self._objects.get(self.template(path), {}).get("delete", {})
        found: Loss = operation.get("x-caveau-loses", "data")
        return found

    def _within(self, point: str) -> Iterator[tuple[str, Mapping[str, Any]]]:
        for path, item in self._paths.items():
            if path.startswith(f"{point}/") and (point != "sys" or _OURS.fullmatch(path)):
                yield path, item


def _lists(item: Mapping[str, Any]) -> bool:
    return any(each.get("name") == "list" for each in item.get("get", {}).get("parameters") or ())
