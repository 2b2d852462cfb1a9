"""Replaces the IDs in an export, which differ on every server, with references to their objects.

An ID that no reference can replace stays as it is, with a warning.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from .entry import Data
from .identity_objects import EntityResource, GrantsResource
from .objects import GeneratedIdResource, Resource
from .paths import HOLDER_PATH, ExactPath, as_reference
from .references import DOLLAR, escape_references, iter_strings, map_strings

ID_FIELDS: Final = ("id", "client_id")
"""Fields of identity objects whose values are specific to this server."""
_UUID: Final = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_POSSIBLE_ID: Final = re.compile(rf"(?<!\$)(\$*)({_UUID}|(?:(?!{_UUID})[\w-]){{8,}})")
"""A UUID or another long word, such as the accessor of a mount, with the dollar signs before it."""
_GENERATED_ID: Final = re.compile(rf"{_UUID}|[A-Za-z0-9]{{26,}}")
_GENERATED_ENTITY_NAME: Final = re.compile("entity_[0-9a-f]{8}")
"""Matches the names of entities that were created automatically by a login."""
_ENTITY_ID_FIELDS: Final = ("entity_ids", "identity_entity_ids")
"""Fields in which login enforcements and OIDC assignments refer to entities."""
_DEPENDENCY_FIELDS: Final = ("canonical_id", "custom_metadata", "member_entity_ids", "member_group_ids", "metadata")
_ENTITY_ALIASES: Final = "identity/entity-alias"

Objects = Sequence[tuple[Resource, Data]]
"""The objects of a server, with their data."""


class ExportedIds:
    """The references for the IDs of one namespace. ``warn`` is called for each ID that has to stay."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._references: dict[str, str] = {}  # by ID; empty if no reference identifies the object
        self._mounts: dict[str, tuple[str, str]] = {}  # the path and the type, by accessor
        self._role_ids: dict[tuple[str, str], str] = {}  # references, by the path of the mount and the role ID
        self._client_ids: dict[str, str] = {}  # references; a chosen ID is an ordinary word in other fields
        self._merged: dict[str, str] = {}  # the IDs of entities, by those of the entities that were merged into them
        self._needs: dict[str, set[str]] = {}  # the IDs in the fields of each identity object, by its own ID

    def add_mount(self, path: str, mount: Data) -> None:
        """Record a mount. ``path`` begins with the mount table, such as ``sys/auth``."""
        if accessor := mount.get("accessor"):
            self._references[accessor] = as_reference(path, "accessor")
            self._mounts[accessor] = path.removeprefix("sys/"), mount["type"]

    def add_unexported(self, ids: Iterable[str]) -> None:
        """Record the IDs of objects that no export has, such as issuers."""
        self._references |= dict.fromkeys(ids, "")

    def add_objects(self, objects: Objects, role_ids: Mapping[str, str]) -> None:
        """Record the IDs of all objects. ``role_ids`` has those of AppRole roles, by the path of the role."""
        for path, role_id in role_ids.items():
            reference = as_reference(f"{path}/role-id", "role_id")
            self._role_ids[path.rpartition("/role/")[0], role_id] = reference
            if _GENERATED_ID.fullmatch(role_id):
                self._references[role_id] = reference
        identities = [(resource, data) for resource, data in objects if resource.path.startswith("identity/")]
        name_counts = Counter(resource.name for resource, _ in identities)
        for resource, data in identities:
            if client_id := data.get("client_id"):
                self._client_ids[client_id] = as_reference(resource.path, "client_id")
                if _GENERATED_ID.fullmatch(client_id):
                    self._references[client_id] = self._client_ids[client_id]
            if not (id := data.get("id")):
                continue
            # A reference has only the name of an alias, which is not the same everywhere if it is a role ID.
            is_identified = name_counts[resource.name] == 1 and self._mount_of(data)[1] != "approle"
            self._references[id] = as_reference(_reference_path(resource), "id") if is_identified else ""
            self._merged |= dict.fromkeys(data.get("merged_entity_ids") or (), id)
            self._needs[id] = _mentioned_ids([data.get(name) for name in _DEPENDENCY_FIELDS])
        for resource, data in identities:
            if "canonical_id" in data:  # All aliases are one entry, which needs all of their owners.
                self._needs.setdefault(resource.path, set()).update(self._needs[data["id"]])
                self._needs[data["id"]] = {resource.path}

    def omission_warning(self, resource: Resource, data: Data) -> str:
        """Return a warning if an object must be left out, because it would mean something else on another server."""
        if not isinstance(resource, GeneratedIdResource):
            return ""
        mount, kind = self._mount_of(data)
        if kind == "approle" and resource.path == _ENTITY_ALIASES and (mount, data["name"]) not in self._role_ids:
            return (
                f"The alias of {self._references.get(data['canonical_id'])!r} on {mount} was not exported, because it "
                "is not the role ID of a role, or you may not read that role ID."
            )
        if "canonical_id" not in data and not self._references.get(data["id"]):
            return f"{resource.path}/{data['id']} was not exported, because it has no unique method_name. Give it one."
        return ""

    def to_file(self, resource: Resource, data: Data, fields: Data) -> Data:
        """Return the ``fields`` of an object as they are written to a file. ``data`` is the whole object."""
        self.check_path(resource.path)
        for path in fields.get("grants") or () if isinstance(resource, GrantsResource) else ():
            self.check_path(path)
        return {name: self._field(resource, data, name, escape_references(value)) for name, value in fields.items()}

    def check_path(self, path: str) -> None:
        """Warn if a path contains an ID. Files can have references only in values."""
        if not path.startswith("sys/policies/") and not self._references.keys().isdisjoint(_mentioned_ids(path)):
            self._warn(f"The path {path!r} contains an ID that is different on another server. Rename it there.")

    def _field(self, resource: Resource, data: Data, name: str, value: Any) -> Any:
        """Return an escaped ``value`` with references. Fields that hold names, rather than IDs, stay as they are."""
        mount, kind = self._mount_of(data)
        if name == "name" and kind == "approle" and (mount, data["name"]) in self._role_ids:
            return self._role_ids[mount, data["name"]]
        # Only an external provider can report an ID as the name of an alias, for example this server's own.
        is_name = name == "method_name" or (name == "name" and kind in ("", "userpass"))
        if is_name or name.endswith("policies"):
            return value
        if name == "allowed_client_ids":
            return [self._client_ids.get(id, id) for id in value or ()]
        if name in _ENTITY_ID_FIELDS:  # these still name an entity that was merged into another
            value = list(dict.fromkeys(self._merged.get(id, id) for id in value))
        own_id = data.get("id", "") if name.endswith("metadata") else ""

        def replace(match: re.Match[str]) -> str:
            dollars, id = match.groups()
            if id not in self._references:
                return match[0]
            if self._references[id] and not (own_id and self._depends_on(id, own_id)):
                return DOLLAR * len(dollars) + self._references[id]
            self._warn(f"The {name} of {resource.path!r} contains the ID {id}. Replace it on another server.")
            return match[0]

        return map_strings(value, lambda text: _POSSIBLE_ID.sub(replace, text))

    def _mount_of(self, data: Data) -> tuple[str, str]:
        """Return the path and the type of an alias's mount, or empty strings for any other object."""
        return self._mounts.get(data.get("mount_accessor", ""), ("", "")) if "canonical_id" in data else ("", "")

    def _depends_on(self, id: str, other: str) -> bool:
        """Return whether the object ``id`` can only be created after ``other``, which then cannot refer to it."""
        seen, pending = {id}, [id]
        while pending:
            needed = self._needs.get(pending.pop(), set()) - seen
            seen |= needed
            pending += needed
        return other in seen or not self._needs.get(other, set()).isdisjoint(seen & GeneratedIdResource.FOLDERS.keys())


