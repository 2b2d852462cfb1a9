"""Why a node has made a decision. The code that decides passes the reason to ``Outbox.explain``.

Reasons never leave the node, and a healthy cluster produces none. The lab turns them into sentences.
"""

from enum import Enum, auto

from ..transport.messages import Message


class Reason(Enum):
    # Why it rejects or ignores a message
    STALE_TERM = auto()
    RECOVERING = auto()
    IN_LEASE = auto()
    CANDIDATE_BEHIND = auto()
    ALREADY_VOTED = auto()
    WON_PRE_VOTE = auto()
    WON_TIE_BREAK = auto()
    LOG_TOO_SHORT = auto()
    LOG_CONFLICT = auto()
    CANNOT_TAKE_OVER = auto()
    # Why it times out early
    LEADER_DISCONNECTED = auto()
    # Why it starts no election
    NOT_A_VOTER = auto()
    LOG_INCOMPLETE = auto()
    NO_CONNECTIONS = auto()
    LOST_TIE_BREAK = auto()
    # Why a leader steps down, or lets another node take over
    HIGHER_TERM = auto()
    NO_QUORUM = auto()
    REPLICATION_STALLED = auto()
    DISK_STALLED = auto()
    # Why a leader in the lab does not step down
    QUORUM_NOT_CHECKED = auto()
    # Why a leader holds back writes, sends TimeoutNow, or aborts a transfer
    TRANSFER_STARTED = auto()
    TARGET_CAUGHT_UP = auto()
    TARGET_BEHIND = auto()
    TARGET_SILENT = auto()


def discard(reason: Reason, peer: str = "", message: Message | None = None) -> None:
    """Do nothing, because nobody observes this node."""
