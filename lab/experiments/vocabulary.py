"""The words of the experiment language. The parser, its error messages and the reference page use these tables."""


class Keyword:
    """What a statement means, in Markdown, with examples."""

    def __init__(self, meaning: str, *examples: str) -> None:
        self.meaning, self.examples = meaning, examples


DECLARATIONS = {
    "title": Keyword("The title of the report", "title = The leader dies"),
    "nodes": Keyword(
        "The number of nodes, or their names. The default is `n1 n2 n3`. The first node is the initial leader",
        "nodes = 5", "nodes = paris rome oslo"),
    "election": Keyword(
        "The minimum election timeout. The timeout is random, up to twice the minimum, and grows with the round-trip "
        "time. A range does not grow. The leader lease is 5/8 of the minimum",
        "election = 800ms", "election = 150ms to 300ms"),
    "heartbeat": Keyword("The leader's heartbeat interval", "heartbeat = 100ms"),
    "batching": Keyword(
        "With `off`, each write gets its own entry, and no node syncs two entries together", "batching = off"),
    "break": Keyword("[Break one rule](break-raft.md) on all nodes. Requires `-seed`", "break = unsaved-vote"),
    "stress": Keyword("Make [rare situations](#stress-settings) common. Requires `-seed`", "stress = short-log"),
    "measure": Keyword("Measure only from this time on", "at 2s: measure"),
    "end": Keyword("End the experiment. By default, it ends 5 seconds after the last scheduled change", "at 30s: end"),
    "expect": Keyword(
        "Assert that a [measurement](#measurements) is `<`, `<=`, `=`, `>=` or `>` a value", "expect wait < 2s"),
}  # fmt: skip
"""The lines that describe the whole run."""

CONDITIONS = {
    "rtt": Keyword(
        "The round-trip time between all nodes, or on the given links", "rtt = 2ms", "rtt n3 | others = 40ms"),
    "jitter": Keyword("How far the round-trip time varies, up or down", "jitter = 0.5ms"),
    "loss": Keyword("Packet loss. TCP retransmits lost packets", "loss = 1%", "loss n1 -> n2 = 30%"),
    "bandwidth": Keyword(
        "The limit for each direction of a link. Heartbeats and votes do not wait behind data",
        "bandwidth = 100Mbit/s", "bandwidth n1 -> n3 = 1MB/s"),
    "disk-delay": Keyword(
        "Extra latency for each disk sync that starts while the statement is in effect",
        "disk-delay = 5ms", "disk-delay n3 = 50ms"),
    "clock-rate": Keyword(
        "How fast a node's clock and timers run, from 0.01 to 10. At 0.8, they are 20 % slow. Requires `-seed`",
        "clock-rate n1 = 0.8"),
    "size": Keyword("The default size of a written value. Each writer overwrites its own key", "size = 4KB"),
    "writers": Keyword(
        "Groups of clients that write to the leader. Each waits for its response, and then for the time after `every`. "
        "A client with a rate is [open-loop](#closed-loop-and-open-loop-writers), and `random` models independent "
        "users. The default is `1 every 50ms`, and `0` stops all writes",
        "writers = 8 every 20ms, 1 of 256KB every 1s", "writers = 200/s", "writers = 200/s random of 4KB"),
    "readers": Keyword(
        "Clients that send linearizable reads to the given nodes", "readers = 4 on followers every 10ms"),
    "partition": Keyword(
        "Drop all packets on the given links. TCP delivers the messages later if the connection survives",
        "partition leader | others", "partition n1 -> n2 n3"),
    "drop": Keyword(
        "Permanently discard the [messages of these types](#message-types), on the given links or on all links",
        "drop AppendEntries n1 -> n2", "drop RequestVote"),
    "pause": Keyword("Suspend processes. Their connections stay open, and their clocks keep running", "pause leader"),
    "kill": Keyword("Kill processes, which closes their connections", "kill n4 n5"),
    "power-cut": Keyword(
        "Like `kill`, but each write that is not flushed yet is lost, torn or kept. Requires `-seed`", "power-cut all"),
    "resume": Keyword("End a `pause`", "resume n1"),
    "restart": Keyword("End a `kill` or a `power-cut`", "restart n4 n5"),
    "heal": Keyword("End every `partition` and `drop`", "heal"),
}  # fmt: skip
"""The statements that are active for a time, and those that end them."""

