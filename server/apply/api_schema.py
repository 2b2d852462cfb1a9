"""Derives the objects of each engine, and their fields, from the server's OpenAPI document.

New engines therefore need no entry here. The tables list only exceptions to the usual layout: objects are at
``FOLDER/NAME``, where they can be read, written and deleted, and settings are at paths that contain ``config``.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from ...framework.routes import Loss

_CONFIG_PATH: Final = re.compile(r"(.+/)?[a-z-]*config(/[a-z-]+)?")
_OBJECT_PATH: Final = re.compile(r"(.+)/\{\w+\}")
_EXCLUDED_FOLDERS: Final = re.compile(
    r"identity/((alias|persona|entity|group|entity-alias|group-alias)/id|mfa/method/\w+)"
    r"|auth/.+/roletag-(black|deny)list"
)
"""Folders whose objects also appear elsewhere, have no name, or are maintained by the server itself."""
_USER_MANAGED_SYS_PATHS: Final = re.compile(
    r"sys/(config/cors|events/webhooks|grants/(entity|group)/name|policies|quotas/(config|rate-limit|lease-count)"
    r"|namespaces|storage/raft/snapshot-auto)(/.*)?"
)
"""The paths below ``sys/`` that hold user-managed configuration."""


class ApiSchema:
    """An index of an OpenAPI document, as returned by ``Api.openapi``."""

    def __init__(self, document: Mapping[str, Any]) -> None:
        paths: Mapping[str, Any] = document.get("paths") or {}
        self._paths: dict[str, dict[str, Any]] = {}
        for path, item in sorted(paths.items()):  # a folder (trailing slash) sorts after the object of that name
            kinds = ("teams", "users") if "/map/{kind}" in path else ("{kind}",)  # GitHub's teams and users share one
            for kind in kinds:
                self._paths.setdefault(path.strip("/").replace("{kind}", kind), {}).update(item)
        self._schemas: Mapping[str, Any] = (document.get("components") or {}).get("schemas") or {}
        self._objects: dict[str, dict[str, Any]] = {}
        for path, item in self._paths.items():  # an object can have the same path as a folder of others
            self._objects.setdefault(re.sub(r"\{\w+\}", "{}", path), {}).update(item)

    def folders(self, point: str) -> Iterator[str]:
        """Yield the folders that contain named objects in the mount at ``point``."""
        for path, item in self._mount_paths(point):
            match = _OBJECT_PATH.fullmatch(path)
            if match is None or "{" in match[1] or not {"get", "post", "delete"} <= item.keys():
                continue
            if _supports_list(self._paths.get(match[1], {})) and not _EXCLUDED_FOLDERS.fullmatch(match[1]):
                yield match[1]

    def settings(self, point: str) -> Iterator[str]:
        """Yield the paths of the singleton configuration endpoints in the mount at ``point``."""
        for path, item in self._mount_paths(point):
            if "{" not in path and {"get", "post"} <= item.keys() and _CONFIG_PATH.fullmatch(path[len(point) + 1 :]):
                yield path

    def listable_paths(self) -> Iterator[str]:
        """Return all listable folders whose paths have no parameters."""
        return (path for path, item in self._paths.items() if "{" not in path and _supports_list(item))

    def template(self, path: str) -> str:
        """Return the path template of an object, such as ``aws/roles/{}``. An object's name may contain slashes."""
        folder = path.rpartition("/")[0]
        while folder and f"{folder}/{{}}" not in self._objects:
            folder = folder.rpartition("/")[0]
        return f"{folder or path.rpartition('/')[0]}/{{}}"

    def fields(self, path: str) -> Mapping[str, Mapping[str, Any]]:
        """Return the schemas of the writable fields at a path template, or an empty mapping if any field is
        accepted.
        """
        body = self._objects.get(path, {}).get("post", {}).get("requestBody", {}).get("content", {})
        for media in body.values():
            schema = media.get("schema", {})
            schema = self._schemas.get(schema.get("$ref", "").rpartition("/")[2], schema)
            properties: Mapping[str, Mapping[str, Any]] = schema.get("properties") or {}
            return properties
        return {}

    def deletion_loss(self, path: str) -> Loss:
        """Return what a DELETE of ``path`` destroys, as declared by its route."""
        operation = self._objects.get(self.template(path), {}).get("delete", {})
        loss: Loss = operation.get("x-caveau-loses", "data")
        return loss

    def _mount_paths(self, point: str) -> Iterator[tuple[str, Mapping[str, Any]]]:
        """Yield the paths and path items of the mount at ``point``. For ``sys``, only user-managed paths are
        included.
        """
        for path, item in self._paths.items():
            if path.startswith(f"{point}/") and (point != "sys" or _USER_MANAGED_SYS_PATHS.fullmatch(path)):
                yield path, item


def _supports_list(item: Mapping[str, Any]) -> bool:
    return any(parameter.get("name") == "list" for parameter in item.get("get", {}).get("parameters") or ())
