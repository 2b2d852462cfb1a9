"""The rules of Raft, to be read next to Figure 2 of the paper. Every step of a simulated node must satisfy all of them.

A rule returns what the node did wrong, or None. It judges one ``Step``: the state before, the message received, the
state after, and the messages sent. The rules share no logic with ``storage/raft/``, and do not know which variant runs.
They say what a node may do, and not when: timers, batching and retries are its own choice.

The messages differ from Figure 2 in three ways. A RequestVoteResponse always grants the vote. A request of an earlier
term gets a StaleTermResponse. An AppendEntriesResponse names the next index, and repeats its request's ``sent_at``,
whose sign is only a flag.
"""

from math import inf

from ...storage.raft.transport.messages import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    InstallSnapshotResponse,
    NodeRemoved,
    PreVote,
    PreVoteResponse,
    ReadIndexResponse,
    RequestVote,
    RequestVoteResponse,
    StaleTermResponse,
    TimeoutNow,
)
from .steps import (
    CANDIDATE,
    FOLLOWER,
    LEADER,
    Position,
    Rule,
    RuleList,
    Step,
    candidate_log,
    configurations_in,
    voters_of,
)

_MAX_CLOCK_DRIFT = 0.2
"""How much slower than a follower's clock the leader's may run, according to the manual."""
_ROUNDING_SECONDS = 1e-9
_REPLICATION_MESSAGES = (AppendEntries, AppendEntriesResponse, InstallSnapshot, InstallSnapshotResponse)

RULES = RuleList()
rule = RULES.register


# Terms and elections


@rule("§5.1 of the paper", "A node's term only grows, by its own election or to the term of another node")
def _terms(step: Step) -> str | None:
    old, new = step.before.term, step.after.term
    if new < old or new > max(old + step.starts_election, step.memory.highest_term):
        return f"went from term {old} to term {new}"
    return None


@rule("§5.1 of the paper", "A node becomes a follower when it learns of a later term, or of the leader of its term")
def _following(step: Step) -> str | None:
    message, before, after = step.received, step.before, step.after
    if step.is_postponed or before.is_recovering:
        return None
    if isinstance(message, (AppendEntries, InstallSnapshot, StaleTermResponse)):
        is_news = message.term > before.term if isinstance(message, StaleTermResponse) else message.term >= before.term
        if is_news and (after.role, after.term) != (FOLLOWER, message.term):
            return f"was a {after.role} of term {after.term} after a message of term {message.term}"
    return None


@rule("§5.2 of the paper", "A candidate starts a new term, votes for itself, and reports the true end of its log")
def _candidacy(step: Step) -> str | None:
    before, after = step.before, step.after
    if step.starts_election:
        if before.role is LEADER or (after.term, after.vote) != (before.term + 1, step.node):
            return f"was a {after.role} in term {after.term} without starting an election for that term"
    elif after.role is not before.role and after.role is not FOLLOWER and before.role is not CANDIDATE:
        return f"became a {after.role} without a new term"
    for _, request in step.sends(RequestVote):
        if (request.term, after.vote, candidate_log(request)) != (after.term, step.node, after.log.end):
            return f"requested votes for term {request.term} and a log that ends with {candidate_log(request)}"
    return None


@rule("§5.2 of the paper", "A node votes once in a term, for a candidate that has requested its vote in that term")
def _one_vote(step: Step) -> str | None:
    before, after, request = step.before, step.after, step.received
    if after.term == before.term and before.vote not in (None, after.vote):
        return f"changed its vote in term {after.term} from {before.vote} to {after.vote or 'none'}"
    was_requested = isinstance(request, RequestVote) and (step.sender, request.term) == (after.vote, after.term)
    if step.new_vote not in (None, step.node) and not was_requested:
        return f"had a vote for {after.vote} in term {after.term} without such a request"
    for candidate, response in step.sends(RequestVoteResponse):
        if (response.term, candidate) != (after.term, after.vote):
            return f"granted {candidate} a vote in term {response.term} that it has not recorded"
    return None