def login_only_entity_ids(objects: Objects) -> set[str]:
    """Return the IDs of entities that were created by a login, and never customized or referenced."""
    # Their members come from logins.
    external_group_ids = {data.get("id") for _, data in objects if data.get("type") == "external"}
    granted_names, referenced_ids = set[str](), set[str]()
    for resource, data in objects:
        holder = HOLDER_PATH.fullmatch(resource.path)
        if holder and isinstance(resource, GrantsResource):
            granted_names |= {holder["name"]} if holder["kind"] == "entity" else set()
        elif holder or "canonical_id" in data:
            referenced_ids |= _mentioned_ids([data.get("metadata"), data.get("custom_metadata")])
        else:
            referenced_ids |= _mentioned_ids(data)

    def is_customized(entity: Data) -> bool:
        aliases = entity.get("aliases") or ()
        own_ids = {entity["id"], *(entity.get("merged_entity_ids") or ()), *(alias["id"] for alias in aliases)}
        return bool(
            any(entity.get(name) for name in ("disabled", "metadata", "policies"))
            or {*(entity.get("direct_group_ids") or ())} - external_group_ids
            or entity["name"] in granted_names
            or own_ids & referenced_ids
            or len(aliases) > 1
            or any(alias.get("custom_metadata") for alias in aliases)
        )

    entities = (data for resource, data in objects if isinstance(resource, EntityResource))
    return {
        data["id"] for data in entities if _GENERATED_ENTITY_NAME.fullmatch(data["name"]) and not is_customized(data)
    }


def _mentioned_ids(value: Any) -> set[str]:
    """Return the words in ``value`` that may be IDs."""
    texts: Iterable[str] = iter_strings(value)
    return {match[2] for text in texts for match in _POSSIBLE_ID.finditer(text)}


def _reference_path(resource: Resource) -> str:
    """Return the path by which configuration files refer to an object."""
    return ExactPath(resource.name.replace(" ", "/", 1)) if isinstance(resource, GeneratedIdResource) else resource.path
