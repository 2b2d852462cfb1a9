"""The bugs that ``break`` can put into simulated nodes. ``simulation.switches`` implements them."""

from typing import NamedTuple, override


class Variant(NamedTuple):
    """What a node does wrong, the ``section`` that forbids it, and the ``function`` that normally prevents it."""

    effect: str
    section: str
    function: str
    file: str

    @override
    def __str__(self) -> str:
        return f"{self.effect}. See {self.section}, and {self.function} in storage/raft/{self.file}."


VARIANTS = {
    "commit-old-term": Variant(
        "A leader commits an entry from an earlier term by counting its replicas",
        "§5.4.2 of the paper", "Replication.advance_commit_index", "consensus/replication.py"),
    "unsaved-vote": Variant(
        "A node does not write its vote to disk",
        "Figure 2 of the paper", "RaftLog.save_term_and_vote", "log/raft_log.py"),
    "ack-before-flush": Variant(
        "A follower acknowledges entries before they are on its disk",
        "Figure 2 of the paper", "Replication._respond", "consensus/replication.py"),
    "vote-for-any-log": Variant(
        "A node votes without comparing the candidate's log with its own",
        "§5.4.1 of the paper", "Election.handle_request_vote", "consensus/election.py"),
    "stale-match-index": Variant(
        "A leader keeps the match indexes from the last time that it led",
        "§5.3 of the paper", "Replication.start_leading", "consensus/replication.py"),
    "append-without-check": Variant(
        "A follower appends entries without comparing the term of the preceding entry",
        "§5.3 of the paper", "Replication.handle_append_entries", "consensus/replication.py"),
    "read-without-lease": Variant(
        "A leader serves reads without confirming that it still leads",
        "§6.4.1 of the dissertation", "Replication.lease_expiry", "consensus/replication.py"),
    "two-membership-changes": Variant(
        "A leader starts a membership change before the previous one is committed",
        "§4.1 of the dissertation", "Proposals._prepare_configuration_change", "consensus/proposals.py"),
    "early-membership-change": Variant(
        "A new leader starts a membership change before it has committed an entry of its term, which only a later "
        "correction forbids",
        "§4.1 of the dissertation", "Proposals._prepare_configuration_change", "consensus/proposals.py"),
}  # fmt: skip
