"""The stored identity records (entities, aliases and groups), and ``Profile``, which combines them.

Times are in seconds since the epoch.
"""

import hashlib
import uuid
from collections.abc import Iterable, Mapping
from dataclasses import field, replace
from typing import Any, ClassVar, Self, override

import orjson

from ....common.records import record_class
from ....framework.recent_cache import RecentCache
from ....framework.stored_record import StoredRecord, from_stored, later_field, tuples
from ...access.policy.kv_grants import KvGrant
from ...access.tokens.entry import AliasMetadata

INTERNAL, EXTERNAL = "internal", "external"
"""Types of groups. The members of internal groups are set manually, and those of external groups by auth methods at
login."""
BY_COMMAND, BY_CLIENT = "command", "client"
"""The creators of entity aliases: a route that creates a whole user or machine, or a client's request for the alias."""
_MAX_CACHED_LOGINS = 256  # of one entity, with different metadata


def new_id() -> str:
    return str(uuid.uuid4())


def name_key(name: str) -> str:
    """Hash a name for use in storage keys: 160-bit BLAKE2b (RFC 7693) of the lowercased name."""
    return hashlib.blake2b(name.lower().encode("utf-8", "surrogatepass"), digest_size=20).hexdigest()


def exact_name_key(name: str) -> str:
    """Like ``name_key``, but case-sensitive. No name has a ``name_key`` that is equal to the result."""
    return hashlib.blake2b(name.encode("utf-8", "surrogatepass"), digest_size=20, person=b"exact").hexdigest()


def _decode_fields(raw: bytes) -> dict[str, Any]:
    values = tuples(orjson.loads(raw))
    if "grants?" in values:
        values["grants?"] = tuple(from_stored(KvGrant, grant) for grant in values["grants?"])
    return values


def display_policies(record: Entity | Group) -> tuple[str, ...]:
    """Return the policy names of a record as the client wrote them. Terraform would otherwise report a perpetual diff
    for uppercase names.
    """
    return record.written_policies or record.policies


@record_class(frozen=True, slots=True)
class Alias:
    """The name of an entity or group in an auth mount.

    ``metadata`` is from the latest login. ``earlier_metadata`` is what a login has first replaced, for the tokens that
    record none of their own (see ``Profile.at_login``).
    """

    id: str
    name: str
    mount_accessor: str
    creation_time: float
    last_update_time: float
    metadata: Mapping[str, str] = field(default_factory=dict)
    custom_metadata: Mapping[str, str] = field(default_factory=dict)
    merged_from: tuple[str, ...] = ()
    earlier_metadata: Mapping[str, str] | None = later_field(None, ignorable=True)
    creator: str = later_field("", ignorable=True)  # empty if a login or an earlier release has created it


@record_class(frozen=True, slots=True)
class Entity(StoredRecord):
    """A user or machine, regardless of how it logs in."""

    id: str
    name: str
    creation_time: float
    last_update_time: float
    metadata: Mapping[str, str] = field(default_factory=dict)
    policies: tuple[str, ...] = ()
    disabled: bool = False
    aliases: tuple[Alias, ...] = ()
    merged: tuple[str, ...] = ()  # ids of entities that were merged into this one
    written_policies: tuple[str, ...] = later_field((), ignorable=True)  # see display_policies
    grants: tuple[KvGrant, ...] = later_field((), ignorable=True)  # they only add access, so ignoring them is safe

    @classmethod
    def unknown(cls, id_: str) -> Self:
        """Return a placeholder for a damaged entity, so that its credentials can be revoked. Never store it."""
        return cls(id_, "", 0, 0)

    def alias(self, id_: str) -> Alias | None:
        return next((alias for alias in self.aliases if alias.id == id_), None)

    def alias_on(self, accessor: str, name: str = "") -> Alias | None:
        """Return the alias on a mount. An adopted entity can have several, of which ``name`` selects one."""
        on_mount = [alias for alias in self.aliases if alias.mount_accessor == accessor]
        return min(on_mount, key=lambda alias: (alias.name != name, alias.name.lower() != name.lower()), default=None)

    def without_alias(self, id_: str) -> Entity:
        return replace(self, aliases=tuple(alias for alias in self.aliases if alias.id != id_))

    def with_alias(self, alias: Alias) -> Entity:
        """Return a copy of the entity with ``alias`` added, or replacing the one with the same ID."""
        if self.alias(alias.id) is None:
            return replace(self, aliases=(*self.aliases, alias))
        return replace(self, aliases=tuple(alias if old.id == alias.id else old for old in self.aliases))

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        """Decode a stored entity, including its aliases."""
        values = _decode_fields(raw)
        values.pop("is_revoking", None)  # A record of 0.4.0 can have this field, which means nothing.
        aliases = tuple(from_stored(Alias, tuples(alias)) for alias in values["aliases"])
        return from_stored(cls, values | {"aliases": aliases})


