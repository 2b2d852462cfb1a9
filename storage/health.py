"""The storage health of one node: what is damaged or failing, as far as this node has noticed.

Findings are kept only in memory, because the disk is what cannot be trusted. The component that notices a problem
reports it, and the one that fixes it clears the finding. Use a ``StorageHealth`` only on the thread of the event loop.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Final, Literal

from ..framework.clock import system_time
from ..framework.records import dataclass

_log = logging.getLogger(__name__)

Kind = Literal["entry", "file", "writes", "backup", "lost_writes"]
"""The kinds of findings, each with its own kind of subject.

- ``entry``: an entry does not decrypt. The subject is its storage key.
- ``file``: a file of the store is damaged. The subject is its path.
- ``writes``: the last commit failed. The subject is empty.
- ``backup``: the last automatic snapshot failed or is incomplete. The subject is the name of its schedule.
- ``lost_writes``: acknowledged writes may have been lost. The subject is empty.
"""
KINDS: Final[tuple[Kind, ...]] = ("entry", "file", "writes", "backup", "lost_writes")
MAX_FINDINGS_PER_KIND = 10_000


@dataclass(frozen=True, slots=True)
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
        self.now: Callable[[], float] = system_time  # the server replaces this with its clock
        self.can_fail_over: Callable[[], bool] = lambda: False
        """Whether this node leads a cluster in which a node with intact data can take over."""
        self._findings: dict[Kind, dict[str, Finding]] = {kind: {} for kind in KINDS}
        self._subscribers: list[Subscriber] = []

    @property
    def damaged(self) -> bool:
        """Whether this node's copy of the data has a damaged entry or file."""
        return bool(self._findings["entry"] or self._findings["file"])

    def findings(self, *kinds: Kind) -> list[Finding]:
        """Return the findings of the given kinds, or of all kinds."""
        return [finding for kind in kinds or KINDS for finding in self._findings[kind].values()]

    def count(self, kind: Kind) -> int:
        return len(self._findings[kind])

    def has(self, kind: Kind, subject: str = "") -> bool:
        return subject in self._findings[kind]

    def report(self, kind: Kind, subject: str = "", detail: str = "") -> None:
        """Record a problem. If it is already known, only its detail is updated, and subscribers are not called."""
        findings = self._findings[kind]
        if (known := findings.get(subject)) is not None:
            findings[subject] = Finding(kind, subject, detail, known.since)
        elif len(findings) < MAX_FINDINGS_PER_KIND:
            finding = findings[subject] = Finding(kind, subject, detail, self.now())
            self._notify(finding, True)

    def clear(self, kind: Kind, subject: str = "") -> None:
        """Remove a finding, if it exists."""
        if (finding := self._findings[kind].pop(subject, None)) is not None:
            self._notify(finding, False)

    def clear_entries(self, keys: Iterable[str]) -> None:
        """Remove the findings of entries that have just been overwritten or deleted."""
        if damaged := self._findings["entry"]:
            for key in [key for key in keys if key in damaged]:
                self.clear("entry", key)

    def clear_damage(self) -> None:
        """Remove all findings about entries and files, after this node's whole copy of the data has been replaced."""
        for finding in self.findings("entry", "file"):
            self.clear(finding.kind, finding.subject)

    def subscribe(self, subscriber: Subscriber) -> Callable[[], None]:
        """Call ``subscriber`` after each later change, and return a function that cancels the subscription.

        The subscriber may be called in the middle of a read or a commit, so it must not block. It may start a task.
        """
        self._subscribers.append(subscriber)
        return lambda: self._subscribers.remove(subscriber)

    def _notify(self, finding: Finding, present: bool) -> None:
        """Call all subscribers. A failing subscriber must not fail the read or commit that noticed the change."""
        for subscriber in list(self._subscribers):
            try:
                subscriber(finding, present)
            except Exception:
                _log.exception("a subscriber to the storage health failed")


def health_of(physical: object) -> StorageHealth:
    """Return the health of a physical store, which is its ``health`` attribute. It is created on first use."""
    health: StorageHealth = vars(physical).setdefault("health", StorageHealth())
    return health
