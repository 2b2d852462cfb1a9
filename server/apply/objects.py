"""How objects are read and written.

Most can be written as they are read (``Plain``). The other classes are for those where the API needs more than that.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any, ClassVar, Final, TypeVar

from ...framework.routes import Loss
from .api import Api, Refused
from .compare import same
from .description import Description
from .entry import Data
from .references import each_text

_ABSENT: Final = (400, 404)
"""How servers say that there is no such object."""

_COMMAND: Final = "this is a command and not an object, since it cannot be read. Run it with: caveau write"


_OF_DEVICES: Final = ("type", "description", "options", "local")


class Plain:
    """An object at ``path``. The fields that are not written keep their values. ``place``: see ``request_for``."""

    exact: ClassVar[bool] = False
    """Whether the server shows all that was written."""

    def __init__(self, api: Api, path: str, place: str = "") -> None:
        self.api = api
        self.path = path
        self._in_mount = place

    @property
    def name(self) -> str:
        """What users call the object."""
        return self.path

    @property
    def place(self) -> str:
        """The path at which the object is deleted."""
        return self.path

    async def loses(self, description: Description) -> Loss:
        """What is gone if the object is deleted."""
        return description.loses(self.place)

    async def read(self) -> Data | None:
        """What the server has; None if there is no such object."""
        try:
            found = await self.api.read(self.path)
        except Refused as error:
            if error.status in _ABSENT:
                return None
            raise Refused(_COMMAND, error.status) if error.status == 405 else error from None
        if found is not None:  # engines of databases show in a field what was written beside it
            found = as_written(self._in_mount, {**(found.get("connection_details") or {}), **found})
        return found

    def differing(self, fields: Mapping[str, Any], shown: Data) -> list[str]:
        """The names of the fields that must be written."""
        return [name for name, value in fields.items() if name not in shown or not _has(name, value, shown[name])]

    async def write(self, fields: Mapping[str, Any], shown: Data | None) -> None:
        """Create the object, or change it where the server has ``shown``."""
        await self.api.write(self.path, request_for(self._in_mount, {**self._kept(fields, shown), **fields}))

    def _kept(self, fields: Mapping[str, Any], shown: Data | None) -> Data:
        """What has to be written beside ``fields`` so that it stays as it is. Raises Refused if that is not known."""
        answered = _of_place(_REPLACED, self._in_mount)
        if shown is None or answered is None:
            return {}
        for name in answered:
            hidden = name.removesuffix("_set")  # the server only shows whether it has this
            if hidden != name and shown.get(name) and hidden not in fields:
                raise Refused(f"this would remove its {hidden}, which is in no file: add it there", 400)
        decided = {
            other for name, others in _DECIDES.items() for other in others
            if fields.get(name) and not same(fields[name], shown.get(name))
        }  # fmt: skip
        return {name: value for name, value in shown.items() if value is not None and name not in {*answered, *decided}}

    def settled(self, noted: Iterable[str], fields: Mapping[str, Any], shown: Data) -> frozenset[str]:
        """Passwords that must not be written again. ``noted``: fields whose value in the files is still the same. Since
        then, users may have changed their password, and the server that of an account."""
        account = _of_place(_PASSWORDS, self._in_mount)
        if account is None or (account in fields and not same(fields[account], shown.get(account))):
            return frozenset()
        return frozenset(name for name in noted if name not in shown)

    async def delete(self) -> None:
        await self.api.delete(self.place)


class Entity(Plain):
    """An entity. Deleting it only makes its tokens invalid, so they are revoked first, together with their leases."""

    async def delete(self) -> None:
        if (shown := await self.read()) is not None:
            try:
                await self.api.write(f"identity/entity/id/{shown['id']}/sessions/revoke", {"all": True})
            except Refused as error:
                # Vault and earlier releases lack the route, and a token that could delete entities there still can.
                if not error.unsupported and error.status != 403:
                    raise
        await super().delete()


class Beside(Plain):
    """Settings that the server shows with their object: ``transit/keys/NAME/config``."""

    async def read(self) -> Data | None:
        return await self.api.read(self.path.rpartition("/")[0])


class Grants(Plain):
    """The KV grants of an entity or group. A write replaces all of them."""

    exact = True

    def differing(self, fields: Mapping[str, Any], shown: Data) -> list[str]:
        return [] if fields.get("grants") == shown["grants"] else ["grants"]


class Secret(Plain):
    """The fields of a secret, as in ``caveau kv put``. What is written replaces all of them."""

    exact = True

    def __init__(self, api: Api, path: str, mount: str, version: int) -> None:
        super().__init__(api, path)
        self._versions = version == 2
        self._mount = mount
        self._version = 0  # the latest one that was read

    @property
    def place(self) -> str:
        return f"{self._mount}/data{self.path.removeprefix(self._mount)}" if self._versions else self.path

    async def read(self) -> Data | None:
        found = await self.api.read(self.place)
        if found is None or not self._versions:
            return found
        self._version = (found.get("metadata") or {}).get("version") or 0
        data: Data | None = found.get("data")  # None if it is deleted
        return data

    def differing(self, fields: Mapping[str, Any], shown: Data) -> list[str]:
        return [name for name in sorted({*fields, *shown}) if name not in shown or fields.get(name, ...) != shown[name]]

    async def write(self, fields: Mapping[str, Any], shown: Data | None) -> None:
        """Raises Refused if somebody has changed the secret after it was read."""
        versioned = {"data": fields, "options": {"cas": self._version}}
        await self.api.write(self.place, versioned if self._versions else fields)


class Mount(Plain):
    """A secrets engine or an auth method, or an audit device."""

    _ALIASES: Final = {"kv-v2": ("kv", "2"), "kv-v1": ("kv", "1"), "generic": ("kv", "1")}

    async def loses(self, description: Description) -> Loss:
        """A server with ``keep_deleted_for`` can restore mounts."""
        if self.path.startswith("sys/audit/"):
            return await super().loses(description)
        point = self.path.removeprefix("sys/").removeprefix("mounts/")
        try:
            shown = await self.api.read(f"sys/internal/ui/mounts/{point}") or {}
        except Refused:  # who may see nothing in the mount is not told
            return "data"
        return "details" if shown.get("keep_deleted_for") else "data"

    async def read(self) -> Data | None:
        table, _, name = self.path.removeprefix("sys/").partition("/")
        found: Data | None = (await self.api.read(f"sys/{table}") or {}).get(f"{name}/")
        if found is not None and found.get("type") in ("kv", "generic"):  # which is an old name
            # "secrets enable kv" sets no version, which means 1
            return {**found, "type": "kv", "options": {"version": "1", **(found.get("options") or {})}}
        return found

    def _wanted(self, fields: Mapping[str, Any]) -> Data:
        """``fields`` as the server shows them."""
        wanted: Data = {"config": {}, "options": {}, **fields}
        if kind := self._ALIASES.get(str(wanted.get("type"))):
            wanted |= {"type": kind[0], "options": {"version": kind[1], **wanted["options"]}}
        return wanted

    def differing(self, fields: Mapping[str, Any], shown: Data) -> list[str]:
        changed = []
        for name, value in self._wanted(fields).items():
            before = shown.get(name)
            if isinstance(value, Mapping):  # settings that are not named keep their values
                changed += [name] * any(not same(each, (before or {}).get(key)) for key, each in value.items())
            elif not same(value, before):
                changed.append(name)
        return changed

    async def write(self, fields: Mapping[str, Any], shown: Data | None) -> None:
        if shown is None:
            await self.api.write(self.path, fields)
            if lockout := (fields.get("config") or {}).get("user_lockout_config"):  # Vault takes it only now
                await self._tune({"user_lockout_config": lockout})
        elif "type" in (changed := self.differing(fields, shown)):
            raise Refused(f"it has the type {shown.get('type')}. Remove it first, with its data", 400)
        elif self.path.startswith("sys/audit/"):  # devices cannot be changed
            await self._replace(
                {**fields, "options": {**(shown.get("options") or {}), **(fields.get("options") or {})}}, shown
            )
        else:
            wanted = self._wanted(fields)
            settings: Data = {name: wanted[name] for name in ("description", "options") if name in changed}
            await self._tune({**wanted["config"], **settings})

    async def _replace(self, fields: Data, shown: Data) -> None:
        """Raises Refused if the server does not take ``fields``. Then it has the old device again."""
        await self.api.delete(self.path)
        try:
            await self.api.write(self.path, fields)
        except Refused:
            await self.api.write(self.path, {name: shown[name] for name in _OF_DEVICES if name in shown})
            raise

    async def _tune(self, settings: Data) -> None:
        if lockout := settings.get("user_lockout_config"):  # which is shown by other names than it is written
            settings["user_lockout_config"] = {name.removeprefix("user_"): each for name, each in lockout.items()}
        await self.api.write(f"{self.path}/tune", settings)


class Numbered(Plain):
    """An object that gets its id from the server, and is known by some of its fields."""

    FOLDERS: Final = {
        "identity/entity-alias": ("identity/entity-alias/id", ("name", "mount_accessor")),
        "identity/group-alias": ("identity/group-alias/id", ("name", "mount_accessor")),
        "identity/mfa/method/duo": ("identity/mfa/method/duo", ("method_name",)),
        "identity/mfa/method/okta": ("identity/mfa/method/okta", ("method_name",)),
        "identity/mfa/method/pingid": ("identity/mfa/method/pingid", ("method_name",)),
        "identity/mfa/method/totp": ("identity/mfa/method/totp", ("method_name",)),
    }
    """Where objects are created: where they are listed, and the fields that tell one from another."""

    def __init__(self, api: Api, path: str, fields: Mapping[str, Any], ids: Mapping[str, Data]) -> None:
        super().__init__(api, path, path)
        self._folder, self._keys = self.FOLDERS[path]
        self.known = {name: fields[name] for name in self._keys if name in fields}
        """The fields that tell the object from others."""
        self._id = next((id for id, info in ids.items() if self._is(info)), "")

    def _is(self, info: Mapping[str, Any]) -> bool:
        known = self.known.items()
        return bool(known) and all(str(info.get(name, info.get("name"))) == str(value) for name, value in known)

    @property
    def name(self) -> str:
        return self.named(self.path, self.known)

    @property
    def place(self) -> str:
        return f"{self._folder}/{self._id}"

    @classmethod
    def named(cls, path: str, fields: Mapping[str, Any]) -> str:
        """What users call the object that is created at ``path`` with ``fields``."""
        return f"{path} {fields.get(cls.FOLDERS[path][1][0])}" if path in cls.FOLDERS else path

    async def read(self) -> Data | None:
        found = await self.api.read(self.place) if self._id else None
        return found and {**found, **{name: found.get(name, found.get("name")) for name in self._keys}}

    async def write(self, fields: Mapping[str, Any], shown: Data | None) -> None:
        answer = await self.api.write(self.place if self._id else self.path, {**self._kept(fields, shown), **fields})
        self._id = self._id or str(answer.get("id") or answer.get("method_id") or "")


class Once(Plain):
    """Something that is made only once, such as the key of an authority. ``makes`` is the path where it then is."""

    MADE: Final = {
        "pki": {
            "root/generate/internal": "issuer/{issuer_name}",
            "root/generate/exported": "issuer/{issuer_name}",
            "root/generate/kms": "issuer/{issuer_name}",
            "config/ca": "issuer/default",  # which imports an authority
        },
        "ssh": {"config/ca": "config/ca"},
    }

    def __init__(self, api: Api, path: str, makes: str) -> None:
        super().__init__(api, path)
        self._makes = makes

    async def read(self) -> Data | None:
        try:
            return await self.api.read(self._makes)
        except Refused as error:
            if error.status in (*_ABSENT, 500):  # Vault's, of an issuer
                return None
            raise

    def differing(self, fields: Mapping[str, Any], shown: Data) -> list[str]:
        return []


def _has(name: str, wanted: Any, shown: Any) -> bool:
    if same(wanted, shown):
        return True
    return name.endswith("policies") and same(each_text(wanted, str.lower), shown)  # which servers convert, too


Fields = Mapping[str, Any]
T = TypeVar("T")


def request_for(place: str, fields: Fields) -> Data:
    """The body that writes ``fields``. ``place`` is the path in a mount that is named after its type, such as
    ``rabbitmq/roles/shop`` and ``auth/radius/config``."""
    return (_of_place(_CONVERTED, place) or dict)(fields)


def as_written(place: str, shown: Data) -> Data:
    """What a server shows, with the names and units in which it is written. ``place``: see ``request_for``."""
    return (_of_place(_SHOWN, place) or dict)(shown)


def _of_place(table: Mapping[str, T], place: str) -> T | None:
    """What a table has for ``place``, whose last part can be the name of an object."""
    return table.get(place, table.get(f"{place.rpartition('/')[0]}/{{}}"))


def _unless_empty(*names: str) -> Callable[[Fields], Data]:
    return lambda fields: {name: value for name, value in fields.items() if value or name not in names}


def _with(convert: Callable[[Any], Any], *names: str) -> Callable[[Fields], Data]:
    return lambda fields: {name: convert(value) if name in names else value for name, value in fields.items()}


def _labels(value: Any) -> Any:
    return [f"{name}:{label}" for name, label in value.items()] if isinstance(value, Mapping) else value


def _joined(value: Any) -> Any:
    return value if isinstance(value, str) else ",".join(value or ())


def _statements(shown: Fields) -> Data:
    return {**shown, "root_rotation_statements": shown.get("root_credentials_rotate_statements")}


def _json(value: Any) -> Any:
    return value if isinstance(value, str) else json.dumps(value) if value else ""


_CONVERTED: Final[dict[str, Callable[[Fields], Data]]] = {
    "azure/config": _unless_empty("environment"),
    "pki/config/cluster": _unless_empty("aia_path", "path"),
    "rabbitmq/roles/{}": _with(_json, "vhosts", "vhost_topics"),
    "auth/gcp/role/{}": _with(_labels, "bound_labels"),
    "auth/radius/config": _with(_joined, "unregistered_user_policies"),
}
"""With ``{}`` for the name of an object."""
_SHOWN: Final[dict[str, Callable[[Fields], Data]]] = {
    "auth/azure/config": _with(lambda nanoseconds: nanoseconds // 10**9, "max_retry_delay", "retry_delay"),
    "database/config/{}": _statements,
}
_PASSWORDS: Final = {
    "auth/aws/config/client": "access_key",
    "auth/ldap/config": "binddn",
    "auth/userpass/users/{}": "",
    "aws/config/root": "access_key",
    "azure/config": "client_id",
    "database/config/{}": "username",
    "gcp/config": "",
    "ldap/config": "binddn",
}
"""Objects whose password changes without the files, with the field that says whose it is. They keep one that is not
written."""
_REPLACED: Final[dict[str, tuple[str, ...]]] = {
    "auth/jwt/config": ("status",),
    "auth/kubernetes/config": ("token_reviewer_jwt_set",),
    "consul/config/access": (),
    "consul/roles/{}": ("lease", "policies", "policy", "token_type"),
    "identity/mfa/method/{}": ("id", "name", "namespace_id", "namespace_path", "type"),
    "nomad/config/access": (),
    "pki/roles/{}": ("backend",),
    "ssh/roles/{}": (),
    "system/config/cors": ("enabled",),
    "system/policies/acl/{}": ("modified", "name", "version"),
    "system/quotas/config": (),
    "system/quotas/lease-count/{}": ("counter", "name", "type"),
    "system/quotas/rate-limit/{}": ("name", "type"),
}
"""Objects that a request replaces, so that fields which it lacks would be reset, such as limits of a role. With the
names that the server shows, but does not take."""
_KEYS_OF_ISSUER: Final = ("jwks_pairs", "jwks_url", "jwt_validation_pubkeys", "oidc_discovery_url")
_DECIDES: Final = {
    "key_type": ("key_bits", "signature_bits"),
    "lease": ("ttl",),
    "policies": ("consul_policies",),
    "ttl": ("expiration",),
    **{name: tuple(other for other in _KEYS_OF_ISSUER if other != name) for name in _KEYS_OF_ISSUER},
}
"""Fields that do not stay as they are if another one changes."""
