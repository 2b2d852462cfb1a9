"""Finds the values that the entries of a state file must have according to the Raft log."""

from collections.abc import Iterator
from contextlib import suppress

from ..raft.log import commands
from ..raft.log.commands import EntryKind
from ..raft.log.wal import Entry
from .log_salvage import SalvagedLog


def last_writes(log: SalvagedLog, index: int) -> Iterator[tuple[str, bytes | None]]:
    """Yield each key with its last value up to ``index``. None stands for a deletion.

    The search goes backwards, and ends at a gap, which could hide a later write.
    """
    seen, effective_kind = set[str](), EntryKind.BATCH
    while entry := log.entries.get(index):
        kind, rows = decode_entry(entry)
        if kind is None or (kind is effective_kind is EntryKind.STAGE and not rows):
            return
        if kind is EntryKind.RESTORE:
            # The restore has replaced all earlier writes with its chunks, which start with an empty one.
            effective_kind = EntryKind.STAGE
        elif kind is effective_kind:
            yield from ((key, value) for key, value in rows.items() if key not in seen)
            seen.update(rows)
        index -= 1


def decode_entry(entry: Entry) -> tuple[EntryKind | None, dict[str, bytes | None]]:
    """Return the kind and the rows of an entry. The kind is None if the entry is malformed."""
    with suppress(ValueError, TypeError, IndexError):
        kind = EntryKind(entry.command[0])
        rows = commands.decode_batch(entry.command) if kind in (EntryKind.BATCH, EntryKind.STAGE) else {}
        if all(isinstance(key, str) and isinstance(value, bytes | None) for key, value in rows.items()):
            return kind, rows
    return None, {}
