"""The copies of the data that a node keeps without being asked, and their deletion.

These are the undo snapshots of restores, the node's own snapshot, and what a repair has replaced. The files of
schedules are the owner's backups, and are not among them.
"""

import asyncio
import logging
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from glob import escape
from pathlib import Path
from secrets import token_hex
from typing import TYPE_CHECKING, Final, Self

from ...common.host.files import describe_os_error, sync_path
from ...common.host.paths import exists, is_directory, list_directory
from ...framework.storage import ReadView, Snapshots
from ...storage.damage.replacement import REPORT_FILE_NAME
from ...storage.location import location_of
from ..lockdown.lockdown import LOCKDOWN_ID_KEY
from ..seal.unseal import SealCore
from .target import file_name, time_in_name

if TYPE_CHECKING:
    from ...storage.snapshots import Scratch

_log = logging.getLogger("caveau.server.snapshots.local_copies")

UNDO_DAYS: Final = 30
PARTIAL_SUFFIX: Final = ".part"
_PROTECTED_SECONDS: Final = 86400
"""An owner who tries several snapshots needs the first undo snapshot most, so later restores must not displace it."""
_UNDO_PREFIX: Final = "before-restore-"
_CHECK_INTERVAL_SECONDS: Final = 600.0


class LocalCopies:
    def __init__(self, seal: SealCore, scratch: Callable[[], Scratch]) -> None:
        """``scratch`` imports the code for snapshots, so it is called only if there is something to delete."""
        self._physical, self._scratch = seal.physical, scratch
        self._clock, self._problems, self._location = seal.clock, seal.problems, location_of(seal.physical)
        self._lockdown_id = ""  # the last one that this process has seen
        self._undeleted: dict[str, str] = {}  # causes, by path
        self._problems.derive("leaked_copy", lambda: self._undeleted, log=True)

    def _side_file(self, name: str) -> Path:
        """Storage without local files uses the service's state directory, or else the working directory."""
        if self._location:
            return self._location.side_file(name).absolute()
        return Path(os.environ.get("STATE_DIRECTORY", "").partition(":")[0], f"caveau.{name}").absolute()

    def _side_files(self, prefix: str) -> list[Path]:
        with suppress(PermissionError, FileNotFoundError):  # the working directory may be another user's, or deleted
            start = self._side_file(prefix)
            return list_directory(start.parent, f"{escape(start.name)}*")
        return []

    def new_undo_file(self, suffix: str) -> Path:
        """Return an unused path, even for two restores in one second or with a clock that repeats its times.

        This blocks.
        """
        return self._side_file(file_name(_UNDO_PREFIX + token_hex(4), self._clock.time(), suffix))

    def undo_files(self) -> list[Path]:
        """Return the undo snapshots that have been written completely, newest first. This blocks."""
        files = [file for file in self._side_files(_UNDO_PREFIX) if file.suffix == ".snap" and time_in_name(file.name)]
        return sorted(files, key=lambda file: time_in_name(file.name), reverse=True)

    def displaceable_undo_files(self) -> list[Path]:
        """Return the undo snapshots that may make room for a new one, oldest first. This blocks."""
        cutoff = self._clock.earliest() - _PROTECTED_SECONDS
        times = {file: time_in_name(file.name) for file in self._side_files(_UNDO_PREFIX)}
        return sorted((file for file, time in times.items() if 0 < time <= cutoff), key=times.__getitem__)

    async def maintain(self) -> None:
        """Delete what a crash has left, and then call ``delete_expired`` regularly, until cancelled.

        This must not run while the server is suspended, which is when a restore writes its undo snapshot.
        """
        with self._problems.job("cleanup", "snapshot files").attempt("a temporary file could not be deleted"):
            await asyncio.to_thread(self._delete_partial_files)
            if await asyncio.to_thread(self._has_scratch_files):
                await asyncio.to_thread(self._scratch().delete_leftovers)
        while True:
            await self.delete_expired()
            await asyncio.sleep(_CHECK_INTERVAL_SECONDS)

    def _delete_partial_files(self) -> None:
        for file in self._side_files(_UNDO_PREFIX):
            if file.suffix == PARTIAL_SUFFIX:
                file.unlink(missing_ok=True)

    def _has_scratch_files(self) -> bool:
        return isinstance(self._physical, Snapshots) and bool(list_directory(self._physical.scratch, "*"))

    async def delete_expired(self) -> None:
        """Delete the expired undo snapshots, and retry what a lockdown could not delete."""
        cutoff = self._clock.earliest() - UNDO_DAYS * 86400

        def delete() -> None:
            for file in self._side_files(_UNDO_PREFIX):
                if 0 < time_in_name(file.name) <= cutoff:
                    file.unlink(missing_ok=True)

        with self._problems.job("cleanup", "undo snapshots").attempt("an expired undo snapshot could not be deleted"):
            await asyncio.to_thread(delete)
        if self._undeleted:
            self._undeleted = await asyncio.to_thread(self._delete_leaked)

    async def follow(self, view: ReadView) -> Self:
        """Delete all copies if there has been a lockdown since this node last looked, even while it was stopped.

        A marker file records that, because the times of the copies may be from a wrong clock.
        """
        lockdown_id = (await view.get(LOCKDOWN_ID_KEY) or b"").hex()
        if lockdown_id not in ("", self._lockdown_id):
            self._lockdown_id = lockdown_id
            self._undeleted = await asyncio.to_thread(self._delete_leaked)
        return self

    def _all_copies(self) -> list[Path]:
        copies = self._side_files(_UNDO_PREFIX)
        if location := self._location:
            copies += [*location.own_snapshots(), *self._side_files("abandoned-")]
            for directory in location.damaged_directories():
                # The directory itself stays, because it keeps up the warning about the failing disk.
                copies += [file for file in list_directory(directory, "*") if file.name != REPORT_FILE_NAME]
            copies += location.replaced_directories()
        return copies

    def _delete_leaked(self) -> dict[str, str]:
        """Delete all copies unless the marker exists, and return why some are left, by path. This blocks."""
        failures = {}
        try:
            marker = self._side_file(f"lockdown-{self._lockdown_id}")
            copies = [] if exists(marker) else self._all_copies()
        except OSError as error:  # this must not keep the server sealed
            return {str(error.filename): f"{error.filename} could not be searched: {describe_os_error(error)}"}
        for copy in copies:
            try:
                _delete(copy)
            except OSError as error:
                failures[str(copy)] = f"{copy} could not be deleted: {describe_os_error(error)}"
            else:
                _log.info("deleted %s, which the keys from before the lockdown could open", copy)
        if not failures:
            with suppress(OSError):  # the next start only repeats the search
                marker.touch(mode=0o600)
        return failures


def _delete(path: Path) -> None:
    """Durably delete a file or a directory. A link to a directory raises OSError, because its content would stay."""
    if is_directory(path):
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
    with suppress(OSError):  # not every file system can sync a directory
        sync_path(path.parent)
