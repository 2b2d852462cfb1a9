"""Mounts: the mount table, its configuration, and the router from paths to engines."""

import asyncio
import secrets
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from typing import Annotated, Any, Final, Literal, NamedTuple

import orjson

from ...common.errors import InvalidRequest
from ...framework import Engine, Field, Request, Response, View
from ...framework.messages import NOTHING
from ...framework.metrics import Counter, Timing
from ...framework.recent_cache import RecentCache
from ...framework.storage import ReadView
from ...framework.stored_record import from_stored, later_field, to_stored, tuples
from ...framework.toolkit.hosted import HostedEngine
from ...framework.vault_types import no_problem
from ...framework.wire import BOOL, COMMA_STRINGS, MAP, STRING, Wire, parse_duration, whole_seconds
from ...storage.transactions.prefix import PrefixView

SYSTEM_TYPES = frozenset(
    prefix + name for prefix in ("", "ns_") for name in ("system", "token", "cubbyhole", "identity")
)
_DESCRIBED_FIELDS = (
    "accessor",
    "description",
    "external_entropy_access",
    "local",
    "options",
    "plugin_version",
    "seal_wrap",
    "uuid",
)
SINGLETONS = ("sys/", "cubbyhole/", "identity/")
"""Mounts that exist once in every namespace. They cannot be moved, disabled or replaced."""

_CATALOG_TYPE_MARKER = "registered "
CASE_SENSITIVE_TYPES = frozenset({"approle", "cert", "jwt", "oidc"})
"""The auth methods for which names that differ only in case can be those of different users. The others ignore case,
or get their names in one fixed form. With those, a user could avoid a restriction by choosing another spelling."""
NOT_CHOSEN: Final = "not chosen"
"""The ``case_sensitive_alias`` of a new mount of these types, which the API shows as null. See ``check_case``."""
_CHOICE = replace(BOOL, zero=lambda: None)  # Writing back what was read must not choose false.
_CASE_SENSITIVE_OPTION = "case_sensitive_alias?"
_NOT_CHOSEN_OPTION = "case_sensitive_alias_not_chosen?"
_LOCKOUT_UNSET = {
    "lockout_counter_reset_duration": 0, "lockout_disable": False, "lockout_duration": 0, "lockout_threshold": 0,
}  # fmt: skip


def _parse_ttl(raw: Any) -> int | None:
    """Parse a mount TTL as seconds. 0, -1 and ``system`` mean the server's default.

    Returns None for an empty string, which clients send for a setting that they do not change.
    """
    if isinstance(raw, str) and not raw.strip():
        return None
    if raw == "system":
        return 0
    seconds = parse_duration(raw)
    if seconds == -1:
        return 0
    if seconds < 0:
        raise ValueError("cannot provide negative value")
    return whole_seconds(seconds)


_TTL = Wire("duration (sec)", {"type": "string"}, _parse_ttl, lambda: None, is_duration=True)
type _Names = tuple[str, ...] | None
_LIST = COMMA_STRINGS


@dataclass(frozen=True, slots=True)
class MountConfig:
    """The tunable settings of a mount. Times are in seconds. 0 means the server's default, and None means unset."""

    default_lease_ttl: Annotated[
        int, Field("Default lifetime of leases and tokens.", _TTL, response_type="integer")
    ] = 0
    max_lease_ttl: Annotated[int, Field("Maximum lifetime of leases and tokens.", _TTL, response_type="integer")] = 0
    force_no_cache: Annotated[bool, Field("Do not cache the mount's data.", vault_check=no_problem)] = False
    listing_visibility: Annotated[
        str | None, Field("Visibility of the mount in the UI: unauth, hidden or empty.", STRING)
    ] = None
    audit_non_hmac_request_keys: Annotated[_Names, Field("Request fields that the audit log does not hash.", _LIST)] = (
        None
    )
    audit_non_hmac_response_keys: Annotated[
        _Names, Field("Response fields that the audit log does not hash.", _LIST)
    ] = None
    passthrough_request_headers: Annotated[
        _Names, Field("Request headers that are passed through to the engine.", _LIST)
    ] = None
    allowed_response_headers: Annotated[_Names, Field("Response headers that the engine may set.", _LIST)] = None
    token_type: Annotated[str | None, Field("Type of the tokens that this auth mount issues.", STRING)] = None
    user_lockout_config: Annotated[
        Mapping[str, Any] | None, Field("Settings for the lockout of users after failed logins.", MAP)
    ] = None
    trim_request_trailing_slashes: Annotated[
        bool | None, Field("If true, trailing slashes in request paths are ignored, except in list requests.", BOOL)
    ] = later_field(None, ignorable=True)
    case_sensitive_alias: Annotated[
        bool | Literal["not chosen"] | None,
        Field("If true, the entity and group aliases of this auth mount are case-sensitive.", _CHOICE),
    ] = later_field(None, ignorable=True)
    # Caveau's engines ignore these settings, but clients expect to read back what they wrote.
    allowed_managed_keys: Annotated[
        _Names, Field("For Vault Enterprise: managed keys that the engine may use.", _LIST)
    ] = later_field(None, ignorable=True)  # noqa: RUF009
    delegated_auth_accessors: Annotated[
        _Names,
        Field(
            "For Vault Enterprise: accessors of the auth mounts to which the engine may delegate authentication.", _LIST
        ),
    ] = later_field(None, ignorable=True)  # noqa: RUF009
    identity_token_key: Annotated[
        str | None, Field("For Vault Enterprise: key that signs plugin identity tokens.", STRING)
    ] = later_field(None, ignorable=True)

    def wire(self) -> dict[str, Any]:
        """Return the settings in the format of ``sys/mounts``, omitting unset ones."""
        data = {f.name: value for f in fields(self) if (value := getattr(self, f.name)) is not None}
        if self.case_sensitive_alias == NOT_CHOSEN:
            data["case_sensitive_alias"] = None
        if lockout := data.get("user_lockout_config"):
            data["user_lockout_config"] = {
                f"user_{name}": lockout.get(name, unset) for name, unset in _LOCKOUT_UNSET.items()
            }
        return data


