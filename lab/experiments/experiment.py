"""What an experiment consists of. All times are in seconds."""

from __future__ import annotations

import operator
from dataclasses import dataclass
from math import inf

Group = tuple[str, ...]
"""Names of nodes. Besides, ``leader``, ``follower``, ``followers``, ``others`` and ``all`` stand for nodes that are
only known when the statement begins to hold."""


@dataclass(frozen=True, slots=True)
class Clients:
    """``count`` clients that do the same. Each waits for its answer, then for ``pause`` seconds, and goes on. ``size``:
    bytes of each write. ``on``: the nodes that answer reads."""

    count: int
    size: int = 0
    pause: float = 0.0
    on: Group = ("leader",)


@dataclass(frozen=True, slots=True)
class Statement:
    """``about``: its first word. ``groups``: nodes; or links, which are between the groups, or lead from the first to
    the second if it is ``one_way``. ``value``: the number after the ``=``. ``clients``: the same for readers and
    writers."""

    about: str
    text: str
    groups: tuple[Group, ...] = ()
    one_way: bool = False
    value: float = 0.0
    clients: tuple[Clients, ...] = ()


@dataclass(frozen=True, slots=True)
class Event:
    """``statement`` holds from ``at`` on, and ends at ``until``."""

    at: float
    statement: Statement
    until: float = inf


SIGNS = {"<=": operator.le, ">=": operator.ge, "<": operator.lt, ">": operator.gt, "=": operator.eq}


@dataclass(frozen=True, slots=True)
class Expectation:
    """That a measure of the run (see ``measures``) compares to ``value`` as ``sign`` says."""

    text: str
    measure: str
    sign: str
    value: float

    def holds(self, found: float) -> bool:
        return bool(SIGNS[self.sign](found, self.value))


@dataclass(frozen=True, slots=True)
class Experiment:
    """``settings``: what holds from the beginning. ``text``: all of it, as its author wrote it. ``election`` and
    ``heartbeat``: 0 means what Caveau uses."""

    nodes: Group
    settings: tuple[Statement, ...]
    events: tuple[Event, ...]
    end: float
    expectations: tuple[Expectation, ...] = ()
    title: str = ""
    text: str = ""
    election: float = 0.0
    heartbeat: float = 0.0
    measured: float = 0.0
    """Since when the figures count."""
    warnings: tuple[str, ...] = ()

    @property
    def _statements(self) -> tuple[Statement, ...]:
        return *self.settings, *(event.statement for event in self.events)

    @property
    def slows_disks(self) -> bool:
        return any(each.about == "disk-delay" and each.value for each in self._statements)

    @property
    def clients(self) -> set[str]:
        """``writers`` and ``readers``, if there ever are any."""
        return {each.about for each in self._statements if any(clients.count for clients in each.clients)}