@rule("§5.4.1 of the paper", "A node votes only for a candidate whose log is at least as up-to-date as its own")
def _election_restriction(step: Step) -> str | None:
    request, own = step.received, step.before.log.end
    if not isinstance(request, (RequestVote, PreVote)) or candidate_log(request) >= own:
        return None
    if step.new_vote or any(response.granted for _, response in step.sends(PreVoteResponse)):
        granted = "a vote" if step.new_vote else "a pre-vote"
        return f"granted {granted} to {step.sender}, which has only {candidate_log(request)}, while it had {own}"
    return None


@rule("§5.2 of the paper", "A candidate becomes the leader only with the votes of a majority in its term")
def _winning(step: Step) -> str | None:
    if step.after.role is LEADER and step.before.role is not LEADER:
        log, votes = step.after.log, step.heard.votes | {step.node}
        if not log.is_majority(votes):
            count = len(votes & log.voters)
            return f"became the leader of term {step.after.term} with {count} of {len(log.voters)} votes"
    return None


# Log replication


@rule("§5.3 of the paper", "A leader only appends to its log, and only entries of its own term")
def _leader_log(step: Step) -> str | None:
    old, new = step.before.log, step.after.log
    if step.leads and step.changes_log:
        if new.between(new.first, old.last) != old.between(new.first, old.last):
            return "removed or replaced entries"
        for index, entry in enumerate(new.between(old.last + 1, new.last), old.last + 1):
            if (entry.term, entry.index) != (step.after.term, index):
                return f"appended {Position(entry.term, entry.index)} at index {index} in term {step.after.term}"
    return None


@rule("§5.3 of the paper", "Only a leader sends AppendEntries, with its term, a part of its log and its commit index")
def _requests(step: Step) -> str | None:
    after = step.after
    for peer, request in step.sends(AppendEntries):
        previous = request.prev_log_index
        if not step.leads or request.term != after.term:
            return f"sent AppendEntries to {peer} without being the leader of term {request.term}"
        own_entries = after.log.between(previous + 1, previous + len(request.entries))
        if not after.log.has(request.prev_log_term, previous) or tuple(request.entries) != own_entries:
            return f"sent {peer} entries or a preceding entry that its log does not have after index {previous}"
        if request.leader_commit > after.commit:
            return f"sent {peer} the commit index {request.leader_commit}, although its own is {after.commit}"
    return None


@rule("§5.3 of the paper", "A follower accepts entries only from the current leader, and if it has the preceding entry")
def _consistency_check(step: Step) -> str | None:
    request = step.received
    if step.leads or step.installed or not step.changes_log:
        return None
    if not isinstance(request, AppendEntries) or request.term != step.after.term:
        return f"changed its log without AppendEntries of its term {step.after.term}"
    if not step.before.log.has(*(previous := Position(request.prev_log_term, request.prev_log_index))):
        return f"changed its log although it does not have {previous}"
    return None


@rule("§5.3 of the paper", "A follower deletes its entries only from the first conflict on, and appends the new ones")
def _truncation(step: Step) -> str | None:
    request, old, new = step.received, step.before.log, step.after.log
    if isinstance(request, AppendEntries) and step.changes_log:
        missing = next((entry.index for entry in request.entries if not old.has(entry.term, entry.index)), None)
        if missing is None:
            return f"changed its log, which ended with {old.end}, although it had all entries of the request"
        kept, appended = old.between(new.first, missing - 1), request.entries[missing - request.entries[0].index :]
        if new.entries != (*kept, *appended):
            return f"did not replace exactly its entries from {missing} on with those of the leader"
    return None


