"""Identifies where a store's files are, so that a server notices that it runs on a copy of them."""

from __future__ import annotations

import hashlib
import socket
from contextlib import suppress
from pathlib import Path

from ...common.host.paths import exists, list_directory
from ...storage.repair.location import Location

_INTERFACES = Path("/sys/class/net")
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def site_of(location: Location) -> str:
    """Return a value that differs between two copies that run concurrently, and rarely after a restart. This blocks.

    A change is only a reason to look for the original, so a needless one does no harm.
    """
    parts: list[object] = [str(location.path.absolute()), _machine()]
    with suppress(OSError):
        status = location.directory.stat()
        parts += status.st_dev, status.st_ino
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]


def _machine() -> list[str]:
    """The clone of a virtual machine or an SD card has the same inodes, host name and machine ID, but it needs its own
    MAC address. A container sees no network hardware, so there the kernel's boot ID has to do."""
    with suppress(OSError):
        cards = [each for each in list_directory(_INTERFACES, "*") if exists(each / "device")]
        return sorted((card / "address").read_text() for card in cards) or [_BOOT_ID.read_text()]
    return [socket.gethostname()]
