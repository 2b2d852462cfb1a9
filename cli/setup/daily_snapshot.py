"""Makes sure that a setup or a restore ends with a snapshot of the finished server."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from ..client import ClientError
from .site import Site

if TYPE_CHECKING:
    from ...framework.storage import ReadView
    from .first_login import AdminClient
    from .service import Service

_NAME = "daily"  # in caveau.hcl
_PATH = f"sys/storage/raft/snapshot-auto/config/{_NAME}"
_TIMEOUT_SECONDS = 120.0
_POLL_SECONDS = 0.1


async def adapt_schedules(site: Site, view: ReadView) -> tuple[dict[str, bytes | None], bool]:
    """Return the changes that fit a snapshot's schedules to this machine, and whether one then uses its directory.

    All schedules lose their status, which describes the old machine, and are therefore due. The daily one follows the
    setup's directory, which depends on the user, unless the owner has chosen another.
    """
    from ...server.maintenance.snapshots.schedule import CONFIG_PREFIX, STATUS_PREFIX, Schedule

    names = await view.list(CONFIG_PREFIX)
    changes: dict[str, bytes | None] = {STATUS_PREFIX + name: None for name in names}
    if not (raw := await view.get(CONFIG_PREFIX + _NAME)):
        return changes, False
    schedule = Schedule.load(raw)
    options = schedule.options
    if options["storage_type"] != "local" or Path(options["path_prefix"]).parts[-2:] != site.snapshots.parts[-2:]:
        return changes, False
    changes[CONFIG_PREFIX + _NAME] = replace(schedule, options={**options, "path_prefix": str(site.snapshots)}).dump()
    return changes, True


def wait(site: Site, runner: Service, since: float) -> bool:
    """Wait for a snapshot that was stored after the Unix time ``since``, and return whether there is one."""
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        with suppress(OSError):  # an old snapshot has just been deleted
            if any(file.stat().st_mtime > since for file in site.snapshots.glob("*.snap")):
                return True
        if not runner.is_running():
            break
        time.sleep(_POLL_SECONDS)
    return False


def repeat(site: Site, admin: AdminClient, runner: Service) -> None:
    """Take the daily snapshot again, with the client's token. The server reports a failure itself."""
    with suppress(ClientError):
        settings = admin.client.request_data("GET", _PATH)
        # A snapshot that is still in progress would be mistaken for the new one.
        if settings["path_prefix"] == str(site.snapshots) and wait(site, runner, 0.0):
            since = time.time()
            admin.client.write(_PATH, {})
            wait(site, runner, since)