@dataclass(frozen=True, slots=True)
class MountEntry:
    """An entry of the mount table. ``path`` ends in ``/`` and is relative to its table."""

    path: str
    type: str
    table: str = "mounts"  # or "auth"
    uuid: str = field(default_factory=lambda: str(uuid.uuid4()))
    accessor: str = ""
    description: str = ""
    config: MountConfig = MountConfig()
    options: Mapping[str, str] | None = None
    local: bool = False
    seal_wrap: bool = False
    external_entropy_access: bool = False
    plugin_version: str = ""
    tainted: bool = False
    registered: bool = later_field(False, ignorable=True)
    """Whether the type names an external plugin in the catalog, even if Caveau has a built-in engine of this type."""
    old_type: str = later_field("", ignorable=True)
    """An old name of the type, if the mount was enabled with it: generic for kv."""
    recovered: bool = later_field(False, ignorable=True)
    """Whether an operator has supplied the type, which may be wrong, after storage damage had destroyed the entry."""
    quotas: str = later_field("", ignorable=True)
    """The quotas of a disabled mount, which a restore creates again. See ``Quotas.restore_mount``."""

    @classmethod
    def new(cls, path: str, type_: str, table: str = "mounts", **rest: Any) -> MountEntry:
        """Create an entry with a random accessor."""
        kind = rest.get("old_type") or type_.removeprefix("ns_")
        kind = f"auth_{kind}" if table == "auth" else kind
        return cls(path=path, type=type_, table=table, accessor=f"{kind}_{secrets.token_hex(4)}", **rest)

    @property
    def display_type(self) -> str:
        """The type as the client specified it.

        If Terraform read a different one, it would replace the mount and delete its data.
        """
        return self.old_type or self.type

    @property
    def point(self) -> str:
        """The full path of the mount: ``secret/`` or ``auth/userpass/``."""
        return f"auth/{self.path}" if self.table == "auth" else self.path

    @property
    def storage_prefix(self) -> str:
        """The prefix of its data within its namespace."""
        singleton_prefixes = {"system": "sys/", "identity": "identity/", "cubbyhole": "sys/cubbyhole/"}
        folder = "auth" if self.table == "auth" else "logical"
        return singleton_prefixes.get(self.type.removeprefix("ns_")) or f"{folder}/{self.uuid}/"

    @property
    def key(self) -> str:
        """The storage key of the entry within its namespace."""
        return f"core/{self.table}/{self.uuid}"

    @property
    def tag(self) -> str:
        """The OpenAPI tag of the mount's operations."""
        return "system" if self.point == "sys/" else "auth" if self.table == "auth" else "secrets"

    def wire_config(self) -> dict[str, Any]:
        """Return the settings in the format of ``sys/mounts``. A mount from before 0.4.0 shows that it ignores case."""
        return with_alias_case(self.type, self.config.wire())

    def canonical_alias(self, name: str) -> tuple[str, ...]:
        """Return a value that is equal for the names that mean the same alias on this mount."""
        if self.config.case_sensitive_alias is True and self.type != "userpass":  # whose logins are in lower case
            return (name,)
        # The Kelvin sign has the lower case of a K, but not its upper case. An LDAP server treats it as one anyway.
        return (name.lower(), name.upper()) if self.type in CASE_SENSITIVE_TYPES else (name.lower(),)

    def dump(self) -> bytes:
        """Serialize the entry. Catalog plugin types get a marker, so that no node loads a built-in engine instead.

        In the stored form, ``case_sensitive_alias`` is an option.
        """
        entry = replace(self, type=_CATALOG_TYPE_MARKER + self.type, registered=False) if self.registered else self
        if (is_sensitive := self.config.case_sensitive_alias) is not None:
            options = {**(self.options or {}), _CASE_SENSITIVE_OPTION: str(bool(is_sensitive))}
            if is_sensitive == NOT_CHOSEN:
                options[_NOT_CHOSEN_OPTION] = "True"
            entry = replace(entry.tuned(case_sensitive_alias=None), options=options)
        return to_stored(entry)

    @classmethod
    def load(cls, raw: bytes) -> MountEntry:
        """Decode a stored mount entry. A type with the catalog marker is loaded without it, and sets ``registered``."""
        if (cached := _decoded_entries.get(raw)) is not None:
            return cached
        values: dict[str, Any] = orjson.loads(raw)
        if values["type"].startswith(_CATALOG_TYPE_MARKER):
            values |= {"type": values["type"].removeprefix(_CATALOG_TYPE_MARKER), "registered": True}
        options = values.get("options") or {}
        if option := options.pop(_CASE_SENSITIVE_OPTION, None):
            is_chosen = options.pop(_NOT_CHOSEN_OPTION, None) is None
            values["config"]["case_sensitive_alias"] = option == "True" and (is_chosen or NOT_CHOSEN)
        entry = from_stored(cls, {**values, "config": from_stored(MountConfig, tuples(values["config"]))})
        _decoded_entries.put(raw, entry)
        return entry

    def tuned(self, **changes: Any) -> MountEntry:
        return replace(self, config=replace(self.config, **changes))


