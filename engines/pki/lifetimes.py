"""The validity period of a certificate: the requested one, within the limits of the role, mount and issuer."""

import sys
from collections.abc import Sequence
from typing import Protocol

from ...common.clock import rfc3339
from ...common.durations import format_duration
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.wire import parse_moment

_BACKDATING_ALLOWANCE_SECONDS = 3600  # for clients that subtract a few minutes to allow for slow clocks


class ValidityRequest(Protocol):
    """The fields of a request that set the validity period. ``ttl`` is in seconds, the times are in RFC 3339 format."""

    ttl: int
    not_before: str
    not_after: str


class ValidityLimits(ValidityRequest, Protocol):
    """The fields of a role that set or limit the validity period."""

    max_ttl: int
    not_before_duration: int
    not_before_bound: str
    not_after_bound: str


@record_class(frozen=True, slots=True)
class MountTtls:
    """The default and the maximum validity of certificates of a mount, in seconds."""

    default_ttl: int
    max_ttl: int


@record_class(frozen=True, slots=True)
class Lifetime:
    """A validity period in seconds since the epoch, with warnings for the client."""

    not_before: float
    not_after: float
    warnings: Sequence[str] = ()


def parse_timestamp(text: str, field_name: str) -> float:
    """Convert a time such as ``2030-12-31T00:00:00Z`` to seconds since the epoch, and an empty string to 0.

    Raises InvalidRequest, with ``field_name`` in the message, if the time is invalid.
    """
    if not text:
        return 0.0
    try:
        return float(parse_moment(text) or 0)
    except ValueError as error:
        raise InvalidRequest(f"{field_name}: {error}; expected a form such as 2030-12-31T00:00:00Z") from None


def compute_validity(
    requested: ValidityRequest, limits: ValidityLimits, mount: MountTtls, now: float, *, may_backdate: bool = False
) -> Lifetime:
    """Return the validity period of a certificate issued at ``now``, within the limits of the role and the mount.

    ``limit_to_issuer_expiry`` applies the issuer's limit. Raises InvalidRequest if the request violates the role's
    bounds. ``may_backdate`` is for requests from those who control a CA or a role, whose ``not_before`` has no limit.
    """
    if requested.not_after and limits.not_after_bound == "forbid":
        raise InvalidRequest("not_after_bound is set to forbid. not_after cannot be provided.")
    if requested.not_after and requested.ttl:
        raise InvalidRequest(
            "Either ttl or not_after should be provided. Both should not be provided in the same request."
        )
    candidates = [parse_timestamp(text, "not_after") for text in (limits.not_after, requested.not_after)]
    if limits.not_after and requested.ttl:
        candidates.append(now + requested.ttl)
    not_after = min(filter(None, candidates), default=0.0)
    max_ttl = min(limits.max_ttl or mount.max_ttl, mount.max_ttl)
    if limits.not_after and not limits.max_ttl:
        max_ttl = sys.maxsize  # A not_after set in the role overrides the mount's maximum TTL.
    default_ttl = min(limits.ttl or mount.default_ttl, max_ttl)
    if requested.not_after and limits.not_after_bound == "ttl-limited" and not_after > now + default_ttl:
        raise InvalidRequest(
            "not_after_bound is set to ttl-limited. Cannot satisfy request as that would result in notAfter of"
            f" {rfc3339(not_after)} that is beyond the TTL of {format_duration(default_ttl)}"
        )
    warnings = []
    if not not_after:
        ttl = requested.ttl or limits.ttl or mount.default_ttl
        if ttl > max_ttl:
            warnings.append(
                f'TTL "{format_duration(ttl)}" is longer than permitted maxTTL "{format_duration(max_ttl)}", so maxTTL'
                " is being used"
            )
            ttl = max_ttl
        not_after = now + ttl
    elif not_after > now + max_ttl:
        warnings.append(
            f'not_after {rfc3339(not_after)} is later than the maximum TTL "{format_duration(max_ttl)}" '
            "permits, so the certificate expires earlier"
        )
        not_after = now + max_ttl
    if limits.not_after_bound not in ("", "permit", "ttl-limited", "forbid"):
        latest = parse_timestamp(limits.not_after_bound, "not_after_bound")
        if not_after > latest:
            raise InvalidRequest(
                f"not_after_bound is set to {limits.not_after_bound}. Cannot satisfy request as that would result in"
                f" notAfter of {rfc3339(not_after)} that is beyond the maximum timestamp of {limits.not_after_bound}"
            )
    if not_after <= now:
        raise InvalidRequest(f"the certificate would already be expired: not_after is {rfc3339(not_after)}")
    not_before = _compute_not_before(requested, limits, now)
    earliest = now - max(limits.not_before_duration, _BACKDATING_ALLOWANCE_SECONDS)
    if not_before < earliest and not (limits.not_before or may_backdate):
        warnings.append(
            f"not_before {rfc3339(not_before)} is earlier than the role's not_before_duration permits, so the "
            f"certificate is valid from {rfc3339(earliest)}"
        )
        not_before = earliest
    if not_before > not_after:
        raise InvalidRequest(
            f"The certificate's Not Before ({rfc3339(not_before)}) is later than the certificate's Not After"
            f" ({rfc3339(not_after)})"
        )
    return Lifetime(not_before, not_after, warnings)


def _compute_not_before(requested: ValidityRequest, limits: ValidityLimits, now: float) -> float:
    """Return a certificate's notBefore: the role's, else the requested one, else ``now`` backdated.

    Raises InvalidRequest if the time is malformed or violates ``not_before_bound``.
    """
    default_start = now - limits.not_before_duration
    if requested.not_before and limits.not_before_bound == "forbid":
        raise InvalidRequest("not_before_bound is set to forbid. not_before cannot be provided.")
    not_before = parse_timestamp(limits.not_before or requested.not_before, "not_before")
    if not_before and limits.not_before_bound == "duration" and not_before < default_start:
        raise InvalidRequest(
            "not_before_bound is set to duration. Cannot satisfy request as it would result in notBefore of"
            f" {rfc3339(not_before)} that is older than the allowed not_before_duration of"
            f" {format_duration(limits.not_before_duration)}"
        )
    return not_before or default_start


def limit_to_issuer_expiry(lifetime: Lifetime, issuer_expiry: float, behavior: str) -> Lifetime:
    """Apply the issuer's ``leaf_not_after_behavior`` to a validity period that may outlast ``issuer_expiry``.

    The period is truncated or permitted as it is. For any other ``behavior``, InvalidRequest is raised.
    """
    if lifetime.not_after <= issuer_expiry or behavior == "permit":
        return lifetime
    if behavior == "truncate":
        return Lifetime(lifetime.not_before, issuer_expiry, lifetime.warnings)
    raise InvalidRequest(
        f"cannot satisfy request, as TTL would result in notAfter of {rfc3339(lifetime.not_after)} that "
        f"is beyond the expiration of the CA certificate at {rfc3339(issuer_expiry)}: request a shorter "
        "ttl, or set leaf_not_after_behavior=truncate for the issuer"
    )
