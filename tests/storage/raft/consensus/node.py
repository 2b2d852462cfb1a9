"""One Raft node with a simulated clock and disk. The test plays the part of its peers."""

from types import SimpleNamespace

from caveau.lab.simulation.disk import SimulatedDisk
from caveau.lab.simulation.machine import State
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.consensus.raft import Raft
from caveau.storage.raft.consensus.timeouts import Timeouts
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry, Wal
from caveau.storage.raft.node_storage import recover_log
from caveau.storage.raft.transport.messages import (
    AppendEntries,
    AppendEntriesResponse,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
)

from ..cluster import RecordingListener

THREE_VOTERS = Configuration(tuple(Server(name, name) for name in "abc"), 1)


class Node:
    """The node ``a``, connected to all other members. ``sent`` collects its messages, with their receivers."""

    def __init__(self, configuration=THREE_VOTERS, **options):
        self._options = options
        self.now = 1000.0
        self.random = 0.5
        self.timeouts = Timeouts()
        self.disk, self.state_machine = SimulatedDisk(), State(configuration)
        self.sent = []
        self.congested = set()
        self.receipts, self.reconnected = {}, []
        self.restart()
        for server in configuration.servers[1:]:
            self.raft.on_connection_change(server.id, True)

    def restart(self):
        """Recover from the disk, and run the first cycle."""
        self.recover()
        self.run_cycle()

    def recover(self):
        """Replace ``raft`` with a new instance that is recovered from the disk, and has no connections."""
        self.listener, self.background = RecordingListener(), []
        self.raft = Raft(
            "a",
            recover_log(Wal(self.disk), self.state_machine),
            self.state_machine,
            self.listener,
            send=lambda peer, message: self.sent.append((peer, message)),
            can_send=lambda peer: peer not in self.congested,
            connections=SimpleNamespace(count_receipts=self.receipts.get, reconnect=self.reconnected.append),
            run_in_background=lambda task, callback: self.background.append((task, callback)),
            clock=lambda: self.now,
            random=lambda: self.random,
            timeouts=self.timeouts,
            **self._options,
        )

    def run_background(self):
        """Complete the background tasks that have been started so far."""
        tasks, self.background = self.background, []
        for task, callback in tasks:
            callback(task())

    def run_cycle(self):
        """Run a whole cycle, then return and clear the messages sent so far."""
        self.raft.begin_cycle()
        for task in self.raft.take_blocking_tasks():
            task()
        self.raft.log.prepare_flush()()
        updates = self.raft.commit()
        self.state_machine.apply(updates)
        self.raft.finish_cycle(updates)
        sent, self.sent = self.sent, []
        return sent

    def advance_time(self, seconds):
        """Advance the clock, and return the messages of two cycles: one fires the timers, and one syncs the result."""
        self.now += seconds
        return self.run_cycle() + self.run_cycle()

    def step(self, sender, message):
        return self.raft.step(sender, message)

    def receive_append(self, *entries, prev, prev_term, term, commit=0, timeout=0.8, leader="b"):
        """Deliver an AppendEntries."""
        self.step(leader, AppendEntries(term, prev, prev_term, list(entries), commit, 1, 1.0, 0.5, timeout))

    def receive_response(self, sender, next_index, term=None, success=True, conflict=False, sent_at=None):
        """Deliver an AppendEntriesResponse, by default to a request of this moment. Returns the result of ``step``."""
        term = self.raft.term if term is None else term
        sent_at = self.now if sent_at is None else sent_at
        read_round = self.raft.replication.read_round
        return self.step(sender, AppendEntriesResponse(term, success, next_index, conflict, read_round, sent_at))

    def grants_vote(self, candidate="c", term=3, last_term=2, last_index=4, transfer=False):
        """Deliver a RequestVote, run a cycle, and return whether the vote is granted."""
        self.step(candidate, RequestVote(term, last_index, last_term, transfer))
        return (candidate, RequestVoteResponse(term)) in self.run_cycle()

    def start_election(self):
        """Let the election timeout elapse, grant all pre-votes, and return the messages of the new candidate."""
        self.advance_time(3)
        for voter in self.raft.election.other_voters:
            self.step(voter, PreVoteResponse(self.raft.term + 1, granted=True))
        return self.advance_time(0)

    def win_election(self):
        """Start an election, grant all votes, and return the messages of the new leader."""
        self.start_election()
        for voter in self.raft.election.other_voters:
            self.step(voter, RequestVoteResponse(self.raft.term))
        sent = self.run_cycle()
        assert self.raft.is_leader
        return sent

    def replicate(self, peers="b"):
        """Append the proposals, let ``peers`` acknowledge the whole log, and return the messages of both cycles."""
        sent = self.run_cycle()
        for peer in peers:
            self.receive_response(peer, self.raft.log.last_index + 1)
        return sent + self.run_cycle()

    def propose(self, size=1):
        """Propose a write of ``size`` bytes. Returns a list that will get the index or the error."""
        outcome = []
        command = commands.encode_batch({"k": bytes(size)})
        self.raft.propose(Proposal(command, lambda index, error: outcome.append(error or index)))
        return outcome


def entry(index, term=1):
    return Entry(commands.encode_batch({f"k{index}": b"%d" % term}), index, term)


def make_configuration(voters, learners=""):
    """Build a configuration of nodes with one-letter IDs."""
    return Configuration(tuple(Server(name, name, name in voters) for name in sorted(voters + learners)), 1)


def message_types(sent):
    return {type(message) for _, message in sent}


def of_type(kind, sent):
    """Return the messages of one type, with their receivers."""
    return [(peer, message) for peer, message in sent if isinstance(message, kind)]


def append_responses(sent):
    """Return the next index and the success of each AppendEntriesResponse."""
    return [(message.next_index, message.success) for _, message in sent if isinstance(message, AppendEntriesResponse)]


def append_requests(sent, receiver="b"):
    """Return the preceding index and the indexes of the entries of each AppendEntries for ``receiver``."""
    return [
        (message.prev_log_index, [sent_entry.index for sent_entry in message.entries])
        for peer, message in sent
        if peer == receiver and isinstance(message, AppendEntries)
    ]
