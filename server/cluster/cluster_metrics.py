"""Raft metrics: the state of the log, and the duration of each phase of a commit.

Every second, the commit traces that the driver still holds (a few hundred) are recorded, so under high load they are a
sample. Vault has fewer phases. Its metric names are emitted too, because dashboards and alerts use them.
"""

from collections.abc import Iterator

from ...framework.metrics import Metrics, Value, value
from ...storage.raft.driver import Driver

_PHASES = ("queue", "write", "fsync", "quorum", "apply", "total")


class ClusterMetrics:
    def __init__(self, metrics: Metrics, engine: Driver) -> None:
        self._metrics, self._engine = metrics, engine
        self._phases = {phase: metrics.timing(f"raft.commit.{phase}") for phase in _PHASES}
        self._dispatch_log = metrics.timing("raft.leader.dispatchLog")
        self._commit_time = metrics.timing("raft.commitTime")
        self._last_recorded_index = 0
        self.leadership_lost = metrics.timing("core.leadership_lost")  # how long this node was the active one
        self.leadership_setup_failed = metrics.timing("core.leadership_setup_failed")
        self._step_downs = metrics.timing("core.step_down")
        metrics.gauges("raft", self._gauges)
        metrics.counts("raft", self._counters)

    def collect(self) -> None:
        """Record the commits since the last call, and the time since the last contact with each peer."""
        for peer in self._engine.status.peers:
            if peer.connected:
                self._metrics.observe("raft.leader.lastContact", peer.seconds_since_contact)
        for commit in self._engine.commit_traces:
            if commit.index <= self._last_recorded_index:
                continue
            self._last_recorded_index = commit.index
            for phase, timing in self._phases.items():
                timing.observe(getattr(commit, phase))
            self._dispatch_log.observe(commit.write + commit.fsync)
            self._commit_time.observe(commit.write + commit.fsync + commit.quorum)
            for node, follower in commit.followers.items():
                self._metrics.observe("raft.replication.round_trip", follower.round_trip, peer_id=node)
                self._metrics.observe("raft.replication.fsync", follower.fsync, peer_id=node)

    def _counters(self) -> Iterator[Value]:
        """Yield the ``raft.apply`` counter, on the leader only."""
        if self._engine.is_leader:
            yield value("raft.apply", float(self._engine.status.last_applied))

    def _gauges(self) -> Iterator[Value]:
        status = self._engine.status
        yield value("raft_storage.stats.applied_index", float(status.last_applied))
        yield value("raft_storage.stats.commit_index", float(status.commit_index))
        yield value("raft_storage.stats.fsm_pending", float(status.commit_index - status.last_applied))
        yield value("raft_storage.stats.term", float(status.term))
        yield value("raft.peers", float(len(status.configuration.servers)))
        yield value("raft.leader", float(self._engine.is_leader))
        for peer in status.peers:
            yield value("raft.peer.connected", float(peer.connected), peer_id=peer.id)
            yield value("raft.peer.lag", float(status.last_index - peer.match_index), peer_id=peer.id)
            yield value("raft.peer.silent", peer.seconds_since_contact, peer_id=peer.id)
