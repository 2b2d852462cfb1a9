"""Exports a running server as declarative configuration files: the reverse of `applier`."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from ...framework.files import write_private
from ..policy import builtin
from ..requests.quotas import EXEMPT
from .api import AT_ONCE, Api
from .compare import same
from .description import Description
from .documents import as_yaml
from .entry import Data, FolderError
from .objects import Mount, Numbered, Plain, Secret
from .owned import as_new, names, objects
from .present import Present
from .references import each_text, escaped

_KEYS: Final = re.compile(r"config/(ca|issuers|keys)")
"""Configuration paths for the keys of a PKI or SSH mount. They are not exported: another server has its own keys."""
_WITH_KEYS: Final = ("pki", "ssh")
_AUTOMATIC: Final = re.compile("entity_[0-9a-f]{8}")
"""Matches the names of entities that were created automatically by a login."""
_PEOPLE: Final = ("entity_ids", "identity_entity_ids")
"""Fields in which login enforcements and OIDC assignments refer to entities."""
_STILL_USED: Final = ("deny_null_bind", "disable_iss_validation", "issuer", "namespace_in_state")
"""Deprecated fields without a replacement. Without them, another server would accept different logins."""
_DECIDED_BY_SERVER: Final = ("allowed_client_ids", "inheritable", "rate_limit_exempt_paths")
"""Fields that have a non-empty default on a new server, although the OpenAPI document lists none."""
_SECRET: Final = ("headers", "tls_certificate_key")
"""Fields in which the server returns secrets: tokens of audit devices, and private keys for databases."""
_IDS: Final = ("id", "client_id")
"""Fields of identity objects whose values are specific to this server."""

Files = dict[str, dict[str, Any]]
"""Exported objects, by file name (without a suffix) and then by API path."""

_WORD: Final = re.compile(r"[\w-]{8,}")
_UNSAFE: Final = re.compile(r"^\.|[^\w.-]")


class _Found(NamedTuple):
    """An object to export and its target file. ``schema`` is the OpenAPI path that describes its fields."""

    file: str
    schema: str
    object: Plain


class Exporter:
    """Reads the objects of a server and converts them to the content of configuration files."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._present = Present(api, {})
        self._description = Description({})
        self._ids: dict[str, str] = {}

    async def files(self) -> Files:
        """Export everything except KV secrets. Raises ApiError if a request fails."""
        await self._refresh()
        items = [item async for item in self._objects()]
        responses = await self._read(items)
        self._ids |= {str(data[name]): f"${{{_reference(item.object)}.{name}}}"
                      for item, data in zip(items, responses, strict=True) if item.file == "identity"
                      for name in _IDS if data and data.get(name)}  # fmt: skip
        files: Files = {}
        login_entity_ids = _visitors(responses, {item.object.path for item in items})
        for item, data in zip(items, responses, strict=True):
            if data is None or _is_there(item.object, data):
                continue
            if {str(data.get("id")), str(data.get("canonical_id"))} & login_entity_ids:
                continue
            fields = self._fields(item, data)
            # these exist only if a user created them
            is_named = item.schema.endswith("}") or isinstance(item.object, Numbered)
            if not fields and not is_named:
                continue
            objects = files.setdefault(item.file, {})
            if isinstance(item.object, Numbered):
                objects.setdefault(item.object.path, []).append(fields)
            else:
                objects[item.object.path] = fields
        return files

    async def secrets(self) -> Files:
        """Export the secrets of all ``kv`` mounts, with their metadata. Raises ApiError if a request fails."""
        await self._refresh()
        items = []
        for point, kind in self._present.mounts.items():
            if kind in ("kv-v1", "kv-v2"):
                items += [_Found(f"secrets/{point}", "", item) async for item in objects(self._present, point)]
            if kind == "kv-v2":
                schema = f"{point}/metadata/{{}}"
                items += [
                    _Found(f"secrets/{point}", schema, Plain(self._api, f"{point}/metadata/{name}"))
                    async for name in names(self._api, f"{point}/metadata")
                ]
        files: Files = {}
        for item, data in zip(items, await self._read(items), strict=True):
            if not item.schema and not isinstance(item.object, Secret):  # see objects()
                data = {"data": data["data"]} if data and data.get("data") is not None else None
            elif item.schema:
                data = _written(self._description.fields(item.schema), data or {}) or None
            if data is not None:
                files.setdefault(item.file, {})[item.object.path] = data
        return files

    async def _refresh(self) -> None:
        """Reload the server's mount tables and OpenAPI document."""
        await self._present.refresh()
        self._description = await self._present.description()

    async def _objects(self) -> AsyncIterator[_Found]:
        """Yield every exportable object except KV secrets, and record the references that replace mount accessors."""
        for table, folder in (("sys/mounts", "mounts"), ("sys/auth", "auth"), ("sys/audit", "")):
            async for resource in objects(self._present, table):
                name = resource.path.removeprefix(f"{table}/")
                yield _Found(f"{folder}/{name}" if folder else "server", f"{table}/{{}}", resource)
            if table == "sys/auth":  # every server has the token auth method, but its tuning can differ
                yield _Found("auth/token", f"{table}/{{}}", await self._present.object(f"{table}/token", {}))
            for name, mount in (await self._api.read(table) or {}).items():
                self._ids[str(mount.get("accessor"))] = f"${{{table}/{name.strip('/')}.accessor}}"
        for plugin in (await self._api.read("sys/plugins/catalog") or {}).get("detailed") or ():
            if plugin.get("sha256"):  # an external plugin; only its latest version is exported
                path = f"sys/plugins/catalog/{plugin['type']}/{plugin['name']}"
                yield _Found("server", "sys/plugins/catalog/{}/{}", await self._present.object(path, {}))
        for path in Numbered.FOLDERS:
            async for resource in objects(self._present, path):
                yield _Found("identity", path, resource)
        for point, kind in self._present.mounts.items():
            for path in self._description.settings(point):
                if not (kind in _WITH_KEYS and _KEYS.fullmatch(path[len(point) + 1 :])):
                    yield _Found(_file(point, path), path, await self._present.object(path, {}))
            if kind not in ("kv-v1", "kv-v2"):
                async for resource in objects(self._present, point):
                    yield _Found(_file(point, resource.path), self._description.template(resource.path), resource)

    async def _read(self, items: list[_Found]) -> list[Data | None]:
        """Read the objects concurrently, and return their data in the same order."""
        semaphore = asyncio.Semaphore(AT_ONCE)

        async def read(item: _Found) -> Data | None:
            async with semaphore:
                return await item.object.read()

        return await asyncio.gather(*map(read, items))

    def _fields(self, item: _Found, actual: Data) -> Data:
        """Return the fields to write in order to reproduce ``actual``, leaving out defaults and secrets."""
        fields = _written(self._description.fields(item.schema), actual)
        fields |= _public(actual.get("connection_details"))  # of databases
        match item.object:
            case Mount():
                settings = _written(self._description.fields(f"{item.schema}/tune"), actual.get("config") or {})
                default_setting = ("token_type", "default-service")  # the default of every new auth method
                fields["config"] = dict(setting for setting in settings.items() if setting != default_setting)
                fields["options"] = _public(fields.get("options"))
                if actual["type"] == "kv":
                    fields |= {"type": f"kv-v{(actual.get('options') or {}).get('version') or 1}", "options": {}}
            case Numbered(known=identifying_fields):
                fields = {**identifying_fields, **fields}
        if item.file == "identity":
            server_specific = {*_IDS, "issuer"} if item.object.path.startswith("identity/oidc/provider/") else _IDS
            fields = {name: value for name, value in fields.items() if name not in server_specific}
            if actual.get("type") == "external":  # its members come from logins
                fields.pop("member_entity_ids", None)
        exported: Data = self._referring({name: value for name, value in fields.items() if value != {}})
        return exported

    def _referring(self, value: Any) -> Any:
        """Escape ``value`` for a file, and replace server-specific IDs in it with references."""
        return each_text(escaped(value), lambda text: _WORD.sub(lambda word: self._ids.get(word[0], word[0]), text))


