"""Leader election (§5.2 of the Raft paper) and the transitions between the roles.

Three extensions come from the dissertation:

- Leader stickiness (§4.2.3): for a short lease after each AppendEntries, a node votes for no other node. A node that
  was partitioned cannot depose a healthy leader, and a leader knows for how long no other can be elected.
- Pre-vote (§9.6): a node increments its term only after a quorum has indicated that it would vote for it.
- Leadership transfer (§3.10): TimeoutNow starts an election that skips the pre-vote and overrides the lease.
"""

from collections.abc import Callable

from ..interface import Role, Server
from ..log.raft_log import RaftLog
from ..transport.messages import (
    PreVote,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from .damage import Damage
from .outputs import Outbox
from .pysyncobj_adapter import PySyncObjAdapter
from .reasons import Reason
from .timeouts import Timeouts


class LogDiverged(Exception):
    """The leader's log contradicts entries that are committed here. The node must stop."""


class Election:
    """One node's role, its knowledge of the leader, and its part in elections."""

    def __init__(
        self,
        node_id: str,
        log: RaftLog,
        adapter: PySyncObjAdapter,
        damage: Damage,
        outbox: Outbox,
        timeouts: Timeouts,
        clock: Callable[[], float],
        random: Callable[[], float],
        on_elected: Callable[[], None],
    ) -> None:
        self._node_id = node_id
        self._log = log
        self._adapter = adapter
        self._damage = damage
        self._outbox = outbox
        self._timeouts = timeouts
        self._clock = clock
        self._random = random
        self._on_elected = on_elected
        self.leader_id: str | None = None
        self.other_voters: list[str] = []
        self.deadline = 0.0
        """When the election timeout elapses."""
        self.leader_lease_expiry = clock() + timeouts.lease
        """Until then, this node rejects candidates. The lease is not persisted, so a node that has just started assumes
        that it granted one immediately before."""
        self.last_leader_contact: dict[str, float] = {}
        """When each current or former leader was last heard from."""
        self.min_candidate_log = 0, 0
        """If this node is new or its log is incomplete, the last term and index that a candidate's log must reach."""
        self.started_at = 0.0
        """When this node last became a candidate."""
        self._pre_vote_term = 0  # 0: this node is not a pre-candidate
        self._pre_vote_started_at = 0.0
        self._pre_votes: set[str] = set()
        self._won_pre_vote = False
        self._votes: set[str] = set()
        self._received_timeout_now = False
        self.reset_timer()

    @property
    def term(self) -> int:
        return self._adapter.term

    @property
    def is_leader(self) -> bool:
        return self._adapter.role is Role.LEADER

    @property
    def leader(self) -> Server | None:
        """The last known leader. Its address is empty if it is not in this node's configuration yet."""
        leader_id = self.leader_id
        return None if leader_id is None else self._log.configuration.find(leader_id) or Server(leader_id, "")

    @property
    def is_voter(self) -> bool:
        """Whether the latest configuration lists this node as a voter."""
        return self._log.configuration.has_voter(self._node_id)

    @property
    def is_sole_voter(self) -> bool:
        return self.is_voter and not self.other_voters

    @property
    def required_log(self) -> tuple[int, int]:
        """The last term and index that a candidate's log must reach to get this node's vote (§5.4.1)."""
        return max((self._log.last_term, self._log.last_index), self.min_candidate_log)

    def is_quorum(self, other_voter_count: int) -> bool:
        """Return whether this node and that many other voters are a majority of the voters."""
        return 2 * (other_voter_count + 1) > len(self.other_voters) + 1

    # State transitions (figure 4 of the paper, with the pre-vote)

    def become_follower(self, term: int, leader_id: str | None = None) -> None:
        """Become or remain a follower in ``term``, the current or a later one. Pass ``leader_id`` when a message from
        the leader has just arrived. The election timer restarts only then, or if this node was the leader."""
        if self.is_leader:
            # A leader's timer does not run, and has long elapsed. The node would campaign immediately, before it could
            # hear from its successor.
            self.reset_timer()
        is_new_term = term > self._adapter.term
        if is_new_term or self._adapter.role is not Role.FOLLOWER:
            self._adapter.become_follower(term)
        if is_new_term:
            self._received_timeout_now = False
        self.leader_id = leader_id
        if leader_id is not None:
            self.last_leader_contact[leader_id] = self._clock()
            if not self._received_timeout_now:  # the old leader's heartbeats must not delay a leadership transfer
                self.reset_timer()

    def stand_aside(self) -> None:
        """Step down, and let the others campaign first. This node has the longest log, and would win again."""
        self.become_follower(self.term)
        self.deadline += self._timeouts.election + self._timeouts.jitter

    def on_admitted(self, term: int, index: int) -> None:
        """Serve only leaders and candidates that have the committed entry with this term and index, which follows this
        new node's admission. Any other may count it as an earlier voter with the same ID, if its configuration has no
        disk IDs."""
        self.min_candidate_log = max(self.min_candidate_log, (term, index))
        if term > self.term:
            self.become_follower(term)

    def become_pre_candidate(self) -> None:
        """Forget the leader, reset the election timer, and send PreVote to the other voters. The term and the reported
        role do not change. A learner sends nothing, and neither does a node whose log is incomplete."""
        self.reset_timer()
        self.leader_id = None
        if not self.is_voter or self._damage.log_incomplete:
            self._outbox.explain(Reason.LOG_INCOMPLETE if self.is_voter else Reason.NOT_A_VOTER)
            return
        self._pre_vote_term, self._pre_vote_started_at = self.term + 1, self._clock()
        self._pre_votes.clear()
        request = PreVote(self._pre_vote_term, self._log.last_index, self._log.last_term)
        for voter in self.other_voters:
            self._outbox.send_after_sync(voter, request)

    def become_candidate(self) -> None:
        """Start an election (§5.2): increment the term, vote for this node, reset the election timer, and send
        RequestVote to the other voters. A sole voter wins immediately."""
        self.reset_timer()
        self.leader_id = None
        self.started_at = self._clock()
        self._votes.clear()
        for voter, request in self._adapter.start_election(leadership_transfer=self._received_timeout_now):
            self._outbox.send_after_sync(voter, request)
        if self.is_leader:
            self.become_leader()

    def become_leader(self) -> None:
        """Take over as the leader and start replication, after PySyncObj has counted a quorum of votes and appended the
        term's no-op entry (§8)."""
        self.leader_id = self._node_id
        self._on_elected()

    # The election timer

    def tick(self, *, has_connections: bool) -> None:
        """Start a pre-vote if the election timeout has elapsed, or the election itself after a successful pre-vote or a
        TimeoutNow. Must not be called on a leader."""
        if self._clock() > self.deadline:
            may_campaign = self._received_timeout_now or self._won_pre_vote or self.is_sole_voter
            if not may_campaign or self._damage.log_incomplete:
                self.become_pre_candidate()
            elif has_connections or not self.other_voters:
                self.become_candidate()
            else:
                self._outbox.explain(Reason.NO_CONNECTIONS)
        # Both permit one election, now. By the next timeout, the cluster may have a healthy leader again.
        self._received_timeout_now = self._won_pre_vote = False

    def reset_timer(self) -> None:
        """Restart the election timeout, with random jitter so that split votes are rare (§5.2)."""
        self.deadline = self._clock() + self._timeouts.election + self._random() * self._timeouts.jitter + self._delay

    def on_leader_disconnected(self) -> None:
        """Shorten the election timeout to just after the leader's lease expires, when other nodes can vote again."""
        jitter = self._random() * self._timeouts.jitter / 2
        self.deadline = min(self.deadline, self.leader_lease_expiry + jitter + self._delay)
        self._outbox.explain(Reason.LEADER_DISCONNECTED)

    @property
    def _delay(self) -> float:
        """The extra time that a node with a damaged state machine waits, so that a healthy node campaigns first. It
        does campaign eventually, because the healthy nodes may be down or may have older logs."""
        return self._timeouts.election + self._timeouts.jitter if self._damage.state_damaged else 0.0

    # The leader's lease

    def extend_leader_lease(self, seconds: float) -> None:
        """Reject candidates for at least ``seconds`` from now, except in a leadership transfer."""
        self.leader_lease_expiry = max(self.leader_lease_expiry, self._clock() + seconds)

    @property
    def _in_lease(self) -> bool:
        """Whether this node must reject candidates, because it leads or has recently heard from the leader."""
        return self.is_leader or self._clock() < self.leader_lease_expiry

    def ignores_candidate(self, request: RequestVote) -> bool:
        """Return whether the leader's lease forbids this node to vote, and even to adopt the candidate's term."""
        # See dissertation §4.2.3. The leader serves reads without a round of heartbeats because a quorum has granted it
        # a lease, so a vote now could elect a second leader and make them stale. A leader gives up its lease before it
        # sends TimeoutNow, which makes the exception safe.
        return self._in_lease and not request.leadership_transfer

    # Messages. ``Raft.step`` has already compared their terms with this node's.

    def accept_leader(self, sender: str) -> None:
        """Cancel any pre-vote, because ``sender`` leads this term. Raises LogDiverged if this node does too."""
        if self.is_leader:
            raise LogDiverged(f"{sender} and this node are both leader in term {self.term}")
        self._pre_vote_term, self._won_pre_vote = 0, False

    def handle_request_vote(self, candidate: str, request: RequestVote) -> None:
        """Handle RequestVote (§5.2, §5.4.1): grant the vote if it is free and the candidate's log is up-to-date."""
        candidate_log = request.last_log_term, request.last_log_index
        if candidate_log >= self.min_candidate_log and self._adapter.request_vote(candidate, request):
            self.reset_timer()
            self._outbox.send_after_sync(candidate, RequestVoteResponse(request.term))
        else:  # PySyncObj does not say which of its two conditions has failed
            reason = Reason.CANDIDATE_BEHIND if candidate_log < self.required_log else Reason.ALREADY_VOTED
            self._outbox.explain(reason, candidate, request)

    def handle_request_vote_response(self, voter: str, response: RequestVoteResponse) -> None:
        """Count a vote for the current election, once for each voter, and become the leader with a quorum."""
        if self._adapter.role is Role.CANDIDATE and voter in self.other_voters and voter not in self._votes:
            self._votes.add(voter)
            self._adapter.count_vote(voter)
            if self.is_leader:
                self.become_leader()

    def handle_pre_vote(self, sender: str, request: PreVote) -> None:
        """Respond whether this node would vote for ``sender`` (dissertation §9.6), without changing its term or vote.
        Of two simultaneous pre-candidates, only one grants the other's request."""
        own_log, sender_log = self.required_log, (request.last_log_term, request.last_log_index)
        started_recently = self._clock() < self._pre_vote_started_at + self._timeouts.election / 2
        objection = None
        if self._in_lease:
            objection = Reason.IN_LEASE
        elif sender_log < own_log:
            objection = Reason.CANDIDATE_BEHIND
        elif self._won_pre_vote:
            objection = Reason.WON_PRE_VOTE
        elif self._pre_vote_term == request.term and started_recently:
            # Both nodes are pre-candidates for the same term. If each granted the other's request, both would become
            # candidates and split the vote, which costs a whole election timeout. So the node with the older log, or
            # else the lower ID, withdraws. The tie-break applies only to a recent pre-vote: a node that has not won its
            # own by then may be unable to reach a quorum, and must not block a node that can.
            if (sender_log, sender) > (own_log, self._node_id):
                self._outbox.explain(Reason.LOST_TIE_BREAK, sender)
                self._pre_vote_term = 0
                self.reset_timer()
            else:
                objection = Reason.WON_TIE_BREAK
        if objection is not None:
            self._outbox.explain(objection, sender, request)
        self._outbox.send_after_sync(sender, PreVoteResponse(request.term, granted=objection is None))

    def handle_pre_vote_response(self, voter: str, response: PreVoteResponse) -> None:
        """Count a granted pre-vote. With a quorum, the next ``tick`` starts the election."""
        if not (response.term == self._pre_vote_term and response.granted and voter in self.other_voters):
            return
        self._pre_votes.add(voter)
        if self.is_quorum(len(self._pre_votes)):
            self._pre_vote_term, self._won_pre_vote, self.deadline = 0, True, 0.0

    def handle_timeout_now(self, sender: str, request: TimeoutNow) -> None:
        """Make the next ``tick`` start an election without a pre-vote, if the current leader has asked this voter to
        take over (dissertation §3.10)."""
        if self.is_voter and sender == self.leader_id:
            self._received_timeout_now, self.deadline = True, 0.0
        else:
            self._outbox.explain(Reason.CANNOT_TAKE_OVER, sender, request)
