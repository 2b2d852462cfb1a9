"""Tallies each pre-vote and election from the recorded messages, and from the reasons that the voters gave."""

from bisect import bisect_right
from collections import defaultdict
from dataclasses import dataclass, field
from operator import attrgetter
from typing import override

from ..units import enumeration
from .run import NodeState, Run

_REQUEST_TYPES = {"ask": "PreVote", "would": "PreVote", "request": "RequestVote", "vote": "RequestVote"}


@dataclass(slots=True)
class Campaign:
    """One round of requests of the type ``request``. It lasts until the node starts the next round of that type.
    ``rejections`` has the summary of each voter's reason, and ``lost`` are the voters whose vote never arrived.
    The ``recovering`` voters have a reason too, but send no response."""

    at: float
    node: str
    request: str
    term: int
    voters: set[str]
    asked: set[str] = field(default_factory=set)
    granted: set[str] = field(default_factory=set)
    lost: set[str] = field(default_factory=set)
    recovering: set[str] = field(default_factory=set)
    rejections: dict[str, str] = field(default_factory=dict)

    @property
    def quorum(self) -> int:
        return len(self.voters) // 2 + 1

    @property
    def has_failed(self) -> bool:
        return len(self.granted) + 1 < self.quorum

    @property
    def obstacles(self) -> list[str]:
        """Why a failed campaign has failed. Rejections matter only if those votes would have made a quorum."""
        if len(self.granted | self.rejections.keys()) + 1 < self.quorum:
            return ["could not reach a quorum"]
        return list(self.rejections.values())

    def describe_quorum(self) -> str:
        return f"its configuration requires {self.quorum} of {enumeration(sorted(self.voters))}"

    @override
    def __str__(self) -> str:
        is_pre_vote = self.request == "PreVote"
        text = f"{self.node} starts {'a pre-vote for' if is_pre_vote else 'an election at'} term {self.term}"
        if not self.has_failed:
            return text
        voters = {
            "rejected by": self.rejections.keys() - self.granted - self.recovering,
            "ignored by": self.recovering - self.granted,
            "no response from": self.asked - self.granted - self.lost - self.rejections.keys(),
            "granted, but never received from": self.lost - self.granted,
            "stopped before asking": self.voters - self.asked - {self.node},
        }
        missing = "; ".join(f"{label} {enumeration(sorted(nodes))}" for label, nodes in voters.items() if nodes)
        result = "no election, because it gets" if is_pre_vote else "gets"
        return f"{text}, but {result} only {len(self.granted) + 1} of the {self.quorum} required votes: {missing}"


def campaigns(run: Run) -> list[Campaign]:
    """Return all campaigns in the order of their start."""
    rounds: defaultdict[tuple[str, str], list[Campaign]] = defaultdict(list)
    states: defaultdict[str, list[NodeState]] = defaultdict(list)
    candidacies: dict[tuple[str, int, str], float] = {}
    for state in run.states:
        states[state.node].append(state)
        if state.role == "candidate":
            candidacies.setdefault((state.node, state.term, "RequestVote"), state.at)

    def current(node: str, request: str, term: int, at: float) -> Campaign | None:
        own = rounds[node, request]
        count = bisect_right(own, at, key=attrgetter("at"))
        return own[count - 1] if count and own[count - 1].term == term else None

    for message in run.messages:
        if message.kind in ("ask", "request"):
            request = _REQUEST_TYPES[message.kind]
            campaign = current(message.source, request, message.term, message.sent)
            if campaign is None or message.target in campaign.asked:
                history = states[message.source]
                voters = (
                    history[bisect_right(history, message.sent, key=attrgetter("at")) - 1].voters if history else ()
                )
                # A candidate sends its requests only after an fsync.
                at = candidacies.pop((message.source, message.term, request), message.sent)
                campaign = Campaign(at, message.source, request, message.term, set(voters))
                rounds[message.source, request].append(campaign)
            campaign.asked.add(message.target)
    for message in run.messages:
        if message.kind in ("would", "vote") and message.yes:
            has_arrived = 0 < message.received < run.experiment.end
            at = message.received if has_arrived else message.sent
            if campaign := current(message.target, _REQUEST_TYPES[message.kind], message.term, at):
                (campaign.granted if has_arrived else campaign.lost).add(message.source)
    for decision in run.decisions:
        campaign = current(decision.peer, decision.request, decision.term, decision.at)
        if campaign and decision.summary and not decision.is_delayed:
            campaign.rejections[decision.node] = decision.summary
            if decision.rule == "recover":
                campaign.recovering.add(decision.node)
    return sorted((campaign for own in rounds.values() for campaign in own), key=attrgetter("at"))