def _reference(resource: Plain) -> str:
    """Return the name by which configuration files refer to an object."""
    return resource.name.replace(" ", "/", 1) if isinstance(resource, Numbered) else resource.path


def _written(schemas: Mapping[str, Mapping[str, Any]], actual: Mapping[str, Any]) -> Data:
    """Return the writable fields of ``actual`` that differ from their defaults, without most deprecated ones."""
    defaults = {name: schema.get("default") for name, schema in schemas.items()
               if name in _STILL_USED or not schema.get("deprecated")}  # fmt: skip
    return {
        name: actual[name]
        for name, default in defaults.items()
        if name in actual and (name in _DECIDED_BY_SERVER or not same(default, actual[name]))
    }


def _public(settings: Data | None) -> Data:
    """Return the settings without those that hold secrets."""
    return {name: value for name, value in (settings or {}).items() if name not in _SECRET}


def _file(point: str, path: str) -> str:
    """Return the name, without a suffix, of the file for the object at ``path`` in the mount at ``point``."""
    if path.startswith("sys/policies/"):
        return "policies"
    if path.startswith("sys/grants/"):
        return "grants"
    if point == "sys":
        return "server"
    return point if point == "identity" or point.startswith("auth/") else f"mounts/{point}"


def _is_there(resource: Plain, actual: Data) -> bool:
    """Return whether a new server already has the object in this state."""
    if resource.path == "sys/policies/acl/default":
        return actual.get("policy") == builtin.DEFAULT
    if resource.path == "sys/auth/token":
        return not any(value for name, value in actual["config"].items() if name != "token_type")
    if resource.path == "sys/quotas/config":
        exempt = actual.get("rate_limit_exempt_paths")
        return exempt == [*EXEMPT] and not any(value for value in actual.values() if value is not exempt)
    return as_new(resource.path, actual)


