"""The interface of the state machine for a replica: the state that results from the log, and the steps that change
it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from types import MappingProxyType
from typing import Protocol

from ....framework.records import dataclass
from ....framework.storage import Batch
from ..interface import Configuration
from ..log import commands
from ..log.commands import Kind
from ..log.wal import Entry
from .snapshot import Sink, Source

_ALONE = (Kind.STAGE, Kind.RESTORE, Kind.DROP)


@dataclass(slots=True)
class Step:
    """One or more entries, up to ``index``, that are applied in one transaction."""

    index: int = 0
    term: int = 0
    rows: dict[str, bytes | None] = field(default_factory=dict)
    members: Configuration | None = None
    staged: dict[str, bytes | None] | None = None  # part of a state that is being restored; the first part is empty
    restore: bool = False  # the staged state replaces the current one
    drop: bool = False  # the staged state is discarded
    size: int = 0

    @property
    def plain(self) -> bool:
        """Whether it contains only rows."""
        return self.members is None and not self.alone

    @property
    def alone(self) -> bool:
        """Whether it concerns a state that is being restored. Such a step consists of a single entry, and waits for the
        disk."""
        return self.restore or self.drop or self.staged is not None


class Machine(Protocol):
    """A state. Only ``apply`` and the end of a ``sink`` change it. ``store`` and ``checkpoint`` can run at the same
    time."""

    index: int
    """Index of the last applied entry."""
    term: int
    """Term of the entry at ``index``."""
    installed: int
    """Index of the last state that was installed as a whole; 0: none."""
    members: Configuration
    """The members at ``index``."""
    size: int
    """Approximate size on disk in bytes."""

    @property
    def staging(self) -> int:
        """The entry at which the staging of a state began; 0: none is staged. Copies of the state do not include a
        staged state."""
        ...

    @property
    def fill(self) -> float:
        """How full the memory for changes is that are not in the file yet. 0: empty, 1: time to write them."""
        ...

    @property
    def due(self) -> bool:
        """Whether it is time for a checkpoint."""
        ...

    def apply(self, steps: Sequence[Step]) -> None:
        """Apply all steps or none. The state itself records how far it is."""
        ...

    def store(self) -> int:
        """Write the changes in memory to the file, so that they survive the end of the process. Returns the index up to
        which everything is written. Raises StoreError; the changes then stay in memory."""
        ...

    def checkpoint(self) -> int:
        """Make all applied changes durable. Returns the index up to which this is true."""
        ...

    def source(self) -> Source:
        """A copy of the current state for sending."""
        ...

    def sink(self) -> Sink: ...


def steps(entries: Iterable[Entry], known: Mapping[int, Batch] = MappingProxyType({})) -> list[Step]:
    """Combine ``entries`` into as few steps as possible. Later rows replace earlier ones. ``known``: the rows of some
    entries, by index, which then need not be decoded again."""
    done: list[Step] = []
    step: Step | None = None
    for entry in entries:
        kind = commands.kind(entry.command)
        if step is None or step.alone or kind in _ALONE:
            step = Step()
            done.append(step)
        step.index, step.term = entry.idx, entry.term
        step.size += len(entry.command)
        if kind is Kind.BATCH:
            step.rows.update(known.get(entry.idx) or commands.rows(entry.command))
        elif kind is Kind.CONFIGURATION:
            step.members = commands.members(entry.command, entry.idx)
        elif kind is Kind.STAGE:
            step.staged = commands.rows(entry.command)
        elif kind is Kind.RESTORE:
            step.restore = True
        elif kind is Kind.DROP:
            step.drop = True
    return done
