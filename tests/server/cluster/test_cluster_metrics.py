"""The metrics of a commit."""

from types import SimpleNamespace

from caveau.framework.metrics import Metrics
from caveau.server.cluster.cluster_metrics import ClusterMetrics
from caveau.storage.raft.interface import CommitTrace, FollowerTrace


def test_commit_stages_and_their_vault_metric_names():
    commit = CommitTrace(7, 300, 0.001, 0.002, 0.004, 0.008, 0.016, 0.031, {"b": FollowerTrace(0.014, 0.003)})
    peers = [
        SimpleNamespace(connected=True, seconds_since_contact=0.05),
        SimpleNamespace(connected=False, seconds_since_contact=900.0),
    ]
    metrics = Metrics()
    engine = SimpleNamespace(commit_traces=[commit], status=SimpleNamespace(peers=peers))
    measures = ClusterMetrics(metrics, engine)
    measures.collect()
    engine.status.peers = []
    measures.collect()  # the same commit is not counted again
    summaries = {timing.key.name: timing.current for timing in metrics.all_timings() if timing.count}
    assert {summary.count for summary in summaries.values()} == {1}
    assert {name: round(summary.total * 1000) for name, summary in summaries.items()} == {
        "raft.commit.queue": 1, "raft.commit.write": 2, "raft.commit.fsync": 4, "raft.commit.quorum": 8,
        "raft.commit.apply": 16, "raft.commit.total": 31, "raft.leader.dispatchLog": 6, "raft.commitTime": 14,
        "raft.replication.round_trip": 14, "raft.replication.fsync": 3, "raft.leader.lastContact": 50,
    }  # fmt: skip
