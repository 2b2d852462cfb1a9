"""``caveau setup -backup-disk``: schedules snapshots on another disk, and verifies the first one."""

import os
import time
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from ..cli.errors import CommandError
from ..cli.http.client import Client
from ..common.host.paths import exists, is_mount_point
from . import backup_mount, snapshot
from .backup_mount import Mount
from .site import Site

_NAME = "disk"
_CONFIG_PATH = f"sys/storage/raft/snapshot-auto/config/{_NAME}"
_STATUS_PATH = f"sys/storage/raft/snapshot-auto/status/{_NAME}"
_DEFAULTS = {"interval": "24h", "retain": 30}
_TIMEOUT_SECONDS = 600.0
_POLL_SECONDS = 0.2


class BackupDisk(NamedTuple):
    """``mount`` is None for a user's server, which has no sandbox and cannot mount anything."""

    path: Path
    mount: Mount | None

    @classmethod
    def find(cls, site: Site, mount_point: str) -> BackupDisk:
        """Examine the disk without changing it. Raises CommandError if it is unsuitable, and OSError."""
        path = Path(mount_point).resolve()
        if not is_mount_point(path):
            raise CommandError(
                f"-backup-disk needs the directory at which a disk is mounted, and none is mounted at {path}. Find the "
                'disk with "lsblk -f", and mount it, for example with: sudo mount /dev/sda1 /mnt/backup',
                1,
            )
        if path.stat().st_dev == next(filter(exists, (site.data, *site.data.parents))).stat().st_dev:
            raise CommandError(f"-backup-disk: {path} also holds the server's data. Use another disk.", 1)
        disk = cls(path, Mount.find(path) if site.system else None)
        disk._check_directory()
        return disk

    def _check_directory(self) -> None:
        """Anyone who had the disk before could have left a link, to make the server write and prune elsewhere."""
        if not Path(os.path.realpath(self.directory)).is_relative_to(self.path):
            raise CommandError(f"-backup-disk: {self.directory} is a symbolic link that leaves the disk. Delete it.", 1)

    @property
    def directory(self) -> Path:
        return self.path / "caveau"

    def describe(self) -> str:
        mounting = self.mount.describe() if self.mount else backup_mount.MOUNT_IT_YOURSELF
        return (
            f'\nThis sets the snapshot schedule "{_NAME}" to {self.directory}, and restarts the server. Other files on '
            f"the disk are kept.\n{mounting}"
        )

    def prepare(self, site: Site, cluster_id: str) -> None:
        """Create a directory in which the server can write. It must be stopped. Raises CommandError and OSError."""
        self._check_directory()
        if self.mount:
            self.mount.give_to_service(site, self.directory, cluster_id)
        else:
            self.directory.mkdir(mode=0o700, exist_ok=True)

    def take_snapshot(self, site: Site, client: Client) -> Path:
        """Store the schedule, and return its new snapshot after reading it back. Raises CommandError, ClientError."""
        settings = {
            "storage_type": "local",
            "path_prefix": str(self.directory),
            "local_mount_point": str(self.path),
            "keep_latest": True,
        }
        if current := (client.read(_CONFIG_PATH) or {}).get("data"):
            settings["keep_latest"] = current.get("keep_latest", True)
            # Unchanged settings would take no snapshot, but an empty request does.
            client.write(_CONFIG_PATH, {name: value for name, value in settings.items() if current.get(name) != value})
        else:
            client.write(_CONFIG_PATH, settings | _DEFAULTS)
        file = self._wait_for_snapshot(client)
        snapshot.inspect(site, file, "", allow_incomplete=False)  # the server has dropped it from the page cache
        return file

    def _wait_for_snapshot(self, client: Client) -> Path:
        requested, deadline = time.time(), time.monotonic() + _TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            status = client.request_data("GET", _STATUS_PATH)
            if datetime.fromisoformat(status["next_snapshot_start"]).timestamp() > requested:
                if error := status["last_snapshot_error"]:
                    raise CommandError(f"The backup on {self.path} failed: {error}\nThe server will keep trying.")
                return Path(status["last_snapshot_url"])
            time.sleep(_POLL_SECONDS)
        raise CommandError(f"There is no new snapshot in {self.directory} yet. Check the Snapshots page.")
