"""Recovery of a node that may have lost acknowledged entries, its term or its vote.

Raft assumes that a node never forgets these. A node that has forgotten them could vote twice in a term, help a deposed
leader to commit, or elect a leader that lacks a committed entry. It therefore recovers in two phases, similar to the
recovery protocol of Viewstamped Replication (Liskov and Cowling, 2012, §4.3):

1. *Querying.* The node behaves as if it were down: it neither votes nor acknowledges anything. It asks all other voters
   for their term and for the end of their log. Each vote that it has cast went to one of them, and each entry that it
   has acknowledged came from one of them. So the highest term and the most up-to-date log cover all that it has lost.
2. *Catching up.* The node adopts that term, and counts its vote in the term as used. It now acknowledges entries like
   any follower. It votes as if it had the most up-to-date log, and does not campaign until it really has such a log.

A quorum of responses would not be enough. A candidate that is not among them could still hold this node's forgotten
vote, and win with it later. One round of requests is not enough either; see ``handle_recovery_response``.

A marker on the disk records that the log is incomplete, so a restart repeats the recovery from the beginning.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from math import inf

from ..interface import Configuration, peer_name
from ..log import commands
from ..log.raft_log import RaftLog
from ..transport.messages import (
    AppendEntries,
    DamageReport,
    MatchIndexCheck,
    NodeRemoved,
    ReadIndex,
    ReadIndexResponse,
    RecoveryRequest,
    RecoveryResponse,
    RequestVote,
)
from .damage import Damage
from .election import Election
from .outputs import DiskTasks, Outbox
from .pysyncobj_adapter import PySyncObjAdapter
from .replication import Replication

_log = logging.getLogger(__name__)

_RETRY_INTERVAL_SECONDS = 0.5
_HANDLED_WHILE_QUERYING = (
    AppendEntries,
    RecoveryRequest,
    RecoveryResponse,
    DamageReport,
    NodeRemoved,
    ReadIndex,
    ReadIndexResponse,
)


class LogRecovery:
    """One node's own recovery, and its responses to the recovery of others."""

    def __init__(
        self,
        node_id: str,
        log: RaftLog,
        adapter: PySyncObjAdapter,
        election: Election,
        replication: Replication,
        damage: Damage,
        outbox: Outbox,
        tasks: DiskTasks,
        clock: Callable[[], float],
        random: Callable[[], float],
    ) -> None:
        self._node_id = node_id
        self._log = log
        self._adapter = adapter
        self._election = election
        self._replication = replication
        self._damage = damage
        self._outbox = outbox
        self._tasks = tasks
        self._clock = clock
        self._random = random
        self.is_querying = False
        self._request_id = 0
        self._is_second_round = False
        self._sent_at: dict[str, float] = {}
        self._responses: dict[str, RecoveryResponse] = {}
        if damage.log_incomplete:
            self._start_round(is_second=False)

    @property
    def responders(self) -> list[str]:
        """The peers that have responded in the latest round."""
        return sorted(self._responses)

    def handle_match_index_check(self, leader: str, request: MatchIndexCheck) -> None:
        """Start to recover if the log ends before an entry that this node has acknowledged to the current leader."""
        self._election.accept_leader(leader)
        last_index = self._log.last_index
        if last_index >= request.match_index:
            return
        _log.error(
            "this node acknowledged entry %d to the leader %s, but its log ends at entry %d: its disk has lost writes, "
            "or its data directory was replaced by an older copy. The node does not vote until it has recovered",
            request.match_index,
            leader,
            last_index,
        )
        self._damage.log_incomplete = True
        self._tasks.blocking.append(partial(self._log.wal.set_incomplete, True))
        self._election.become_follower(request.term, leader)
        self._start_round(is_second=False)

    def ignores(self, message: object) -> bool:
        """Return whether this node must drop a message unread, because it may have forgotten its term and its vote."""
        return self.is_querying and not isinstance(message, _HANDLED_WHILE_QUERYING)

    def intercept(self, leader: str, request: AppendEntries) -> bool:
        """Handle AppendEntries if this node must not accept entries yet, and return True. Otherwise, return False.

        The node still learns who leads, so that it can forward requests. A placeholder state machine accepts no
        entries, because replaying old ones would replace the current keyring with an earlier one.
        """
        if not (self.is_querying or self._damage.state_is_placeholder):
            return False
        self._election.accept_leader(leader)
        self._election.become_follower(request.term, leader)
        if not self.is_querying:
            self._replication.send_keepalive(leader, request)
        return True

    def _start_round(self, *, is_second: bool) -> None:
        """Discard all responses, and choose a request ID that no earlier request has had, even before a restart."""
        self.is_querying, self._is_second_round = True, is_second
        self._request_id = int(self._random() * 2**52)
        self._sent_at.clear()
        self._responses.clear()

    def advance(self) -> None:
        """Send the requests that are due, or complete the recovery once the log has caught up and is durable."""
        log, now = self._log, self._clock()
        if self.is_querying:
            for peer in sorted(self._replication.connected):
                if now >= self._sent_at.get(peer, -inf) + _RETRY_INTERVAL_SECONDS:
                    self._sent_at[peer] = now
                    self._outbox.send_now(peer, RecoveryRequest(self._request_id))
        elif (
            self._damage.log_incomplete
            and not self._damage.state_is_placeholder
            and log.is_durable
            and (log.last_term, log.last_index) >= self._election.min_candidate_log
        ):
            self._damage.log_incomplete = False
            self._election.min_candidate_log = 0, 0
            self._tasks.blocking.append(partial(log.wal.set_incomplete, False))
            _log.warning("this node has recovered its Raft log from the cluster, up to entry %d", log.last_index)

    def handle_recovery_request(self, peer: str, request: RecoveryRequest) -> None:
        """Respond with this node's term, log position and configurations, once they are durable. A leader also forgets
        what ``peer`` has acknowledged, so that it sends those entries again."""
        log = self._log
        self._replication.reset_progress(peer)
        response = RecoveryResponse(
            request_id=request.request_id,
            term=self._election.term,
            last_log_index=log.last_index,
            last_log_term=log.last_term,
            log_incomplete=self._damage.log_incomplete,
            configuration=commands.encode_configuration(log.configuration),
            previous_configuration=commands.encode_configuration(log.previous_configuration),
        )
        self._outbox.send_after_sync(peer, response)

    def handle_recovery_response(self, peer: str, response: RecoveryResponse) -> None:
        """Record a response, and stop querying if the responses now cover everything that this node may have lost."""
        if not self.is_querying or response.request_id != self._request_id:
            return
        self._responses[peer] = response
        intact = {node: response for node, response in self._responses.items() if not response.log_incomplete}
        if not intact:
            return
        # This node's own configuration may be as outdated as its log, so use those of the most up-to-date log. The
        # latest one may never be committed, and then the previous one still applies.
        best = max(intact.values(), key=_log_position)
        latest = self._with_peer_names(best.configuration)
        previous = self._with_peer_names(best.previous_configuration)
        if all(voter.id == self._node_id for voter in latest.voters):
            return  # a sole voter commits alone, so no other node needs to have what it has lost
        if not (self._is_covered(latest) and self._is_covered(previous)):
            return
        # A learner's log can be ahead of every possible leader's, but only with entries that are not committed.
        voters = {server.id for server in (*latest.voters, *previous.voters)}
        self._adopt_responses(max(map(_log_position, (intact[peer] for peer in voters & intact.keys()))))
        if self._is_second_round:
            self.is_querying = False
        else:
            # The peers have responded at different times. After the first ones did, another peer may have completed a
            # quorum with this node's forgotten acknowledgement or vote, and may have lost the result before it
            # responded. That needs no second damaged disk: a leader can commit an entry before its own flush, and then
            # lose power. A second round reaches the other members of that quorum after the commit or the election.
            self._start_round(is_second=True)

    def _with_peer_names(self, command: bytes) -> Configuration:
        """Decode a peer's configuration, and name its members as this node does, which may know their earlier disks."""
        known = [server for server in self._log.configuration.servers if server.id != self._node_id]
        servers = commands.decode_configuration(command, 0).servers
        return Configuration(tuple(replace(each, id=peer_name(known, each.id, each.disk_id)) for each in servers))

    def _is_covered(self, configuration: Configuration) -> bool:
        """Return whether the responses include an intact member of every quorum to which this node has belonged."""
        voters = {server.id for server in configuration.voters}
        # With two voters, this node and a learner that was just promoted are a quorum that the other voter may not
        # know about. With more voters, every quorum of the next configuration includes another current voter.
        required = voters if len(voters) > 2 else {server.id for server in configuration.servers}
        others = required - {self._node_id}
        if not others <= self._responses.keys():
            return False
        incomplete = 1 + sum(self._responses[peer].log_incomplete for peer in others)
        return incomplete == 1 or 2 * incomplete < len(voters)

    def _adopt_responses(self, min_log: tuple[int, int]) -> None:
        """Adopt the highest term, use up the vote in it, and require candidates to reach ``min_log``."""
        election, log = self._election, self._log
        term = max(election.term, *(response.term for response in self._responses.values()))
        if term > election.term:
            election.become_follower(term)
        self._adapter.request_vote(self._node_id, RequestVote(term, log.last_index, log.last_term))
        election.min_candidate_log = max(election.min_candidate_log, min_log)


def _log_position(response: RecoveryResponse) -> tuple[int, int]:
    """Return the end of the responder's log, in the order in which §5.4.1 compares logs."""
    return response.last_log_term, response.last_log_index
