"""Finds where a client's request is at a given moment, from the recorded states and messages."""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Sequence
from itertools import takewhile
from math import inf
from operator import attrgetter
from typing import NamedTuple

from ..units import byte_size
from .campaigns import campaigns
from .leaderless import Vacancy, vacancies
from .run import Message, NodeState, Run

_AT, _SENT, _LAST = attrgetter("at"), attrgetter("sent"), attrgetter("last")
_MIN_NAMED_ENTRY_BYTES = 1024
_BURST_SECONDS = 0.001  # within which messages count as arriving together


class Step(NamedTuple):
    """What a request waits for: the ``network`` from ``node`` to ``target``, the ``disk`` of ``node``, or
    ``consensus``. ``target`` equals ``node`` for a disk or a timer. ``event`` has happened at ``since``, and has
    started this step."""

    resource: str
    node: str
    target: str
    what: str
    since: float
    event: str


def _disk(node: str, since: float, event: str) -> Step:
    return Step("disk", node, node, f"the disk of {node}", since, event)


def _timer(node: str, what: str, since: float, event: str) -> Step:
    return Step("consensus", node, node, what, since, event)


def _network(source: str, target: str, since: float, event: str) -> Step:
    return Step("network", source, target, f"the link between {' and '.join(sorted((source, target)))}", since, event)


def _in_flight(message: Message, content: str) -> Step:
    outcome = "" if message.received else ", which was dropped" if message.dropped else ", which did not arrive"
    return _network(message.source, message.target, message.sent, f"{message.source} sent {content}{outcome}")


def _arrival(message: Message | None) -> float:
    return message.received if message and message.received else inf


def _log_position(state: NodeState) -> tuple[int, int]:
    return state.term_at(state.last) or 0, state.last


def _latest(messages: Sequence[Message], at: float) -> Message | None:
    count = bisect_right(messages, at, key=_SENT)
    return messages[count - 1] if count else None


def _next(messages: Sequence[Message], at: float) -> Message | None:
    position = bisect_left(messages, at, key=_SENT)
    return messages[position] if position < len(messages) else None


def _first_covering(messages: Sequence[Message], index: int) -> Message | None:
    position = bisect_left(messages, index, key=_LAST)
    return messages[position] if position < len(messages) else None


