"""Finds what the owner of the new server needs to log in and administer it, which a copy never changes.

The owner is the user of the token that runs the copy. On a server from ``caveau setup``, it is also ``admin``.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

from ..cli.http.async_api import HttpApi
from ..server.apply.api import ApiError
from ..server.apply.compare import is_equivalent

CONFIGURATION_PATH = "sys/config/state/sanitized"
_POLICIES_PATH = "sys/policies/acl"
_SETUP_USER = "admin"
_OWNER_FIELDS = ("canonical_id", "entity_id")
_GRANTING_FIELDS = ("policies", "token_policies", "allowed_policies", "allowed_policies_glob", "value")

Data = Mapping[str, Any]


@dataclass
class Owner:
    """The owner's objects in one namespace of the new server."""

    paths: set[str] = field(default_factory=set)
    """The policies, accounts, entities, groups, aliases and login enforcements, each with all paths below it."""
    ids: set[str] = field(default_factory=set)  # of the entities, groups and MFA methods
    auth_mounts: dict[str, Data] = field(default_factory=dict)  # the entries in the mount table, by path
    ca_mounts: set[str] | None = field(default_factory=set)
    """The mounts that issue the server's own TLS certificates, or None if the token may not read the listeners."""
    other_policies: set[str] = field(default_factory=set)  # the names of those that differ on the old server

    def has(self, path: str) -> bool:
        """Return whether ``path`` is one of the owner's objects, or belongs to one."""
        path = path.lower().rstrip("/")
        return any(f"{path}/".startswith(f"{own}/") for own in self.paths) or not self.ids.isdisjoint(path.split("/"))

    def has_mount(self, path: str) -> bool:
        return path in self.auth_mounts or path in (self.ca_mounts or ())

    def is_changed_by(self, path: str, data: Data) -> bool:
        """Return whether a write changes one of the owner's objects, or gives them an alias, a group or a TOTP key."""
        if not path.startswith(("auth/", "identity/", "sys/")):  # A secret can have fields of any name.
            return False
        accessors = {mount["accessor"] for path, mount in self.auth_mounts.items() if self.has(path)}
        is_external_group = path.startswith("identity/group-alias") and data.get("mount_accessor") in accessors
        return self.has(path) or is_external_group or any(data.get(name) in self.ids for name in _OWNER_FIELDS)

    def assigned_by(self, path: str, data: Data) -> list[str]:
        """Return those of ``other_policies`` that a write gives to somebody."""
        if not path.startswith(("auth/", "identity/")):
            return []
        values = [data.get(name) or () for name in _GRANTING_FIELDS]
        names = [name for value in values for name in (value.split(",") if isinstance(value, str) else value)]
        patterns = [name.strip().lower() for name in names]
        return sorted(own for own in self.other_policies if any(fnmatchcase(own, pattern) for pattern in patterns))

    def is_covered_by(self, enforcement: Data) -> bool:
        """Return whether a login enforcement applies to one of the owner's logins."""
        own = self.ids.union(*((mount["accessor"], mount["type"]) for mount in self.auth_mounts.values()))
        fields = "auth_method_accessors", "auth_method_types", "identity_entity_ids", "identity_group_ids"
        return any(not own.isdisjoint(enforcement.get(name) or ()) for name in fields)


async def find_owner(old: HttpApi, new: HttpApi, *, copies_access: bool) -> Owner:
    """Raises ApiError. Unless the run ``copies_access``, that is, policies or logins, the token needs no lookup."""
    owner = Owner(ca_mounts=await _ca_mounts(new))
    if not copies_access:
        return owner
    search, token = _Search(new, owner, await _read(new, "sys/auth")), await new.read("auth/token/lookup-self") or {}
    if (token.get("namespace_path") or "").strip("/") == new.namespace.strip("/"):
        search.policies.update(token.get("policies") or ())
        await search.add_holder("entity", token.get("entity_id") or "")
    if not new.namespace and "port" in ((await _read(new, "sys/config/address")).get("metadata") or {}):
        await search.add_setup_user()
    await search.add_enforcements()
    for name in search.policies - {"root"}:
        path = f"{_POLICIES_PATH}/{name}"
        owner.paths.add(path)
        texts = [(await _read(server, path)).get("policy") for server in (old, new)]
        if name != "default" and not is_equivalent(*texts):  # Everybody has that one, so it makes no administrator.
            owner.other_policies.add(name)
    return owner


