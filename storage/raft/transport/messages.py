"""The messages between nodes, named as in the Raft paper, the Raft dissertation and etcd.

No message names its sender, because the transport authenticates it. ``codec`` maps these classes to the wire format.
"""

from ....common.records import record_class
from ..log.wal import Entry

# Leader election


@record_class(frozen=True, slots=True)
class RequestVote:
    """A candidate's request for a vote in ``term`` (§5.2)."""

    term: int
    last_log_index: int
    last_log_term: int
    leadership_transfer: bool = False
    """The leader has sent TimeoutNow to the candidate, so the receiver may vote despite the leader's lease."""


@record_class(frozen=True, slots=True)
class RequestVoteResponse:
    """A granted vote. A node that withholds its vote sends nothing, or a StaleTermResponse."""

    term: int


@record_class(frozen=True, slots=True)
class PreVote:
    """Asks whether the receiver would vote for the sender in ``term``, which the sender has not entered yet
    (dissertation §9.6). It changes neither node's term."""

    term: int
    last_log_index: int
    last_log_term: int


@record_class(frozen=True, slots=True)
class PreVoteResponse:
    """The response to a PreVote. ``term`` is copied from the request."""

    term: int
    granted: bool


@record_class(frozen=True, slots=True)
class StaleTermResponse:
    """Rejects any request from an earlier term, and carries the responder's current term (§5.1)."""

    term: int


@record_class(frozen=True, slots=True)
class TimeoutNow:
    """Tells the target of a leadership transfer to start an election immediately (dissertation §3.10)."""

    term: int


# Log replication


@record_class(frozen=True, slots=True)
class AppendEntries:
    """The leader's request to append ``entries`` after ``prev_log_index`` (§5.3). Without entries, a heartbeat."""

    term: int
    prev_log_index: int
    prev_log_term: int
    entries: list[Entry]
    leader_commit: int
    read_round: int
    """The leader's latest round of heartbeats for ReadIndex. The response echoes it."""
    sent_at: float
    """The time on the leader's clock. The response echoes it, for the round trip and the start of the lease. It
    is negated in a bare heartbeat, which identifies the response to one."""
    lease_seconds: float
    """How long the receiver must not vote for another node."""
    election_timeout_seconds: float
    """The minimum election timeout, which the leader derives from the round trips."""

    @property
    def is_bare_heartbeat(self) -> bool:
        """Whether the request says nothing about the log, whose first index is at least 1."""
        return not self.prev_log_index


@record_class(frozen=True, slots=True)
class AppendEntriesResponse:
    """A follower's response to AppendEntries."""

    term: int
    success: bool
    next_index: int
    """On success, the follower has the leader's entries before this index on disk. Otherwise, where to resume."""
    conflict: bool
    """The request failed although the follower's log is long enough: the preceding entry differs or was compacted."""
    read_round: int
    sent_at: float
    fsync_seconds: float = 0.0
    """The duration of the follower's last fsync."""
    waiting_seconds: float = 0.0
    """How long the request has waited for a cycle that was syncing earlier entries."""
    busy_seconds: float = 0.0
    """The time from the arrival of the request to this response."""


@record_class(frozen=True, slots=True)
class MatchIndexCheck:
    """Reminds a follower that it has acknowledged the log up to ``match_index``, so that it can detect lost entries."""

    term: int
    match_index: int


# Snapshots


@record_class(frozen=True, slots=True)
class InstallSnapshot:
    """One chunk of a snapshot of ``size`` bytes, for a follower that needs compacted entries (§7)."""

    term: int
    transfer_id: int
    last_included_index: int
    last_included_term: int
    configuration: bytes
    """The configuration at ``last_included_index``, encoded like a log entry."""
    configuration_index: int
    size: int
    offset: int
    data: bytes
    sha256: bytes
    """The hash of the whole snapshot. Empty except in the last chunk."""


@record_class(frozen=True, slots=True)
class InstallSnapshotResponse:
    """Requests the chunk at ``next_offset``. If that is the snapshot's size, the follower needs no more of it."""

    term: int
    transfer_id: int
    next_offset: int


# Reads and membership


@record_class(frozen=True, slots=True)
class ReadIndex:
    """A follower's request for the index that it must apply before a linearizable read (dissertation §6.4)."""

    request_id: int


@record_class(frozen=True, slots=True)
class ReadIndexResponse:
    """The response to ReadIndex. ``index`` is 0 if the responder is not the leader."""

    request_id: int
    index: int


@record_class(frozen=True, slots=True)
class NodeRemoved:
    """Tells the receiver that it is not part of the committed configuration at ``configuration_index``."""

    configuration_index: int


# Damaged nodes


@record_class(frozen=True, slots=True)
class DamageReport:
    """Tells a peer how the sender's storage is damaged. With all fields false, the sender is healthy again."""

    state_damaged: bool
    log_incomplete: bool
    wants_snapshot: bool
    """The leader should send a snapshot, although the sender's log may be up to date."""


@record_class(frozen=True, slots=True)
class RecoveryRequest:
    """Tells a peer that the sender may have lost entries, its term and its vote, and requests a RecoveryResponse."""

    request_id: int


@record_class(frozen=True, slots=True)
class RecoveryResponse:
    """The responder's term and the end of its log. The configurations are encoded like log entries."""

    request_id: int
    term: int
    last_log_index: int
    last_log_term: int
    log_incomplete: bool
    """The responder is recovering too, so its term and log prove nothing."""
    configuration: bytes
    previous_configuration: bytes


Message = (
    RequestVote
    | RequestVoteResponse
    | PreVote
    | PreVoteResponse
    | StaleTermResponse
    | TimeoutNow
    | AppendEntries
    | AppendEntriesResponse
    | MatchIndexCheck
    | InstallSnapshot
    | InstallSnapshotResponse
    | ReadIndex
    | ReadIndexResponse
    | NodeRemoved
    | DamageReport
    | RecoveryRequest
    | RecoveryResponse
)


# Between transports, which do not pass these on.


@record_class(frozen=True, slots=True)
class Greeting:
    """Precedes all messages on a connection. ``address`` is the ``host:port`` that the sender advertises, if any."""

    address: str
    instance_id: str
    """Random for each process."""


@record_class(frozen=True, slots=True)
class Rejection:
    """Tells the receiver why its messages are not accepted."""

    reason: str


@record_class(frozen=True, slots=True)
class DiskClaim:
    """Precedes the greeting. It counts only if the certificate has no disk ID, as in a ``peer.json`` from 0.7.0."""

    disk_id: str


@record_class(frozen=True, slots=True)
class Receipt:
    """Reports that another part of a large message has arrived."""


Frame = Message | Greeting | Rejection | DiskClaim | Receipt
