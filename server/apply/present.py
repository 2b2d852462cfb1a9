"""A cached view of a server: its mounts, and the objects that the configuration files refer to."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from . import references
from .api import Api
from .compare import same
from .description import Description
from .entry import Data, Entry, FolderError
from .objects import Beside, Entity, Grants, Mount, Numbered, Once, Plain, Secret

_TABLES: Final = ("sys/mounts/", "sys/auth/", "sys/audit/")
_OF_KV2: Final = re.compile(r"config|(data|metadata|detailed-metadata|delete|undelete|destroy|subkeys)(/.*)?")
"""The API paths of KV v2. Any other path in such a mount is the name of a secret, as in ``caveau kv``."""


class Unknown(Exception):
    """A reference cannot be resolved until another object exists."""


class Present:
    """Caches what has been read from a server. Call ``refresh`` after writing to it."""

    def __init__(self, api: Api, variables: Mapping[str, Any]) -> None:
        self.api = api
        self._variables = variables
        self.mounts: dict[str, str] = {}
        self._referred: dict[str, Data | None] = {}
        self._ids: dict[str, Mapping[str, Any]] = {}
        self._description: Description | None = None

    async def refresh(self) -> None:
        """Clear the caches and read the mount tables again."""
        self._referred.clear()
        self._ids.clear()
        self._description = None
        for table, prefix in (("mounts", ""), ("auth", "auth/")):
            for path, mount in (await self.api.read(f"sys/{table}") or {}).items():
                self.mounts[prefix + path.strip("/")] = _type(mount)

    async def description(self) -> Description:
        """Return the server's API schema, which is cached because the response is large."""
        if self._description is None:
            self._description = Description(await self.api.openapi())
        return self._description

    def expect(self, entry: Entry) -> None:
        """If ``entry`` declares a mount, add it to ``mounts`` even though it may not exist yet."""
        table, slash, path = entry.path.removeprefix("sys/").partition("/")
        if entry.path.startswith(_TABLES[:2]) and slash and not path.endswith("/tune"):
            point = path if table == "mounts" else f"auth/{path}"
            self.mounts.setdefault(point, _type(entry.fields))

    def mount(self, path: str) -> tuple[str, str]:
        """Return the mount point of ``path`` and the mount's type. Raises ConfigFilesError if nothing is mounted
        there.
        """
        point = path
        while point not in self.mounts:
            point, slash, _ = point.rpartition("/")
            if not slash:
                first = "/".join(path.split("/")[: 2 if path.startswith("auth/") else 1])
                mount_entry_path = f"sys/{first}" if first.startswith("auth/") else f"sys/mounts/{first}"
                raise FolderError(f"nothing is mounted at {first}/. Add {mount_entry_path} to the files, with its type")
        return point, self.mounts[point]

    def api_path(self, operation: str, path: str) -> str:
        """Return the path that policies are checked against. KV v2 paths may be given as in ``caveau kv``."""
        point = max((point for point in self.mounts if f"{path}/".startswith(f"{point}/")), key=len, default="")
        rest = path[len(point) + 1 :]
        if self.mounts.get(point) != "kv-v2" or _OF_KV2.fullmatch(rest):
            return path
        return f"{point}/{'metadata' if operation in ('list', 'scan') else 'data'}/{rest}"

    async def object(self, path: str, fields: Mapping[str, Any]) -> Plain:
        """Return the right kind of ``Resource`` for ``path``, whose current or desired fields are ``fields``.

        Raises ConfigFilesError if nothing is mounted there, and ApiError if a request fails.
        """
        if path.startswith(_TABLES) and not path.endswith("/tune"):
            return Mount(self.api, path)
        if path.startswith("sys/grants/"):
            return Grants(self.api, path)
        folder, _, name = path.rpartition("/")
        if folder in Numbered.FOLDERS:  # a reference, which identifies the object by name
            path, fields = folder, {Numbered.FOLDERS[folder][1][0]: name}
        if path in Numbered.FOLDERS:
            if path not in self._ids:
                self._ids[path] = await self.api.list(Numbered.FOLDERS[path][0])
            return Numbered(self.api, path, fields, self._ids[path])
        point, kind = self.mount(path)
        rest = path[len(point) + 1 :]
        if kind in ("kv-v1", "kv-v2", "cubbyhole") and not (kind == "kv-v2" and _OF_KV2.fullmatch(rest)):
            return Secret(self.api, path, point, 2 if kind == "kv-v2" else 1)
        if read_path := Once.MADE.get(kind, {}).get(rest):
            name = fields.get("issuer_name") or "default"
            return Once(self.api, path, f"{point}/{read_path.format(issuer_name=name)}")
        if kind == "totp" and same(fields.get("generate"), True):  # every write would generate a new key
            return Once(self.api, path, path)
        if kind == "transit" and re.fullmatch("keys/[^/]+/config", rest):
            return Beside(self.api, path)
        if path.startswith("identity/entity/name/"):
            return Entity(self.api, path, path)
        return Plain(self.api, path, f"{'auth/' if point.startswith('auth/') else ''}{kind}/{rest}")

    async def filled(self, fields: Mapping[str, Any]) -> Data:
        """Return ``fields`` with all references resolved. Raises UnresolvedReference if an object does not exist
        yet.
        """
        for path in references.objects(fields):
            if path not in self._referred:
                self._referred[path] = await (await self.object(path, {})).read()
        resolved: Data = references.fill(fields, self._value)
        return resolved

    def _value(self, name: str) -> Any:
        """Return the value of a variable, or of a field of an object that has already been read."""
        if not references.is_object(name):
            return self._variables[name]
        path, field = references.split(name)
        data = self._referred[path]
        if data is None:
            raise Unknown(path)
        if field not in data:
            raise FolderError(f"{path} has no {field}, but {', '.join(sorted(data))}")
        return data[field]


def _type(mount: Mapping[str, Any]) -> str:
    """Return the type of a mount, with KV normalized to ``kv-v1`` or ``kv-v2``."""
    kind = str(mount.get("type", "")).removeprefix("ns_")
    if kind not in ("kv", "generic"):  # "generic" is the old name of "kv"
        return kind
    return f"kv-v{(mount.get('options') or {}).get('version') or 1}"