class RequestPaths:
    """The events of a run, indexed by node and link.

    The methods for requests return the step that holds the request up, followed by those of the other voters that
    have not stored its entry either.
    """

    def __init__(self, run: Run) -> None:
        self._run = run
        self._vacancies = list(vacancies(run))
        self._campaigns = campaigns(run)
        self._pauses = [fault for fault in run.faults if fault.text.startswith("pause ")]
        self._states: defaultdict[str, list[NodeState]] = defaultdict(list)
        self._winners: list[NodeState] = []
        for state in run.states:
            self._states[state.node].append(state)
            if state.role == "leader" and (not self._winners or state.term > self._winners[-1].term):
                self._winners.append(state)
        self._entry_bytes: dict[tuple[int, int], int] = {  # by term and index, for committed entries
            (self.state(node, at).term, trace["index"]): trace["size"] for at, node, trace in run.stages
        }
        self._messages: defaultdict[tuple[str, str, str], list[Message]] = defaultdict(list)
        self._delivered: defaultdict[tuple[str, str], list[Message]] = defaultdict(list)  # by link
        self._carriers: defaultdict[tuple[str, int, int], list[Message]] = defaultdict(list)
        # By follower and term: the acknowledgements that have raised its match index, as sent and as received
        self._acks_sent: defaultdict[tuple[str, int], list[Message]] = defaultdict(list)
        self._acks_received: defaultdict[tuple[str, int], list[Message]] = defaultdict(list)
        self._link_backlogs: dict[Message, str] = {}  # a cache, because a request is located many times
        for message in run.messages:
            if not message.is_bare_heartbeat:
                self._index(message)

    def _index(self, message: Message) -> None:
        kind = "rejection" if message.kind == "answer" and not message.yes else message.kind
        self._messages[kind, message.source, message.target].append(message)
        if message.received:
            self._delivered[message.source, message.target].append(message)
        if kind == "append":
            for index in range(message.first, message.last + 1):
                self._carriers[message.target, message.term, index].append(message)
        elif kind == "answer":
            key = message.source, message.term
            for acks in (self._acks_sent[key], *([self._acks_received[key]] if message.received else [])):
                if not acks or message.last > acks[-1].last:
                    acks.append(message)

    def state(self, node: str, at: float) -> NodeState:
        states = self._states[node]
        count = bisect_right(states, at, key=_AT)
        return states[count - 1] if count else NodeState(0.0, node, "down")

    def leader(self, at: float) -> NodeState:
        """Return the state of the latest winner of an election, which may no longer lead."""
        count = bisect_right(self._winners, at, key=_AT)
        return self.state(self._winners[count - 1].node if count else self._run.experiment.nodes[0], at)

    def appended_at(self, leader: NodeState, index: int) -> float:
        """Return when this entry was appended to the log of ``leader``."""
        states, position = self._states[leader.node], (leader.term_at(index) or leader.terms[0][1], index)
        last = bisect_right(states, leader.at, key=_AT) - 1
        return states[bisect_left(states, position, hi=last, key=_log_position)].at

    def blocked_since(self, step: Step) -> float:
        """Return when the oldest message was sent that has arrived together with the message of ``step``. TCP delivers
        in order, so that message has held up the later ones. Returns the start of any other step."""
        messages = self._delivered[step.node, step.target]
        first = position = bisect_left(messages, step.since, key=_SENT)
        if position == len(messages) or messages[position].sent != step.since:
            return step.since
        while first and messages[position].received - messages[first - 1].received < _BURST_SECONDS:
            first -= 1
        return messages[first].sent

    def _winner(self, leader: NodeState) -> NodeState:
        """Return the first state of a leader in its term. Its last entry is the no-op, unless the run starts there."""
        return self._winners[bisect_right(self._winners, leader.at, key=_AT) - 1]

    def write(self, at: float, entry: int, ended: float) -> list[Step]:
        """Locate a write that is acknowledged as ``entry`` at the time ``ended``. ``entry`` is 0 if it never is."""
        leader = self.leader(at)
        if steps := self._leadership(leader, at):
            return steps
        is_entry_known = entry > 0 and leader.term == self.leader(ended).term
        if is_entry_known and entry <= leader.last:
            return self._commit(leader, entry, at, self._entry_name(leader, entry))
        if (target := leader.transfer_target) and leader.commit == leader.last:
            transfer = f"the leadership transfer to {target}"
            if step := self._transfer(leader, target, at):
                return [step._replace(what=f"{step.what} in {transfer}")]
            event = f"{leader.node} had committed its log, and held back new writes"
            return [Step("consensus", target, "", transfer, leader.at, event)]
        if leader.commit < leader.last:  # the write is queued behind these entries, or is one of them
            name = "the preceding " * is_entry_known + self._entry_name(leader, leader.commit + 1)
            return self._commit(leader, leader.commit + 1, at, name)
        return [_disk(leader.node, leader.at, f"{leader.node} committed its last entry {leader.commit}")]

    def _entry_name(self, leader: NodeState, index: int) -> str:
        """Name an entry with its size, which can exceed that of a write because concurrent writes share an entry."""
        size = self._entry_bytes.get((leader.term, index), 0)
        return f"entry {index}" + f" of {byte_size(size)}" * (size >= _MIN_NAMED_ENTRY_BYTES)

    def read(self, at: float, node: str, began: float) -> list[Step]:
        """Locate a read on ``node`` that has waited since ``began``."""
        leader = self.leader(at)
        if stopped := self._stopped(node, at):
            return [stopped]
        if steps := self._leadership(leader, at):
            return steps
        if node != leader.node:
            request = _next(self._messages["read", node, leader.node], began)
            if not request or request.sent > at:
                if (state := self.state(node, at)).leader != leader.node:
                    since = max(state.at, self._winner(leader).at)
                    return [_network(leader.node, node, since, f"{leader.node} led, but {node} did not follow it")]
                return [_disk(node, began, f"{node} queued the read")]
            if at < _arrival(request):
                return [_in_flight(request, "a ReadIndex request")]
            began = request.received
            response = _next(self._messages["index", leader.node, node], began)
            if response and response.sent <= at:
                if at < _arrival(response):
                    return [_in_flight(response, "the read index")]
                if self.state(node, at).last < response.last:
                    return [self._delivery(leader, node, response.last, at, f"entry {response.last}")]
                return [_disk(node, response.received, f"{node} received the read index {response.last}")]
        what = f"a quorum to confirm that {leader.node} still leads"
        return [Step("consensus", leader.node, "", what, began, f"the read reached {leader.node}")]

    def _leadership(self, leader: NodeState, at: float) -> list[Step]:
        """Return what every request waits for while there is no leader, or one that has not committed its no-op."""
        count = bisect_right(self._vacancies, at, key=attrgetter("since"))
        if count and at < (vacancy := self._vacancies[count - 1]).until:
            step = self._election_timeout(vacancy, at)
            return [step or Step("consensus", leader.node, "", "a leader", vacancy.since, vacancy.cause)]
        winner = self._winner(leader)
        if winner.at and leader.commit < winner.last:
            return self._commit(leader, winner.last, at, f"the new leader's no-op (entry {winner.last})")
        return []

    def _election_timeout(self, vacancy: Vacancy, at: float) -> Step | None:
        """Follow the next leader until its first campaign. ``describe_vacancies`` says why campaigns have failed."""
        if not vacancy.outcome:
            return None
        winner = self._winner(self.leader(vacancy.until))
        node, state = winner.node, self.state(winner.node, at)
        starts = (each.at for each in self._campaigns if each.node == node and vacancy.since <= each.at < winner.at)
        if at >= next(starts, -inf) or state.recovering or node not in state.voters:
            return None
        events = [(vacancy.since, vacancy.cause)]
        events += [(pause.until, f"{node} resumed") for pause in self._pauses if pause.text == f"pause {node}"]
        if state.cause == "start":
            events.append((state.at, f"{node} started"))
        since, event = max(each for each in events if each[0] <= at)
        return self._stopped(node, at) or _timer(node, f"the election timeout of {node}", since, event)

    def _commit(self, leader: NodeState, index: int, at: float, entry: str) -> list[Step]:
        """Follow an entry to the voter that completes its quorum. ``entry`` is its name in the text."""
        stored = {voter: self._stored_at(leader, voter, index) for voter in leader.voters}
        voters = sorted(stored, key=lambda voter: (stored[voter], voter != leader.node, bool(self._stopped(voter, at))))
        steps = {
            voter: self._append(leader, index, entry)
            if voter == leader.node
            else self._replication(leader, voter, index, at, entry)
            for voter in voters
            if at < stored[voter]
        }
        if step := steps.pop(voters[len(voters) // 2], None):
            return [step, *steps.values()]
        # Once the quorum is complete, only the leader's processing remains, which counts as its disk. It cannot commit
        # while it writes its newest entry.
        newest = entry if leader.last == index else f"the later {self._entry_name(leader, leader.last)}"
        return [self._append(leader, leader.last, newest)]

    def _append(self, leader: NodeState, index: int, entry: str) -> Step:
        return _disk(leader.node, self.appended_at(leader, index), f"{leader.node} appended {entry}")

    def _stored_at(self, leader: NodeState, voter: str, index: int) -> float:
        """Return when the leader learns that an entry is on the disk of a voter, which may be the leader itself."""
        if voter != leader.node:
            return _arrival(_first_covering(self._acks_received[voter, leader.term], index))
        syncs = self._run.leader_syncs
        position = bisect_left(syncs, (leader.term, index))
        return syncs[position][2] if position < len(syncs) and syncs[position][0] == leader.term else inf

    def _transfer(self, leader: NodeState, target: str, at: float) -> Step | None:
        """Locate a leadership transfer, from the target's last missing entry to its RequestVote for the leader."""
        if stopped := self._stopped(target, at):
            return stopped
        if at < self._stored_at(leader, target, leader.last):
            return self._replication(leader, target, leader.last, at, f"entry {leader.last}")
        if (state := self.state(target, at)).role == "candidate" and state.term > leader.term:
            request = _latest(self._messages["request", target, leader.node], at)
            if request and request.term == state.term:
                return _in_flight(request, "RequestVote") if at < _arrival(request) else None
            return _disk(target, state.at, f"{target} started to sync its term {state.term} and its vote")
        request = _latest(self._messages["take over", leader.node, target], at)
        if request and leader.at <= request.sent and at < _arrival(request):
            return _in_flight(request, "TimeoutNow")
        return None

    def _stopped(self, node: str, at: float) -> Step | None:
        state = self.state(node, at)
        if state.role in ("down", "halted", "removed"):
            event = {"down": "was killed", "halted": "halted", "removed": "was removed"}[state.role]
            return Step("consensus", node, "", f"{node} to run again", state.at, f"{node} {event}")
        for pause in self._pauses:
            if pause.since <= at < pause.until and pause.text == f"pause {node}":
                return Step("consensus", node, "", f"{node} to run again", pause.since, f"{node} was paused")
        return None

    def _replication(self, leader: NodeState, follower: str, index: int, at: float, entry: str) -> Step:
        """Locate an entry on its round trip to a follower."""
        ack = _first_covering(self._acks_sent[follower, leader.term], index)
        stopped = self._stopped(follower, at)
        if ack and ack.sent <= at and (ack.received or not stopped):
            return _in_flight(ack, f"its acknowledgement of {entry}")
        return stopped or self._delivery(leader, follower, index, at, entry)

    def _delivery(self, leader: NodeState, follower: str, index: int, at: float, entry: str) -> Step:
        """Locate an entry on its way to the disk of a running follower, or else the data that must get there first."""
        state, carriers = self.state(follower, at), self._carriers[follower, leader.term, index]
        chunk = _latest(self._messages["state", leader.node, follower], at)
        if chunk and chunk.term == leader.term and state.last < chunk.last:
            step = self._snapshot(chunk, at, f"a chunk of the snapshot that {follower} needs before {entry}")
            return step._replace(what=f"a snapshot on {step.what}")
        # Of several copies in transit, the first one is nearest to the follower.
        request = next((each for each in carriers if each.sent <= at < each.received), _latest(carriers, at))
        if state.last >= index and state.term_at(index) == leader.term_at(index):
            received = max((each.received for each in carriers if 0 < each.received <= at), default=state.at)
            return _disk(follower, received, f"{follower} received {entry}{self._disk_backlog(state, request, index)}")
        if state.recovering and not (request and at < request.received):
            event = f"{follower} had found that it may have lost entries"
            return Step("consensus", follower, "", f"{follower} to recover its log", state.at, event)
        if request and at < _arrival(request):
            again = " again" * (request is not carriers[0])
            if request not in self._link_backlogs:
                self._link_backlogs[request] = self._link_backlog(request)
            return _in_flight(request, f"{entry}{again}{self._link_backlogs[request]}")
        rejection = request and _next(self._messages["rejection", follower, leader.node], request.received)
        if request and not (rejection and rejection.sent <= at):
            backlog = self._disk_backlog(state, request, index)
            return _disk(follower, request.received, f"{follower} received {entry}{backlog}")
        if rejection and at < _arrival(rejection):
            return _in_flight(rejection, f"its rejection of {entry}")
        return self._unsent(leader, follower, index, at, entry)

    def _disk_backlog(self, follower: NodeState, request: Message | None, index: int) -> str:
        """Name the earlier entries that a follower had not acknowledged when the leader sent it this one, apart from
        those that a snapshot has replaced."""
        ack = request and _latest(self._acks_sent[follower.node, request.term], request.sent)
        count = index - 1 - max(ack.last, follower.first) if ack and ack.last else 0
        return f" behind {count:,} unacknowledged {'entry' if count == 1 else 'entries'}" if count > 0 else ""

    def _link_backlog(self, request: Message) -> str:
        """Name the entries that were in transit on the connection when ``request`` was sent. Every copy counts, because
        every copy takes bandwidth."""
        appends, link = self._messages["append", request.source, request.target], {request.source, request.target}
        opened = (time for time, *nodes in self._run.connections if time <= request.sent and link == set(nodes))
        first = bisect_left(appends, max(opened, default=-inf), key=_SENT)
        end = appends.index(request, bisect_left(appends, request.sent, key=_SENT))
        earlier = (appends[position] for position in reversed(range(first, end)))
        ahead = takewhile(lambda each: request.sent < _arrival(each), earlier)
        entries = [index for each in ahead if not each.dropped for index in range(each.first, each.last + 1)]
        if not entries:
            return ""
        copies = len(entries) - len(set(entries))
        text = f" behind {len(entries):,} {'entry' if len(entries) == 1 else 'entries'} in transit"
        return text + f", {copies:,} of them redundant" * (copies > 0)

    def _snapshot(self, chunk: Message, at: float, content: str) -> Step:
        """Locate the latest chunk of a snapshot. The leader reads the next one when the response has arrived."""
        if at < _arrival(chunk):
            return _in_flight(chunk, content)
        response = _next(self._messages["stored", chunk.target, chunk.source], chunk.received)
        if not response or at < response.sent:
            return _disk(chunk.target, chunk.received, f"{chunk.target} received {content}")
        if at < _arrival(response):
            return _in_flight(response, f"its response to {content}")
        return _disk(chunk.source, response.received, f"{chunk.source} started to read {content}")

    def _unsent(self, leader: NodeState, follower: str, index: int, at: float, entry: str) -> Step:
        """Say why a leader has not sent an entry, or has not sent it again after a rejection."""
        source, since = leader.node, self.appended_at(leader, index)
        appends = self._messages["append", source, follower]
        previous, following = _latest(appends, at), _next(appends, at)
        acks = self._acks_received[follower, leader.term]
        count = bisect_right(acks, at, key=_arrival)
        acknowledged = acks[count - 1].last if count else 0
        oldest = (acknowledged or self.state(follower, self._winner(leader).at).last) + 1
        request = _latest(self._carriers[follower, leader.term, oldest], at)
        if oldest < index and request and request.received:  # only its acknowledgement frees the window
            step = self._replication(leader, follower, oldest, at, f"entry {oldest}")
            return step._replace(event=f"{step.event}, while {source} held back {entry}")
        if previous and at < previous.received:
            return _network(source, follower, since, f"{source} queued {entry} behind earlier data")
        connections = (time for time, *nodes in self._run.connections if {source, follower} == set(nodes))
        if not following or any(at <= time <= following.sent for time in connections):
            return _network(source, follower, since, f"{source} had {entry}, but no connection to {follower}")
        if self.state(follower, at).last < leader.first:
            return _disk(source, since, f"{source} had {entry}, but had to read a snapshot for {follower} first")
        if self._stored_at(leader, source, leader.last) <= at:  # neither the link nor the leader's disk is busy
            response = _latest(self._delivered[follower, source], at)
            if response and response.received > at:
                return _in_flight(response, f"a response that precedes {entry}")
            if response and response.received > since:
                event = f"{source} received a response from {follower}, but did not send {entry}"
                return _timer(source, f"the next heartbeat or write on {source}", response.received, event)
        return self._append(leader, index, entry)
