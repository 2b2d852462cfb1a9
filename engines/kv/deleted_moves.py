"""Moves the deleted secrets of a folder that is renamed; see ``KvBackend.movable_deleted``."""

from typing import override

from ...common.errors import DamagedEntry
from ...framework.messages import Caller
from ...framework.storage import ReadView, View
from ...framework.toolkit.kv_backend import noop_handler
from . import deleted_access, recycle_bin
from .recycle_bin import LATEST_PREFIX, Retained
from .secrets import SecretStore

_MAX_MOVED_PATHS, _MAX_MOVED_BYTES = 10_000, 16 << 20  # They are rewritten in the transaction of the move.


class DeletedMoves(SecretStore):
    @override
    async def movable_deleted(
        self, storage: ReadView, source: str, target: str, caller: Caller
    ) -> tuple[dict[str, list[float]], int]:
        movable, staying, total_bytes = dict[str, list[float]](), 0, 0
        async for old in recycle_bin.paths_in(storage, source):
            if not await deleted_access.is_visible(storage, old, caller):
                continue
            new, records = target + old.removeprefix(source), await recycle_bin.all_at(storage, old)
            size = None
            if _may_move(records, new, caller) and not await self.has_restorable(storage, new):
                size = await _intact_size(storage, old)
            if size is None or total_bytes + size > _MAX_MOVED_BYTES or len(movable) == _MAX_MOVED_PATHS:
                staying += 1
            else:
                movable[old] = [retained.deleted_at for retained in records]
                total_bytes += size
        return movable, staying

    @override
    async def move_deleted(self, storage: View, old: str, new: str, caller: Caller) -> None:
        # These subrequests put both names into the audit log.
        await caller.send("delete", LATEST_PREFIX + old, handler=noop_handler)
        await caller.send("update", f"restore/{new}", handler=noop_handler)
        for retained in await recycle_bin.all_at(storage, old):
            self.system.unschedule(storage, retained.until, retained.task_id)
            self.system.schedule(storage, retained.until, retained._replace(path=new).task_id)
        await recycle_bin.rename(storage, old, new)


def _may_move(records: list[Retained], new: str, caller: Caller) -> bool:
    """Return whether the caller could restore, read and purge all records of a path, and restore them at ``new``."""
    if not records or records[-1].is_partial:
        return False
    requests = [(op, endpoint + records[0].path) for op, endpoint in deleted_access.MOVE]
    requests += [(op, endpoint + new) for op, endpoint in deleted_access.RESTORE]
    return all(caller.may(op, path) for op, path in requests) and not any(
        deleted_access.predates_grant(retained, caller, deleted_access.MOVE) for retained in records
    )


async def _intact_size(storage: ReadView, path: str) -> int | None:
    """Return the bytes of a path's deleted secrets, or None if one is damaged, and must stay for a repair."""
    keys = [*await recycle_bin.record_keys(storage, path), *await recycle_bin.version_keys(storage, path)]
    try:
        return sum([len(await storage.get(key) or b"") for key in keys])
    except DamagedEntry:
        return None
