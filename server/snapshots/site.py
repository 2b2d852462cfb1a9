"""Identifies where a store's data is, so that a server notices that it runs on a copy of it."""

import asyncio
import hashlib
import socket
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol, runtime_checkable

from ...common.host.paths import exists, list_directory
from ...storage.location import Location, location_of

_INTERFACES = Path("/sys/class/net")
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


@runtime_checkable
class _InDatabase(Protocol):
    async def database_identity(self) -> Sequence[object]: ...


async def site_of(physical: object) -> str:
    """Return a value that differs between two copies that run concurrently, and rarely after a restart.

    A change is only a reason to look for the original, so a needless one does no harm.
    """
    if location := location_of(physical):
        parts = await asyncio.to_thread(_directory_identity, location)
    elif isinstance(physical, _InDatabase):
        parts = await physical.database_identity()
    else:
        return ""
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]


def _directory_identity(location: Location) -> Sequence[object]:
    parts: list[object] = [str(location.path.absolute()), _machine()]
    with suppress(OSError):
        status = location.directory.stat()
        parts += status.st_dev, status.st_ino
    return parts


def _machine() -> list[str]:
    """The clone of a virtual machine or an SD card has the same inodes, host name and machine ID, but it needs its own
    MAC address. A container sees no network hardware, so there the kernel's boot ID has to do."""
    with suppress(OSError):
        cards = [each for each in list_directory(_INTERFACES, "*") if exists(each / "device")]
        return sorted((card / "address").read_text() for card in cards) or [_BOOT_ID.read_text()]
    return [socket.gethostname()]
