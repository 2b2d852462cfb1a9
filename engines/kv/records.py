"""The stored records of KV version 2, for a secret and for the mount.

Times are RFC 3339 text, and durations are seconds. Never modify a record: decoded ones are shared.
"""

from collections.abc import Callable, Mapping
from dataclasses import field
from typing import Annotated, Any, NamedTuple, override

import orjson

from ...common.clock import parse_rfc3339
from ...common.durations import format_duration
from ...common.records import record_class
from ...framework.params import Field
from ...framework.settings import Settings
from ...framework.stored_record import LATER, check_known
from ...framework.toolkit.limits import min_limit
from ...framework.wire import INT, SECONDS, SIGNED_SECONDS, Wire
from . import authors
from .authors import Author

DEFAULT_MAX_VERSIONS = 10


def _parse_uint32(raw: Any) -> int:
    """Parse an unsigned 32-bit integer. Raises ValueError if it is out of range.

    As in Vault, -1 wraps around to the largest value. A number that would wrap around to a small limit is rejected,
    because the next write would delete versions.
    """
    number: int = INT.parse(raw)
    if not -(2**31) <= number < 2**32:
        raise ValueError("must be between 0 and 4294967295")
    return number % 2**32


_UINT32 = Wire("int", INT.schema, _parse_uint32, int)


@record_class(frozen=True, slots=True)
class Config(Settings):
    """The settings of the mount.

    If ``delete_version_after`` is -1, no version is deleted automatically, regardless of the secret's settings.
    """

    cas_required: Annotated[bool, Field("If true, writes of data require the cas option.")] = False
    delete_version_after: Annotated[int, Field(
        "Delete versions automatically after this time. 0 disables this. A negative value also overrides "
        "the settings of individual secrets.", SIGNED_SECONDS, response_type="string",
    )] = 0  # fmt: skip
    max_versions: Annotated[int, Field("How many versions of a secret to keep; 0 keeps 10.", _UINT32)] = 0
    metadata_cas_required: Annotated[bool, Field("If true, writes of metadata require metadata_cas.")] = False

    @override
    def wire(self) -> dict[str, Any]:
        return Settings.wire(self) | {"delete_version_after": format_duration(self.delete_version_after)}


Version = str | tuple[str, str, bool]
"""One version of a secret: its creation time, its deletion time (empty, past or future), and whether it was destroyed,
which means that its data is gone permanently. If only the creation time is set, as in nearly all cases, it is stored
alone. The format is this short because every write stores the entries of all versions, and many secrets are cached in
memory."""


def make_version(created: str, deletion: str = "", destroyed: bool = False) -> Version:
    """Build a ``Version``, in the compact form (only the creation time) if it is neither deleted nor destroyed."""
    return (created, deletion, destroyed) if deletion or destroyed else created


def unpack_version(version: Version) -> tuple[str, str, bool]:
    """Return the creation time, the deletion time and the destroyed flag of a version."""
    return (version, "", False) if isinstance(version, str) else version


def is_deleted(version: Version, now: float) -> bool:
    """Return whether the version has a deletion time that is not after ``now``."""
    deletion_time = unpack_version(version)[1]
    return bool(deletion_time) and parse_rfc3339(deletion_time) <= now


def is_readable(version: Version, now: float) -> bool:
    """Return whether the version is neither destroyed nor deleted at the time ``now``."""
    return isinstance(version, str) or not (version[2] or is_deleted(version, now))


def with_deletion_time(version: Version, time: str) -> Version:
    """Return the version with its deletion time set to ``time``. An empty ``time`` undeletes it."""
    created, _, destroyed = unpack_version(version)
    return make_version(created, time, destroyed)


def mark_destroyed(version: Version) -> Version:
    """Return the version marked as destroyed."""
    return make_version(*unpack_version(version)[:2], True)


def _later_field(default: Callable[[], Any]) -> Any:
    """Declare a field outside the stored array. A node that lacks it ignores it, and keeps it when it writes."""
    return field(default_factory=default, metadata={LATER: True})


