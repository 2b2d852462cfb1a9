"""``operator usage``: report client counts by namespace."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from .. import values
from ..command import Command
from ..errors import CommandError
from ..flags import Flag
from ..http.client import response_data
from ..invocation import Invocation

_COUNT_COLUMNS = {
    "entity_clients": "Entity Clients", "non_entity_clients": "Non-Entity clients", "secret_syncs": "Secret syncs",
    "acme_clients": "ACME clients", "clients": "Active clients",
}  # fmt: skip


def usage(run: Invocation) -> int:
    """Print the client counts per namespace for the requested period."""
    query = {
        name.replace("-", "_"): _time_flag(run, name)
        for name in ("start-time", "end-time")
        if run.flags.get_string(name)
    }
    with run.on_error("Error retrieving client counts"):
        secret = run.client.read("sys/internal/counters/activity", query)
        activity = response_data(secret)
    if not secret or not activity:
        raise CommandError("The server has not counted any clients")
    if not run.is_table:
        return run.print_secret(secret)
    run.print_warnings(secret)
    run.echo(f"Period start: {activity.get('start_time')}\nPeriod end: {activity.get('end_time')}\n")
    rows = [
        _row(namespace.get("namespace_path") or "[root]", namespace.get("counts"))
        for namespace in activity.get("by_namespace") or ()
    ]
    return run.print_table([*rows, _row("Total", activity.get("total"))], ("Namespace path", *_COUNT_COLUMNS.values()))


def _row(name: str, counts: dict[str, Any] | None) -> list[str]:
    """Return a table row with ``name`` and its client counts."""
    return [name, *(values.to_text((counts or {}).get(key) or 0) for key in _COUNT_COLUMNS)]


def _time_flag(run: Invocation, name: str) -> str:
    """Return the time in flag ``name`` in RFC 3339. The flag may be a time, a month, a day or a Unix timestamp."""
    text = run.flags.get_string(name)
    try:
        if text.isdecimal() and len(text) > 4:
            parsed = datetime.fromtimestamp(int(text), UTC)
        else:
            parsed = datetime.fromisoformat(f"{text}-01" if len(text) == len("2026-01") else text)
    except (ValueError, OverflowError, OSError):
        raise CommandError(
            f'invalid value "{text}" for flag -{name}: use a time such as 2026-01 or 2026-01-31', 1
        ) from None
    parsed = parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)
    return parsed.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


USAGE = Command(
    "usage",
    usage,
    "Shows the number of active clients in a period, by namespace.\n\n"
    "    $ caveau operator usage -start-time=2026-01 -end-time=2026-06",
    formats=True,
    flags=(
        Flag(
            "end-time",
            "string",
            "End of the reporting period, as a month (2026-01), a day (2026-01-31) or a timestamp.",
            placeholder="time",
        ),
        Flag(
            "start-time",
            "string",
            "Start of the reporting period, in the same formats as -end-time.",
            placeholder="time",
        ),
    ),
)
