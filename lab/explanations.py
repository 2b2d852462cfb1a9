"""Words the reasons that the consensus code reports, with the numbers that the node has at that moment."""

from typing import Any, NamedTuple

from ..storage.raft.consensus.raft import Raft
from ..storage.raft.consensus.reasons import Reason
from ..storage.raft.transport import messages
from .units import duration, enumeration


class Wording(NamedTuple):
    """``rule`` names a rule on the timeline. ``sentence`` follows the node's name, and has the fields of ``_facts``.
    ``summary`` describes the outcome in the summary of a period without a leader."""

    rule: str
    sentence: str
    summary: str = ""


_REJECTS = "rejects {request} from {peer} because "
_NO_ELECTION = "times out, but starts no election because "
_ABORTS = "aborts the transfer and resumes writes because "

WORDINGS = {
    Reason.STALE_TERM: Wording(
        "newer", _REJECTS + "it is already at term {raft.term}, and {peer} was not", "had an outdated term"
    ),
    Reason.RECOVERING: Wording(
        "recover",
        "ignores {request} from {peer} because it has lost data, and waits for {remedy}",
        "needed the vote of a recovering node",
    ),
    Reason.IN_LEASE: Wording("lease", _REJECTS + "{lease}{term_note}", "campaigned before a voter's lease had expired"),
    Reason.CANDIDATE_BEHIND: Wording(
        "vote",
        _REJECTS + "the log of {peer} is behind: it ends at entry {message.last_log_index} of term "
        "{message.last_log_term}, and must reach entry {required_log[1]} of term {required_log[0]}{log_source}",
        "had an outdated log",
    ),
    Reason.ALREADY_VOTED: Wording(
        "vote", _REJECTS + "it has already voted for {vote} in term {raft.term}", "lost votes to another candidate"
    ),
    Reason.WON_PRE_VOTE: Wording(
        "would", _REJECTS + "it has just won its own pre-vote", "lost votes to another candidate"
    ),
    Reason.WON_TIE_BREAK: Wording(
        "would",
        _REJECTS + "its own pre-vote is in progress, and wins the tie-break by log and name",
        "lost a tie-break",
    ),
    Reason.LOG_TOO_SHORT: Wording(
        "refusal",
        _REJECTS + "it lacks the preceding entry {message.prev_log_index}: its log ends at entry {raft.log.last_index}",
    ),
    Reason.LOG_CONFLICT: Wording(
        "refusal",
        _REJECTS + "the preceding entry {message.prev_log_index} {preceding}",
    ),
    Reason.CANNOT_TAKE_OVER: Wording("take over", _REJECTS + "it is not a voter that currently follows {peer}"),
    Reason.LEADER_DISCONNECTED: Wording(
        "disconnect",
        "will time out soon after the lease expires, because the leader's connection has closed",
        "saw the connection close, which shortens the timeout",
    ),
    Reason.NOT_A_VOTER: Wording(
        "membership", _NO_ELECTION + "it is not a voter in its configuration", "could not campaign as a non-voter"
    ),
    Reason.LOG_INCOMPLETE: Wording(
        "recover", _NO_ELECTION + "it is still recovering its log", "could not campaign while recovering"
    ),
    Reason.NO_CONNECTIONS: Wording("timeout", _NO_ELECTION + "it has no connection to any node", "had no connections"),
    Reason.LOST_TIE_BREAK: Wording(
        "would", "withdraws its pre-vote because that of {peer} wins the tie-break by log and name"
    ),
    Reason.HIGHER_TERM: Wording(
        "newer", "steps down and adopts the higher term {message.term} from {peer}, {news}{non_member}"
    ),
    Reason.NO_QUORUM: Wording("alone", "steps down because no quorum responds: {silence}"),
    Reason.REPLICATION_STALLED: Wording(
        "alone", "steps down because its entries reach no quorum: {peer} responds only to heartbeats"
    ),
    Reason.QUORUM_NOT_CHECKED: Wording(
        "alone", "cannot commit, but keeps leading because check-quorum is off: {silence}"
    ),
    Reason.DISK_STALLED: Wording("heartbeat", "sends no heartbeats because it has waited {disk_stall} for its disk"),
    Reason.TRANSFER_STARTED: Wording("take over", "starts to transfer its leadership to {peer}, and holds back writes"),
    Reason.TARGET_CAUGHT_UP: Wording(
        "take over", "sends TimeoutNow because {peer} has its whole log, and gives up lease reads for this term"
    ),
    Reason.TARGET_BEHIND: Wording(
        "take over",
        _ABORTS + "its last entry {raft.log.last_index} was not both replicated to {peer} and committed within two "
        "election timeouts: {peer} has acknowledged entry {match_index}, and {raft.replication.commit_index} is "
        "committed",
    ),
    Reason.TARGET_SILENT: Wording(
        "take over", _ABORTS + "no vote request from {peer} has arrived within two election timeouts"
    ),
}


