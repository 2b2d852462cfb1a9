"""Exports a running server as declarative configuration files: the reverse of `applier`."""

import asyncio
import json
import re
from bisect import insort
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Any, Final, NamedTuple

from ...common.host.files import write_private
from ...framework.batches import BATCH_BYTES
from ..access.policy import builtin
from ..access.quotas.quotas import DEFAULT_EXEMPT_PATHS
from ..mounts.mounts import with_alias_case
from .api import MAX_CONCURRENT_REQUESTS, Api, ApiError
from .api_schema import ApiSchema
from .compare import is_equivalent
from .documents import as_yaml
from .entry import ConfigFilesError, Data
from .exported_ids import ID_FIELDS, ExportedIds, login_only_entity_ids
from .objects import GeneratedIdResource, MountResource, Resource, SecretResource
from .owned import is_unmodified_builtin, list_names, list_objects
from .paths import as_key
from .server_view import ServerView

_KEY_CONFIG_PATH: Final = re.compile(r"config/(ca|issuers|keys)")
"""Configuration paths for the keys of a PKI or SSH mount. They are not exported: another server has its own keys."""
_MOUNT_TYPES_WITH_KEYS: Final = ("pki", "ssh")
_REQUIRED_DEPRECATED_FIELDS: Final = ("deny_null_bind", "disable_iss_validation", "issuer", "namespace_in_state")
"""Deprecated fields without a replacement. Without them, another server would accept different logins."""
_UNDOCUMENTED_DEFAULT_FIELDS: Final = ("allowed_client_ids", "inheritable", "rate_limit_exempt_paths")
"""Fields that have a non-empty default on a new server, although the OpenAPI document lists none."""
_VARIABLE_DEFAULT_FIELDS: Final = ("allow_ip_sans", "allow_localhost")
"""Fields whose default depends on the mount, and so can differ on another server."""
_SECRET_FIELDS: Final = ("headers", "tls_certificate_key")
"""Fields in which the server returns secrets: tokens of audit devices, and private keys for databases."""
_EXPLICIT_FIELDS: Final[Data] = {"token_policies": []}
_EXPLICIT_MAPPING_FIELDS: Final[Data] = {"groups": [], "policies": [], "value": ""}  # of LDAP groups, for example
_EXPLICIT_IDENTITY_FIELDS: Final[Data] = {
    "auth_method_accessors": [], "auth_method_types": [], "custom_metadata": {}, "disabled": False, "entity_ids": [],
    "group_ids": [], "identity_entity_ids": [], "identity_group_ids": [], "member_entity_ids": [],
    "member_group_ids": [], "metadata": {}, "policies": [], "public_paths": [],
}  # fmt: skip
"""Fields that decide who has which access, with their empty values. They are exported even then, because ``apply``
leaves an omitted field unchanged, so a second export could not remove a user's last policy.
"""
_SAFEGUARD_PREFIXES: Final = ("bind_", "enforce_", "require_")
_UNRESTORABLE_FLAGS: Final = ("allow_instance_migration", "allow_plaintext_backup")
"""Vault rejects the first on an IAM role, even if it is false. A transit key that has the second keeps it forever."""

Files = dict[str, dict[str, Any]]
"""Exported objects, by file name (without a suffix) and then by API path."""
FilePart = tuple[str, dict[str, Any]]
"""The name of a file, and some of its objects. The parts of one file are consecutive."""


_UNSAFE_FILE_CHARS: Final = re.compile(r"^\.|[^\w.-]")


class _ExportItem(NamedTuple):
    """An object to export and its target file. ``schema`` is the OpenAPI path that describes its fields."""

    file: str
    schema: str
    object: Resource


