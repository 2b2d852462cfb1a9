"""Stores the snapshot with which a restore can be undone."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Any

from ...common.errors import CaveauError, StoreError
from ...common.host.files import describe_os_error, replace_durably
from ...storage.large_files import IncrementalSyncFile
from ...storage.snapshot_file import incomplete_reason
from ...storage.snapshots.scratch import create_private_file
from .local_copies import UNDO_DAYS, LocalCopies
from .state_copy import run_to_end
from .target import INCOMPLETE_SUFFIX

_log = logging.getLogger("caveau.server.snapshots.undo")

Take = Callable[[], Awaitable[tuple[Mapping[str, Any], AsyncGenerator[bytes]]]]


async def save_undo(copies: LocalCopies, take: Take, check_space: Callable[[], None]) -> str:
    """Store a snapshot, and return a message that names the file, or says why there is none.

    No failure may block the restore, which is often the remedy for that failure. ``check_space`` raises CaveauError if
    the file leaves too little space for the restore.
    """
    try:
        meta, content = await take()
        async with aclosing(content):
            suffix = INCOMPLETE_SUFFIX if meta.get("incomplete") else ".snap"
            path = await asyncio.to_thread(copies.new_undo_file, suffix)
            await _write(content, path, check_space)
    except Exception as error:
        is_bug = not isinstance(error, CaveauError | OSError)
        cause = f"unexpected {type(error).__name__}" if is_bug else error
        message = f"There is no undo, because the replaced data could not be saved: {cause}."
        _log.warning("%s", message, exc_info=is_bug)
        return message
    message = f"The replaced data is saved for {UNDO_DAYS} days in {path} on the active node."
    if reason := incomplete_reason(meta):
        message += f" There is no full undo: {reason}."
    else:
        message += " To undo the restore, restore that file."
    _log.warning("%s", message)
    return message


async def _write(content: AsyncGenerator[bytes], path: Path, check_space: Callable[[], None]) -> None:
    partial = path.with_name(f"{path.name}.part")  # after a crash, it expires like the snapshot

    def finish(file: IncrementalSyncFile) -> None:
        file.sync()
        check_space()
        replace_durably(partial, path)

    try:
        with IncrementalSyncFile(await asyncio.to_thread(create_private_file, partial)) as file:
            async for chunk in content:
                await asyncio.to_thread(file.write, chunk)
            await run_to_end(lambda: finish(file))
    except OSError as error:
        raise StoreError(f"{path.parent}: {describe_os_error(error)}") from error
    finally:
        with suppress(OSError):  # already renamed on success
            await asyncio.to_thread(partial.unlink)
