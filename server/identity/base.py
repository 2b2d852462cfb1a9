"""Validation and response formatting that the ``identity/`` routes share."""

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Annotated, Any, Protocol

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, MultipleErrors, existing
from ...framework import Field, Params, Response
from ...framework.leniency import vault_would_reject
from ...framework.storage import ReadView
from ...framework.wire import ANY_CASE, PAIRS
from ..access.policy.policies import normalize_policy_names
from ..access.quotas.enforcement import forbid_revocation_quota
from ..access.requests.request import CoreRequest
from ..mounts.mounts import Mount, MountEntry, Router
from .alias_case import require_same_spelling
from .store.directory import Directory
from .store.records import Alias, Entity, Group

_MAX_METADATA_PAIRS, _MAX_KEY_LENGTH, _MAX_VALUE_LENGTH = 64, 128, 512
_MAX_NAME_LENGTH = 1024
_KEY_PATTERN = re.compile(r"[\x20-\x7e]*")
METADATA = Field(
    "Up to 64 key-value pairs, with keys of up to 128 characters and values of up to 512. They appear in responses and "
    "audit logs, so do not store secrets here.",
    PAIRS,
)


class AliasFormatter:
    """A snapshot of the mounts by accessor, used to format all aliases in a response."""

    def __init__(self, router: Router) -> None:
        self._mounts: dict[str, Mount] = {mount.entry.accessor: mount for mount in router}

    def describe_mount(self, alias: Alias) -> dict[str, str]:
        """Return the accessor, path and type of an alias's mount. The path and type are empty if the mount no longer
        exists.
        """
        mount = self._mounts.get(alias.mount_accessor)
        return {
            "mount_accessor": alias.mount_accessor,
            "mount_path": "" if mount is None else mount.point,
            "mount_type": "" if mount is None else mount.entry.type,
        }

    def format_summary(self, alias: Alias) -> dict[str, str]:
        return {"id": alias.id, "name": alias.name, **self.describe_mount(alias)}

    def entry(self, accessor: str) -> MountEntry | None:
        return mount.entry if (mount := self._mounts.get(accessor)) else None

    def is_same_login(self, first: Alias, second: Alias) -> bool:
        """Return whether the same logins match both aliases. A disabled mount may be case-sensitive."""
        entry = self.entry(first.mount_accessor)
        names = {entry.canonical_alias(alias.name) if entry else alias.name for alias in (first, second)}
        return first.mount_accessor == second.mount_accessor and len(names) == 1

    def require_mount(self, accessor: str) -> None:
        if accessor not in self._mounts:
            raise InvalidRequest(f'invalid mount accessor "{accessor[:128]}"')

    def format_alias(self, alias: Alias, owner_id: str) -> dict[str, Any]:
        """Format an alias for a read response. ``owner_id`` is the ID of its entity or group."""
        return self.format_list_entry(alias, owner_id) | {
            "creation_time": rfc3339(alias.creation_time),
            "custom_metadata": alias.custom_metadata,
            "id": alias.id,
            "last_update_time": rfc3339(alias.last_update_time),
            "merged_from_canonical_ids": alias.merged_from or None,
        }

    def format_list_entry(self, alias: Alias, owner_id: str) -> dict[str, Any]:
        return {
            "canonical_id": owner_id,
            "custom_metadata": alias.custom_metadata or None,
            "local": False,
            "metadata": alias.metadata or None,
            **self.describe_mount(alias),
            "name": alias.name,
        }


def list_response(info: dict[str, Any]) -> Response:
    """Return a list response with ``keys`` and ``key_info``. Raises NotFound if ``info`` is empty."""
    return Response(data={"keys": list(existing(info)), "key_info": info})


def check_name(name: str, old: Entity | Group | Alias | None) -> None:
    """Raise InvalidRequest if a new name is too long. A record from an earlier release or a login may keep its name."""
    if len(name) > _MAX_NAME_LENGTH and (old is None or name != old.name):
        raise InvalidRequest(f"name must not be longer than {_MAX_NAME_LENGTH} characters")


def check_metadata(pairs: Mapping[str, str], label: str) -> Mapping[str, str]:
    """Return ``pairs``, or raise InvalidRequest if they exceed Vault's metadata limits. ``label`` names the field in
    errors.
    """
    if len(pairs) > _MAX_METADATA_PAIRS:
        raise MultipleErrors(
            f"invalid {label}: metadata cannot contain more than {_MAX_METADATA_PAIRS} key/value pairs"
        )
    for key, value in pairs.items():
        if not key:
            problem = "key cannot be blank"
        elif not _KEY_PATTERN.fullmatch(key):
            problem = "key contains invalid characters"
        elif len(key) > _MAX_KEY_LENGTH:
            problem = f"key is too long (limit: {_MAX_KEY_LENGTH} characters)"
        elif len(value) > _MAX_VALUE_LENGTH:
            problem = f"value is too long (limit: {_MAX_VALUE_LENGTH} characters)"
        else:
            continue
        raise MultipleErrors(f'invalid {label}: failed to load metadata pair "{key[:_MAX_KEY_LENGTH]}": {problem}')
    return pairs


