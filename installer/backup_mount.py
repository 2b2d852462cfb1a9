"""The systemd units that mount the backup disk when it is plugged in, and let the system service write to it."""

import io
import json
import os
import pwd
import re
import stat
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ..cli.errors import CommandError
from ..common.host.files import sync_path, write_private
from ..common.host.paths import exists, is_file, list_directory
from . import own_files
from .installation import is_hidden, is_sandboxed
from .service import run_tool
from .site import SERVICE_USER, Site

MOUNT_IT_YOURSELF = "Make sure that the disk is mounted after each boot, for example in /etc/fstab."
_UNITS = Path("/etc/systemd/system")
_DROP_IN = _UNITS / "caveau.service.d" / "backup-disk.conf"
_MARKER = "# Written by caveau setup -backup-disk.\n"
# This must name the mount point. For a directory below it, systemd makes a bind mount, which outlasts "umount".
# The service is not ordered after the mount, because a missing disk from /etc/fstab would delay it by 90 seconds.
_DROP_IN_TEXT = "[Service]\nReadWritePaths=-{path}\n"
_MOUNT_TEXT = """[Unit]
Description=Backup disk for Caveau
# With BindsTo, systemd would immediately unmount a new disk that replaces this one.
StopPropagatedFrom={device_unit}

[Mount]
What={device}
Where={path}
Options={options}
# Also release a disk that was pulled out while it was in use.
LazyUnmount=yes

[Install]
WantedBy={device_unit}
"""
_META_BYTES = 16 << 10  # the start of a snapshot, which has its metadata
_TYPES_WITHOUT_OWNERS = ("vfat", "exfat")


class Mount(NamedTuple):
    """A mounted disk. ``device`` is its stable name, or "" if mounting it is left to the owner."""

    path: Path
    type: str
    device: str

    @classmethod
    def find(cls, path: Path) -> Mount:
        """Raises CommandError if the service cannot use this mount point."""
        if is_sandboxed(path) or is_hidden(path.parent) or not re.fullmatch(r"[\w./+-]+", str(path)):
            raise CommandError(
                f"The service cannot use {path}, because it is in a private directory or has special characters. "
                "Unmount the disk, and mount it at a path such as /mnt/backup.",
                1,
            )
        listing = run_tool("findmnt", "--json", "--list", "--output=FSTYPE,UUID,FSROOT", f"--mountpoint={path}")
        mount = json.loads(listing)["filesystems"][-1]
        device = f"/dev/disk/by-uuid/{mount['uuid']}"
        is_ours = mount["fsroot"] == "/" and exists(Path(device)) and not _is_configured_by_owner(path)
        return cls(path, mount["fstype"], device if is_ours else "")

    def describe(self) -> str:
        if not self.device:
            return MOUNT_IT_YOURSELF
        private = " Only root and the server will have access to it." if self.type in _TYPES_WITHOUT_OWNERS else ""
        return f"The disk will be mounted at {self.path} whenever it is plugged in.{private}"

    def give_to_service(self, site: Site, directory: Path, cluster_id: str) -> None:
        """Install the units, and create ``directory`` for the stopped service. Raises CommandError and OSError."""
        user, unit = pwd.getpwnam(SERVICE_USER), _unit_name(self.path, "mount")
        has_owners = self.type not in _TYPES_WITHOUT_OWNERS
        options = "nofail,nosuid,nodev" + ("" if has_owners else f",uid={user.pw_uid},gid={user.pw_gid},umask=077")
        if self.device and not has_owners and self.path.stat().st_uid != user.pw_uid:
            run_tool("umount", str(self.path))  # "remount" ignores these options
            run_tool("mount", "-o", options, self.device, str(self.path))
        self._create_directory(directory, user, cluster_id)

        remove_units(site)  # of an earlier disk
        if self.device:
            device_unit = _unit_name(self.device, "device")
            text = _MOUNT_TEXT.format(device=self.device, device_unit=device_unit, path=self.path, options=options)
            own_files.write(site, _UNITS / unit, (_MARKER + text).encode())
            run_tool("systemctl", "enable", "--quiet", "--no-reload", unit)
        _DROP_IN.parent.mkdir(exist_ok=True)
        own_files.write(site, _DROP_IN, (_MARKER + _DROP_IN_TEXT.format(path=self.path)).encode())
        manual = _DROP_IN.with_name("backup.conf")  # On a host of 0.5.0, it keeps the disk from being ejected.
        if is_file(manual) and manual.read_text() == f"[Service]\nReadWritePaths=-{directory}\n":
            manual.unlink()
        run_tool("systemctl", "daemon-reload")

    def _create_directory(self, directory: Path, user: pwd.struct_passwd, cluster_id: str) -> None:
        directory.mkdir(mode=0o700, exist_ok=True)
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        try:
            with suppress(PermissionError):  # FAT and some network file systems
                _take_over(descriptor, user, cluster_id)
        finally:
            os.close(descriptor)
        with suppress(OSError):  # not every file system can sync a directory
            sync_path(self.path)
        try:
            run_tool("runuser", "-u", SERVICE_USER, "--", "test", "-w", str(directory))
        except CommandError:
            advice = f"Check its permissions, and that {self.path} is not mounted read-only"
            if self.type in _TYPES_WITHOUT_OWNERS:
                advice = (
                    f"Add uid={SERVICE_USER},umask=077 to the disk's options if it is in /etc/fstab. Unmount it "
                    f"everywhere, and mount it at {self.path}"
                )
            raise CommandError(
                f"The user {SERVICE_USER} cannot write to {directory}. {advice}. Then run this command again.", 1
            ) from None