@dataclass
class _Search:
    """Follows the references from a login to everything that it depends on."""

    server: HttpApi
    owner: Owner
    auth_table: Data
    policies: set[str] = field(default_factory=set)

    async def add_setup_user(self) -> None:
        if not (mount := self.auth_table.get("userpass/")):
            return
        await self._add_login({"mount_accessor": mount["accessor"], "name": _SETUP_USER})
        for alias in (await self.server.list("identity/entity-alias/id")).values():
            if (alias["mount_accessor"], alias["name"].lower()) == (mount["accessor"], _SETUP_USER):
                await self.add_holder("entity", alias["canonical_id"])

    async def add_holder(self, kind: str, id: str) -> None:
        """Add an entity or a group, with its aliases and the groups above it."""
        if not id or id in self.owner.ids:
            return
        self.owner.ids.add(id)
        holder = await _read(self.server, f"identity/{kind}/id/{id}")
        self.policies.update(holder.get("policies") or ())
        for alias in filter(None, (*(holder.get("aliases") or ()), holder.get("alias"))):
            self.owner.paths.add(f"identity/{kind}-alias/id/{alias['id']}")
            if kind == "entity":
                await self._add_login(alias)
        for group_id in (*(holder.get("group_ids") or ()), *(holder.get("parent_group_ids") or ())):
            await self.add_holder("group", group_id)

    async def _add_login(self, alias: Data) -> None:
        for point, mount in self.auth_table.items():
            if mount["accessor"] != alias["mount_accessor"] or mount["type"].removeprefix("ns_") == "token":
                continue
            mount_path = f"auth/{point.rstrip('/')}"
            self.owner.auth_mounts[mount_path] = mount
            names = {"userpass": alias["name"], "approle": (alias.get("metadata") or {}).get("role_name")}
            if not (name := names.get(mount["type"])):
                self.owner.paths.add(mount_path.lower())  # The login depends on the mount's settings, roles and groups.
                continue
            path = f"{mount_path}/{'users' if mount['type'] == 'userpass' else 'role'}/{name}"
            self.owner.paths.add(path.lower())
            account = await _read(self.server, path)
            self.policies.update(account.get("token_policies") or ())
            if account and not account.get("token_no_default_policy"):
                self.policies.add("default")

    async def add_enforcements(self) -> None:
        folder = "identity/mfa/login-enforcement"
        for name in (await _read(self.server, folder, {"list": "true"})).get("keys") or () if self.owner.ids else ():
            if self.owner.is_covered_by(enforcement := await _read(self.server, f"{folder}/{name}")):
                self.owner.paths.add(f"{folder}/{name}".lower())
                self.owner.ids.update(set(enforcement["mfa_method_ids"]) - {"passkey"})


async def _ca_mounts(server: HttpApi) -> set[str] | None:
    if server.namespace:
        return set()
    try:
        listeners: Iterable[Data] = (await server.read(CONFIGURATION_PATH) or {}).get("listeners") or ()
    except ApiError as error:
        if error.status != 403:
            raise
        return None
    return {str((listener.get("config") or {}).get("tls_acme_ca_directory")).strip("/") for listener in listeners}


async def _read(server: HttpApi, path: str, query: dict[str, Any] | None = None) -> Data:
    """A denied read returns nothing. The copy reads an object before it writes it, so it cannot change that one."""
    try:
        return await server.read(path, query) or {}
    except ApiError as error:
        if error.status != 403:
            raise
        return {}
