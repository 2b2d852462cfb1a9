"""Finds objects that exist below the paths in ``owns`` but are not declared in any file."""

import re
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from typing import Any, Final

from .api import Api
from .compare import is_equivalent
from .objects import GeneratedIdResource, Resource, SecretResource
from .paths import ExactPath
from .server_view import ServerView

_NAMESPACES: Final = "sys/namespaces"
_HOLDER_FOLDER: Final = re.compile(r"(identity|sys/grants)/(entity|group)/name")
_HOLDER_ID_PATH: Final = re.compile(r"(identity|sys/grants)/(entity|group)/id/([^/]+)")
_MOUNT_TABLES: Final = ("sys/mounts", "sys/auth", "sys/audit")
BUILTIN_MOUNT_TYPES: Final = ("system", "identity", "cubbyhole", "token", "agent_registry")
"""The types of built-in mounts. The last one is Vault's, and only its Enterprise edition uses it."""
BUILTIN_OBJECTS: Final = frozenset({
    "sys/policies/acl/default", "sys/policies/acl/root", "identity/oidc/key/default", "identity/oidc/provider/default",
    "identity/oidc/assignment/allow_all",
})  # fmt: skip
"""Objects that every server has, and that cannot be deleted."""
_BUILTIN_DEFAULTS: Final[Mapping[str, Mapping[str, Any]]] = {
    "identity/oidc/key/default": {
        "algorithm": "RS256", "allowed_client_ids": ["*"], "rotation_period": 86400, "verification_ttl": 86400,
    },
    "identity/oidc/provider/default": {"allowed_client_ids": ["*"], "scopes_supported": []},
}  # fmt: skip
"""The default state of those built-in objects that can be changed."""


def is_unmodified_builtin(path: str, actual: Mapping[str, Any]) -> bool:
    return path in BUILTIN_OBJECTS and all(
        is_equivalent(value, actual.get(name)) for name, value in _BUILTIN_DEFAULTS.get(path, {}).items()
    )


async def find_undeclared(server: ServerView, owned: Iterable[str], declared: Collection[str]) -> list[Resource]:
    """Return the objects below the ``owned`` paths that have neither their key nor their name in ``declared``."""
    existing = {resource.key: resource for path in owned async for resource in list_objects(server, path)}
    keys = {*declared, *await _paths_by_name(server, declared)}
    lowercased = {key.lower() for key in keys if key not in existing}  # some servers lowercase names
    return [
        resource
        for key, resource in existing.items()
        if key not in keys and key not in BUILTIN_OBJECTS
        if lowercased.isdisjoint((key.lower(), resource.name.lower()))
        if not resource.is_fully_readable or await resource.read() is not None
    ]


async def _paths_by_name(server: ServerView, declared: Iterable[str]) -> set[str]:
    """Return the paths under which the entities, groups and grants that are declared by ID are listed."""
    paths = set()
    for match in filter(None, map(_HOLDER_ID_PATH.fullmatch, declared)):
        root, kind, id = match.groups()
        if holder := await server.api.read(f"identity/{kind}/id/{id}"):
            paths.add(f"{root}/{kind}/name/{holder['name']}")
    return paths


async def list_objects(server: ServerView, path: str) -> AsyncIterator[Resource]:
    """Yield all objects below ``path``, which is a mount or a folder in one."""
    if path in _MOUNT_TABLES:
        for name, mount in (await server.api.read(path) or {}).items():
            if mount["type"].removeprefix("ns_") not in BUILTIN_MOUNT_TYPES:
                yield await server.resource(f"{path}/{name.strip('/')}", {})
        return
    if path in GeneratedIdResource.FOLDERS:
        for info in (await server.listing(GeneratedIdResource.FOLDERS[path][0])).values():
            yield await server.resource(path, {"method_name": info.get("name"), **info})
        return
    point, kind = server.mount(path)
    if kind in ("kv-v1", "kv-v2"):
        folder = f"{point}/metadata{path[len(point) :]}" if kind == "kv-v2" else path
        async for name in list_names(server.api, folder):
            resource = await server.resource(ExactPath(f"{path}/{name}"), {})
            if not isinstance(resource, SecretResource):  # its name collides with an API path, such as config
                resource = await server.resource(f"{point}/data{resource.path[len(point) :]}", {})
            yield resource
        return
    mount_folders = (await server.schema()).folders(point)
    folders = [folder for folder in mount_folders if f"{folder}/".startswith(f"{path}/")]
    for folder in folders if folders or path == point else [path]:
        async for name in list_names(server.api, folder):
            yield await server.resource(ExactPath(f"{folder}/{name}"), {})


async def list_names(api: Api, folder: str, subfolder: str = "") -> AsyncIterator[str]:
    """Yield the names in a folder and, recursively, in its subfolders."""
    for name in await api.list(f"{folder}/{subfolder}".rstrip("/")):
        if folder == _NAMESPACES:  # namespace names end in a slash, but are not subfolders
            yield name.rstrip("/")
        elif name.endswith("/") and not _HOLDER_FOLDER.fullmatch(folder):  # a slash is part of such a name
            async for nested in list_names(api, folder, subfolder + name):
                yield nested
        else:
            yield subfolder + name
