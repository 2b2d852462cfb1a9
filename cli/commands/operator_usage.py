"""``operator usage``: how many clients a server has had."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from .. import values
from ..client import opened
from ..command import Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

_COUNTS = {
    "entity_clients": "Entity Clients", "non_entity_clients": "Non-Entity clients", "secret_syncs": "Secret syncs",
    "acme_clients": "ACME clients", "clients": "Active clients",
}  # fmt: skip


def usage(run: Invocation) -> int:
    query = {name.replace("-", "_"): _moment(run, name) for name in ("start-time", "end-time") if run.flags.text(name)}
    with run.failing("Error retrieving client counts"):
        secret = run.client.read("sys/internal/counters/activity", query)
        found = opened(secret)
    if not secret or not found:
        raise CommandError("The server has not counted any clients")
    if not run.table:
        return run.secret(secret)
    run.warnings(secret)
    run.say(f"Period start: {found.get('start_time')}\nPeriod end: {found.get('end_time')}\n")
    rows = [
        _row(each.get("namespace_path") or "[root]", each.get("counts")) for each in found.get("by_namespace") or ()
    ]
    return run.rows([*rows, _row("Total", found.get("total"))], ("Namespace path", *_COUNTS.values()))


def _row(name: str, counts: dict[str, Any] | None) -> list[str]:
    return [name, *(values.text((counts or {}).get(key) or 0) for key in _COUNTS)]


def _moment(run: Invocation, name: str) -> str:
    """The time in a flag, in RFC 3339. It is given as such, or as a month, a day or a Unix timestamp."""
    text = run.flags.text(name)
    try:
        if text.isdecimal() and len(text) > 4:
            moment = datetime.fromtimestamp(int(text), UTC)
        else:
            moment = datetime.fromisoformat(f"{text}-01" if len(text) == len("2026-01") else text)
    except (ValueError, OverflowError, OSError):
        raise CommandError(
            f'invalid value "{text}" for flag -{name}: use a time such as 2026-01 or 2026-01-31', 1
        ) from None
    moment = moment if moment.tzinfo else moment.replace(tzinfo=UTC)
    return moment.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


USAGE = Command(
    "usage", usage,
    "Shows how many clients the server has had, by namespace.\n\n"
    "    $ caveau operator usage -start-time=2026-01 -end-time=2026-06",
    formats=True,
    flags=(
        Flag("end-time", "string", "End of the period, as a month, a day or a time.", placeholder="time"),
        Flag("start-time", "string", "Start of the period.", placeholder="time"),
    ),
)  # fmt: skip
