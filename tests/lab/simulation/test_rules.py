"""Each rule names a bug that is planted in the real code, at the step that is wrong and before any harm is needed."""

import inspect
import random
import re
import textwrap

import pytest
from caveau.lab.simulation import observer, rules, steps
from caveau.lab.simulation.disk import SimulatedDisk
from caveau.lab.simulation.search import Trial
from caveau.storage.raft.consensus.append_sender import AppendSender
from caveau.storage.raft.consensus.compaction import Compaction
from caveau.storage.raft.consensus.election import Election
from caveau.storage.raft.consensus.install_snapshot import SnapshotReceiver, _OutgoingSnapshot
from caveau.storage.raft.consensus.leadership_transfer import LeadershipTransfer
from caveau.storage.raft.consensus.log_recovery import LogRecovery
from caveau.storage.raft.consensus.raft import Raft
from caveau.storage.raft.consensus.read_index import Reads
from caveau.storage.raft.consensus.replication import Replication
from caveau.storage.raft.log.raft_log import RaftLog
from caveau.storage.raft.log.wal import Wal

QUIET = "at 0.3s: end"
FAILOVER = "at 0s: kill n1; at 1.2s: end"
TRANSFER = "at 0.1s: transfer n2; at 0.4s: end"
DUPLICATES = "stress = duplicates; writers = 1 every 10ms; at 0.5s: end"
SNAPSHOT = "at 0s for 0.3s: kill n3; at 0.25s: snapshot n1; at 0.8s: end"
SLOW_DISK = "writers = 50/s; at 0s: disk-delay n3 = 500ms; at 0.15s: writers = 0; at 0.7s: end"
DISCARDED_CHANGE = "at 0s for 1.8s: drop AppendEntries n1 -> others; at 0.1s: demote n3; at 2.2s: end"

# The start of the rule, the function with its correct and its wrong code, and an experiment
BUGS = [
    ("A node's term only grows", Raft._check_term, "become_follower(term)", "become_follower(term + 1)", TRANSFER),
    ("A node becomes a follower", Raft._check_term, "(*_REQUESTS, messages.StaleTermResponse)", "_REQUESTS",
     "pre-vote = off; at 0s: drop RequestVote; at 0.1s: timeout n3; at 0.3s: end"),
    ("A candidate starts a new term", Election.become_candidate, "(voter, request)",
     "(voter, RequestVote(request.term, request.last_log_index + 1, request.last_log_term))", FAILOVER),
    ("A node votes once", Election.handle_request_vote, "self._adapter.request_vote(candidate, request)", "True",
     TRANSFER),
    ("A candidate becomes the leader", Election.handle_request_vote_response, "self._adapter.count_vote(voter)",
     "self._adapter.count_vote(voter); self._adapter.count_vote(voter)", f"nodes = 5; {TRANSFER}"),
    ("A leader only appends", Replication.append, "self._adapter.term)", "self._adapter.term - (index > 7))", QUIET),
    ("Only a leader sends AppendEntries", AppendSender._send, "=leader_commit", "=log.last_index", QUIET),
    ("A follower deletes", Replication.handle_append_entries, "self._without_known_entries(leader, request.entries)",
     "request.entries", DUPLICATES),
    ("A follower acknowledges only", Replication.handle_append_entries, "last_sent_index + 1", "last_sent_index + 2",
     QUIET),
    ("A leader commits an entry only", Replication.advance_commit_index, "= self.quorum_index",
     "= self._log.last_index", QUIET),
    ("A follower commits only", Replication.handle_append_entries, "self._adapter.commit_index", "log.last_index",
     QUIET),
    ("The commit index only grows", Replication.handle_append_entries,
     "max(self.commit_index, self._adapter.commit_index)", "min(request.leader_commit, last_sent_index)", DUPLICATES),
    ("A node restarts", Wal._replay, "payload.decode()", "''",
     "at 0s: transfer n2; at 0.2s for 10ms: kill n3; at 1s: end"),
    ("A node restarts", Wal._recover, "if reader.damaged", "if False",
     "writers = 50/s; at 0s: drop AppendEntriesResponse; at 0.14s: corrupt-disk n3; at 0.2s: end"),
    ("A follower has entries on disk", SnapshotReceiver._respond, "send_after_sync", "send_now",
     f"stress = fast-reconnect; at 0.2s: snapshot n1; at 0.3s: disconnect n3; {SLOW_DISK}"),
    ("A node helps to elect", Replication.send_keepalive, "election.extend_leader_lease(request.lease_seconds)", "pass",
     SLOW_DISK),
    ("A node uses the latest configuration", Election.become_pre_candidate, "not self.is_voter or ", "",
     f"at 0s: demote n3; at 0.25s: timeout n3; {QUIET}"),
    ("A node is told to stop", Raft._send_node_removed, " and configuration.index <= commit_index", "",
     f"at 0s: drop AppendEntries; at 0.05s: remove n3; at 0.2s: timeout n3; {QUIET}"),
    ("A node uses the latest configuration", RaftLog.truncate_from, "while removed", "while False", DISCARDED_CHANGE),
    ("A node is told to stop", Raft._send_node_removed, "send_now(peer,", "send_now('n2',",
     f"at 0s: remove n3; {QUIET}"),
    ("A node discards only", Compaction._compact_log,
     "int(min(checkpoint_index, self._max_durable_index, first_index))",
     "log.last_index", "at 0s: drop AppendEntries; at 0.2s: snapshot n1; at 0.3s: end"),
    ("Only a leader sends a snapshot", _OutgoingSnapshot.read_chunk, "source.index", "source.index + 5", SNAPSHOT),
    ("A follower installs only", Raft._on_snapshot_installed, "self.log.reset(index, term,",
     "self.log.reset(index, term + 1,", SNAPSHOT),
    ("A read sees", Reads.handle_read_index, "index or 0", "(index or 1) - 1", f"readers = 1 on n2; {QUIET}"),
    ("A leader serves a read only", LeadershipTransfer.advance, "replication.revoke_lease()", "pass", TRANSFER),
    ("A node helps to elect", Election.ignores_candidate, "self._in_lease and", "False and",
     "pre-vote = off; at 0.1s: timeout n2; at 0.3s: end"),
    ("A node starts an election only", Election.handle_pre_vote_response, " and response.granted", "",
     "at 0.1s: timeout n2; at 0.3s: end"),
    ("Only the leader starts", LeadershipTransfer.advance, "caught_up and not", "not",
     "at 0s: drop AppendEntries n1 -> n2; at 0.15s: transfer n2; at 0.3s: end"),
    ("A node that has lost its log", LogRecovery.handle_recovery_response,
     "self._is_covered(latest) and self._is_covered(previous)", "True",
     "at 0s for 1s: pause n3; at 0s: corrupt-disk n2; at 1s: end"),
]  # fmt: skip


