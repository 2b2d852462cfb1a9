"""A pass over the projects, each of which fails on its own."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from .errors import ProjectError
from .processes import Processes
from .source import Source
from .state import Record, State
from .visit import Listings, Visitor

_COMMAND_WAIT_SECONDS = 20.0  # Commands run one at a time, unless one takes longer than this.


class Syncer:
    """``interval`` is the seconds between the passes of the service, and 0 for a single pass."""

    def __init__(self, interval: float = 0.0) -> None:
        self._interval = interval
        self.processes = Processes()
        self._sources: dict[str, Source] = {}
        self._visitors: dict[Record, Visitor] = {}

    def source(self, machine: str) -> Source:
        return self._sources.setdefault(machine, Source(machine))

    def states(self) -> list[State]:
        states = []
        for record in Record.all():
            with suppress(OSError, ProjectError):  # The project's visit logs the error.
                states.append(self._visitor(record).memory.unsaved or record.load())
        return states

    def run_pass(self, records: Sequence[Record], *, force: bool = False) -> bool:
        """Return whether all projects are current. The service does not wait for slow commands."""
        before, visitors = self.states(), list(map(self._visitor, records))
        sources = [self.source(machine) for machine in {state.machine for state in before}]
        for source in sources:
            source.start_pass(before)
        listings: Listings = {}
        for visitor in visitors:
            if not visitor.is_busy:
                visitor.visit(self.source, listings, force=force)
                visitor.wait(min(self._interval or _COMMAND_WAIT_SECONDS, _COMMAND_WAIT_SECONDS))
        for visitor in () if self._interval else visitors:
            visitor.wait(None)
        if (after := self.states()) != before:
            for source in sources:
                source.report(after)
        return not any(visitor.memory.problem for visitor in visitors)

    def close(self) -> None:
        self.processes.stop()
        for visitor in self._visitors.values():
            visitor.wait(_COMMAND_WAIT_SECONDS)
        for source in self._sources.values():
            source.log_out()

    def _visitor(self, record: Record) -> Visitor:
        return self._visitors.setdefault(record, Visitor(record, self.processes, self._interval))
