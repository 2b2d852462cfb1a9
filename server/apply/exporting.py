"""Describes a running server in files: the reverse of `applying`."""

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
"""Settings about the server's own keys, by the types of mounts. Another server has other keys."""
_WITH_KEYS: Final = ("pki", "ssh")
_AUTOMATIC: Final = re.compile("entity_[0-9a-f]{8}")
"""Names of entities that logins have created."""
_PEOPLE: Final = ("entity_ids", "identity_entity_ids")
"""Fields with which rules and applications name entities."""
_STILL_USED: Final = ("deny_null_bind", "disable_iss_validation", "issuer", "namespace_in_state")
"""Deprecated fields that nothing replaces: without them, another server would allow other logins."""
_DECIDED_BY_SERVER: Final = ("allowed_client_ids", "inheritable", "rate_limit_exempt_paths")
"""Fields that have another value than nothing on a new server, although the API's description names none."""
_SECRET: Final = ("headers", "tls_certificate_key")
"""Tokens of audit devices, and private keys for databases, which servers show."""
_IDS: Final = ("id", "client_id")
"""Fields of identity objects that only this server has."""

Files = dict[str, dict[str, Any]]
"""The objects by the names of the files, without a suffix, and by their paths."""

_WORD: Final = re.compile(r"[\w-]{8,}")
_UNSAFE: Final = re.compile(r"^\.|[^\w.-]")


class _Found(NamedTuple):
    """An object, and the file for it. ``schema``: where the API's description has its fields."""

    file: str
    schema: str
    object: Plain


class Exporter:
    def __init__(self, api: Api) -> None:
        self._api = api
        self._present = Present(api, {})
        self._description = Description({})
        self._ids: dict[str, str] = {}

    async def files(self) -> Files:
        """Everything but secrets. Raises Refused."""
        await self._refresh()
        found = [each async for each in self._objects()]
        shown = await self._read(found)
        self._ids |= {str(data[name]): f"${{{_reference(each.object)}.{name}}}"
                      for each, data in zip(found, shown, strict=True) if each.file == "identity"
                      for name in _IDS if data and data.get(name)}  # fmt: skip
        files: Files = {}
        visitors = _visitors(shown, {each.object.path for each in found})
        for each, data in zip(found, shown, strict=True):
            if data is None or _is_there(each.object, data):
                continue
            if {str(data.get("id")), str(data.get("canonical_id"))} & visitors:
                continue
            fields = self._fields(each, data)
            is_named = each.schema.endswith("}") or isinstance(each.object, Numbered)  # only somebody creates these
            if not fields and not is_named:
                continue
            objects = files.setdefault(each.file, {})
            if isinstance(each.object, Numbered):
                objects.setdefault(each.object.path, []).append(fields)
            else:
                objects[each.object.path] = fields
        return files

    async def secrets(self) -> Files:
        """The secrets of all ``kv`` mounts, with their metadata. Raises Refused."""
        await self._refresh()
        found = []
        for point, kind in self._present.mounts.items():
            if kind in ("kv-v1", "kv-v2"):
                found += [_Found(f"secrets/{point}", "", each) async for each in objects(self._present, point)]
            if kind == "kv-v2":
                schema = f"{point}/metadata/{{}}"
                found += [
                    _Found(f"secrets/{point}", schema, Plain(self._api, f"{point}/metadata/{name}"))
                    async for name in names(self._api, f"{point}/metadata")
                ]
        files: Files = {}
        for each, data in zip(found, await self._read(found), strict=True):
            if not each.schema and not isinstance(each.object, Secret):  # see objects()
                data = {"data": data["data"]} if data and data.get("data") is not None else None
            elif each.schema:
                data = _written(self._description.fields(each.schema), data or {}) or None
            if data is not None:
                files.setdefault(each.file, {})[each.object.path] = data
        return files

    async def _refresh(self) -> None:
        await self._present.refresh()
        self._description = await self._present.description()

    async def _objects(self) -> AsyncIterator[_Found]:
        for table, folder in (("sys/mounts", "mounts"), ("sys/auth", "auth"), ("sys/audit", "")):
            async for each in objects(self._present, table):
                name = each.path.removeprefix(f"{table}/")
                yield _Found(f"{folder}/{name}" if folder else "server", f"{table}/{{}}", each)
            if table == "sys/auth":  # every server has this one, but not its settings
                yield _Found("auth/token", f"{table}/{{}}", await self._present.object(f"{table}/token", {}))
            for name, mount in (await self._api.read(table) or {}).items():
                self._ids[str(mount.get("accessor"))] = f"${{{table}/{name.strip('/')}.accessor}}"
        for plugin in (await self._api.read("sys/plugins/catalog") or {}).get("detailed") or ():
            if plugin.get("sha256"):  # a registered program; of several versions, a file has the latest
                path = f"sys/plugins/catalog/{plugin['type']}/{plugin['name']}"
                yield _Found("server", "sys/plugins/catalog/{}/{}", await self._present.object(path, {}))
        for path in Numbered.FOLDERS:
            async for each in objects(self._present, path):
                yield _Found("identity", path, each)
        for point, kind in self._present.mounts.items():
            for path in self._description.settings(point):
                if not (kind in _WITH_KEYS and _KEYS.fullmatch(path[len(point) + 1 :])):
                    yield _Found(_file(point, path), path, await self._present.object(path, {}))
            if kind not in ("kv-v1", "kv-v2"):
                async for each in objects(self._present, point):
                    yield _Found(_file(point, each.path), self._description.template(each.path), each)

    async def _read(self, found: list[_Found]) -> list[Data | None]:
        slots = asyncio.Semaphore(AT_ONCE)

        async def read(each: _Found) -> Data | None:
            async with slots:
                return await each.object.read()

        return await asyncio.gather(*map(read, found))

    def _fields(self, each: _Found, shown: Data) -> Data:
        """What was written to get what the server shows. Values that a new server has anyway are left out."""
        fields = _written(self._description.fields(each.schema), shown)
        fields |= _public(shown.get("connection_details"))  # of databases
        match each.object:
            case Mount():
                settings = _written(self._description.fields(f"{each.schema}/tune"), shown.get("config") or {})
                usual = ("token_type", "default-service")  # which all new auth methods have
                fields["config"] = dict(each for each in settings.items() if each != usual)
                fields["options"] = _public(fields.get("options"))
                if shown["type"] == "kv":
                    fields |= {"type": f"kv-v{(shown.get('options') or {}).get('version') or 1}", "options": {}}
            case Numbered(known=known):
                fields = {**known, **fields}
        if each.file == "identity":
            own = {*_IDS, "issuer"} if each.object.path.startswith("identity/oidc/provider/") else _IDS
            fields = {name: value for name, value in fields.items() if name not in own}
            if shown.get("type") == "external":  # its members come from logins
                fields.pop("member_entity_ids", None)
        found: Data = self._referring({name: value for name, value in fields.items() if value != {}})
        return found

    def _referring(self, value: Any) -> Any:
        """``value`` as a file has it: with references instead of the ids that only this server has."""
        return each_text(escaped(value), lambda text: _WORD.sub(lambda word: self._ids.get(word[0], word[0]), text))


