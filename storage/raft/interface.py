"""The types that the rest of Caveau exchanges with a ``Driver``: configurations, status, events and errors."""

from collections.abc import Collection, Iterable
from dataclasses import field
from enum import StrEnum
from typing import Protocol

from ...common.errors import InvalidRequest, StoreError
from ...common.records import record_class
from ...framework.stored_record import later_field


class Role(StrEnum):
    LEADER = "leader"
    FOLLOWER = "follower"
    CANDIDATE = "candidate"


@record_class(frozen=True, slots=True)
class Server:
    """A member of the cluster: a voter, or else a learner. Other nodes connect to ``address``, a ``host:port``."""

    id: str
    address: str
    voter: bool = True
    disk_id: str = later_field("", ignorable=True)
    """Identifies the one data directory that is this member. It is empty until the leader has recorded it."""

    def accepts_disk(self, disk_id: str) -> bool:
        return disk_id == self.disk_id or not (disk_id and self.disk_id)


DiskIdentity = tuple[str, str]
"""A node ID and a disk ID."""


def peer_name(members: Iterable[Server], node_id: str, disk_id: str, dropped: Collection[DiskIdentity] = ()) -> str:
    """Return the name under which Raft knows a peer: its node ID, unless that belongs to another disk in ``members``,
    or the disk is ``dropped``.

    Raft treats such a disk like any other non-member. It gets no entries and its votes do not count, but it can be a
    leader that was added after this node's configuration.
    """
    is_other_disk = any(server.id == node_id and not server.accepts_disk(disk_id) for server in members)
    return f"{node_id} (disk {disk_id})" if is_other_disk or (node_id, disk_id) in dropped else node_id


@record_class(frozen=True, slots=True)
class Configuration:
    """The members of the cluster from the log entry ``index`` on. It is empty on a node that has not joined yet."""

    servers: tuple[Server, ...] = ()
    index: int = 0
    dropped_disks: tuple[DiskIdentity, ...] = ()
    """The disks that a recovery from lost quorum has given up, including the survivor's under its old ID. They may
    return and elect a leader of their own. No other non-member can be ignored, because it may be a leader that was
    added later."""

    def accepts_removal_by(self, peer: str) -> bool:
        """Return whether a node may believe ``peer`` that it was removed.

        To the lost nodes of a recovery, every member of the new cluster is a replaced disk or a stranger, so they tell
        it to stop. Not all of them are in ``dropped_disks``, and their log may be longer. Only a member is credible.
        """
        return not self.dropped_disks or self.find(peer) is not None

    @property
    def voters(self) -> tuple[Server, ...]:
        return tuple(server for server in self.servers if server.voter)

    def find(self, node_id: str) -> Server | None:
        """Return the member with this ID, or None."""
        return next((server for server in self.servers if server.id == node_id), None)

    def has_voter(self, node_id: str) -> bool:
        return any(server.voter and server.id == node_id for server in self.servers)

    def accepts_disk(self, member: Server, disk_id: str) -> bool:
        """Return whether a node with this disk ID is ``member``."""
        return member.accepts_disk(disk_id) and (member.id, disk_id) not in self.dropped_disks


@record_class(frozen=True, slots=True)
class Peer:
    """What the leader knows about another member. Durations are in seconds, and None until measured."""

    id: str
    connected: bool
    match_index: int  # the highest entry known to be on its disk
    seconds_since_contact: float
    round_trip: float | None = None
    fsync: float | None = None
    damaged: bool = False  # it reports that its state machine is damaged or that its log is incomplete
    caught_up: bool = True  # it could become a voter without delaying commits
    needs_snapshot: bool = False
    seconds_without_progress: float = 0.0  # it lacks entries, and has acknowledged none for this long