def violations(statements):
    text = re.sub(r"; ?", "\n", statements if "writers" in statements else f"writers = 1 every 100ms; {statements}")
    return Trial.simulate(1, text).run.violations


def plant(monkeypatch, function, correct, wrong):
    source = textwrap.dedent(inspect.getsource(function))
    assert source.count(correct) == 1
    names = {}
    exec(f"from __future__ import annotations\n{source.replace(correct, wrong)}", function.__globals__, names)
    monkeypatch.setattr(function, "__code__", names[function.__name__].__code__)


@pytest.mark.parametrize(("rule", "function", "correct", "wrong", "statements"), BUGS, ids=[bug[0] for bug in BUGS])
def test_a_bug_is_named_by_its_rule(monkeypatch, rule, function, correct, wrong, statements):
    assert violations(statements) == []
    monkeypatch.setattr(observer, "_MAX_FRUITLESS_STEPS", 100)  # many of these clusters would never recover
    plant(monkeypatch, function, correct, wrong)
    assert violations(statements)[0].description.startswith(rule)


def test_a_torn_write_must_be_erased(monkeypatch):
    tearing, cut_power = random.Random(0), SimulatedDisk.cut_power
    monkeypatch.setattr(tearing, "random", lambda: 0.4)  # only the start of each unsynced write is kept
    monkeypatch.setattr(SimulatedDisk, "cut_power", lambda disk, rng: cut_power(disk, tearing))
    statements = "nodes = 5; writers = 100/s; at 0s: disk-delay all = 50ms; at 0.08s for 10ms: power-cut all"
    assert violations(f"{statements}; at 0.2s: end") == []
    plant(monkeypatch, Wal._recover, "if last_reader.torn", "if False")
    assert "without erasing a torn write" in str(violations(f"{statements}; at 0.2s: end")[0])


def test_the_rules_import_nothing_of_the_algorithm():
    for module in (rules, steps):
        imported = set(re.findall(r"^from \.\.+(\S+) import", inspect.getsource(module), re.M))
        assert {name.removeprefix("storage.raft.") for name in imported} <= {
            "interface",
            "log.commands",
            "log.wal",
            "transport",
            "transport.messages",
        }