def _take_over(directory: int, user: pwd.struct_passwd, cluster_id: str) -> None:
    """Give the service its cluster's snapshots, which may have the user ID of an earlier machine, and their directory.

    A directory that another server may use keeps its owner, and so does another user's without these snapshots. It is
    shared through its group, unless a third server may depend on that.
    """
    status, names = os.fstat(directory), os.listdir(directory)
    snapshots = [name for name in names if name.endswith(".snap") and _read_cluster_id(directory, name) == cluster_id]
    is_ours = bool(snapshots) or status.st_uid in (0, user.pw_uid)
    group_access = status.st_mode >> 3 & ~status.st_mode & stat.S_IRWXO
    is_group_needed = names and status.st_gid not in (0, user.pw_gid) and group_access
    if is_ours and not _has_other_users(directory, cluster_id):
        os.fchown(directory, user.pw_uid, user.pw_gid)
    elif status.st_uid != user.pw_uid and not is_group_needed:
        os.fchown(directory, -1, user.pw_gid)
        os.fchmod(directory, stat.S_IMODE(status.st_mode) | stat.S_IRWXG)
    for name in snapshots:
        os.chown(name, user.pw_uid, user.pw_gid, dir_fd=directory, follow_symlinks=False)


def _has_other_users(directory: int, cluster_id: str) -> bool:
    """Return whether it leads to another cluster's snapshot, another user's directory, or a linked directory."""
    owners = 0, os.fstat(directory).st_uid
    return any(
        entry.is_dir(follow_symlinks=True) and (entry.is_symlink() or entry.stat().st_uid not in owners)
        for entry in [*os.scandir(directory)]
    ) or any(
        name.endswith(".snap") and _read_cluster_id(parent, name) != cluster_id
        for _, _, files, parent in os.fwalk(dir_fd=directory)
        for name in files
    )


def _read_cluster_id(directory: int, name: str) -> object:
    from ..storage.snapshot_file import read_meta

    with suppress(OSError):
        if stat.S_ISREG(os.stat(name, dir_fd=directory, follow_symlinks=False).st_mode):
            with os.fdopen(os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory), "rb") as file:
                return read_meta(io.BytesIO(file.read(_META_BYTES))).get("cluster_id")
    return None


def upgrade_units() -> None:
    """Remove the wait for the disk that release 0.6.0 has added to the service. Raises CommandError and OSError."""
    if _is_generated(_DROP_IN):
        text, count = re.subn(r"\[Unit\]\nAfter=\S+\.mount\n\n(?=\[Service\])", "", _DROP_IN.read_text())
        if count:
            write_private(_DROP_IN, text.encode(), 0o644)
            run_tool("systemctl", "daemon-reload")


def remove_units(site: Site) -> None:
    """Delete the units, but leave the disk mounted. The caller reloads systemd. Raises CommandError and OSError."""
    for unit in filter(_is_generated, list_directory(_UNITS, "*.mount")):
        run_tool("systemctl", "disable", "--quiet", "--no-reload", unit.name)
        own_files.remove(site, unit)
    own_files.remove(site, _DROP_IN)


def _is_configured_by_owner(path: Path) -> bool:
    with suppress(CommandError):  # there is no such entry
        return bool(run_tool("findmnt", "--fstab", f"--mountpoint={path}"))
    unit = _UNITS / _unit_name(path, "mount")
    return exists(unit) and not _is_generated(unit)


def _is_generated(unit: Path) -> bool:
    return is_file(unit) and unit.read_text(errors="replace").startswith(_MARKER)


def _unit_name(path: Path | str, suffix: str) -> str:
    return run_tool("systemd-escape", "--path", f"--suffix={suffix}", str(path)).strip()
