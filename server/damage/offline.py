"""Verifies a snapshot file or the storage of a stopped server. Both are only read."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import field
from pathlib import Path

from ...common.errors import InvalidRequest, StorageDamaged, StoreError
from ...common.records import record_class
from ...storage.damage.check import check_files
from ...storage.damage.readable_copy import copy_readable_rows
from ...storage.encryption.barrier import WrongRootKey
from ...storage.location import Location
from ...storage.snapshot_file import incomplete_reason
from ...storage.snapshots.scratch import temporary_directory
from ..mounts.entry_names import EntryNames
from ..snapshots.reader import SnapshotReader, open_snapshot
from .engine import UncachedView
from .links.scan import Links, describe

Unseal = Callable[[SnapshotReader], Awaitable[None]]
"""Unseals a state if the keys are available, and otherwise leaves it sealed."""
Progress = Callable[[int, int], object]
"""Called in another thread with the number of entries checked so far, and the total."""


@record_class(slots=True)
class Verification:
    """The result of a verification. Each problem has a ``kind``, a ``subject``, a ``name`` and a ``detail``."""

    problems: list[dict[str, str]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)  # damage in data that is no longer needed
    entries: int = 0
    decrypted: bool = False

    def add_file(self, path: Path, detail: str) -> None:
        self.problems.append({"kind": "file", "subject": str(path), "name": str(path), "detail": detail})


async def verify_snapshot_file(path: Path, unseal: Unseal, on_progress: Progress) -> Verification:
    """Verify a snapshot file. Raises CaveauError if the keys are wrong, and OSError if the file cannot be opened."""
    result, opened = Verification(), False
    (await asyncio.to_thread(path.open, "rb")).close()
    try:
        async with open_snapshot(path) as snapshot:
            opened = True
            if reason := incomplete_reason(snapshot.meta):
                result.add_file(path, f"{path}: {reason}")
            await _decrypt_entries(result, snapshot, unseal, on_progress)
    except InvalidRequest as error:
        if opened:
            raise
        result.add_file(path, f"{path}: {error}")
    return result


async def verify_directory(path: Path, unseal: Unseal | None, on_progress: Progress) -> Verification:
    """Verify the files of a stopped server and, with ``unseal``, decrypt its entries.

    Raises StoreInUse if the server is running, and another CaveauError if there is no storage or the keys are wrong.
    """
    result = Verification()
    for finding in await asyncio.to_thread(check_files, path):
        if finding.needed:
            result.add_file(finding.file, str(finding))
        else:
            result.notes.append(str(finding))
    if unseal is None:
        return result
    location = await asyncio.to_thread(Location.find, path)
    directory = await asyncio.to_thread(lambda: temporary_directory(location.database))
    try:
        try:
            state = await asyncio.to_thread(copy_readable_rows, location, Path(directory.name, "state.sqlite3"))
        except (StoreError, InvalidRequest) as error:
            if not result.problems:  # otherwise the cause has been reported
                if not isinstance(error, StorageDamaged | InvalidRequest):
                    raise
                result.add_file(location.database, f"{location.database}: {error}")
            return result
        try:
            await _decrypt_entries(result, SnapshotReader({}, state), unseal, on_progress)
        finally:
            await state.close()
    finally:
        await asyncio.to_thread(directory.cleanup)
    return result


async def _decrypt_entries(result: Verification, state: SnapshotReader, unseal: Unseal, on_progress: Progress) -> None:
    """Unseal ``state`` if possible, and add its damaged entries to ``result``."""
    try:
        await unseal(state)
    except (WrongRootKey, StorageDamaged) as error:  # the seal has accepted the keys, so they are the right ones
        problem = {"kind": "entry", "subject": "core/keyring", "name": "the keyring", "detail": str(error)}
        result.problems.append(problem)
        return
    if not state.sealed:
        result.entries, damaged = await state.find_damage(on_progress)
        result.decrypted = True
        result.problems += [
            {"kind": "entry", "subject": key, "name": name, "detail": ""} for key, name in damaged.items()
        ]
        corrections = await Links(UncachedView(state.state, state.barrier.decrypt)).scan()
        result.problems += [
            {"kind": "index", "subject": each.key, "name": each.key, "detail": describe(each, EntryNames().describe)}
            for each in corrections
            if each.key not in damaged
        ]