class Exporter:
    """Reads the objects of a server and converts them to the content of configuration files."""

    def __init__(self, api: Api, *, in_namespace: bool = False) -> None:
        """``in_namespace`` omits audit devices and plugins, which only the root namespace has."""
        self._in_namespace = in_namespace
        self._api = api
        self._server = ServerView(api, {})
        self._schema = ApiSchema({})
        self.warnings: list[str] = []
        self._ids = ExportedIds(self.warnings.append)

    async def files(self) -> Files:
        """Export everything except KV secrets. Raises ApiError if a request fails."""
        await self._refresh()
        items = [item async for item in self._discover_objects()]
        found = [(item, data) for item, data in zip(items, await self._read(items), strict=True) if data is not None]
        role_ids = await self._read_role_ids([item.object.path for item, _ in found])
        objects = [(item.object, data) for item, data in found]
        self._ids.add_objects(objects, role_ids)
        login_entity_ids = login_only_entity_ids(objects)
        files: Files = {}
        for item, data in found:
            if _is_builtin_default(item.object, data):
                continue
            if item.file == "identity" and {data.get("id"), data.get("canonical_id")} & login_entity_ids:
                continue
            if warning := self._ids.omission_warning(item.object, data) or _foreign_webhook_warning(item.object, data):
                self.warnings.append(warning)
                continue
            self.warnings += _hidden_secret_warnings(item.object, data)
            fields = self._ids.to_file(item.object, data, self._export_fields(item, data))
            # these exist only if a user created them
            is_named = item.schema.endswith("}") or isinstance(item.object, GeneratedIdResource)
            if not fields and not is_named:
                continue
            declared = files.setdefault(item.file, {})
            if isinstance(item.object, GeneratedIdResource):
                # The server lists them by their random IDs, which differ on another server.
                insort(declared.setdefault(item.object.path, []), fields, key=_sort_key)
            else:
                declared[item.object.path] = fields
        await self._warn_about_second_factors()
        return files

    async def _read_role_ids(self, paths: Iterable[str]) -> dict[str, str]:
        """Return the role IDs of the AppRole roles among ``paths``, by role path, as far as the caller may read
        them.
        """
        folders = tuple(f"{point}/role/" for point, kind in self._server.mounts.items() if kind == "approle")
        role_ids = {}
        for path in paths:
            if path.startswith(folders) and (response := await _unless_denied(self._api.read(f"{path}/role-id"))):
                role_ids[path] = response["role_id"]
        return role_ids

    async def _warn_about_second_factors(self) -> None:
        """Warn about users whom only their own key obliges to use a second factor, because keys are not exported."""
        if "identity/mfa/status" not in self._schema.listable_paths():
            return
        users = await _unless_denied(self._api.list("identity/mfa/status")) or {}
        self.warnings += [
            f"The second factor of the entity {user['name']!r} was not exported. On another server, its logins need "
            "none until it is set up again."
            for user in users.values()
            if user.get("enabled") and not user.get("required")
        ]

    async def secrets(self) -> AsyncIterator[FilePart]:
        """Yield the secrets of all ``kv`` mounts, and their metadata. Raises ApiError if a request fails."""
        await self._refresh()
        items = []
        for point, kind in self._server.mounts.items():
            if kind in ("kv-v1", "kv-v2"):
                items += [_ExportItem(f"secrets/{point}", "", item) async for item in list_objects(self._server, point)]
            if kind == "kv-v2":
                schema = f"{point}/metadata/{{}}"
                items += [
                    _ExportItem(f"secrets/{point}", schema, Resource(self._api, f"{point}/metadata/{name}"))
                    async for name in list_names(self._api, f"{point}/metadata")
                ]
        start, count = 0, 1
        while batch := items[start : start + count]:
            responses = await self._read(batch)
            # The API does not tell sizes in advance, so read fewer secrets at a time after a large one.
            largest = max(len(repr(data)) for data in responses)
            start, count = start + count, min(BATCH_BYTES // largest + 1, 2 * count, MAX_CONCURRENT_REQUESTS)
            for item, data in zip(batch, responses, strict=True):
                if not item.schema and not isinstance(item.object, SecretResource):  # see objects()
                    data = {"data": data["data"]} if data and data.get("data") is not None else None
                elif item.schema:
                    data = _non_default_fields(self._schema.fields(item.schema), data or {}) or None
                if data is not None:
                    self._ids.check_path(item.object.path)
                    yield item.file, {item.object.path: data}

    async def _refresh(self) -> None:
        """Reload the server's mount tables and OpenAPI document."""
        await self._server.refresh()
        self._schema = await self._server.schema()

    async def _discover_objects(self) -> AsyncIterator[_ExportItem]:
        """Yield every exportable object except KV secrets, and record the references that replace mount accessors."""
        folders = {"sys/mounts": "mounts", "sys/auth": "auth"} | ({} if self._in_namespace else {"sys/audit": ""})
        for table, folder in folders.items():
            async for resource in list_objects(self._server, table):
                name = resource.path.removeprefix(f"{table}/")
                yield _ExportItem(f"{folder}/{name}" if folder else "server", f"{table}/{{}}", resource)
            if table == "sys/auth":  # every server has the token auth method, but its tuning can differ
                yield _ExportItem("auth/token", f"{table}/{{}}", await self._server.resource(f"{table}/token", {}))
            for name, mount in (await self._api.read(table) or {}).items():
                self._ids.add_mount(f"{table}/{name.strip('/')}", mount)
        catalog = None if self._in_namespace else await self._api.read("sys/plugins/catalog")
        for plugin in (catalog or {}).get("detailed") or ():
            if plugin.get("sha256"):  # an external plugin; only its latest version is exported
                path = f"sys/plugins/catalog/{plugin['type']}/{plugin['name']}"
                yield _ExportItem("server", "sys/plugins/catalog/{}/{}", await self._server.resource(path, {}))
        for path in GeneratedIdResource.FOLDERS:
            async for resource in list_objects(self._server, path):
                yield _ExportItem("identity", path, resource)
        for point, kind in self._server.mounts.items():
            if kind in _MOUNT_TYPES_WITH_KEYS:
                for folder in {f"{point}/issuers", f"{point}/keys"}.intersection(self._schema.listable_paths()):
                    self._ids.add_unexported(await _unless_denied(self._api.list(folder)) or ())
            for path in self._schema.settings(point):
                if not (kind in _MOUNT_TYPES_WITH_KEYS and _KEY_CONFIG_PATH.fullmatch(path[len(point) + 1 :])):
                    yield _ExportItem(_file_name(point, path), path, await self._server.resource(path, {}))
            if kind not in ("kv-v1", "kv-v2"):
                async for resource in list_objects(self._server, point):
                    yield _ExportItem(_file_name(point, resource.path), self._schema.template(resource.path), resource)

    async def _read(self, items: list[_ExportItem]) -> list[Data | None]:
        """Read the objects concurrently, and return their data in the same order."""
        semaphore = asyncio.Semaphore(MAX_CONCURRENT_REQUESTS)

        async def read(item: _ExportItem) -> Data | None:
            async with semaphore:
                return await item.object.read()

        return await asyncio.gather(*map(read, items))

    def _export_fields(self, item: _ExportItem, actual: Data) -> Data:
        """Return the fields to write in order to reproduce ``actual``, leaving out defaults and secrets."""
        fields = _non_default_fields(self._schema.fields(item.schema), actual)
        fields |= _without_secrets(actual.get("connection_details"))  # of databases
        explicit = _EXPLICIT_IDENTITY_FIELDS if item.file == "identity" else _EXPLICIT_FIELDS
        if item.file.startswith("auth/") and "token_policies" not in actual:
            explicit = _EXPLICIT_MAPPING_FIELDS
        writable = self._schema.fields(item.schema)
        fields |= {
            name: actual[name] or empty for name, empty in explicit.items() if name in actual and name in writable
        }
        is_role = item.schema.endswith("}") and not item.schema.startswith(("sys/", "identity/"))
        if is_role:
            fields |= {name: value for name, value in actual.items() if name in writable and _is_safeguard(name, value)}
        match item.object:
            case MountResource():
                settings = _non_default_fields(self._schema.fields(f"{item.schema}/tune"), actual.get("config") or {})
                default_setting = ("token_type", "default-service")  # the default of every new auth method
                fields["config"] = dict(setting for setting in settings.items() if setting != default_setting)
                # Both values differ from the default of a new mount.
                alias_case = with_alias_case(actual["type"], actual.get("config") or {}).get("case_sensitive_alias")
                if alias_case is not None:
                    fields["config"]["case_sensitive_alias"] = alias_case
                fields["options"] = _without_secrets(fields.get("options"))
                if actual["type"] == "kv":
                    fields |= {"type": f"kv-v{(actual.get('options') or {}).get('version') or 1}", "options": {}}
            case GeneratedIdResource(identifying_fields=identifying_fields):
                fields = {**identifying_fields, **fields}
        if item.file == "identity":
            is_provider = item.object.path.startswith("identity/oidc/provider/")
            server_specific = {*ID_FIELDS, "issuer"} if is_provider else ID_FIELDS
            fields = {name: value for name, value in fields.items() if name not in server_specific}
            if actual.get("type") == "external":  # its members come from logins
                fields = {name: value for name, value in fields.items() if not name.startswith("member_")}
        return {name: value for name, value in fields.items() if value != {} or name in explicit}


def _sort_key(fields: Data) -> str:
    return json.dumps(fields, sort_keys=True, default=str)


async def _unless_denied[T](request: Awaitable[T]) -> T | None:
    try:
        return await request
    except ApiError as error:
        if error.status != 403:
            raise
        return None


def _non_default_fields(schemas: Mapping[str, Mapping[str, Any]], actual: Mapping[str, Any]) -> Data:
    """Return the writable fields of ``actual`` that differ from their defaults, without most deprecated ones."""
    defaults = {name: schema.get("default") for name, schema in schemas.items()
               if name in _REQUIRED_DEPRECATED_FIELDS or not schema.get("deprecated")}  # fmt: skip
    always = {*_UNDOCUMENTED_DEFAULT_FIELDS, *_VARIABLE_DEFAULT_FIELDS}
    if "*" not in (actual.get("allowed_roles") or "*"):  # ACME then has another default.
        always.add("default_directory_policy")
    return {
        name: actual[name]
        for name, default in defaults.items()
        if name in actual and (name in always or not is_equivalent(default, actual[name]))
    }


def _without_secrets(settings: Data | None) -> Data:
    return {name: value for name, value in (settings or {}).items() if name not in _SECRET_FIELDS}


def _file_name(point: str, path: str) -> str:
    """Return the name, without a suffix, of the file for the object at ``path`` in the mount at ``point``."""
    if path.startswith("sys/policies/"):
        return "policies"
    if path.startswith("sys/grants/"):
        return "grants"
    if point == "sys":
        return "server"
    return point if point == "identity" or point.startswith("auth/") else f"mounts/{point}"


def _is_builtin_default(resource: Resource, actual: Data) -> bool:
    if resource.path == "sys/policies/acl/default":
        return actual.get("policy") == builtin.DEFAULT
    if resource.path == "sys/auth/token":
        return not any(value for name, value in actual["config"].items() if name != "token_type")
    if resource.path == "sys/quotas/config":
        exempt = actual.get("rate_limit_exempt_paths")
        return exempt == [*DEFAULT_EXEMPT_PATHS] and not any(value for value in actual.values() if value is not exempt)
    return is_unmodified_builtin(resource.path, actual)


def _hidden_secret_warnings(resource: Resource, actual: Data) -> list[str]:
    """Return a warning for each secret of which the server returns only that it is set."""
    return [
        f"The {name.removesuffix('_set')} of {resource.path} was not exported, because the server does not return it. "
        "Add it to the file before you apply that, or the object will not work on another server."
        for name, value in actual.items()
        if name.endswith("_set") and value is True
    ]


def _is_safeguard(name: str, value: Any) -> bool:
    """Return whether a flag of a role has its restrictive value, which a later export must be able to restore."""
    if name in _UNRESTORABLE_FLAGS:
        return False
    return value is False if name.startswith("allow_") else value is True and name.startswith(_SAFEGUARD_PREFIXES)


def _foreign_webhook_warning(resource: Resource, actual: Data) -> str:
    """Return a warning if the object is a webhook that could gain access if the caller created it again.

    Files cannot name an owner: a webhook belongs to the token that applies them. Nobody has more access than root.
    """
    if not resource.path.startswith("sys/events/webhooks/"):
        return ""
    if actual.get("owned_by_caller") or "root" in (actual.get("owner") or {}).get("policies", ()):
        return ""
    return (
        f"{resource.path} was not exported, because it belongs to another user. Applying it would send your events to "
        "that user's URL."
    )


def write_files(
    directory: Path, parts: Iterable[FilePart], mode: int, encrypt: Callable[[Path, str], str] | None = None
) -> int:
    """Write files to ``directory`` as YAML, one part at a time, and return their number. If given, ``encrypt`` is
    called with each file's path and whole text. Raises ConfigFilesError if a file cannot be written.
    """
    used_paths: set[str] = set()
    try:
        for name, parts_of_file in groupby(parts, itemgetter(0)):
            file = directory / _assign_file_path(name, used_paths)
            texts: Iterable[str] = (_part_as_yaml(declared) for _, declared in parts_of_file)
            texts = [encrypt(file, "".join(texts))] if encrypt else texts
            file.parent.mkdir(parents=True, exist_ok=True)
            write_private(file, map(str.encode, texts), mode)
    except OSError as error:
        raise ConfigFilesError(f"{error.filename or directory} cannot be written: {error.strerror}") from None
    return len(used_paths)


def _part_as_yaml(declared: Mapping[str, Any]) -> str:
    """Return objects as YAML that further objects can be appended to."""
    text = as_yaml({as_key(path): fields for path, fields in declared.items()})
    # After a string with trailing empty lines, the library marks the end of the document.
    return text.removesuffix("...\n") if text.endswith("\n...\n") else text


def _assign_file_path(name: str, used_paths: set[str]) -> str:
    """Return a safe relative path for a file, and add it to ``used_paths``. Names from the server can contain
    anything.
    """
    directory, slash, rest = name.partition("/")
    path = base_path = directory + slash + _UNSAFE_FILE_CHARS.sub("-", rest)
    while path.lower() in used_paths:
        path = f"{base_path}-{len(used_paths)}"
    used_paths.add(path.lower())
    return f"{path}.yaml"
