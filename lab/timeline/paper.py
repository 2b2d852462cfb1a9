"""The rules of the Raft paper, paraphrased."""

from __future__ import annotations

from typing import NamedTuple

PAPER = "https://raft.github.io/raft.pdf"
DISSERTATION = "https://github.com/ongardie/dissertation"


class Rule(NamedTuple):
    """A rule, with the ``section`` that states it and the URL of its ``source``."""

    section: str
    text: str
    source: str = PAPER


RULES = {
    "append": Rule(
        "5.3 Log replication",
        "The leader adds a client's command to its log as a new entry, and sends it to all other servers at once.",
    ),
    "heartbeat": Rule(
        "5.2 Leader election",
        "A leader regularly sends messages without entries, so that no other server starts an election.",
    ),
    "answer": Rule(
        "5.3 Log replication",
        "A follower adds the entries to its own log. Figure 2: it answers only when they are on its disk.",
    ),
    "refusal": Rule(
        "5.3 Log replication",
        "A follower refuses entries if it lacks the one before them, or has another there. The leader then goes back in"
        " its log, to where both agree.",
    ),
    "commit": Rule(
        "5.3 Log replication",
        "An entry is committed as soon as the leader that created it knows it on a majority of the servers.",
    ),
    "reply": Rule(
        "5.3 Log replication",
        "The leader applies a committed entry to its state machine, and gives the result to the client.",
    ),
    "failed": Rule(
        "8 Client interaction",
        "A client whose leader fails sends its command again, to another server. The first attempt may have succeeded"
        " all the same.",
    ),
    "ask": Rule(
        "9.6 of the dissertation: Preventing disruptions when a server rejoins the cluster",
        "Before it starts an election, a server asks the others whether they would vote for it. So a server that was"
        " cut off does not depose a working leader when it comes back.",
        DISSERTATION,
    ),
    "would": Rule(
        "9.6 of the dissertation: Preventing disruptions when a server rejoins the cluster",
        "A server agrees only if it has not heard from a leader for a while, and if the other one's log is as complete"
        " as its own.",
        DISSERTATION,
    ),
    "request": Rule(
        "5.2 Leader election",
        "A follower that hears from no leader for its election timeout begins a new term, votes for itself, and asks"
        " all others for their votes.",
    ),
    "vote": Rule(
        "5.2 Leader election, and 5.4.1 Election restriction",
        "A server votes for a single candidate in each term: the first whose log is at least as complete as its own.",
    ),
    "lead": Rule(
        "5.2 Leader election",
        "A candidate with the votes of a majority leads in this term. There can be no second one.",
    ),
    "follow": Rule(
        "5.2 Leader election", "A server that hears from a leader of its own term, or a later one, follows it."
    ),
    "alone": Rule(
        "6.2 of the dissertation: Routing requests to the leader",
        "A leader that reaches no majority for an election timeout steps down, so that its clients can ask others.",
        DISSERTATION,
    ),
    "newer": Rule(
        "5.1 Raft basics",
        "Servers exchange their terms. One that hears of a later term goes on in it as a follower, and requests from an"
        " earlier term are refused.",
    ),
    "state": Rule(
        "7 Log compaction",
        "If the leader no longer has the entries that a follower needs, it sends a snapshot of its state instead.",
    ),
    "read": Rule(
        "6.4 of the dissertation: Processing read-only queries more efficiently",
        "A follower can answer a read itself. It asks the leader which entries are committed, and waits until it has"
        " applied them.",
        DISSERTATION,
    ),
    "take over": Rule(
        "3.10 of the dissertation: Leadership transfer extension",
        "A leader can ask another server to start an election at once.",
        DISSERTATION,
    ),
    "fault": Rule(
        "2 Replicated state machines",
        "Whatever is delayed, lost or cut off, no wrong result is returned. The cluster works as long as any majority"
        " of its servers runs and can communicate.",
    ),
}
