"""A cached view of a server: its mounts, and the objects that the configuration files refer to."""

import re
from collections.abc import Mapping
from typing import Any, Final

from . import references
from .api import Api
from .api_schema import ApiSchema
from .compare import is_equivalent
from .entry import ConfigFilesError, Data, Entry
from .identity_objects import EntityResource, GrantsResource, IdentityResource
from .objects import (
    CreateOnceResource,
    GeneratedIdResource,
    MountResource,
    NestedConfigResource,
    PolicyResource,
    Resource,
    SecretMetadataResource,
    SecretResource,
)
from .paths import HOLDER_PATH, ExactPath, is_addressable
from .root_ca import RootCaResource

_MOUNT_TABLES: Final = ("sys/mounts/", "sys/auth/", "sys/audit/")
_KV2_API_PATH: Final = re.compile(r"config|(data|metadata|detailed-metadata|delete|undelete|destroy|subkeys)(/.*)?")
"""The API paths of KV v2. Any other path in such a mount is the name of a secret, as in ``caveau kv``."""


class UnresolvedReference(Exception):
    """A reference cannot be resolved until another object exists."""


class ServerView:
    """Caches what has been read from a server. Call ``refresh`` after writing to it."""

    def __init__(self, api: Api, variables: Mapping[str, Any]) -> None:
        self.api = api
        self._variables = variables
        self.mounts: dict[str, str] = {}
        self._accessors: dict[str, str] = {}  # by mount point
        self._referenced: dict[str, Data | None] = {}
        self._ids: dict[str, Mapping[str, Any]] = {}
        self._schema: ApiSchema | None = None
        self._issuer_claims: dict[str, str] = {}  # see RootCaResource

    async def refresh(self) -> None:
        """Clear the caches and read the mount tables again."""
        self._referenced.clear()
        self._ids.clear()
        self._schema = None
        for table, prefix in (("mounts", ""), ("auth", "auth/")):
            for path, mount in (await self.api.read(f"sys/{table}") or {}).items():
                self.mounts[prefix + path.strip("/")] = _mount_type(mount)
                self._accessors[prefix + path.strip("/")] = mount.get("accessor", "")

    def stable_name(self, path: str) -> str:
        """Return a name for the object at ``path`` that stays the same if its mount is moved."""
        point = max((point for point in self._accessors if path.startswith(f"{point}/")), key=len, default="")
        if point in ("", "sys", "identity") or not self._accessors[point]:
            return str(path)
        return f"{self._accessors[point]}:{path.removeprefix(point)}"

    async def listing(self, folder: str) -> Mapping[str, Any]:
        """Return the cached key info of a folder that lists objects by their IDs."""
        if folder not in self._ids:
            self._ids[folder] = await self.api.list(folder)
        return self._ids[folder]

    async def schema(self) -> ApiSchema:
        """Return the server's API schema, which is cached because the response is large."""
        if self._schema is None:
            self._schema = ApiSchema(await self.api.openapi())
        return self._schema

    def add_declared_mount(self, entry: Entry) -> None:
        """If ``entry`` declares a mount, add it to ``mounts`` even though it may not exist yet."""
        table, slash, path = entry.path.removeprefix("sys/").partition("/")
        if entry.path.startswith(_MOUNT_TABLES[:2]) and slash and not path.endswith("/tune"):
            point = path if table == "mounts" else f"auth/{path}"
            self.mounts.setdefault(point, _mount_type(entry.fields))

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
                raise ConfigFilesError(
                    f"nothing is mounted at {first}/. Add {mount_entry_path} to the files, with its type"
                )
        return point, self.mounts[point]

    def api_path(self, operation: str, path: str) -> str:
        """Return the path that policies are checked against. KV v2 paths may be given as in ``caveau kv``."""
        point = max((point for point in self.mounts if f"{path}/".startswith(f"{point}/")), key=len, default="")
        rest = path[len(point) + 1 :]
        if self.mounts.get(point) != "kv-v2" or _KV2_API_PATH.fullmatch(rest):
            return path
        return f"{point}/{'metadata' if operation in ('list', 'scan') else 'data'}/{rest}"

    async def resource(self, path: str, fields: Mapping[str, Any]) -> Resource:
        """Return the right kind of ``Resource`` for ``path``, whose current or desired fields are ``fields``.

        Raises ConfigFilesError if nothing is mounted there, and ApiError if a request fails. Raises
        UnresolvedReference for grants that need the ID of a holder that does not exist yet.
        """
        if path.startswith(_MOUNT_TABLES) and not path.endswith("/tune"):
            return MountResource(self.api, path)
        if holder := HOLDER_PATH.fullmatch(path):
            return await self._holder_resource(path, *holder.groups())
        if path.startswith("sys/grants/"):
            return GrantsResource(self.api, path, path)
        if reference := GeneratedIdResource.split_reference(path):
            path, name = reference
            fields = {GeneratedIdResource.FOLDERS[path][1][0]: name}
        if path in GeneratedIdResource.FOLDERS:
            ids = await self.listing(GeneratedIdResource.FOLDERS[path][0])
            return GeneratedIdResource(self.api, path, fields, ids)
        point, kind = self.mount(path)
        rest = path[len(point) + 1 :]
        if kind in ("kv-v1", "kv-v2", "cubbyhole") and not (kind == "kv-v2" and _KV2_API_PATH.fullmatch(rest)):
            return SecretResource(self.api, path, point, 2 if kind == "kv-v2" else 1)
        if kind == "pki" and rest == "root/generate/internal" and fields.get("issuer_name"):
            return RootCaResource(self.api, path, point, fields, self._issuer_claims)
        if read_path := CreateOnceResource.READ_PATHS.get(kind, {}).get(rest):
            name = fields.get("issuer_name") or "default"
            return CreateOnceResource(self.api, path, f"{point}/{read_path.format(issuer_name=name)}")
        if kind == "totp" and is_equivalent(fields.get("generate"), True):  # every write would generate a new key
            return CreateOnceResource(self.api, path, path)
        if kind == "transit" and re.fullmatch("keys/[^/]+/config", rest):
            return NestedConfigResource(self.api, path)
        if kind == "kv-v2" and rest.startswith("metadata/"):
            return SecretMetadataResource(self.api, path)
        generic_path = f"{'auth/' if point.startswith('auth/') else ''}{kind}/{rest}"
        is_policy = path.startswith(("sys/policies/acl/", "sys/policy/"))
        return (PolicyResource if is_policy else Resource)(self.api, path, generic_path)

    async def _holder_resource(self, path: str, root: str, kind: str, name: str) -> Resource:
        """Return the entity or group with this ``name``, or its grants if ``root`` is ``sys/grants``."""
        location = str(path)
        if isinstance(path, ExactPath) and not is_addressable(path):
            holders = await self.listing(f"identity/{kind}/id")
            ids = (id for id, holder in holders.items() if holder["name"].lower() == name.lower())
            location = next((f"{root}/{kind}/id/{id}" for id in ids), "")
        if root == "identity":
            return (EntityResource if kind == "entity" else IdentityResource)(self.api, path, location)
        if not location:
            raise UnresolvedReference(f"identity/{kind}/name/{name}")
        return GrantsResource(self.api, path, location)

    async def resolve_references(self, fields: Mapping[str, Any]) -> Data:
        """Return ``fields`` with all references resolved. Raises UnresolvedReference if an object does not exist
        yet.
        """
        for path in references.referenced_objects(fields):
            if path not in self._referenced:
                self._referenced[path] = await (await self.resource(path, {})).read()
        resolved: Data = references.expand_references(fields, self._lookup)
        return resolved

    def _lookup(self, name: str) -> Any:
        """Return the value of a variable, or of a field of an object that has already been read."""
        if not references.is_object(name):
            return self._variables[name]
        path, field = references.split(name)
        data = self._referenced[path]
        if data is None:
            raise UnresolvedReference(path)
        if field not in data:
            raise ConfigFilesError(f"{path} has no field {field}; available fields: {', '.join(sorted(data))}")
        return data[field]


def _mount_type(mount: Mapping[str, Any]) -> str:
    """Return the type of a mount, with KV normalized to ``kv-v1`` or ``kv-v2``."""
    kind = str(mount.get("type", "")).removeprefix("ns_")
    if kind not in ("kv", "generic"):  # "generic" is the old name of "kv"
        return kind
    return f"kv-v{(mount.get('options') or {}).get('version') or 1}"