@rule("§5.3 of the paper", "A follower acknowledges only the current leader, and only entries known to match its log")
def _responses(step: Step) -> str | None:
    for leader, response in step.sends(AppendEntriesResponse):
        if response.term != step.after.term or abs(response.sent_at) > step.heard.request_sent_at:
            return f"responded to a request that {leader} has not sent in the current term {step.after.term}"
        if response.success and response.next_index - 1 > (matched := max(step.heard.matched, step.before.commit)):
            return f"acknowledged entry {response.next_index - 1}, but its log is known to match only up to {matched}"
    return None


@rule("§5.3 of the paper", "A leader's match index covers only what the follower has acknowledged in this term")
def _match_index(step: Step) -> str | None:
    for peer, index in step.after.match.items():
        if index > (acknowledged := step.heard.acknowledged.get(peer, 0)):
            return f"counted entry {index} for {peer}, which had acknowledged {acknowledged or 'none'} in this term"
    return None


# Commitment


@rule("§5.3 of the paper", "A leader commits an entry only when a majority of the voters has it on disk")
def _commit_quorum(step: Step) -> str | None:
    index, log = step.after.commit, step.after.log
    if step.leads and index > step.before.commit:
        stored = step.heard.acknowledged | {step.node: step.after.stored_index}
        holders = [voter for voter in log.voters if stored.get(voter, 0) >= index]
        if not log.is_majority(holders):
            return f"committed entry {index}, which {len(holders)} of {len(log.voters)} voters were known to have"
    return None


@rule("§5.4.2 of the paper", "A leader commits by counting replicas only an entry of its own term")
def _commit_term(step: Step) -> str | None:
    after = step.after
    if step.leads and after.commit > step.before.commit and (term := after.log.term_at(after.commit)) != after.term:
        return f"committed entry {after.commit} of term {term} in term {after.term}"
    return None


@rule(
    "§5.3 of the paper",
    "A follower commits only what the leader has committed, as far as their logs are known to match",
)
def _follower_commit(step: Step) -> str | None:
    if not step.leads and step.after.commit > (known := max(step.before.commit, step.memory.commit)):
        return f"committed entry {step.after.commit}, but knew only the entries up to {known} to be committed"
    return None


@rule("Figure 2 of the paper", "The commit index only grows, and a node applies only committed entries")
def _applying(step: Step) -> str | None:
    before, after = step.before, step.after
    if after.commit < before.commit:
        return f"lowered its commit index from {before.commit} to {after.commit}"
    if after.applied > after.commit or (after.applied < before.applied and not step.installed):
        return f"went from applied entry {before.applied} to {after.applied} with the commit index {after.commit}"
    return None


# Persistence


@rule(
    "Figure 2 of the paper",
    "A node has its term and its vote on disk before it sends a message that relies on them",
    on_output=True,
)
def _stored_vote(step: Step) -> str | None:
    after = step.after
    for peer, message in step.transmitted:
        if isinstance(message, (RequestVote, RequestVoteResponse)):
            term, candidate = message.term, step.node if isinstance(message, RequestVote) else peer
            if after.stored_term < term or (after.stored_term == term and after.stored_vote != candidate):
                return f"sent {type(message).__name__} before its vote for {candidate} in term {term} was on disk"
        elif isinstance(message, _REPLICATION_MESSAGES) and after.stored_term < message.term:
            return f"sent {type(message).__name__} before its term {message.term} was on disk"
    return None


@rule("Figure 2 of the paper", "A follower has entries on disk before it acknowledges them", on_output=True)
def _stored_entries(step: Step) -> str | None:
    after = step.after
    for peer, message in step.transmitted:
        # While the response was waiting for the disk, the leader of a later term may have replaced the entries.
        if isinstance(message, AppendEntriesResponse) and message.success and message.term >= after.stored_term:
            if message.next_index - 1 > after.stored_index:
                return f"acknowledged entry {message.next_index - 1} while its disk ended at entry {after.stored_index}"
        elif isinstance(message, InstallSnapshotResponse):
            last = step.memory.completed_snapshot(peer, message)
            if last and not (after.log.has(*last) and last.index <= after.stored_index):
                return f"acknowledged a snapshot up to {last}, which was not on its disk"
    return None


