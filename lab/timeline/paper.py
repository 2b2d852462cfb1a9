"""The rules of the Raft paper, paraphrased."""

from typing import NamedTuple

PAPER = "https://raft.github.io/raft.pdf"
DISSERTATION = "https://github.com/ongardie/dissertation"
SOURCES = {
    "the paper": PAPER,
    "the dissertation": DISSERTATION,
    "Viewstamped Replication Revisited": "https://hdl.handle.net/1721.1/71763",
}


class Rule(NamedTuple):
    """A rule, with the ``section`` that states it and the URL of its ``source``."""

    section: str
    text: str
    source: str = PAPER


RULES = {
    "append": Rule(
        "5.3 Log replication",
        "The leader appends a client's command to its log as a new entry, and sends the entry to all "
        "followers in parallel.",
    ),
    "heartbeat": Rule(
        "5.2 Leader election",
        "The leader periodically sends heartbeats (AppendEntries without entries), so that no follower "
        "starts an election.",
    ),
    "answer": Rule(
        "5.3 Log replication",
        "A follower appends the entries to its log. It responds only after it has persisted them to disk (Figure 2).",
    ),
    "refusal": Rule(
        "5.3 Log replication",
        "A follower rejects entries if the preceding entry is missing from its log or has a different "
        "term. The leader then backtracks to the last index at which both logs match.",
    ),
    "commit": Rule(
        "5.3 Log replication",
        "An entry is committed once the leader that created it has replicated it to a quorum (a majority "
        "of the servers).",
    ),
    "unsafe commit": Rule(
        "5.4.2 Committing entries from previous terms",
        "A leader must not commit an entry from an earlier term by counting its replicas, because another leader can "
        "still overwrite that entry (Figure 8). This rule is switched off in this experiment.",
    ),
    "overwrite": Rule(
        "5.3 Log replication",
        "If a follower's entry has the same index as the leader's but a different term, the follower deletes that "
        "entry and all later ones (Figure 2).",
    ),
    "lost": Rule(
        "5.4 Safety",
        "A committed entry must be in the log of every later leader (Leader Completeness). This run has violated "
        "that guarantee.",
    ),
    "reply": Rule(
        "5.3 Log replication",
        "The leader applies a committed entry to its state machine, and returns the result to the client.",
    ),
    "failed": Rule(
        "8 Client interaction",
        "If the leader fails, the client retries its command on another server. The first attempt may "
        "still have succeeded.",
    ),
    "ask": Rule(
        "9.6 of the dissertation: Preventing disruptions when a server rejoins the cluster",
        "Before it starts an election, a server sends PreVote requests to check that it could win. This "
        "keeps a server that was partitioned from disrupting a healthy leader when it rejoins.",
        DISSERTATION,
    ),
    "would": Rule(
        "9.6 of the dissertation: Preventing disruptions when a server rejoins the cluster",
        "A server grants a PreVote only if the requester's log is at least as up to date as its own. Unless leases are "
        "switched off, it also rejects the request if it has recently heard from a leader.",
        DISSERTATION,
    ),
    "lease": Rule(
        "4.2.3 of the dissertation: Disruptive servers",
        "A server that leads, or has recently heard from a leader, grants no vote and ignores the candidate's term. A "
        "leadership transfer is exempt.",
        DISSERTATION,
    ),
    "timeout": Rule(
        "5.2 Leader election",
        "If a follower hears from no leader within its election timeout, it assumes that there is no leader.",
    ),
    "disconnect": Rule(
        "5.6 Timing and availability",
        "After a crash of the leader, the cluster is unavailable for about one election timeout. A Caveau node "
        "shortens that timeout when the leader's connection closes.",
    ),
    "request": Rule(
        "5.2 Leader election",
        "If a follower hears from no leader within its election timeout, it increments its term, votes "
        "for itself, and sends RequestVote to all other servers.",
    ),
    "vote": Rule(
        "5.2 Leader election, and 5.4.1 Election restriction",
        "A server votes for a single candidate in each term: the first whose log is at least as up to date as its own.",
    ),
    "lead": Rule(
        "5.2 Leader election",
        "A candidate that receives votes from a quorum becomes the leader. Each term has at most one leader.",
    ),
    "follow": Rule(
        "5.2 Leader election",
        "A server becomes a follower when it hears from a leader whose term is at least as high as its own.",
    ),
    "alone": Rule(
        "6.2 of the dissertation: Routing requests to the leader",
        "A leader that cannot reach a quorum for an election timeout steps down (CheckQuorum), so that "
        "its clients can retry on other servers.",
        DISSERTATION,
    ),
    "newer": Rule(
        "5.1 Raft basics",
        "Every message includes the sender's term. A server that sees a higher term adopts it and "
        "becomes a follower. Requests with a stale term are rejected.",
    ),
    "state": Rule(
        "7 Log compaction",
        "If the leader has already compacted the entries that a follower needs, it sends a snapshot "
        "instead (InstallSnapshot).",
    ),
    "read": Rule(
        "6.4 of the dissertation: Processing read-only queries more efficiently",
        "A follower can serve a linearizable read. It requests the commit index from the leader "
        "(ReadIndex), and waits until it has applied the log up to that index.",
        DISSERTATION,
    ),
    "take over": Rule(
        "3.10 of the dissertation: Leadership transfer extension",
        "To transfer leadership, the leader instructs another server to start an election immediately (TimeoutNow).",
        DISSERTATION,
    ),
    "membership": Rule(
        "4.1 of the dissertation: Safety of membership changes",
        "One server joins or leaves at a time. Each server uses the latest configuration in its log, even before that "
        "configuration is committed. If the entry is overwritten, the server returns to the previous configuration.",
        DISSERTATION,
    ),
    "restart": Rule(
        "5.1 Raft basics",
        "A server keeps its term, its vote and its log on disk (Figure 2). It restarts as a follower, and learns the "
        "latest commit index from the leader.",
    ),
    "recover": Rule(
        "2 Replicated state machines",
        "Raft assumes that a server never loses what it has stored. If a Caveau node finds that it has, the node asks "
        "all other voters for their terms and logs, and does not vote until all of them have responded.",
    ),
    "halt": Rule(
        "5.4.3 Safety argument",
        "No two servers may apply different entries at the same index (State Machine Safety). A Caveau node stops if "
        "it cannot continue safely, for example if the leader contradicts one of its committed entries.",
    ),
    "violation": Rule(
        "5.4 Safety",
        "Raft guarantees one leader in each term, logs that agree up to any shared entry, and that no committed entry "
        "is ever lost or replaced (Figure 3). From this step on, clients cannot rely on the cluster.",
    ),
    "fault": Rule(
        "2 Replicated state machines",
        "Raft tolerates delays, packet loss, partitions and crashes only if the servers follow all of its rules and "
        "keep what they have stored. The cluster is available while a majority of them can communicate.",
    ),
}
