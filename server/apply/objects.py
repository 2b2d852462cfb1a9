"""Reads, compares and writes server objects.

Most objects can be written in the form in which they are read (``Resource``). The subclasses handle the others.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any, ClassVar, Final, override

from ...framework.routes import Loss
from .api import Api, ApiError
from .api_schema import ApiSchema
from .compare import has_other_settings, is_equivalent
from .entry import Data
from .paths import ExactPath
from .references import map_strings
from .special_fields import as_written, password_account_field, preserved_fields, request_for

_NOT_FOUND_STATUSES: Final = (400, 404)
"""The status codes with which servers report that an object does not exist."""

_NOT_READABLE_MESSAGE: Final = (
    "this path cannot be read, so it is an operation and not an object. Run it with: caveau write"
)


_AUDIT_DEVICE_FIELDS: Final = ("type", "description", "options", "local")


class Resource:
    """An object at an API ``path``. Fields that are not written keep their values.

    ``generic_path`` selects the special cases for its type of mount (see ``request_for``).
    """

    is_fully_readable: ClassVar[bool] = False
    """Whether a read returns everything that was written."""

    def __init__(self, api: Api, path: str, generic_path: str = "") -> None:
        self.api = api
        self.path = path
        self._generic_path = generic_path

    @property
    def name(self) -> str:
        """The name by which users know the object."""
        return str(self.path)

    @property
    def api_path(self) -> str:
        """The API path at which the object is deleted."""
        return str(self.path)

    @property
    def key(self) -> str:
        """What distinguishes the object from all others, however a file spells its path."""
        return self.path

    async def deletion_loss(self, description: ApiSchema) -> Loss:
        """Return what is lost if the object is deleted."""
        return description.deletion_loss(self.api_path)

    async def read(self) -> Data | None:
        try:
            data = await self.api.read(self.api_path)
        except ApiError as error:
            if error.status in _NOT_FOUND_STATUSES:
                return None
            raise ApiError(_NOT_READABLE_MESSAGE, error.status) if error.status == 405 else error from None
        if data is not None:  # Database engines return top-level request fields inside connection_details.
            data = as_written(self._generic_path, {**(data.get("connection_details") or {}), **data})
        return data

    def changed_fields(self, fields: Mapping[str, Any], actual: Data) -> list[str]:
        """Return the names of the fields whose values differ from the server's."""
        return [
            name
            for name, value in fields.items()
            if name not in actual or not _field_matches(name, value, actual[name])
        ]

    async def write(self, fields: Mapping[str, Any], actual: Data | None) -> None:
        """Create the object, or update it if ``actual``, its current data, is not None."""
        preserved = preserved_fields(self._generic_path, fields, actual)
        await self.api.write(self.api_path, request_for(self._generic_path, {**preserved, **fields}))

    def passwords_to_skip(self, unchanged: Iterable[str], fields: Mapping[str, Any], actual: Data) -> frozenset[str]:
        """Return the password fields that must not be rewritten, because they may have been changed or rotated since.

        ``unchanged`` are the fields whose value in the files is the same as at the last write. The result is empty if
        the account that the password belongs to has changed.
        """
        account = password_account_field(self._generic_path)
        if account is None or (account in fields and not is_equivalent(fields[account], actual.get(account))):
            return frozenset()
        return frozenset(name for name in unchanged if name not in actual)

    async def delete(self) -> None:
        await self.api.delete(self.api_path)


class PolicyResource(Resource):
    """An ACL policy, at either of its two paths."""

    @property
    @override
    def key(self) -> str:
        return canonical_policy_path(self.path)

    @override
    async def write(self, fields: Mapping[str, Any], actual: Data | None) -> None:
        """Write the policy. With ``cas_required``, raises ApiError if it has changed since it was read."""
        current = actual or {}
        if is_equivalent(fields.get("cas_required"), True) or current.get("cas_required"):
            fields = {"cas": current.get("version", -1), **fields}  # -1 means that it must not exist
        await super().write(fields, actual)


class SecretMetadataResource(Resource):
    """The metadata of a KV v2 secret."""

    @override
    async def write(self, fields: Mapping[str, Any], actual: Data | None) -> None:
        """Write the metadata. With ``metadata_cas_required``, raises ApiError if it has changed since it was read."""
        current = actual or {}
        if is_equivalent(fields.get("metadata_cas_required"), True) or current.get("metadata_cas_required"):
            fields = {"metadata_cas": current.get("current_metadata_version", 0), **fields}
        await super().write(fields, actual)


def canonical_policy_path(path: str) -> str:
    """Return ``path`` with the legacy prefix of policies replaced. Other paths are unchanged."""
    return re.sub("^sys/policy(?=/|$)", "sys/policies/acl", path)


class NestedConfigResource(Resource):
    """Settings that are read through their parent object, such as ``transit/keys/NAME/config``."""

    @override
    async def read(self) -> Data | None:
        return await self.api.read(self.path.rpartition("/")[0])