def _restart(step: Step) -> str | None:
    """This also applies after damage to the disk, unless the node knows that it has lost its log."""
    before, after = step.before, step.after
    if after.term < before.stored_term:
        return f"restarted at term {after.term}, although it had stored term {before.stored_term}"
    if after.term == before.stored_term and before.stored_vote not in (None, after.vote):
        return f"restarted without its vote for {before.stored_vote} in term {after.term}"
    stored = Position(before.log.term_at(before.stored_index) or 0, before.stored_index)
    start = Position(after.log.entries[0].term, after.log.first)
    has_new_snapshot = start.index > before.commit and not before.log.has(*start)
    if not (after.log.has(*stored) or has_new_snapshot):
        return f"restarted without {stored}"
    if step.has_torn_write:
        return "restarted without erasing a torn write, which a later restart could take for a part of its log"
    if after.role is not FOLLOWER or after.commit > max(before.commit, after.stored_snapshot):
        return f"restarted as a {after.role} with the commit index {after.commit}"
    return None


RESTART = Rule("Figure 2 of the paper", "A node restarts as a follower, with its stored term, vote and log", _restart)
"""The only rule for the step from the last state of one process to the first state of the next."""


# Membership changes


@rule("§4.1 of the dissertation", "A node uses the latest configuration in its log, whether or not it is committed")
def _latest_configuration(step: Step) -> str | None:
    after = step.after
    if after.voters != after.log.voters:
        used, latest = (" ".join(sorted(voters)) or "none" for voters in (after.voters, after.log.voters))
        return f"used the voters {used}, although those in its log are {latest}"
    # A voter that is being removed may still be needed to commit that change (§4.2.2).
    campaigns = step.starts_election or (PreVote in step.sent_types and step.node not in step.before.voters)
    if campaigns and step.node not in after.voters and after.log.configuration.index <= after.commit:
        return "started an election or a pre-vote although it is not a voter"
    return None


@rule(
    "§4.1 of the dissertation", "A leader changes one voter at a time, and only after the previous change is committed"
)
def _one_change(step: Step) -> str | None:
    previous, log = step.before.log.configuration, step.after.log
    if step.leads and log.configuration is not previous:
        for change in configurations_in(log.between(step.before.log.last + 1, log.last)):
            if previous.index > step.after.commit:
                return f"appended a configuration as entry {change.index} before entry {previous.index} was committed"
            if len(changed := voters_of(change) ^ voters_of(previous)) > 1:
                return f"changed the voters {' '.join(sorted(changed))} in entry {change.index}"
            previous = change
    return None


@rule("§4.1 of the dissertation", "A leader changes the membership only after it has committed an entry of its term")
def _first_change(step: Step) -> str | None:
    """Ongaro added this rule in 2015, in "bug in single-server membership changes" on the raft-dev list."""
    after = step.after
    index = after.log.configuration.index
    if step.leads and index > step.before.log.last and after.log.term_at(after.commit) != after.term:
        return f"appended a configuration as entry {index} before it had committed an entry of term {after.term}"
    return None


@rule("§4.1 of the dissertation", "A node is told to stop only after its removal is committed")
def _removal(step: Step) -> str | None:
    configuration = step.after.log.configuration
    for peer, _ in step.sends(NodeRemoved):
        if configuration.find(peer) or configuration.index > step.after.commit:
            return f"sent NodeRemoved to {peer}, although no committed configuration had removed it"
    removed_at = step.received.configuration_index if isinstance(step.received, NodeRemoved) else 0
    if step.stops and (not configuration.servers or removed_at < configuration.index <= step.after.applied):
        return f"stopped for its removal in entry {removed_at}, although it had been added since"
    return None


# Snapshots


