"""The storage health of one node: what is damaged or failing, as far as this node has noticed.

Findings are the storage's entries in the node's list of problems. The component that notices a problem reports it, and
the one that fixes it clears the finding. Use a ``StorageHealth`` only on the thread of the event loop.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final, Literal

from ..common.records import record_class
from ..framework.problems import Problem, Problems

Kind = Literal["entry", "file", "writes", "backup", "lost_writes"]
"""The kinds of findings, each with its own kind of subject. Each needs a row in ``framework/problem_kinds.py``.

- ``entry``: an entry does not decrypt. The subject is its storage key.
- ``file``: a file of the store is damaged. The subject is its path.
- ``writes``: the last commit failed. The subject is empty.
- ``backup``: the last automatic snapshot failed, is incomplete or is overdue. The subject is its schedule's name.
- ``lost_writes``: acknowledged writes may have been lost. The subject is empty.
"""
KINDS: Final[tuple[Kind, ...]] = ("entry", "file", "writes", "backup", "lost_writes")
_PROBLEM_KINDS: Final = {kind: f"storage_{kind}" for kind in KINDS}
_FINDING_KINDS: Final = {name: kind for kind, name in _PROBLEM_KINDS.items()}


@record_class(frozen=True, slots=True)
class Finding:
    """One problem. ``detail`` explains it to an operator, and ``since`` is when it was first noticed (Unix time)."""

    kind: Kind
    subject: str
    detail: str
    since: float

    @property
    def is_about_log(self) -> bool:
        """Whether the subject is a segment of the Raft log, whose damage does not affect the stored entries."""
        return self.kind == "file" and self.subject.endswith(".wal")


Subscriber = Callable[[Finding, bool], object]
"""Called with a finding and True when it is first reported, and with False when it is cleared."""


class StorageHealth:
    """The current findings of one node."""

    def __init__(self) -> None:
        self.problems = Problems()
        """All problems of the node. The list starts here, because the storage is opened before the server exists."""
        self.can_fail_over: Callable[[], bool] = lambda: False
        """Whether this node leads a cluster in which a node with intact data can take over, or is healing itself."""
        self.can_heal: Callable[[Finding], bool] = lambda finding: False
        """Whether this node tries to replace a damaged entry or file, from its own copy or from its peers."""
        self.lacks_healthy_peer: Callable[[], bool] = lambda: False
        """Whether this node leads a cluster with a damaged state file, and is connected to no undamaged voter."""
        self.write_requests = self.checked_write_requests = 0
        """How many write requests a Raft node has started: in total, and before its digest last matched."""
        self.heal: Callable[..., Awaitable[bool]] = lambda after_scrub=False: asyncio.sleep(0, False)
        """Waits until a single Raft node has tried to heal the reported damage, and returns whether it has."""

    @property
    def damaged(self) -> bool:
        """Whether this node's copy of the data has a damaged entry or file."""
        return bool(self.count("entry") or self.count("file"))

    def findings(self, *kinds: Kind) -> list[Finding]:
        """Return the findings of the given kinds, or of all kinds."""
        return [_finding(problem) for kind in kinds or KINDS for problem in self._of_kind(kind).values()]

    def _of_kind(self, kind: Kind) -> Mapping[str, Problem]:
        return self.problems.of_kind(_PROBLEM_KINDS[kind])

    def count(self, kind: Kind) -> int:
        return len(self._of_kind(kind))

    def has(self, kind: Kind, subject: str = "") -> bool:
        return subject in self._of_kind(kind)

    def report(self, kind: Kind, subject: str = "", detail: str = "", *, advice: str = "") -> None:
        """Record a problem. If it is already known, only its detail is updated, and subscribers are not called."""
        self.problems.report(_PROBLEM_KINDS[kind], subject, detail, advice=advice, log=False)

    def clear(self, kind: Kind, subject: str = "") -> None:
        """Remove a finding, if it exists."""
        self.problems.clear(_PROBLEM_KINDS[kind], subject)

    def clear_entries(self, keys: Iterable[str]) -> None:
        """Remove the findings of entries that have just been overwritten or deleted."""
        if damaged := self._of_kind("entry"):
            for key in [key for key in keys if key in damaged]:
                self.clear("entry", key)

    def clear_damage(self) -> None:
        """Remove all findings about entries and files, after this node's whole copy of the data has been replaced."""
        for finding in self.findings("entry", "file"):
            self.clear(finding.kind, finding.subject)

    def subscribe(self, subscriber: Subscriber) -> Callable[[], None]:
        """Like ``Problems.subscribe``, but only for findings."""
        return self.problems.subscribe(
            lambda problem, present: problem.kind in _FINDING_KINDS and subscriber(_finding(problem), present)
        )


def _finding(problem: Problem) -> Finding:
    return Finding(_FINDING_KINDS[problem.kind], problem.subject, problem.cause, problem.since)


def health_of(physical: object) -> StorageHealth:
    """Return the health of a physical store, which is its ``health`` attribute. It is created on first use."""
    health: StorageHealth = vars(physical).setdefault("health", StorageHealth())
    return health