@record_class(frozen=True, slots=True)
class Status:
    """The current state of a node, as it sees itself."""

    node: str
    role: Role
    term: int
    leader: Server | None
    first_index: int  # the oldest entry still in the log
    last_index: int
    commit_index: int
    last_applied: int
    configuration: Configuration  # the latest one, committed or not
    previous_configuration: Configuration | None = None  # set while the latest one is not committed
    pending: int = 0  # number of incomplete proposals
    peers: tuple[Peer, ...] = ()  # on the leader
    connected: Collection[str] = ()  # IDs of the connected nodes
    failure: str = ""  # why this node has stopped
    removed: bool = False  # it has stopped because it was removed from the cluster
    state_damaged: bool = False  # it is waiting for a snapshot from a healthy leader
    log_incomplete: bool = False  # it may have lost acknowledged entries, and is recovering them from its peers

    @property
    def damaged(self) -> bool:
        return self.state_damaged or self.log_incomplete

    @property
    def committed_configuration(self) -> Configuration:
        """The latest committed configuration, which the failure of a minority cannot revert."""
        return self.previous_configuration or self.configuration


@record_class(slots=True)
class CommitParts:
    """The measured causes of a commit's latency, in seconds. What they leave of the latency is unexplained."""

    network: float = 0.0
    disk: float = 0.0  # the entry's own write and sync
    program: float = 0.0
    waiting: float = 0.0  # behind other entries, on the leader or on the follower


@record_class(frozen=True, slots=True)
class CommitTrace:
    """The durations of the stages of one commit on the leader, in seconds."""

    index: int
    size: int  # bytes of the entry
    queue: float  # from proposing the first batch of the group until the entry is in the log
    write: float  # passing it to the file system
    fsync: float
    quorum: float  # how much longer it takes until the leader commits it
    apply: float
    total: float
    followers: dict[str, FollowerTrace] = field(default_factory=dict)  # the latest response of each connected member
    parts: CommitParts = field(default_factory=CommitParts)
    queue_waiting: float = 0.0  # the part of ``queue`` in which the leader was busy with an earlier entry
    quorum_follower: FollowerTrace | None = None  # the last acknowledgement of this entry that the quorum needed
    quorum_size: int = 1
    last_fsync: float = 0.0  # the leader's latest, of this entry or an earlier one
    queued_at: float = 0.0  # on the leader's monotonic clock
    writes: int = 1  # the number of batches in the entry
    spread: float = 0.0  # from the first batch to the last


@record_class(frozen=True, slots=True)
class FollowerTrace:
    """The time in seconds from an AppendEntries to its response, and what the follower reports about it (see
    ``AppendEntriesResponse``)."""

    round_trip: float
    fsync: float
    waiting: float = 0.0
    busy: float = 0.0
    voter: bool = True


class NotLeader(StoreError):
    """The operation requires the leader, and nothing was written. ``leader`` is the last known one."""

    status = 503

    def __init__(self, leader: Server | None) -> None:
        hint = f"the leader is {leader.id} at {leader.address}" if leader else "no leader is currently known"
        super().__init__(f"this node is not the leader of the cluster: {hint}")
        self.leader = leader


class Overloaded(StoreError):
    """Too many writes are waiting to be committed. Nothing was written."""

    status = 503


class MembershipRefused(InvalidRequest):
    """A membership change or leadership transfer is invalid, or not possible now. Nothing was changed."""


class Listener(Protocol):
    """Receives a node's events on the event loop. The methods must not block or raise, and are all optional."""

    def on_leader_ready(self, term: int) -> None:
        """Receive notice that this node leads and has applied all entries of earlier terms, so it can accept writes."""
        return

    def on_follower(self, term: int, leader: Server | None) -> None:
        """Receive notice that this node has stopped leading, or that its leader or term has changed."""
        return

    def on_applied(self, index: int, keys: Collection[str] | None) -> None:
        """Receive notice that entries which were not proposed here have changed ``keys``. None means any key, after a
        snapshot or restore."""
        return

    def on_configuration_change(self, configuration: Configuration) -> None:
        """Receive the new latest configuration, which may not be committed yet."""
        return

    def on_failure(self, reason: str) -> None:
        """Receive notice that this node has stopped, because its disk failed, its log diverged or it was removed. After
        a full disk it may resume, and other events follow."""
        return