@record_class(frozen=True, slots=True)
class Group(StoredRecord):
    """A group of entities. Memberships are stored separately, so that many entities can join concurrently."""

    id: str
    name: str
    creation_time: float
    last_update_time: float
    type: str = INTERNAL
    metadata: Mapping[str, str] = field(default_factory=dict)
    policies: tuple[str, ...] = ()
    member_groups: tuple[str, ...] = ()
    parents: tuple[str, ...] = ()
    alias: Alias | None = None
    modify_index: int = 0
    written_policies: tuple[str, ...] = later_field((), ignorable=True)  # see display_policies
    grants: tuple[KvGrant, ...] = later_field((), ignorable=True)  # they only add access, so ignoring them is safe

    merged: ClassVar[tuple[str, ...]] = ()  # groups cannot be merged

    @property
    def aliases(self) -> tuple[Alias, ...]:
        return () if self.alias is None else (self.alias,)

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        """Decode a stored group, including its alias if it has one."""
        values = _decode_fields(raw)
        return from_stored(cls, values | {"alias": values["alias"] and from_stored(Alias, tuples(values["alias"]))})


@record_class(frozen=True, slots=True)
class Invitation(StoredRecord):
    """The pending invitation of an entity. ``password`` is the random password of the user until it is accepted.

    ``issuers`` are the entities on whose authority it was issued, each as ``NAMESPACE:GENERATION:ENTITY``.
    """

    token_hash: str
    mount_accessor: str
    username: str
    password: str = field(repr=False)
    expire_time: float
    issuers: tuple[str, ...] = later_field((), ignorable=True)
    assigns_passkey: bool = later_field(False, ignorable=True)  # see mfa.changes.Enrollment


@record_class(frozen=True, slots=True)
class Profile:
    """An entity with its groups, policies and aliases, as a request needs them. It also provides the values for policy
    templates.

    ``groups`` has all groups of the entity, direct and inherited. ``suspended`` has the external groups that it has
    lost because their auth method was disabled, and their ancestors. Only their enforcements and restrictions apply.
    ``compiled`` caches derived data, which stays valid for as long as the profile does.
    """

    entity: Entity
    direct: tuple[Group, ...]
    inherited: tuple[Group, ...]
    policies: tuple[str, ...]
    aliases: Mapping[str, Alias]  # by mount accessor
    suspended: tuple[Group, ...] = ()
    compiled: RecentCache[Any, Any] = field(
        default_factory=lambda: RecentCache(16), init=False, compare=False, repr=False
    )
    _by_login: RecentCache[bytes, Profile] = field(
        default_factory=lambda: RecentCache(_MAX_CACHED_LOGINS), init=False, compare=False, repr=False
    )

    @classmethod
    def of(
        cls, entity: Entity, groups: Mapping[str, Group], direct: Iterable[str], suspended: Iterable[Group] = ()
    ) -> Profile:
        """Build a profile. ``groups`` maps IDs to all of the entity's groups, and ``direct`` has the IDs of those with
        direct membership.
        """
        ids = set(direct)
        names = {*entity.policies, *(name for group in groups.values() for name in group.policies)}
        return cls(
            entity,
            tuple(group for group in groups.values() if group.id in ids),
            tuple(group for group in groups.values() if group.id not in ids),
            tuple(sorted(names)),
            {alias.mount_accessor: alias for alias in entity.aliases},
            tuple(suspended),
        )

    @property
    def with_suspended_groups(self) -> Profile:
        if not self.suspended:
            return self
        groups = {group.id: group for group in (*self.groups, *self.suspended)}
        return replace(Profile.of(self.entity, groups, groups), aliases=self.aliases)

    def at_login(self, recorded: AliasMetadata | None) -> Profile:
        """Return the profile that fills in the templates for a token with this ``TokenEntry.alias_metadata``.

        Several clients can share an alias, such as the hosts with one AppRole, and each login overwrites its metadata.

        A token that has recorded nothing keeps the values that it had at the upgrade. No values at all would widen its
        access, because a rule is ignored if its template has no value, even if it denies.
        """
        if recorded is None:
            recorded = {key: alias.earlier_metadata or alias.metadata for key, alias in self.aliases.items()}
        if all(alias.metadata == recorded.get(key, {}) for key, alias in self.aliases.items()):
            return self
        cache_key = orjson.dumps(recorded)
        if (profile := self._by_login.get(cache_key)) is None:
            aliases = {key: replace(alias, metadata=recorded.get(key, {})) for key, alias in self.aliases.items()}
            profile = replace(self, aliases=aliases)
            self._by_login.put(cache_key, profile)
        return profile

    @property
    def alias_metadata(self) -> AliasMetadata:
        return {accessor: alias.metadata for accessor, alias in self.aliases.items() if alias.metadata}

    @property
    def id(self) -> str:
        return self.entity.id

    @property
    def name(self) -> str:
        return self.entity.name

    @property
    def metadata(self) -> Mapping[str, str]:
        return self.entity.metadata

    @property
    def disabled(self) -> bool:
        return self.entity.disabled

    @property
    def groups(self) -> tuple[Group, ...]:
        return self.direct + self.inherited

    @property
    def grants_by_holder(self) -> list[tuple[str, tuple[KvGrant, ...]]]:
        """The KV grants of the entity and of each group, with a label for the holder."""
        of_groups = [(f"group {group.name}", group.grants) for group in self.groups]
        return [(f"entity {self.name}", self.entity.grants), *of_groups]
