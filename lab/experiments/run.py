"""The record of one run of an experiment. Times are in seconds since its start, and may be negative."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Any, NamedTuple, override

from ..arrivals import Arrivals
from ..shape import Link
from .experiment import Experiment, Trigger


class Write(NamedTuple):
    """A write attempt by writer number ``client``. ``entry`` is its log index, or 0 if it failed or its outcome is
    unknown.

    For an open-loop writer, ``began`` is the time at which the write was due. Attempts that were interrupted
    because the node's process was killed are not recorded.
    """

    client: int
    node: str
    began: float
    ended: float
    entry: int


class Read(NamedTuple):
    """A read of the value of ``writer``. ``found`` is the start time of the write that it saw, or negative if there was
    none.

    ``entry`` is the read index, or 0 if the read failed.
    """

    client: int
    node: str
    began: float
    ended: float
    entry: int
    writer: int
    found: float


class Stages(NamedTuple):
    """The stage timings of a log entry on its leader, as the fields of ``CommitTrace``. ``at`` is a time after the last
    stage.
    """

    at: float
    node: str
    trace: Mapping[str, Any]


class Message(NamedTuple):
    """A Raft message. ``received`` is 0 if it was lost.

    ``first`` and ``last`` are the entries in an AppendEntries, or the last entry that a response confirms. ``commit``
    is the commit index. ``yes`` means that a vote was granted or an append succeeded. ``fsync`` is the duration of the
    sync that a response has waited for, or 0. ``dropped`` means that a ``drop`` statement has discarded the message.
    """

    kind: str
    source: str
    target: str
    sent: float
    received: float
    term: int
    first: int = 0
    last: int = 0
    commit: int = 0
    yes: bool = True
    fsync: float = 0.0
    dropped: bool = False

    @property
    def is_bare_heartbeat(self) -> bool:
        return self.kind == "append" and self.first == 1

    @property
    def identity(self) -> tuple[object, ...]:
        """The fields that are the same at the sender and the receiver."""
        return *self[:3], *self[5:10]

    @property
    def stream(self) -> tuple[str, str, bool]:
        """The messages of one stream arrive in order."""
        return self.source, self.target, self.kind in ("append", "state") and not self.is_bare_heartbeat


class NodeState(NamedTuple):
    """The state of ``node`` from ``at`` on, as the node itself has recorded it.

    ``role`` is leader, candidate, follower, learner, non-member, removed, halted or down. ``last`` is the last index of
    its log, and ``terms`` has the first index and the number of each term in the log. ``cause`` is the type of the
    message from ``peer`` that has led to this state, or else start, cycle, stop or kill. A leader holds
    back writes while it has a ``transfer_target``.
    """

    at: float
    node: str
    role: str
    term: int = 0
    leader: str = ""
    voted_for: str = ""
    last: int = 0
    commit: int = 0
    terms: Sequence[Sequence[int]] = ()
    recovering: bool = False
    voters: Sequence[str] = ()
    learners: Sequence[str] = ()
    configuration_index: int = 0
    cause: str = ""
    peer: str = ""
    transfer_target: str = ""

    @property
    def first(self) -> int:
        """The first index that is not compacted."""
        return self.terms[0][0] if self.terms else 1

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at ``index``, or None if the log does not contain it."""
        return next((term for start, term in reversed(self.terms) if start <= index <= self.last), None)


class Decision(NamedTuple):
    """A decision of ``node``, with the reason that it gave. For ``rule`` and ``summary``, see ``Wording``. If it
    concerns a message from ``peer``, ``request`` and ``term`` are the type and the term of that message, and
    ``is_delayed`` means that a partition has held it up."""

    at: float
    node: str
    rule: str
    text: str
    summary: str = ""
    peer: str = ""
    request: str = ""
    term: int = 0
    is_delayed: bool = False


class Firing(NamedTuple):
    """An event on ``node`` that has fired a trigger. ``leader`` is the latest winner of an election at that moment."""

    at: float
    node: str
    leader: str
    trigger: Trigger
    text: str