def policy_fields(names: Iterable[str]) -> dict[str, Any]:
    """Return the policy fields of an entity or group record for these policy names.

    Raises InvalidRequest for the root policy, which cannot be assigned through identity.
    """
    policies = normalize_policy_names(names, default=False)
    if "root" in policies:
        raise InvalidRequest("policies cannot contain root")
    written = tuple(sorted({name.strip() for name in names} - {""}))
    return {"policies": policies, "written_policies": written if written != policies else ()}


class EntityOrGroupParams(Protocol):
    """The request parameters that entities and groups have in common."""

    id: str
    name: str
    metadata: dict[str, str]
    policies: tuple[str, ...]

    @property
    def given(self) -> Collection[str]: ...


async def find_update_target[T: Entity | Group](
    req: CoreRequest, view: ReadView, directory: Directory[T], p: EntityOrGroupParams, not_found_message: str
) -> T | None:
    """Return the entity or group that a write request identifies by ID or name, or None if the request creates one.

    Raises InvalidRequest if the ID and the name conflict, or, with ``not_found_message``, if the ID does not exist.
    """
    by_name = await directory.by_name(view, p.name) if p.name else None
    path_has_name = req.path.startswith(f"{directory.kind}/name/")
    # Policies are checked against the path, so the ID must not select a different record.
    if p.id and path_has_name and (by_name is None or by_name.id != p.id):
        raise InvalidRequest("the ID does not match the name in the path; to rename, use the path with the ID")
    by_id = await directory.get(view, p.id) if p.id else None
    if p.id and by_id is None:
        raise InvalidRequest(not_found_message)
    if by_id is not None and by_name is not None and by_name.id != by_id.id:
        raise InvalidRequest(f"{directory.kind} name is already in use")
    if by_id is None and by_name is None:
        forbid_revocation_quota(req.logical_request)
    else:
        req.forbid_replacement()
    return by_id or by_name


def requested_fields(p: EntityOrGroupParams, kind: str) -> dict[str, Any]:
    """Return the record fields that a request sets on an entity or group. Raises InvalidRequest for invalid metadata or
    policies.
    """
    fields: dict[str, Any] = {"name": p.name} if p.name else {}
    if "metadata" in p.given:
        fields["metadata"] = check_metadata(p.metadata, f"{kind} metadata")
    return fields | (policy_fields(p.policies) if "policies" in p.given else {})


class EntityId(Params):
    id: Annotated[str, Field("ID of the entity.", path=True)]


class IdOrName(Params):
    id: Annotated[str, Field("ID of the entity or group.", path=True)] = ""
    name: Annotated[str, Field("Name of the entity or group; not case-sensitive.", ANY_CASE, path=True)] = ""


class LookupParams(Params):
    id: Annotated[str, Field("ID of the entity or group.")] = ""
    name: Annotated[str, Field("Name of the entity or group.")] = ""
    alias_id: Annotated[str, Field("ID of an alias of the entity or group.")] = ""
    alias_name: Annotated[str, Field("Name of an alias of the entity or group. Requires alias_mount_accessor.")] = ""
    alias_mount_accessor: Annotated[str, Field("Accessor of the alias's mount.")] = ""


async def find_by_alias[T: Entity | Group](
    router: Router, view: ReadView, directory: Directory[T], accessor: str, name: str
) -> T | None:
    """Return the entity or group that a login with this name on the mount with this accessor would get, or None."""
    return await directory.by_alias(view, accessor, name, AliasFormatter(router).entry(accessor))


async def select_by_alias[T: Entity | Group](
    router: Router, view: ReadView, directory: Directory[T], accessor: str, name: str, expected_id: str = ""
) -> T | None:
    """Like ``find_by_alias``, for a name from a request. Raises InvalidRequest if it may mean another user."""
    record = await find_by_alias(router, view, directory, accessor, name)
    if record is not None and record.id != expected_id:
        require_same_spelling(AliasFormatter(router).entry(accessor), directory, record, name)
    return record


async def look_up[T: Entity | Group](
    router: Router, view: ReadView, directory: Directory[T], p: LookupParams
) -> T | None:
    """Find an entity or group by ID, name or alias. Raises InvalidRequest unless the request has exactly one
    criterion.
    """
    if bool(p.alias_name) != bool(p.alias_mount_accessor):
        raise InvalidRequest("both 'alias_name' and 'alias_mount_accessor' needs to be set")
    criteria = [name for name in ("id", "name", "alias_id", "alias_name") if getattr(p, name)]
    if not criteria:
        raise InvalidRequest("query parameter not supplied")
    if len(criteria) > 1:
        raise InvalidRequest("query parameter conflict; please supply distinct set of query parameters")
    has_empty = any(not getattr(p, name) for name in p.given)
    vault_would_reject("unused criteria must be omitted instead of empty or null", when=has_empty)
    if p.alias_id:
        return await directory.by_alias_id(view, p.alias_id)
    if p.alias_name:
        return await select_by_alias(router, view, directory, p.alias_mount_accessor, p.alias_name)
    return await directory.find(view, p.id, p.name)