class SecretResource(Resource):
    """A KV secret, addressed as in ``caveau kv put``. A write replaces all of its fields."""

    is_fully_readable = True

    def __init__(self, api: Api, path: str, mount: str, version: int) -> None:
        super().__init__(api, path)
        self._is_versioned = version == 2
        self._mount = mount
        self._version = 0  # the version last read, for check-and-set

    @property
    @override
    def api_path(self) -> str:
        return f"{self._mount}/data{self.path.removeprefix(self._mount)}" if self._is_versioned else self.name

    @property
    @override
    def key(self) -> str:
        return self.api_path

    @override
    async def read(self) -> Data | None:
        """Return the secret's fields, or None if it does not exist or is deleted. For KV version 2, also record its
        current version.
        """
        response = await self.api.read(self.api_path)
        if response is None or not self._is_versioned:
            return response
        self._version = (response.get("metadata") or {}).get("version") or 0
        data: Data | None = response.get("data")  # None if this version is deleted
        return data

    @override
    def changed_fields(self, fields: Mapping[str, Any], actual: Data) -> list[str]:
        """Return the sorted names of the fields that a write would add, change or remove. ``fields`` is the declared
        secret, and ``actual`` the one on the server.
        """
        return [
            name for name in sorted({*fields, *actual}) if name not in actual or fields.get(name, ...) != actual[name]
        ]

    @override
    async def write(self, fields: Mapping[str, Any], actual: Data | None) -> None:
        """Write the secret. In KV v2, raises ApiError if the secret has changed since it was read."""
        versioned = {"data": fields, "options": {"cas": self._version}}
        await self.api.write(self.api_path, versioned if self._is_versioned else fields)


class MountResource(Resource):
    """A secrets engine, an auth method or an audit device."""

    _ALIASES: Final = {"kv-v2": ("kv", "2"), "kv-v1": ("kv", "1"), "generic": ("kv", "1")}

    @override
    async def deletion_loss(self, description: ApiSchema) -> Loss:
        """Return what is lost if the mount is disabled. A server with ``keep_deleted_for`` can restore its data."""
        if self.path.startswith("sys/audit/"):
            return await super().deletion_loss(description)
        point = self.path.removeprefix("sys/").removeprefix("mounts/")
        try:
            actual = await self.api.read(f"sys/internal/ui/mounts/{point}") or {}
        except ApiError:  # denied if the token has no access to the mount
            return "data"
        return "details" if actual.get("keep_deleted_for") else "data"

    @override
    async def read(self) -> Data | None:
        """Return this mount's entry in the server's mount table, or None. A KV mount always has the type ``kv`` and an
        explicit version.
        """
        table, _, name = self.path.removeprefix("sys/").partition("/")
        mount: Data | None = (await self.api.read(f"sys/{table}") or {}).get(f"{name}/")
        if mount is not None and mount.get("type") in ("kv", "generic"):  # "generic" is the old name of "kv"
            # "secrets enable kv" sets no version, which means 1
            return {**mount, "type": "kv", "options": {"version": "1", **(mount.get("options") or {})}}
        return mount

    def _normalize(self, fields: Mapping[str, Any]) -> Data:
        """Return ``fields`` in the form in which the server returns them, with type aliases such as ``kv-v2``
        resolved.
        """
        desired: Data = {"config": {}, "options": {}, **fields}
        if kind := self._ALIASES.get(str(desired.get("type"))):
            desired |= {"type": kind[0], "options": {"version": kind[1], **desired["options"]}}
        return desired

    @override
    def changed_fields(self, fields: Mapping[str, Any], actual: Data) -> list[str]:
        """Return the names of the declared ``fields`` that differ from the ``actual`` mount. In nested settings such as
        ``config``, only the declared keys are compared.
        """
        changed = []
        for name, value in self._normalize(fields).items():
            before = actual.get(name)
            if isinstance(value, Mapping):  # undeclared settings keep their values
                changed += [name] * has_other_settings(value, before or {})
            elif not is_equivalent(value, before):
                changed.append(name)
        return changed

    @override
    async def write(self, fields: Mapping[str, Any], actual: Data | None) -> None:
        """Enable the mount, tune it, or replace it if it is an audit device. Raises ApiError if its type differs."""
        if actual is None:
            await self.api.write(self.path, fields)
            if lockout := (fields.get("config") or {}).get("user_lockout_config"):  # Vault accepts it only in a tune
                await self._tune({"user_lockout_config": lockout})
        elif "type" in (changed := self.changed_fields(fields, actual)):
            raise ApiError(
                f"the existing mount has type {actual.get('type')}. To change the type, first disable the "
                "mount, which deletes its data",
                400,
            )
        elif self.path.startswith("sys/audit/"):  # audit devices cannot be updated
            await self._replace_audit_device(
                {**fields, "options": {**(actual.get("options") or {}), **(fields.get("options") or {})}}, actual
            )
        else:
            desired = self._normalize(fields)
            settings: Data = {name: desired[name] for name in ("description", "options") if name in changed}
            await self._tune({**desired["config"], **settings})

    async def _replace_audit_device(self, fields: Data, actual: Data) -> None:
        """Recreate an audit device. If the server rejects ``fields``, restore the old device and raise ApiError."""
        await self.api.delete(self.path)
        try:
            await self.api.write(self.path, fields)
        except ApiError:
            await self.api.write(self.path, {name: actual[name] for name in _AUDIT_DEVICE_FIELDS if name in actual})
            raise

    async def _tune(self, settings: Data) -> None:
        """Write ``settings`` to the mount's ``tune`` endpoint, renaming the user lockout fields as it expects."""
        if lockout := settings.get("user_lockout_config"):  # its fields are read with a "user_" prefix, written without
            settings["user_lockout_config"] = {name.removeprefix("user_"): value for name, value in lockout.items()}
        await self.api.write(f"{self.path}/tune", settings)