@rule("§7 of the paper", "A node discards only entries that a snapshot on its disk covers")
def _compaction(step: Step) -> str | None:
    after = step.after
    covered = min(after.stored_snapshot, after.applied)
    if after.log.first > max(step.before.log.first, covered):
        return f"discarded its log up to entry {after.log.first}, although its snapshot ends at entry {covered}"
    return None


@rule("§7 of the paper", "Only a leader sends a snapshot, and only of committed entries")
def _sending_snapshots(step: Step) -> str | None:
    after = step.after
    for peer, request in step.sends(InstallSnapshot):
        last = Position(request.last_included_term, request.last_included_index)
        if not step.leads or request.term != after.term:
            return f"sent a snapshot to {peer} without being the leader of term {request.term}"
        if last.index > after.commit or not after.log.has(*last):
            return f"sent {peer} a snapshot up to {last}, which it has not committed"
    return None


@rule("Figure 13 of the paper", "A follower installs only a newer snapshot, and keeps its log only if the two match")
def _installing_snapshots(step: Step) -> str | None:
    last, old, new = step.installed, step.before.log, step.after.log
    if last is None:
        return None
    if all(last != offered for offered, _ in step.memory.snapshots.values()):
        return f"installed a snapshot up to {last}, which no current leader had sent"
    if last.index < step.before.applied and not step.before.is_damaged:
        return f"installed a snapshot up to {last}, although it had applied entry {step.before.applied}"
    if old.term_at(last.index) == last.term:
        if step.changes_log:
            return f"discarded the entries that follow the snapshot's last one, {last}"
    elif (new.first, new.end) != (last.index, last):
        return f"kept a log that does not contain the snapshot's last entry, {last}"
    return None


# Reads, leases, pre-vote and leadership transfer


@rule("§6.4 of the dissertation", "A read sees every entry that was committed before it arrived", on_output=True)
def _read_index(step: Step) -> str | None:
    after, response = step.after, step.received
    for read in step.reads:
        if isinstance(response, ReadIndexResponse):
            if read.index < response.index or step.memory.requested_at.get(response.request_id, -inf) < read.began:
                return f"served a read at entry {read.index}, which the leader had not confirmed for that read"
        elif not step.leads:
            return "served a read without being or asking the leader"
        elif read.index < read.commit or not after.log.has(after.term, read.index):
            return f"allowed a read at entry {read.index}, before it had applied all commits and an entry of its term"
    return None


@rule(
    "§6.4.1 of the dissertation",
    "A leader serves a read only after a majority has confirmed it, or within its lease",
    on_output=True,
)
def _confirmed_reads(step: Step) -> str | None:
    if isinstance(step.received, ReadIndexResponse) or not step.leads:
        return None
    for read in step.reads:
        # The target of a leadership transfer gets votes despite the lease, however late TimeoutNow arrives.
        is_revoked = read.began > step.heard.sent_timeout_now_at
        lease_seconds = 0 if is_revoked else step.extensions.lease_seconds * (1 - _MAX_CLOCK_DRIFT)
        since = read.began - lease_seconds - _ROUNDING_SECONDS
        confirming = [step.node, *(peer for peer, sent_at in step.heard.confirmed.items() if sent_at >= since)]
        if not (step.before.log.is_majority(confirming) or step.after.log.is_majority(confirming)):
            reason = "it had sent TimeoutNow" if is_revoked else "it had no lease"
            return f"allowed reads without a round of heartbeats, although {reason}"
    return None


