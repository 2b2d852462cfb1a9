"""Makes sure that a setup or a restore ends with a snapshot of the finished server."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from ..client import Client, ClientError
from .site import Site

if TYPE_CHECKING:
    from ...framework.storage import ReadView
    from .first_login import AdminClient
    from .service import Service

_NAME = "daily"  # in caveau.hcl
_SCHEDULES = "sys/storage/raft/snapshot-auto"
_PATH = f"{_SCHEDULES}/config/{_NAME}"
_TIMEOUT_SECONDS = 120.0
_POLL_SECONDS = 0.1


async def adapt_schedules(site: Site, view: ReadView) -> tuple[dict[str, bytes | None], bool]:
    """Return the changes that fit a snapshot's schedules to this machine, and whether one then uses its directory.

    All schedules lose their status, which describes the old machine, and are therefore due. The daily one follows the
    setup's directory, which depends on the user, unless the owner has chosen another.
    """
    from ...server.snapshots.ledger import FileLedger
    from ...server.snapshots.records import CONFIG_PREFIX, Schedule, ledger_key, void_ledgers

    changes = await void_ledgers(view)
    if not (raw := await view.get(CONFIG_PREFIX + _NAME)):
        return changes, False
    schedule = Schedule.load(raw)
    options = schedule.options
    if options["storage_type"] != "local" or Path(options["path_prefix"]).parts[-2:] != site.snapshots.parts[-2:]:
        return changes, False
    changes[CONFIG_PREFIX + _NAME] = replace(schedule, options={**options, "path_prefix": str(site.snapshots)}).dump()
    if raw := await view.get(ledger_key(_NAME)):
        changes[ledger_key(_NAME)] = replace(FileLedger.load(raw), mount_point="").dump()
    return changes, True


def wait(site: Site, runner: Service, since: float, is_held: Callable[[], bool]) -> bool:
    """Wait for a snapshot that was stored after the Unix time ``since``, and return whether there is one.

    A restored copy that ``is_held`` stores none.
    """
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        with suppress(OSError):  # an old snapshot has just been deleted
            if any(file.stat().st_mtime > since for file in site.snapshots.glob("*.snap")):
                return True
        if not runner.is_running() or is_held():
            break
        time.sleep(_POLL_SECONDS)
    return False


def repeat(site: Site, admin: AdminClient, runner: Service) -> None:
    """Take the daily snapshot again, with the client's token. The server reports a failure itself."""
    with suppress(ClientError):
        settings = admin.client.request_data("GET", _PATH)
        # A snapshot that is still in progress would be mistaken for the new one.
        if settings["path_prefix"] == str(site.snapshots) and wait(site, runner, 0.0, admin.is_held):
            since = time.time()
            admin.client.write(_PATH, {})
            wait(site, runner, since, admin.is_held)


def wait_for_current_keys(client: Client) -> list[str]:
    """Wait until each schedule has stored the current keys or has failed, and return those that lack them.

    Raises ClientError.
    """
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    names = client.list_keys(f"{_SCHEDULES}/config")
    while True:
        statuses = {name: client.request_data("GET", f"{_SCHEDULES}/status/{name}") for name in names}
        names = [name for name, status in statuses.items() if status.get("lacks_current_keys")]
        if all(statuses[name]["last_snapshot_error"] for name in names) or time.monotonic() > deadline:
            return names
        time.sleep(_POLL_SECONDS)
