"""Resolves the subject of a permission test from the files: its policies, its grants, and its identity."""

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from ...common.formats.globs import matches
from ...common.records import record_class
from ..access.policy.kv_grants import KvGrant
from ..identity.store.records import Alias, Entity, Group, Profile
from ..mounts.mounts import Router
from .compare import is_equivalent
from .entry import ConfigFilesError, Data, DeclaredConfig, Entry
from .paths import HOLDER_PATH
from .references import expand_references, is_object, split

_AUTH_ROLE_PATH: Final = re.compile(r"(auth/.+)/(users|roles?|groups|certs|map/\w+)/([^/]+)")
_GROUP_PREFIX: Final = "identity/group/name/"


@record_class(frozen=True, slots=True)
class Subject:
    """The policies and the identity that a permission test is evaluated for."""

    policies: tuple[str, ...]
    identity: Profile | None = None


class SubjectResolver:
    """Finds the subjects of tests. ``mount_types`` has the type of each mount, by its path.

    IDs do not exist until the files are applied, so references to them are replaced with placeholders. ``objects``
    holds the fields of every declared object, by path.
    """

    def __init__(self, config: DeclaredConfig, router: Router, mount_types: Mapping[str, str]) -> None:
        def value(name: str) -> Any:
            return _placeholder(*split(name)) if is_object(name) else config.variables[name]

        filled = [(entry.path, expand_references(entry.fields, value)) for entry in config.entries]
        self.objects: dict[str, Data] = dict(filled)
        self._router = router
        self._mount_types = mount_types
        self._aliases = [fields for path, fields in filled if path == "identity/entity-alias"]
        self._paths_by_id = {_placeholder(path, "id"): path for path in self.objects}

    def find(self, test: Entry) -> list[Subject]:
        """Return the subjects of a test. ``test.path`` is a user, role, entity or group, or a list of policy names.

        A role has several if the files declare several entities that log in with it. Raises ConfigFilesError if the
        path is not declared or is none of these.
        """
        if not is_object(test.path):
            return [Subject(tuple(_parse_names(test.path)))]
        fields = self.objects.get(test.path)
        if fields is None:
            raise ConfigFilesError(f"{test.origin}: {test.path} is not declared in any file")
        if test.path.startswith("identity/"):
            return [self._identity_subject(_placeholder(test.path, "id"), ())]
        login = _AUTH_ROLE_PATH.fullmatch(test.path)
        if login is None:
            raise ConfigFilesError(f"{test.origin}: {test.path} is not a user, role, entity or group")
        policies = _parse_names(fields.get("token_policies") or fields.get("policies") or fields.get("value") or ())
        if not fields.get("token_no_default_policy"):
            policies.append("default")
        mount, name = login[1], login[3]
        accessor = _placeholder(f"sys/{mount}", "accessor")
        metadata = {"username": name, "role_name": name, "role": name}
        subjects = []
        for declared in self._aliases:
            alias_name = str(declared.get("name"))
            if declared.get("mount_accessor") == accessor and self._logs_in_as(mount, test.path, alias_name):
                alias = Alias("", alias_name, accessor, 0, 0, metadata, declared.get("custom_metadata") or {})
                subjects.append(self._identity_subject(str(declared.get("canonical_id")), policies, alias))
        new_entity = Entity("", "", 0, 0, aliases=(Alias("", name, accessor, 0, 0, metadata),))
        return subjects or [Subject(tuple(policies), Profile.of(new_entity, {}, ()))]

    def _logs_in_as(self, mount: str, path: str, alias_name: str) -> bool:
        """Return whether a login with the user or role at ``path`` can have this alias."""
        fields, kind = self.objects[path], self._mount_types.get(mount)
        if kind == "approle":
            chosen_ids = (fields.get("role_id"), self.objects.get(f"{path}/role-id", {}).get("role_id"))
            return alias_name in (_placeholder(f"{path}/role-id", "role_id"), *map(str, filter(None, chosen_ids)))
        if kind == "kubernetes" and fields.get("alias_name_source") == "serviceaccount_name":
            namespace, _, account = alias_name.partition("/")
            namespaces = tuple(_parse_names(fields.get("bound_service_account_namespaces") or ()))
            accounts = tuple(_parse_names(fields.get("bound_service_account_names") or ()))
            return matches(namespace, namespaces) and matches(account, accounts)
        if kind in ("jwt", "oidc") and fields.get("user_claim") == "sub" and fields.get("bound_subject"):
            return alias_name == str(fields["bound_subject"])
        return alias_name.lower() == path.rpartition("/")[2].lower()

    def _identity_subject(self, id: str, policies: Iterable[str], *aliases: Alias) -> Subject:
        """Return the subject for an entity or group, including the policies and grants of all its groups."""
        path = self._paths_by_id.get(id, "")
        fields = self.objects.get(path, {})
        names = [*policies, *_parse_names(fields.get("policies") or ())]
        groups = {}
        for group_path in self._groups(id):
            group = self.objects[group_path]
            names += _parse_names(group.get("policies") or ())
            groups[group_path] = Group(
                _placeholder(group_path, "id"), group_path.removeprefix(_GROUP_PREFIX), 0, 0,
                metadata=group.get("metadata") or {}, grants=self._grants(_placeholder(group_path, "id")),
            )  # fmt: skip
        entity = Entity(
            id, path.partition("/name/")[2], 0, 0, fields.get("metadata") or {}, aliases=aliases,
            disabled=is_equivalent(fields.get("disabled"), True), grants=self._grants(id),
        )  # fmt: skip
        return Subject(tuple(dict.fromkeys(names)), Profile.of(entity, groups, ()))

    def _grants(self, holder_id: str) -> tuple[KvGrant, ...]:
        for path, fields in self.objects.items():
            holder = path.replace("sys/grants/", "identity/", 1)
            if path.startswith("sys/grants/") and _placeholder(holder, "id") == holder_id:
                levels = fields.get("grants") or {}
                if not isinstance(levels, Mapping):
                    raise ConfigFilesError(f"the grants of {holder} must be a mapping of paths to levels")
                found = [(self._router.match(str(secret)), str(level)) for secret, level in levels.items()]
                return tuple(KvGrant(match[0].entry.uuid, match[1], level) for match, level in found if match)
        return ()

    def _groups(self, member: str, seen: frozenset[str] = frozenset()) -> Iterator[str]:
        """Yield the paths of the declared groups that contain ``member``, directly or through other groups."""
        for path, fields in self.objects.items():
            if path.startswith(_GROUP_PREFIX) and path not in seen and member in _members(fields):
                yield path
                yield from self._groups(_placeholder(path, "id"), seen | {path})


def _members(group: Mapping[str, Any]) -> list[str]:
    return [id for name in ("member_entity_ids", "member_group_ids") for id in _parse_names(group.get(name) or ())]


def _placeholder(path: str, field: str) -> str:
    """Return a value for an object's field that is valid in a policy template, and that no other object has."""
    canonical = path.lower() if HOLDER_PATH.fullmatch(path) else path  # such names are not case-sensitive
    readable = re.sub(r"\W", "_", f"{canonical}.{field}")
    return f"{readable}_{hashlib.sha256(canonical.encode()).hexdigest()[:16]}"


def _parse_names(value: Any) -> list[str]:
    """Return the names in a list or a comma-separated string."""
    if not isinstance(value, list | tuple):
        return [name.strip() for name in str(value).split(",") if name.strip()]
    return [name for item in value for name in _parse_names(item)]