class LeaderChange(NamedTuple):
    """The moment at which ``node`` won the election of ``term`` or started to follow ``leader``, which is empty if
    unknown.
    """

    at: float
    node: str
    term: int
    leader: str


class Period(NamedTuple):
    """The interval in which the writers or readers numbered ``first`` to ``last`` ran. Each waits ``pause`` seconds
    after a response. With a ``rate``, the writer is open-loop, and sends that many writes per second from ``since`` on.
    ``seed`` is that of its ``Arrivals``, whose first ``unmeasured`` writes do not count. ``node`` serves the readers.
    """

    since: float
    until: float
    first: int
    last: int
    size: int
    pause: float
    rate: int = 0
    node: str = ""
    seed: int | None = None
    unmeasured: int = 0

    def arrivals(self) -> Arrivals:
        return Arrivals(self.rate, self.seed)


class Fault(NamedTuple):
    """A statement that was active for an interval, with its node names resolved. An action, such as ``add``, has no
    duration. ``links`` are the senders and receivers that a ``partition`` or ``drop`` affects."""

    since: float
    until: float
    text: str
    links: Sequence[tuple[str, str]] = ()


class Phase(NamedTuple):
    """The ``Conditions`` from ``since`` until the next statement starts or ends."""

    since: float
    links: Mapping[tuple[str, str], Link]
    disks: Mapping[str, float]
    drops: Collection[tuple[str, str]]
    paused: Collection[str]
    killed: Collection[str]


class Delivery(NamedTuple):
    """``size`` bytes of entries or of a snapshot have reached ``node``, which has stored ``needed`` of them."""

    at: float
    node: str
    size: int
    needed: int
    is_snapshot: bool


class View(NamedTuple):
    """The volatile state of ``node``: the seconds left on its election timer, or on a leader the replication state, the
    next index and the match index of each follower, and the seconds left on its lease."""

    at: float
    node: str
    timer: float | None
    followers: Mapping[str, Sequence[Any]]
    lease: float = 0.0


class BrokenRule(NamedTuple):
    """The ``section`` that states a rule, and the ``step`` of ``node`` that has broken it, as lines of text.
    ``message`` is the one that the step has received, or else sent, without its times."""

    section: str
    node: str
    step: Sequence[str]
    message: Message | None


class Violation(NamedTuple):
    """A violated guarantee or ``rule`` of Raft, with the number of occurrences and a description of the first. ``at``
    is the time of that step, if a single step is to blame."""

    description: str
    times: int
    first: str
    at: float = inf
    rule: BrokenRule | None = None

    @override
    def __str__(self) -> str:
        if self.rule:
            return f"Broken rule ({self.rule.section}): {self.description}.\n    {self.first}"
        return f"{self.description}: {self.first}" + f", and {self.times - 1:,} more" * (self.times > 1)


@dataclass(slots=True)
class Run:
    """Everything that was recorded during one run of an experiment."""

    experiment: Experiment
    writing: list[Period] = field(default_factory=list)
    reading: list[Period] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    conditions: list[Fault] = field(default_factory=list)
    """The statements on links, disks and clocks, including the initial settings. A disk or a clock is a link from its
    node to itself."""
    writes: list[Write] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)
    stages: list[Stages] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    leader_changes: list[LeaderChange] = field(default_factory=list)
    states: list[NodeState] = field(default_factory=list)
    violations: list[Violation] = field(default_factory=list)
    progress_warnings: list[Violation] = field(default_factory=list)
    """The violations of progress in an experiment without ``expect progress``. They do not fail the run."""
    decisions: list[Decision] = field(default_factory=list)
    phases: list[Phase] = field(default_factory=list)
    deliveries: list[Delivery] = field(default_factory=list)
    views: list[View] = field(default_factory=list)
    timeouts: list[tuple[float, str]] = field(default_factory=list)
    """When an election timeout has elapsed, and why it had its length."""
    firings: list[Firing] = field(default_factory=list)
    leader_syncs: list[tuple[int, int, float]] = field(default_factory=list)
    """The term, the last durable index and the time of each sync of a leader's log, in ascending order."""
    connections: list[tuple[float, str, str]] = field(default_factory=list)
    """The time and the two nodes of each new connection."""