def _visitors(responses: Iterable[Data | None], paths: Collection[str]) -> set[str]:
    """Return the IDs of entities that were created by a login and never customized or referenced.

    ``responses`` and ``paths`` are the data and the paths of all exported objects.
    """
    all_data = [data for data in responses if data]
    # their members come from logins
    external_group_ids = {data.get("id") for data in all_data if data.get("type") == "external"}
    referenced_ids = {id for data in all_data for name in _PEOPLE for id in data.get(name) or ()}
    return {
        str(data.get("id"))
        for data in all_data
        if _AUTOMATIC.fullmatch(str(data.get("name")))
        and f"sys/grants/entity/name/{data.get('name')}" not in paths
        and not (data.get("disabled") or data.get("id") in referenced_ids)
        and not (
            data.get("policies") or data.get("metadata") or {*(data.get("direct_group_ids") or ())} - external_group_ids
        )
    }


def write_files(directory: Path, files: Files, mode: int, encrypt: Callable[[Path, str], str] | None = None) -> None:
    """Write ``files`` to ``directory`` as YAML. If given, ``encrypt`` is called with each file's path and text.

    Raises ConfigFilesError if a file cannot be written.
    """
    try:
        for path, declared in _placed(files):
            file = directory / path
            text = as_yaml({name.replace("${", "$${"): fields for name, fields in declared.items()})
            file.parent.mkdir(parents=True, exist_ok=True)
            write_private(file, (encrypt(file, text) if encrypt else text).encode(), mode)
    except OSError as error:
        raise FolderError(f"{error.filename or directory} cannot be written: {error.strerror}") from None


def _placed(files: Files) -> Iterator[tuple[str, dict[str, object]]]:
    """Yield a safe, unique relative path for each file, with its objects. Names from the server can contain
    anything.
    """
    used_paths: set[str] = set()
    for name, declared in files.items():
        directory, slash, rest = name.partition("/")
        path = base_path = directory + slash + _UNSAFE.sub("-", rest)
        while path.lower() in used_paths:
            path = f"{base_path}-{len(used_paths)}"
        used_paths.add(path.lower())
        yield f"{path}.yaml", declared