@record_class(frozen=True)
class Secret:
    """A secret without its data. ``current_version`` 0 means that it has settings, but no data yet.

    The keys of ``versions`` are decimal version numbers, as in JSON.
    """

    cas_required: Annotated[bool, Field("If true, writes of data require the cas option.")] = False
    created_time: str = ""
    current_metadata_version: int = 0
    current_version: int = 0
    custom_metadata: Mapping[str, str] | None = None
    delete_version_after: Annotated[int, Field(
        "Delete versions automatically after this time, at most the mount's setting; 0 uses that setting.", SECONDS,
        response_type="string",
    )] = 0  # fmt: skip
    max_versions: Annotated[int, Field(
        "How many versions to keep; the greater of this and the mount's setting applies.", _UINT32,
    )] = 0  # fmt: skip
    metadata_cas_required: Annotated[bool, Field("If true, writes of metadata require metadata_cas.")] = False
    oldest_version: int = 0  # 0 until the version limit is reached.
    updated_time: str = ""
    versions: Mapping[str, Version] = field(default_factory=dict)
    created_by: Mapping[str, Author] = _later_field(dict)  # Keyed by version number, like ``deleted_by``.
    deleted_by: Mapping[str, Author] = _later_field(dict)
    last_updated_by: Author = _later_field(str)  # The last change to the data, not to the settings.
    dismissed_expiry: str = _later_field(str)  # The value of "expires" whose problem was dismissed.

    def encode(self) -> bytes:
        """Encode the secret for storage as a JSON array of its original fields, in declaration order.

        The array always has exactly these fields. Newer fields are stored as a JSON string in ``versions`` under the
        key "0", which a node that lacks them preserves as if it were a version.
        """
        values: list[Any] = [*vars(self).values()]
        if newer_fields := {
            name: value for name, value in zip(_NEWER_FIELDS, values[_ORIGINAL_FIELD_COUNT:], strict=True) if value
        }:
            values[_ORIGINAL_FIELD_COUNT - 1] = {
                **self.versions,
                _NEWER_FIELDS_KEY: orjson.dumps(newer_fields).decode(),
            }
        return orjson.dumps(values[:_ORIGINAL_FIELD_COUNT])

    @classmethod
    def decode(cls, raw: bytes) -> Secret:
        """Decode a secret that ``encode`` has produced, in this or an earlier server version."""
        values: list[Any] = orjson.loads(raw)
        versions = values[_ORIGINAL_FIELD_COUNT - 1]
        newer_fields = orjson.loads(versions.pop(_NEWER_FIELDS_KEY)) if _NEWER_FIELDS_KEY in versions else {}
        if len(values) > _ORIGINAL_FIELD_COUNT:  # Some server versions appended the newer fields to the array.
            newer_fields = values.pop()
        if b":[" in raw:  # a version was deleted or destroyed
            for number, version in versions.items():
                if type(version) is not str:
                    versions[number] = make_version(*version)
        if newer_fields:
            check_known(newer_fields.keys() - _NEWER_FIELDS)
        values += (
            newer_fields.get("created_by?", {}),
            newer_fields.get("deleted_by?", {}),
            newer_fields.get("last_updated_by?", ""),
            newer_fields.get("dismissed_expiry?", ""),
        )
        return cls(*values)

    def copy_with(self, **changes: Any) -> Secret:
        """Return a copy with some fields changed."""
        return Secret(**vars(self) | changes)

    def get_version(self, number: int) -> Version | None:
        """Return the version with this number, or None if it does not exist."""
        return self.versions.get(str(number))

    def effective_max_versions(self, config: Config) -> int:
        """Return how many versions to keep: the greater of the secret's and the mount's limits, or the default."""
        return max(self.max_versions, config.max_versions) or DEFAULT_MAX_VERSIONS

    def version_lifetime(self, config: Config) -> int:
        """Return the seconds after which a new version is deleted automatically, or 0 for never.

        The shorter of the secret's and the mount's settings applies.
        """
        if config.delete_version_after < 0:
            return 0
        return min_limit(self.delete_version_after, config.delete_version_after)

    def describe_version(self, number: int) -> dict[str, Any]:
        """Return the metadata of a version, as in the responses of ``data/``."""
        created, deletion, destroyed = unpack_version(self.versions[str(number)])
        return {
            "created_time": created,
            "custom_metadata": self.custom_metadata,
            "deletion_time": deletion,
            "destroyed": destroyed,
            "version": number,
        }

    def event_metadata(self, **details: str) -> dict[str, str]:
        """Return the metadata for an event about a change to the secret's versions, including ``details``."""
        return {"current_version": str(self.current_version), "oldest_version": str(self.oldest_version), **details}

    def describe(self) -> dict[str, Any]:
        """Return the metadata of the secret and all its versions, as in the responses of ``metadata/``."""
        metadata = {
            **vars(self),
            "delete_version_after": format_duration(self.delete_version_after),
            "last_updated_by": authors.describe_author(self.last_updated_by),
            "versions": {number: self._version_entry(number, version) for number, version in self.versions.items()},
        }
        del metadata["created_by"], metadata["deleted_by"], metadata["dismissed_expiry"]
        return metadata

    def _version_entry(self, number: str, version: Version) -> dict[str, Any]:
        """Return the entry for one version in the ``versions`` map of a metadata response."""
        created, deletion, is_destroyed = unpack_version(version)
        return {
            "created_by": authors.describe_author(self.created_by.get(number)),
            "created_time": created,
            "deleted_by": authors.describe_author(self.deleted_by.get(number)),
            "deletion_time": deletion,
            "destroyed": is_destroyed,
        }


def decode_custom_metadata(raw: bytes) -> Mapping[str, str]:
    """Return the custom metadata of an encoded secret, without decoding the secret if it has none.

    This keeps searches over thousands of secrets fast. It relies on no earlier field containing a comma.
    """
    if raw.split(b",", _CUSTOM_METADATA_INDEX + 1)[_CUSTOM_METADATA_INDEX] == b"null":
        return {}
    return orjson.loads(raw)[_CUSTOM_METADATA_INDEX] or {}


_CUSTOM_METADATA_INDEX = [*Secret.__annotations__].index("custom_metadata")
_NEWER_FIELDS_KEY = "0"
_NEWER_FIELDS = ("created_by?", "deleted_by?", "last_updated_by?", "dismissed_expiry?")
_ORIGINAL_FIELD_COUNT = len(Secret.__annotations__) - len(_NEWER_FIELDS)


class SecretWithHistory(NamedTuple):
    """A secret with its history. ``data`` has the JSON data of each version that is not destroyed, by number."""

    secret: Secret
    data: Mapping[str, bytes]
