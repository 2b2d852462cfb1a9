"""The data model of an experiment. All times are in seconds."""

import operator
from dataclasses import dataclass, replace
from math import inf

Group = tuple[str, ...]
"""Node names, or the roles ``leader``, ``follower``, ``followers``, ``others`` and ``all``, which are resolved when the
statement becomes active."""

TRIGGERING_NODE = "<it>"
"""Stands for ``it`` in the statement of a trigger. No node can have this name."""


@dataclass(frozen=True, slots=True)
class Clients:
    """A group of ``count`` identical clients. Each waits for its response and then for ``pause`` seconds.

    ``size`` is the number of bytes per write, and ``on`` names the nodes that serve reads. A writer with a ``rate``
    is open-loop: it sends that many writes per second, without waiting for responses. They are evenly spaced,
    unless ``is_random`` is set.
    """

    count: int
    size: int = 0
    pause: float = 0.0
    on: Group = ("leader",)
    rate: int = 0
    is_random: bool = False


@dataclass(frozen=True, slots=True)
class Statement:
    """One statement of an experiment. ``about`` is its first word.

    ``groups`` are nodes, or the two sides of links, which lead only from the first to the second if ``one_way`` is set.
    What follows the ``=`` is in ``value``, or in ``clients`` for readers and writers. ``message_types`` are
    those that a ``drop`` selects.
    """

    about: str
    text: str
    groups: tuple[Group, ...] = ()
    one_way: bool = False
    value: float = 0.0
    clients: tuple[Clients, ...] = ()
    message_types: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Event:
    """A statement that is active from ``at`` to ``until``."""

    at: float
    statement: Statement
    until: float = inf


@dataclass(frozen=True, slots=True)
class Trigger:
    """A statement that becomes active for ``length`` seconds when one of ``nodes`` has an ``event`` from ``EVENTS``. It
    applies to the first ``times`` such events from the time ``after`` on."""

    text: str
    nodes: Group
    event: str
    statement: Statement
    after: float
    length: float
    times: int

    def statement_for(self, node: str) -> Statement:
        """Return a new statement, with ``node`` in place of ``it``."""

        def resolve(group: Group) -> Group:
            return tuple(node if name == TRIGGERING_NODE else name for name in group)

        clients = tuple(replace(group, on=resolve(group.on)) for group in self.statement.clients)
        return replace(self.statement, groups=tuple(map(resolve, self.statement.groups)), clients=clients)


SIGNS = {"<=": operator.le, ">=": operator.ge, "<": operator.lt, ">": operator.gt, "=": operator.eq}


@dataclass(frozen=True, slots=True)
class Expectation:
    """An assertion that a measure of the run (see ``measures``) compares to ``value`` with the operator ``sign``."""

    text: str
    measure: str
    sign: str
    value: float

    def is_met(self, actual: float) -> bool:
        return bool(SIGNS[self.sign](actual, self.value))


@dataclass(frozen=True, slots=True)
class Experiment:
    """A parsed experiment. ``settings`` are active from the start, and ``text`` is the source. If ``election`` or
    ``heartbeat`` is 0, Caveau's default applies.
    """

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
    """The time from which requests and elections count towards the measures."""
    warnings: tuple[str, ...] = ()
    joining: Group = ()
    """The last ``nodes``, which are not members until they are added."""
    switched_off: tuple[str, ...] = ()
    """Names from ``SWITCHES``."""
    max_election: float = 0.0
    """The end of a fixed range of election timeouts that starts at ``election``, or 0 if the timeout adapts."""
    triggers: tuple[Trigger, ...] = ()
    expects_progress: bool = False
    """Whether a violation of progress fails a run, instead of only being reported."""
    variant: str = ""
    """The name from ``VARIANTS`` of the rule that is broken, if any."""
    stresses: frozenset[str] = frozenset()
    """Names from ``STRESSES``."""
    batching: bool = True
    """Whether writes may share an entry and an fsync."""

    @property
    def can_check_progress(self) -> bool:
        """Progress is promised only with the default rules, timeouts and clocks. Its bounds do not allow for the
        other statements here."""
        unbounded = self.keywords & {"clock-rate", "stall", "corrupt-state", "demote"}
        return not (self.switched_off or any(self.timeouts) or self.stresses or unbounded) and self.batching

    @property
    def size(self) -> int:
        """The default number of bytes per write."""
        return next(int(setting.value) for setting in self.settings if setting.about == "size")

    @property
    def is_steady(self) -> bool:
        """Whether the conditions stay the same throughout the measured part of a run."""
        changes = (at for event in self.events for at in (event.at, event.until))
        return not (self.triggers or any(self.measured < at < self.end for at in changes))

    @property
    def timeouts(self) -> tuple[float, float, float]:
        """The arguments for ``Timeouts.custom``."""
        return self.election, self.heartbeat, self.max_election

    @property
    def _statements(self) -> tuple[Statement, ...]:
        triggered = (trigger.statement for trigger in self.triggers)
        return *self.settings, *(event.statement for event in self.events), *triggered

    @property
    def members(self) -> Group:
        """The nodes that form the cluster at the start."""
        return tuple(node for node in self.nodes if node not in self.joining)

    @property
    def keywords(self) -> set[str]:
        """The first words of all statements."""
        return {statement.about for statement in self._statements}

    @property
    def alters_cluster(self) -> bool:
        """Whether a run may leave the cluster with other members, or unable to recover."""
        return bool(
            self.switched_off or self.max_election or self.keywords & {"add", "remove", "lose-disk", "corrupt-disk"}
        )

    @property
    def slows_disks(self) -> bool:
        return any(statement.about == "disk-delay" and statement.value for statement in self._statements)

    @property
    def clients(self) -> set[str]:
        """The kinds of client, ``writers`` and ``readers``, that occur in the experiment."""
        return {
            statement.about for statement in self._statements if any(clients.count for clients in statement.clients)
        }
