"""``sys/storage/raft/scheduled-snapshots`` and ``undo-snapshots``: list and restore the server's own snapshot files.

A caller of these routes can roll the server back without holding a snapshot file, which no other permission for
snapshots allows. The paths therefore require ``sudo``, and do not start with ``snapshot``, so that rules such as
``sys/storage/raft/snapshot*`` and ``sys/storage/raft/snapshot-auto/*`` do not match them.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import TYPE_CHECKING, Annotated, Any, Final

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, NotFound, PermissionDenied, StoreError
from ...framework import Field, NoParams, Params, Response, read, update
from ...framework.messages import Advice
from ...framework.toolkit.kv_backend import noop_handler
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests
from ..mounts.route_groups import RouteGroup
from .stored import list_snapshots, read_file, read_snapshot
from .target import INCOMPLETE_SUFFIX, time_in_name

if TYPE_CHECKING:
    from .restore import SnapshotRestorer
    from .schedule import Schedules

_RESTORE_PATH: Final = "sys/storage/raft/snapshot"
_MAX_LISTED_SNAPSHOTS: Final = 1000  # of each schedule


class StoredSnapshotParams(Params):
    schedule: Annotated[str, Field("Name of the schedule that took the snapshot.")]
    file: Annotated[str, Field("File name of the snapshot, as listed by scheduled-snapshots.")]
    allow_incomplete: Annotated[bool, Field("If true, a snapshot of damaged storage is accepted.")] = False


class UndoSnapshotParams(Params):
    file: Annotated[str, Field("File name of the snapshot, as listed by undo-snapshots.")]
    allow_incomplete: Annotated[bool, Field("If true, a snapshot of damaged storage is accepted.")] = False


class StoredSnapshotRoutes(RouteGroup):
    schedules: Schedules
    restorer: SnapshotRestorer

    @read("storage/raft/scheduled-snapshots", sudo=True, not_in_vault=True)
    async def list_stored_snapshots(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the snapshots that the schedules have stored, newest first.

        The list has up to 1,000 snapshots of each schedule, and omits symbolic links and files with other names. A
        destination that cannot be listed causes a warning.
        """
        listed, warnings = list[dict[str, Any]](), list[str]()
        schedules = dict(sorted(self.schedules.all.items()))
        listings = (list_snapshots(schedule, self.clock) for schedule in schedules.values())
        for name, stored in zip(schedules, await asyncio.gather(*listings, return_exceptions=True), strict=True):
            if isinstance(stored, StoreError | InvalidRequest):  # one failed disk must not hide the other backups
                warnings.append(f"The snapshots of the schedule {name} cannot be listed: {stored}")
                continue
            if isinstance(stored, BaseException):  # pragma: no cover - only a bug raises anything else
                raise stored
            if len(stored) > _MAX_LISTED_SNAPSHOTS:
                warnings.append(f"Only the newest {_MAX_LISTED_SNAPSHOTS} snapshots of the schedule {name} are listed.")
            listed += [
                {"schedule": name, "file": item.file, "time": rfc3339(item.time), "incomplete": item.incomplete}
                for item in stored[:_MAX_LISTED_SNAPSHOTS]
            ]
        listed.sort(key=lambda item: item["time"], reverse=True)
        return Response({"snapshots": listed}, warnings=warnings)

    @update("storage/raft/scheduled-snapshots/restore", sudo=True, writes=False, not_in_vault=True)
    async def restore_stored_snapshot(self, req: CoreRequest, p: StoredSnapshotParams) -> Response:
        """Restore a snapshot that a schedule has stored. This resets all stored data to that time.

        This also requires the update capability on sys/storage/raft/snapshot, and checks the snapshot like that path.
        It is denied if that path has a control group. The restore continues if the request times out.
        """
        await _check_may_upload(req, p.allow_incomplete)
        schedule = self.schedules.all.get(p.schedule)
        if schedule is None:
            raise InvalidRequest(f"there is no snapshot schedule named {p.schedule[:64]!r}")
        return await self._restore(req, read_snapshot(schedule, self.clock, p.file), p.allow_incomplete)

    @read("storage/raft/undo-snapshots", sudo=True, not_in_vault=True)
    async def list_undo_snapshots(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the active node's snapshots of the data that restores have replaced, newest first."""
        names = [file.name for file in await self.restorer.undo_files()]
        snapshots = [
            {"file": name, "time": rfc3339(time_in_name(name)), "incomplete": name.endswith(INCOMPLETE_SUFFIX)}
            for name in names[:_MAX_LISTED_SNAPSHOTS]
        ]
        return {"snapshots": snapshots}

    @update("storage/raft/undo-snapshots/restore", sudo=True, writes=False, not_in_vault=True)
    async def restore_undo_snapshot(self, req: CoreRequest, p: UndoSnapshotParams) -> Response:
        """Undo a restore. This resets all stored data to the time just before it.

        This also requires the update capability on sys/storage/raft/snapshot, and checks the snapshot like that path.
        It is denied if that path has a control group. The restore continues if the request times out.
        """
        await _check_may_upload(req, p.allow_incomplete)
        path = next((file for file in await self.restorer.undo_files() if file.name == p.file), None)
        if path is None:
            raise NotFound(f"the active node has no undo snapshot named {p.file[:128]!r}")
        return await self._restore(req, read_file(path), p.allow_incomplete)

    async def _restore(self, req: CoreRequest, content: AsyncGenerator[bytes], allow_incomplete: bool) -> Response:
        async def authorize() -> None:
            await req.authorize_again()
            if not Subrequests(req).may("update", _RESTORE_PATH, _upload_options(allow_incomplete)):
                raise PermissionDenied

        async with aclosing(content):
            undone = await self.restorer.restore(content, authorize, force=False, allow_incomplete=allow_incomplete)
        return Response(warnings=[*map(Advice, undone)])


def _upload_options(allow_incomplete: bool) -> dict[str, bool]:
    return {"allow_incomplete": True} if allow_incomplete else {}


async def _check_may_upload(req: CoreRequest, allow_incomplete: bool) -> None:
    """Apply the restrictions on uploading a snapshot, such as a deny rule or a control group, to this request too."""
    await Subrequests(req).send("update", _RESTORE_PATH, _upload_options(allow_incomplete), noop_handler)