ACTIONS = {
    "timeout": Keyword("Make a node's election timeout elapse. This has no effect on a leader", "timeout n3"),
    "transfer": Keyword("Ask the leader, once, to transfer its leadership to this node", "transfer n2"),
    "snapshot": Keyword(
        "Make a running node checkpoint its state machine and discard the applied entries of its log. A follower that "
        "still needs them then gets an InstallSnapshot for each chunk",
        "snapshot leader"),
    "add": Keyword(
        "Add a new or removed node, with an empty disk, as a learner (a non-voter), and promote it once it has caught "
        "up. Each leader retries until this succeeds",
        "add n4"),
    "remove": Keyword(
        "Remove a node, with the same retries. A leader first transfers its leadership. The node stops when it "
        "receives NodeRemoved, which a leader sends once it has confirmed its leadership",
        "remove n3"),
    "lose-disk": Keyword(
        "Kill a node and delete its data. The leader then removes the node and adds it again", "lose-disk n3"),
    "corrupt-disk": Keyword(
        "Kill a node, corrupt its log, and restart it. It [recovers from its peers](raft.md#a-lost-log-term-or-vote)",
        "corrupt-disk n3"),
    "corrupt-state": Keyword(
        "Damage a node's state machine. It notices within 300 ms, and requests a snapshot. Requires `-seed`",
        "corrupt-state n3"),
    "demote": Keyword(
        "Ask the leader, once, to make a voter a learner, even if no quorum would remain. Requires `-seed`",
        "demote n3"),
    "promote": Keyword("Ask the leader, once, to make a learner a voter. Requires `-seed`", "promote n3"),
    "disconnect": Keyword(
        "Close the connections on the given links. The nodes notice, and reconnect. Requires `-seed`",
        "disconnect n1 | others"),
    "stall": Keyword(
        "Block the connection that carries entries and snapshots until the nodes replace it. Heartbeats and votes "
        "still arrive. Requires `-seed`",
        "stall leader -> n2"),
}  # fmt: skip
"""The statements that happen at one moment."""

LINK_ACTIONS = ("disconnect", "stall")
SIMULATED_ACTIONS = ("corrupt-state", "demote", "promote", *LINK_ACTIONS)

STRESSES = {
    "small-batches": "Each AppendEntries carries one entry, and few can be in flight",
    "short-log": "Nodes keep about 6 applied entries in small files, and a snapshot has several chunks",
    "erratic-disks": "Some disk operations take up to 100 ms longer",
    "reordering": "Some messages are delayed by up to 50 ms, and later ones overtake them",
    "duplicates": "Some messages arrive a second time, up to 3 seconds later",
    "fast-reconnect": "Nodes retry a connection within 100 ms instead of 2 seconds",
    "mixed-timeouts": "Every second node has the timeouts of `performance_multiplier = 2`",
}
"""The values of ``stress``. Raft must be safe with all of them."""

SWITCHES = {
    "pre-vote": "When its election timeout elapses, a node increments its term without asking whether it could win",
    "leases": "A node may vote although it has just heard from the leader, so each read needs a round of heartbeats",
    "check-quorum": "A leader does not step down when no quorum responds",
    "commit-rule": "A leader commits any entry that a quorum has, even one from an earlier term",
}
"""The rules of Raft that a simulation can switch off, and the effect."""

EVENTS = {
    "becomes candidate": "The node has incremented its term, but has not requested votes",
    "becomes leader": "The node has won an election, but has not sent AppendEntries",
    "steps down": "A leader has become a follower",
    "appends a configuration": "A leader has appended a membership change, but has not sent it",
    "is about to commit": "A quorum has an entry, but the leader has not advanced its commit index",
    "commits": "A leader has advanced its commit index, but has told neither the client nor the followers",
    "sends TYPE": "One message of this [type](#message-types) has left the node, and the next one has not",
    "receives TYPE": "The node has handled a message of this type, but has not responded",
}
"""What a trigger can wait for, and the moment at which its statement takes effect."""
