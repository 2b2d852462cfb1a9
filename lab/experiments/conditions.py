"""Derives the state of each link, disk and node from the statements that are currently active."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import permutations

from ..shape import Link
from .experiment import Clients, Experiment, Group, Statement
from .vocabulary import ACTIONS

_ENDED_BY_KEYWORD = {"heal": ("partition", "drop"), "resume": ("pause",), "restart": ("kill", "power-cut")}
"""Maps a keyword to the kinds of statement that it ends."""


@dataclass(frozen=True, slots=True)
class ActiveStatement:
    """An active statement, with its roles (such as ``leader``) resolved to node names at the time it became active."""

    statement: Statement
    groups: tuple[Group, ...]

    @property
    def text(self) -> str:
        """The statement in the experiment's syntax, with node names in place of roles."""
        between = " -> " if self.statement.one_way else " | "
        value = self.statement.text.partition("=")[2].strip()
        where = between.join(map(" ".join, self.groups))
        return " ".join((self.statement.about, *self.statement.message_types, where)).strip() + f" = {value}" * bool(
            value
        )


class Conditions:
    """The current state of an experiment.

    ``links`` is keyed by sender and receiver. ``disks`` holds each node's extra sync delay in seconds. ``paused`` and
    ``killed`` are node names, and ``outside`` are the nodes that are not added yet or were removed. ``drops`` holds the
    message types that each link discards. ``active`` lists the active statements, where later ones override earlier
    ones.
    """

    def __init__(self, experiment: Experiment) -> None:
        self._nodes = experiment.nodes
        self.active: list[ActiveStatement] = []
        self.links: dict[tuple[str, str], Link] = {}
        self.disks: dict[str, float] = {}
        self.clock_rates: dict[str, float] = {}
        self.paused: set[str] = set()
        self.killed: set[str] = set()
        self.outside = set(experiment.joining)
        self.drops: dict[tuple[str, str], set[str]] = {}
        self.writers: tuple[Clients, ...] = ()
        self.readers: tuple[Clients, ...] = ()
        for statement in experiment.settings:
            self.begin(statement, experiment.nodes[0])

    @classmethod
    def when_measured(cls, experiment: Experiment) -> Conditions:
        """Return the conditions at the start of the measurement, assuming that the first node is still the leader."""
        conditions = cls(experiment)
        for event in experiment.events:
            if event.at <= experiment.measured < event.until and event.statement.about not in ACTIONS:
                conditions.begin(event.statement, experiment.nodes[0])
        return conditions

    def begin(self, statement: Statement, leader: str) -> None:
        """Activate a statement. ``leader`` is the current leader, or the last known one."""
        groups = self.resolve(statement.groups, leader)
        if ended := _ENDED_BY_KEYWORD.get(statement.about):
            self.active = [
                active
                for active in self.active
                if active.statement.about not in ended or (groups and active.groups[0][0] not in groups[0])
            ]
        elif statement.about in ("pause", "kill", "power-cut"):
            # one per node, so that each can be ended separately
            self.active += [ActiveStatement(statement, ((node,),)) for node in groups[0]]
        else:
            self.active.append(ActiveStatement(statement, groups))
        self._recompute()

    def end(self, statement: Statement) -> None:
        """Deactivate a statement, and recompute the conditions from those that remain active."""
        self.active = [active for active in self.active if active.statement is not statement]
        self._recompute()

    @property
    def powerless(self) -> set[str]:
        """The ``killed`` nodes that have also lost their power."""
        return {active.groups[0][0] for active in self.active if active.statement.about == "power-cut"}

    def resolve(self, groups: tuple[Group, ...], leader: str) -> tuple[Group, ...]:
        """Replace roles such as ``leader`` and ``others`` in the groups with node names."""
        members = tuple(node for node in self._nodes if node not in self.outside)
        followers = tuple(node for node in members if node != leader)
        roles = {
            "leader": (leader,),
            "followers": followers,
            "follower": tuple(node for node in followers if node not in self.killed | self.paused)[:1],
            "all": members,
        }
        resolved = [{node for name in group for node in roles.get(name, (name,))} for group in groups]
        others = set(self._nodes).difference(*resolved)
        resolved = [names - {"others"} | (others if "others" in names else set()) for names in resolved]
        return tuple(tuple(node for node in self._nodes if node in names) for names in resolved)

    def _recompute(self) -> None:
        """Recompute the links, disks, nodes and clients from the active statements. Later statements override earlier
        ones.
        """
        trips, jitters, losses, bandwidths = (dict.fromkeys(permutations(self._nodes, 2), 0.0) for _ in range(4))
        cut: set[tuple[str, str]] = set()
        self.disks = dict.fromkeys(self._nodes, 0.0)
        self.clock_rates = dict.fromkeys(self._nodes, 1.0)
        self.paused, self.killed, self.drops = set(), set(), {}
        for active in self.active:
            value = active.statement.value
            nodes = active.groups[0] if active.groups else self._nodes
            match active.statement.about:
                case "rtt":
                    trips |= dict.fromkeys(self.pairs(active), value)
                case "jitter":
                    jitters |= dict.fromkeys(self.pairs(active), value)
                case "loss":
                    losses |= dict.fromkeys(self.pairs(active), value)
                case "bandwidth":
                    bandwidths |= dict.fromkeys(self.pairs(active), value)
                case "partition":
                    cut |= set(self.pairs(active))
                case "drop":
                    for pair in self.pairs(active):
                        self.drops.setdefault(pair, set()).update(active.statement.message_types)
                case "disk-delay":
                    self.disks |= dict.fromkeys(nodes, value)
                case "clock-rate":
                    self.clock_rates |= dict.fromkeys(nodes, value)
                case "pause":
                    self.paused |= set(nodes)
                case "kill" | "power-cut":
                    self.killed |= set(nodes)
                case "writers":
                    self.writers = active.statement.clients
                case "readers":
                    self.readers = active.statement.clients
        self.links = {
            pair: Link(trip / 2, min(jitters[pair], trip) / 2, losses[pair], pair in cut, bandwidths[pair])
            for pair, trip in trips.items()
        }

    def pairs(self, active: ActiveStatement) -> Iterator[tuple[str, str]]:
        """Yield the (sender, receiver) pairs that a statement affects, in both directions unless it is one-way."""
        if not active.groups:
            yield from permutations(self._nodes, 2)
        for i, group in enumerate(active.groups):
            for j, other in enumerate(active.groups):
                if i < j or (i > j and not active.statement.one_way):
                    yield from ((a, b) for a in group for b in other if a != b)