_decoded_entries: RecentCache[bytes, MountEntry] = RecentCache(4096)  # each change of a mount table reads all entries


def with_alias_case(type_: str, config: Mapping[str, Any]) -> dict[str, Any]:
    """Write out ``case_sensitive_alias`` in the settings of a mount that lacks it, and therefore ignores case."""
    return {"case_sensitive_alias": False, **config} if type_ in CASE_SENSITIVE_TYPES else dict(config)


async def stored_mounts(view: ReadView, prefix: str) -> list[MountEntry]:
    """Load the mount table of the namespace with the storage ``prefix``."""
    entries: list[MountEntry] = []
    for table in ("mounts", "auth"):
        folder = f"{prefix}core/{table}/"
        records = [await view.get(folder + name) for name in await view.list(folder)]
        entries += [MountEntry.load(raw) for raw in records if raw is not None]
    return entries


class MountInfo(NamedTuple):
    """A mount without its engine, which could read and write the mount's storage. The fields are as in ``Mount``."""

    entry: MountEntry
    engine_class: type[Engine]
    prefix: str
    point: str
    version: str
    sha256: str

    def describe(self) -> dict[str, Any]:
        """Describe the mount in the format of ``sys/mounts``."""
        entry = self.entry
        data = {name: getattr(entry, name) for name in _DESCRIBED_FIELDS} | {
            "type": entry.display_type,
            "config": entry.wire_config(),
            "running_plugin_version": self.version,
            "running_sha256": self.sha256,
        }
        if entry.type not in SYSTEM_TYPES and not entry.registered:
            data["deprecation_status"] = "supported"
        return data