def _reference(found: Plain) -> str:
    """How files refer to an object."""
    return found.name.replace(" ", "/", 1) if isinstance(found, Numbered) else found.path


def _written(schemas: Mapping[str, Mapping[str, Any]], shown: Mapping[str, Any]) -> Data:
    current = {name: schema.get("default") for name, schema in schemas.items()
               if name in _STILL_USED or not schema.get("deprecated")}  # fmt: skip
    return {
        name: shown[name]
        for name, usual in current.items()
        if name in shown and (name in _DECIDED_BY_SERVER or not same(usual, shown[name]))
    }


def _public(settings: Data | None) -> Data:
    return {name: value for name, value in (settings or {}).items() if name not in _SECRET}


def _file(point: str, path: str) -> str:
    if path.startswith("sys/policies/"):
        return "policies"
    if path.startswith("sys/grants/"):
        return "grants"
    if point == "sys":
        return "server"
    return point if point == "identity" or point.startswith("auth/") else f"mounts/{point}"


def _is_there(found: Plain, shown: Data) -> bool:
    """Whether a new server has the object, too."""
    if found.path == "sys/policies/acl/default":
        return shown.get("policy") == builtin.DEFAULT
    if found.path == "sys/auth/token":
        return not any(value for name, value in shown["config"].items() if name != "token_type")
    if found.path == "sys/quotas/config":
        exempt = shown.get("rate_limit_exempt_paths")
        return exempt == [*EXEMPT] and not any(value for value in shown.values() if value is not exempt)
    return as_new(found.path, shown)


def _visitors(shown: Iterable[Data | None], paths: Collection[str]) -> set[str]:
    """The ids of entities that exist only because somebody has logged in. ``shown`` and ``paths`` are all objects."""
    everything = [each for each in shown if each]
    by_login = {each.get("id") for each in everything if each.get("type") == "external"}  # groups with such members
    named = {id for each in everything for name in _PEOPLE for id in each.get(name) or ()}
    return {
        str(each.get("id"))
        for each in everything
        if _AUTOMATIC.fullmatch(str(each.get("name")))
        and f"sys/grants/entity/name/{each.get('name')}" not in paths
        and not (each.get("disabled") or each.get("id") in named)
        and not (each.get("policies") or each.get("metadata") or {*(each.get("direct_group_ids") or ())} - by_login)
    }


def write_files(folder: Path, files: Files, mode: int, encrypted: Callable[[Path, str], str] | None = None) -> None:
    """Write ``files`` into ``folder``. ``encrypted`` is given the path and text of each. Raises FolderError."""
    try:
        for path, described in _placed(files):
            where = folder / path
            text = as_yaml({name.replace("${", "$${"): fields for name, fields in described.items()})
            where.parent.mkdir(parents=True, exist_ok=True)
            write_private(where, (encrypted(where, text) if encrypted else text).encode(), mode)
    except OSError as error:
        raise FolderError(f"{error.filename or folder} cannot be written: {error.strerror}") from None


def _placed(files: Files) -> Iterator[tuple[str, dict[str, object]]]:
    """The objects by the path of their file. Names come from the server, and may have any characters."""
    taken: set[str] = set()
    for name, described in files.items():
        folder, slash, rest = name.partition("/")
        path = place = folder + slash + _UNSAFE.sub("-", rest)
        while path.lower() in taken:
            path = f"{place}-{len(taken)}"
        taken.add(path.lower())
        yield f"{path}.yaml", described
