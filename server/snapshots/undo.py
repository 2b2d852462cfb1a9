"""Stores the snapshot with which a restore can be undone."""

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Any

from ...common.errors import CaveauError, RequestTooLarge, StoreError
from ...common.host.files import describe_os_error, replace_durably
from ...storage.snapshot_file import incomplete_reason
from ...storage.snapshots.scratch import create_private_file, rejecting_if_full
from ...storage.sqlite_file.large_files import IncrementalSyncFile, check_free_space
from .local_copies import PARTIAL_SUFFIX, UNDO_DAYS, LocalCopies
from .state_copy import run_to_end
from .target import INCOMPLETE_SUFFIX

_log = logging.getLogger("caveau.server.snapshots.undo")

Take = Callable[[], Awaitable[tuple[Mapping[str, Any], AsyncGenerator[bytes]]]]
CheckSpace = Callable[[int], None]
"""Raises RequestTooLarge if the restore would not fit on the disk, even after this many bytes have been freed."""


async def save_undo(copies: LocalCopies, take: Take, check_space: CheckSpace) -> str:
    """Store a snapshot, and return a message that names the file, or says why there is none.

    No failure may block the restore, which is often the remedy for that failure.
    """
    deleted: list[Path] = []
    try:
        try:
            meta, path = await _save(copies, take, check_space)
        except RequestTooLarge:
            for file in await _files_to_displace(copies, take, check_space):
                await asyncio.to_thread(file.unlink, missing_ok=True)
                deleted.append(file)
            if not deleted:
                raise
            meta, path = await _save(copies, take, check_space)
    except Exception as error:
        is_bug = not isinstance(error, CaveauError | OSError)
        cause = f"unexpected {type(error).__name__}" if is_bug else error
        message = f"There is no undo, because the replaced data could not be saved: {cause}.{_describe(deleted)}"
        _log.warning("%s", message, exc_info=is_bug)
        return message
    message = f"The replaced data is saved for {UNDO_DAYS} days in {path} on the active node."
    if reason := incomplete_reason(meta):
        message += f" There is no full undo: {reason}."
    else:
        message += " To undo the restore, restore that file."
    message += _describe(deleted)
    _log.warning("%s", message)
    return message


def _describe(deleted: list[Path]) -> str:
    names = ", ".join(file.name for file in deleted)
    return names and f" The disk was too full, so these earlier undo snapshots were deleted: {names}."


async def _save(copies: LocalCopies, take: Take, check_space: CheckSpace) -> tuple[Mapping[str, Any], Path]:
    meta, content = await take()
    async with aclosing(content):
        suffix = INCOMPLETE_SUFFIX if meta.get("incomplete") else ".snap"
        path = await asyncio.to_thread(copies.new_undo_file, suffix)
        await _write(content, path, check_space)
    return meta, path


async def _files_to_displace(copies: LocalCopies, take: Take, check_space: CheckSpace) -> list[Path]:
    """Return the oldest undo snapshots whose deletion makes room for a complete new one, or none if that cannot."""
    if not (candidates := await asyncio.to_thread(copies.displaceable_undo_files)):
        return []
    meta, content = await take()
    async with aclosing(content):
        if meta.get("incomplete"):
            return []
        size = sum([len(chunk) async for chunk in content])

    def select() -> list[Path]:
        freed_bytes = 0
        for count, file in enumerate(candidates, 1):
            freed_bytes += file.stat().st_size
            with suppress(OSError, RequestTooLarge):
                check_free_space(file.parent, size, freed_bytes)
                check_space(freed_bytes - size)
                return candidates[:count]
        return []

    return await asyncio.to_thread(select)


async def _write(content: AsyncGenerator[bytes], path: Path, check_space: CheckSpace) -> None:
    """Raises RequestTooLarge if the disk is too full, and StoreError."""
    partial = path.with_name(path.name + PARTIAL_SUFFIX)

    def finish(file: IncrementalSyncFile) -> None:
        file.sync()
        check_space(0)
        replace_durably(partial, path)

    try:
        with (
            rejecting_if_full(path.parent),
            IncrementalSyncFile(await asyncio.to_thread(create_private_file, partial)) as file,
        ):
            async for chunk in content:
                await asyncio.to_thread(file.write, chunk)
            await run_to_end(lambda: finish(file))
    except OSError as error:
        raise StoreError(f"{path.parent}: {describe_os_error(error)}") from error
    finally:
        with suppress(OSError):  # already renamed on success
            await asyncio.to_thread(partial.unlink)
