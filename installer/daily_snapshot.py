"""Makes sure that a setup or a restore ends with a snapshot of the finished server."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from ..cli.http.client import Client, ClientError
from .site import Site

if TYPE_CHECKING:
    from .first_login import AdminClient
    from .service import Service

NAME = "daily"  # in caveau.hcl
_SCHEDULES = "sys/storage/raft/snapshot-auto"
_PATH = f"{_SCHEDULES}/config/{NAME}"
_TIMEOUT_SECONDS = 120.0
_POLL_SECONDS = 0.1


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
