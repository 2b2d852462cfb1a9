"""Calculates the lifetimes of leases and tokens. All values are in seconds."""

from dataclasses import field

from ....common.durations import format_compact
from ....common.records import record_class
from ....framework.toolkit.limits import min_limit


@record_class(frozen=True, slots=True)
class Lifetime:
    """A granted lifetime in seconds (0: unlimited), with warnings if it was reduced."""

    ttl: int
    warnings: list[str] = field(default_factory=list)


def calculate_ttl(
    *,
    wanted: int,
    default: int,
    system_max: int,
    max_ttl: int = 0,
    explicit_max: int = 0,
    period: int = 0,
    start: float,
    now: float,
) -> Lifetime:
    """Calculate a lease's TTL from ``now``, at creation (``start == now``) or renewal. It is 0 if it cannot be
    extended.

    If ``requested`` is 0, ``default`` applies. A periodic lease gets ``period`` at each renewal, regardless of its age,
    and only ``explicit_max`` limits its total lifetime.
    """
    warnings: list[str] = []
    limit = min_limit(system_max, max_ttl, explicit_max)
    if period > 0:
        if period > limit:
            warnings.append(_capped_warning("period", "period value", period, limit))
        ttl = min(period, limit)
        remaining = _remaining_seconds(start, explicit_max, now) if explicit_max > 0 else ttl
    else:
        ttl = wanted or default
        remaining = _remaining_seconds(start, limit, now)
    if ttl > remaining:
        warnings.append(_capped_warning("TTL", "TTL value", ttl, remaining))
        ttl = remaining
    return Lifetime(ttl, warnings)


def _remaining_seconds(start: float, limit: int, now: float) -> int:
    return max(0, round(start + limit - now))


def _capped_warning(label: str, value: str, requested: int, limit: int) -> str:
    """Format the warning that a requested lifetime was capped at ``limit``. ``label`` names the setting that was too
    long, and ``value`` names what was capped.
    """
    return (
        f'{label} of "{format_compact(requested)}" exceeded the effective max_ttl of "{format_compact(limit)}"; '
        f"{value} is capped accordingly"
    )
