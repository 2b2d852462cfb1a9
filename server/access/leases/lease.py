"""A stored lease, and the rules for its lifetime and revocation."""

from collections.abc import Mapping
from dataclasses import field
from typing import Any

from ....common.backoff import Backoff
from ....common.clock import rfc3339
from ....common.errors import CorruptEntry
from ....common.records import record_class
from ....framework import Lease
from ....framework.stored_record import StoredRecord, later_field
from ..expiry.ttl import Lifetime, calculate_ttl

_NAME_FIELDS = ("username", "Username", "service_account_name", "accessor", "email", "application", "key_id", "objects")
"""Where the engines keep the name of an account in a lease. Other fields may be secret."""
MAX_REVOKE_ATTEMPTS = 6
"""After this many failed revocations, a lease becomes irrevocable. It is then retried only once a day."""
DAY_SECONDS = 86_400.0
_BACKOFF = Backoff(12.5, 86_400.0)  # the first delay is ten seconds on average
MAX_ERROR_LENGTH = 300
EXTERNAL_TIMEOUT_SECONDS = 60.0
"""Timeout for calls of an engine that wait for another system."""
LOCKDOWN_TIME_KEY = "core/lockdown-time"
"""When the latest lockdown revoked the holders of all leases."""


@record_class(frozen=True, slots=True)
class LeaseEntry(StoredRecord):
    """A lease. Times are in seconds since the epoch, and lifetimes in seconds; 0 for none."""

    id: str
    kind: str
    issue_time: float
    expire_time: float
    due: float  # time of its expiry index entry: the expiry or the next revocation attempt; 0 for none
    ttl: int = 0  # the TTL that the engine requested
    max_ttl: int = 0
    renewable: bool = True
    internal: Mapping[str, Any] = field(default_factory=dict)
    token: str = ""  # key of the token with which the lease is revoked
    bound: float = 0.0  # expiry of the batch token that owns the lease, which the lease cannot outlive
    last_renewal: float = 0.0
    failures: int = 0  # consecutive failed revocations
    error: str = ""  # of the last revocation, if the lease is irrevocable
    # The token's entity and those that created it, each as ``<entity>.<Namespace.token_id>``.
    entities: tuple[str, ...] = later_field((), ignorable=True)
    # Whether it is due because it was revoked on request, in the background or with a failure, and not by an expiry.
    is_revoked: bool = later_field(False, ignorable=True)

    @property
    def path(self) -> str:
        return self.id.rpartition("/")[0]

    @property
    def irrevocable(self) -> bool:
        return bool(self.error)

    def to_lease(self) -> Lease:
        return Lease(
            self.kind, self.ttl, self.max_ttl, self.renewable, self.internal, id=self.id, issue_time=self.issue_time,
            is_revoked=self.is_revoked,
        )  # fmt: skip


def account_name(internal: Mapping[str, Any]) -> str:
    template_fields = internal.get("fields")  # of LDAP
    fields = {**internal, **(template_fields if isinstance(template_fields, dict) else {})}
    names = [fields[name] for name in _NAME_FIELDS if fields.get(name)]
    return " ".join(" ".join(map(str, name)) if isinstance(name, list) else str(name) for name in names)


def namespace_id_of(lease_id: str) -> str:
    """Return the ID of the namespace that a lease ID names after a dot, as in Vault, or an empty string.

    The IDs of the root namespace name none. Neither do those of secrets from release 0.8.0.
    """
    return lease_id.rpartition("/")[2].partition(".")[2]


def format_lease(
    id_: str, path: str, issue: float, expire: float, renewal: float, renewable: bool, now: float
) -> dict[str, Any]:
    """Format a lease, or a token's lease, for the API. An ``expire`` of 0 means that it does not expire."""
    return {
        "expire_time": rfc3339(expire) if expire else None,
        "id": id_,
        "issue_time": rfc3339(issue),
        "last_renewal": rfc3339(renewal) if renewal else None,
        "path": path,
        "renewable": renewable and (not expire or expire > now),
        "ttl": max(0, int(expire - now)) if expire else 0,
    }


def lease_lifetime(lease: Lease, ttls: tuple[int, int], increment: int, now: float, bound: float = 0.0) -> Lifetime:
    """Calculate a lease's TTL from ``now``, when it is issued or renewed.

    ``ttls`` holds the mount's default and maximum TTL. ``bound`` is a time that the lease cannot outlive (0 for none).
    """
    default, maximum = ttls
    granted = calculate_ttl(
        wanted=increment or lease.ttl,
        default=default,
        system_max=maximum,
        max_ttl=lease.max_ttl,
        start=lease.issue_time or now,
        now=now,
    )
    if bound and now + granted.ttl > bound:
        return Lifetime(max(0, int(bound - now)), granted.warnings)
    return granted


def retry_delay(failures: int, jitter: float) -> float:
    """Return the seconds until the next revocation attempt. See ``Backoff.delay`` for ``jitter``."""
    return _BACKOFF.delay(failures, jitter=jitter)


def failure_message(error: Exception) -> str:
    if isinstance(error, TimeoutError):
        return f"no response within {EXTERNAL_TIMEOUT_SECONDS:.0f} seconds"
    if isinstance(error, CorruptEntry):  # the caller must not see its storage key
        return error.messages[0]
    return str(error) or type(error).__name__