class GeneratedIdResource(Resource):
    """An object whose ID is generated by the server, and which files identify by some of its fields."""

    FOLDERS: Final = {
        "identity/entity-alias": ("identity/entity-alias/id", ("name", "mount_accessor")),
        "identity/group-alias": ("identity/group-alias/id", ("name", "mount_accessor")),
        "identity/mfa/method/duo": ("identity/mfa/method/duo", ("method_name",)),
        "identity/mfa/method/okta": ("identity/mfa/method/okta", ("method_name",)),
        "identity/mfa/method/pingid": ("identity/mfa/method/pingid", ("method_name",)),
        "identity/mfa/method/totp": ("identity/mfa/method/totp", ("method_name",)),
    }
    """For each creation path, the path that lists the objects and the fields that identify one."""

    def __init__(self, api: Api, path: str, fields: Mapping[str, Any], ids: Mapping[str, Data]) -> None:
        super().__init__(api, path, path)
        self._folder, self._keys = self.FOLDERS[path]
        self.identifying_fields = {name: fields[name] for name in self._keys if name in fields}
        """The fields that identify the object."""
        self._id = next((id for id, info in ids.items() if self._matches(info)), "")

    def _matches(self, info: Mapping[str, Any]) -> bool:
        identifying = self.identifying_fields.items()
        return bool(identifying) and all(
            str(info.get(name, info.get("name"))) == str(value) for name, value in identifying
        )

    @property
    @override
    def name(self) -> str:
        return self.display_name(self.path, self.identifying_fields)

    @property
    @override
    def api_path(self) -> str:
        return f"{self._folder}/{self._id}"

    @property
    @override
    def key(self) -> str:
        """The path with the ID, because aliases on different mounts can have the same name."""
        return self.api_path if self._id else self.name

    @classmethod
    def split_reference(cls, path: str) -> tuple[str, str] | None:
        """Return the creation path and the name if ``path`` refers to such an object. The name may contain slashes."""
        folder = next((folder for folder in cls.FOLDERS if path.startswith(f"{folder}/")), None)
        name = path.removeprefix(f"{folder}/")
        is_id_path = name.startswith("id/") and not isinstance(path, ExactPath)
        return None if folder is None or is_id_path else (folder, name)

    @classmethod
    def display_name(cls, path: str, fields: Mapping[str, Any]) -> str:
        return f"{path} {fields.get(cls.FOLDERS[path][1][0])}" if path in cls.FOLDERS else path

    @override
    async def read(self) -> Data | None:
        """Return the object's data, or None if it does not exist or its ID is unknown. An identifying field that the
        server omits is filled in from ``name``.
        """
        data = await self.api.read(self.api_path) if self._id else None
        return data and {**data, **{name: data.get(name, data.get("name")) for name in self._keys}}

    @override
    async def write(self, fields: Mapping[str, Any], actual: Data | None) -> None:
        """Update the object if its ID is known. Otherwise, create it and record the ID that the server generates."""
        preserved = preserved_fields(self._generic_path, fields, actual)
        response = await self.api.write(self.api_path if self._id else self.path, {**preserved, **fields})
        self._id = self._id or str(response.get("id") or response.get("method_id") or "")


class CreateOnceResource(Resource):
    """An object that is created once and never updated, such as a CA's key. It is then readable at ``read_path``."""

    READ_PATHS: Final = {
        "pki": {
            "root/generate/internal": "issuer/{issuer_name}",
            "root/generate/exported": "issuer/{issuer_name}",
            "root/generate/kms": "issuer/{issuer_name}",
            "config/ca": "issuer/default",  # imports a CA
        },
        "ssh": {"config/ca": "config/ca"},
    }

    def __init__(self, api: Api, path: str, read_path: str) -> None:
        super().__init__(api, path)
        self._read_path = read_path

    @override
    async def read(self) -> Data | None:
        """Return the data at ``read_path``, or None if the object has not been created yet."""
        try:
            return await self.api.read(self._read_path)
        except ApiError as error:
            if error.status in (*_NOT_FOUND_STATUSES, 500):  # Vault returns 500 for a missing issuer
                return None
            raise

    @override
    def changed_fields(self, fields: Mapping[str, Any], actual: Data) -> list[str]:
        return []


def _field_matches(name: str, desired: Any, actual: Any) -> bool:
    """Return whether a field already has the desired value. Policy names are compared in lower case."""
    if is_equivalent(desired, actual):
        return True
    # servers lowercase them
    return name.endswith("policies") and is_equivalent(map_strings(desired, str.lower), actual)