@dataclass(slots=True)
class Mount:
    entry: Final[MountEntry]
    engine: Final[Engine]
    prefix: Final[str]  # of the storage keys, including the namespace
    point: Final[str] = ""
    version: str = ""  # the version of the running plugin
    sha256: str = ""  # of the plugin binary, for catalog plugins
    timings: dict[str, Timing] = field(default_factory=dict)  # duration of its requests, by operation
    # token creation counters, by token type and TTL bucket
    tokens: dict[tuple[str, str], Counter] = field(default_factory=dict)
    _entry_size: int = field(default=0, init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        self.point = self.entry.point  # type: ignore[misc]

    @property
    def entry_size(self) -> int:
        """The size of the stored entry in bytes. It is cached, because each request for metrics needs it."""
        self._entry_size = self._entry_size or len(self.entry.dump())
        return self._entry_size

    async def call_engine(self, view: View, operation: str, path: str, data: Mapping[str, Any] = NOTHING) -> Response:
        """Send an internal request to the engine, without authentication. ``view`` must cover the whole store."""
        storage = PrefixView(view, self.prefix)
        result = await self.engine.handle(Request(operation, path, storage, data, mount_point=self.point))
        return result if isinstance(result, Response) else Response(data=result)

    def without_engine(self) -> MountInfo:
        sha256 = (isinstance(self.engine, HostedEngine) and self.engine.running_sha256) or self.sha256
        return MountInfo(self.entry, type(self.engine), self.prefix, self.point, self.version, sha256)

    def with_entry(self, entry: MountEntry) -> Mount:
        """Return a copy of the mount with another entry and the same engine."""
        return Mount(entry, self.engine, self.prefix, version=self.version, sha256=self.sha256)


class Router:
    """Finds the mount for a request path. Mounts are never nested, so the first matching prefix is the only one."""

    def __init__(self) -> None:
        self._mounts: dict[str, Mount] = {}
        self._former: dict[str, Mount] = {}
        # length of the longest mount point so far; bounds the prefixes tried for a long path
        self._max_point_length = 0

    def __iter__(self) -> Iterator[Mount]:
        return iter([self._mounts[point] for point in sorted(self._mounts)])

    def get(self, point: str) -> Mount | None:
        """Return the mount at exactly this point, which ends in ``/``, or None."""
        return self._mounts.get(point)

    def __getitem__(self, point: str) -> Mount:
        """Return the mount at exactly this point. Raises KeyError if there is none."""
        return self._mounts[point]

    def add(self, mount: Mount) -> None:
        """Route requests below the mount's path to it, replacing any mount at the same path."""
        self._mounts[mount.point] = mount
        self._max_point_length = max(self._max_point_length, len(mount.point))

    def remove(self, point: str) -> None:
        self._mounts.pop(point, None)

    def retire(self, point: str, mount: Mount) -> None:
        """Remove the mount at ``point``, and make ``mount`` responsible for the leases under that path."""
        self.remove(point)
        self._former[point] = mount

    def former(self) -> Iterator[Mount]:
        """Iterate over the mounts that handle leases of former mount points. They may no longer be mounted."""
        return iter(self._former.values())

    def drop_former(self, point: str) -> None:
        """Drop a former mount point, once no leases with its path remain."""
        self._former.pop(point, None)

    def current(self, mount: Mount) -> Mount:
        """Return the current mount with the same UUID, which may have moved since a request was routed to ``mount``."""
        routed = self._mounts.get(mount.point)
        if routed is not None and routed.entry.uuid == mount.entry.uuid:
            return routed
        return next(
            (candidate for candidate in self._mounts.values() if candidate.entry.uuid == mount.entry.uuid), mount
        )

    def match_lease(self, lease_id: str) -> tuple[Mount, str] | None:
        """Return the mount of a lease and the rest of its ID, even if the mount has since been moved or disabled."""
        match = self.match(lease_id)
        if match is None:
            for point, mount in self._former.items():
                if lease_id.startswith(point):
                    return self.current(mount), lease_id[len(point) :]
        return match

    def match(self, path: str) -> tuple[Mount, str] | None:
        """Return the mount for ``path`` and the rest of the path, or None if there is none."""
        mounts = self._mounts
        end = path.find("/")
        while end >= 0:
            mount = mounts.get(path[: end + 1])
            if mount is not None:
                return mount, path[end + 1 :]
            end = path.find("/", end + 1, self._max_point_length)
        mount = mounts.get(path + "/")  # "secret" means "secret/"
        return None if mount is None else (mount, "")


class InFlightCounter:
    """Counts in-flight requests by the resource that they use, such as the UUID of their mount."""

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}
        self._idle_events: dict[str, asyncio.Event] = {}

    def begin(self, resource: str) -> None:
        self._counts[resource] = self._counts.get(resource, 0) + 1

    def end(self, resource: str) -> None:
        """Decrement the count for ``resource``, and wake up its waiters if that was the last request."""
        self._counts[resource] -= 1
        if not self._counts[resource]:
            del self._counts[resource]
            if (event := self._idle_events.pop(resource, None)) is not None:
                event.set()

    async def wait_until_idle(self, resource: str) -> None:
        while resource in self._counts:
            await self._idle_events.setdefault(resource, asyncio.Event()).wait()


def clean_path(raw: str) -> str:
    """Normalize a mount path for storage: no leading slash, and one trailing slash. Raises InvalidRequest."""
    path = raw.strip("/") + "/"
    if path == "/":
        raise InvalidRequest("the path of the mount is empty")
    if any(part in ("", ".", "..") for part in path[:-1].split("/")) or not path.isprintable():
        raise InvalidRequest(f"path {raw[:128]!r} is not usable as a mount path")
    if len(path) > 512:
        raise InvalidRequest("the path of the mount is longer than 512 characters")
    return path