def explain(raft: Raft, reason: Reason, peer: str, message: messages.Message | None) -> str:
    """Return the sentence for a decision that ``raft`` is making now, without the node's name."""
    return WORDINGS[reason].sentence.format_map(_facts(raft, peer, message))


def explain_recovery(raft: Raft) -> str:
    """Return the sentence for a recovering node that has just received the last response that it needed."""
    term, index = raft.election.required_log
    return (
        f"stops waiting because {enumeration(raft.recovery.responders)} responded, and their latest configuration has "
        f"no other voter: it resumes at term {raft.term}, and must catch up to entry {index} of term {term}"
    )


def _describe_silence(raft: Raft) -> str:
    """Name the voters that a leader misses."""
    silent = enumeration(raft.replication.silent_voters(raft.clock() - raft.timeouts.check_quorum), "or")
    return f"it has not heard from {silent} for {duration(raft.timeouts.check_quorum)}"


def _facts(raft: Raft, peer: str, message: messages.Message | None) -> dict[str, Any]:
    log, request = raft.log, type(message).__name__
    is_rejection = isinstance(message, messages.StaleTermResponse)
    is_own_log = raft.election.required_log == (log.last_term, log.last_index)
    return {
        "raft": raft,
        "peer": peer,
        "message": message,
        "request": request,
        "lease": _describe_lease(raft),
        "remedy": _describe_remedy(raft),
        "required_log": raft.election.required_log,
        "log_source": "" if is_own_log else f", which another voter reported when {raft.node_id} had lost data",
        "term_note": ", and ignores the candidate's term" if isinstance(message, messages.RequestVote) else "",
        "vote": "itself" if log.voted_for == raft.node_id else log.voted_for,
        "preceding": _describe_conflict(raft, message) if isinstance(message, messages.AppendEntries) else "",
        "news": "which has rejected its request" if is_rejection else f"which has sent {request}",
        "non_member": "" if log.configuration.find(peer) else f" although {raft.node_id} does not list it as a member",
        "silence": _describe_silence(raft),
        "disk_stall": duration(raft.timeouts.max_disk_stall),
        "match_index": raft.replication.match_index(peer),
    }


def _describe_remedy(raft: Raft) -> str:
    if not raft.recovery.is_querying:
        return "a snapshot"
    responders = raft.recovery.responders
    return f"responses from all other voters: it has heard from {enumeration(responders) if responders else 'none'}"


def _describe_conflict(raft: Raft, request: messages.AppendEntries) -> str:
    term = raft.log.term_at(request.prev_log_index)
    if term is None:
        return (
            f"cannot be compared: a snapshot has replaced its log before entry {raft.log.first_index}. After a "
            "rejection, a leader resumes one entry early to check for divergence, unless that has just failed"
        )
    return f"must have term {request.prev_log_term}, but has term {term} in its log"


def _describe_lease(raft: Raft) -> str:
    if raft.is_leader:
        return "it is the leader itself"
    contacts, lease = raft.election.last_leader_contact, duration(raft.timeouts.lease)
    if not contacts:
        return f"it started less than {lease} ago, and may have granted a lease before"
    return f"it has heard from the leader {max(contacts, key=contacts.__getitem__)} within the lease of {lease}"