@rule("§4.2.3 of the dissertation", "A node helps to elect no other leader during the lease that it has granted")
def _granted_lease(step: Step) -> str | None:
    request, memory = step.received, step.memory
    if isinstance(request, RequestVote) and not request.leadership_transfer:
        if step.in_lease and (step.new_vote or step.after.term > step.before.term):
            return f"accepted the candidacy of {step.sender} while the leader's lease lasted"
    elif step.starts_election and step.in_lease:
        is_released = memory.terms[memory.lease_term].received_timeout_now or memory.was_timed_out
        if not is_released:
            return "started an election while the leader's lease lasted"
    granted_at = step.now if step.sends(AppendEntriesResponse) else memory.lease_granted_at
    if granted_at + step.extensions.lease_seconds - _ROUNDING_SECONDS > max(step.after.lease_expiry, step.now):
        return "did not remember the lease that its last response had granted"
    return None


@rule("§9.6 of the dissertation", "A node starts an election only if a majority has said that it could vote for it")
def _pre_vote(step: Step) -> str | None:
    before, request, memory = step.before, step.received, step.memory
    if step.starts_election and step.extensions.pre_vote and not memory.terms[before.term].received_timeout_now:
        supporters = {step.node, *memory.pre_votes}
        if not before.log.is_majority(supporters):
            return f"started an election for term {step.after.term} without the pre-votes of a majority"
    for peer, response in step.sends(PreVoteResponse):
        if not response.granted:
            continue
        if not isinstance(request, PreVote) or response.term != request.term:
            return f"granted {peer} a pre-vote for term {response.term} without a request"
        if request.term < before.term or (request.term == before.term and before.vote not in (None, peer)):
            return f"granted {peer} a pre-vote for term {request.term}, in which it could no longer vote"
        if step.in_lease:
            return f"granted {peer} a pre-vote while the leader's lease lasted"
    for _, own in step.sends(PreVote):
        if (own.term, candidate_log(own)) != (step.after.term + 1, step.after.log.end):
            return f"requested pre-votes for term {own.term} and a log that ends with {candidate_log(own)}"
    return None


@rule("§3.10 of the dissertation", "Only the leader starts a leadership transfer, to a node that has its whole log")
def _transfer(step: Step) -> str | None:
    before = step.before
    for peer, request in step.sends(TimeoutNow):
        if not step.leads or request.term != step.after.term:
            return f"sent TimeoutNow to {peer} without being the leader of term {request.term}"
        # A leader that has stepped down can no longer bring a successor up to date.
        if step.after.role is LEADER and step.heard.acknowledged.get(peer, 0) < before.log.last:
            return f"sent TimeoutNow to {peer}, which had not acknowledged entry {before.log.last}"
    for _, candidacy in step.sends(RequestVote):
        if candidacy.leadership_transfer and not step.memory.terms[candidacy.term - 1].received_timeout_now:
            return f"asked the voters to ignore the lease without a TimeoutNow in term {candidacy.term - 1}"
    return None


# Raft assumes that a disk forgets nothing. Caveau repairs a lost log with the recovery protocol of another algorithm.


@rule(
    "§4.3 of Viewstamped Replication Revisited", "A node that has lost its log breaks no promise that it may have made"
)
def _recovery(step: Step) -> str | None:
    after, rounds, committed = step.after, step.memory.recovery_rounds, step.memory.committed_before_loss
    if step.before.is_recovering and step.starts_election:
        return "started an election before it had recovered"
    if after.is_recovering and (RequestVoteResponse in step.sent_types or AppendEntriesResponse in step.sent_types):
        if len(rounds) < 2:  # during the first, a forgotten vote or acknowledgement can still complete a quorum
            return "voted or responded to a leader before all voters had reported their terms twice"
        if after.term <= min(rounds.values()) and (step.new_vote or not after.vote):
            return f"was free to vote in term {after.term}, in which it may have voted before"
        if committed and max(after.min_candidate_log, after.log.end) < committed:
            return f"was free to vote for a candidate without the committed {committed}"
    if committed:
        if isinstance(request := step.received, RequestVote) and step.new_vote and candidate_log(request) < committed:
            return f"voted for {step.sender}, which lacks the committed {committed}"
        if not after.is_recovering and after.log.end < committed:
            return f"ended its recovery without the committed {committed}"
    return None
