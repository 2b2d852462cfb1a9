"""The latency breakdown and the predicted savings, checked against simulated runs."""

from functools import cache
from statistics import median

import pytest
from caveau.lab.commit import Commit, LatencyBreakdown, latency_breakdown, typical_commit, writes_of
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.load import Load
from caveau.lab.replay import estimate_savings
from caveau.lab.simulation.world import silenced_nodes, simulate_run

SETUPS = {  # the part that dominates, and the settings with its duration left open
    "all disks": ("disk", "rtt = 2ms\ndisk-delay = {}ms"),
    "the followers' disks": ("disk", "rtt = 2ms\ndisk-delay followers = {}ms"),
    "a single disk": ("disk", "nodes = 1\ndisk-delay = {}ms"),
    "the network": ("network", "rtt = {}ms\ndisk-delay = 8ms"),
}
WRITERS = ["1", "30/s", "100/s"]  # At 30/s, commits overlap with 50 ms, and not with 25 ms.


@cache
def simulated(settings, writers):
    with silenced_nodes():
        return simulate_run(parse_experiment(f"{settings}\nwriters = {writers}\nat 2s: end"), 1)


@pytest.mark.parametrize("writers", WRITERS)
@pytest.mark.parametrize("setup", SETUPS)
def test_the_latency_with_a_faster_part_is_predicted(setup, writers):
    part, settings = SETUPS[setup]
    run = simulated(settings.format(50), writers)
    measured = median(Load.from_run(simulated(settings.format(25), writers)).latencies)
    load = Load.from_run(run)
    assert median(load.latencies) - getattr(load.savings, part) == pytest.approx(measured, rel=0.2)
    writes = [write for stages in run.stages for write in writes_of(stages.trace)]  # all that -running has
    predicted = median(write.latency for write in writes) - getattr(estimate_savings(writes), part)
    assert predicted == pytest.approx(measured, rel=0.2)


@pytest.mark.parametrize("writers", WRITERS)
@pytest.mark.parametrize("setup", SETUPS)
def test_every_commit_is_explained_by_its_real_causes(setup, writers):
    part, settings = SETUPS[setup]
    for commit in Load.from_run(simulated(settings.format(50), writers)).commits:
        parts = latency_breakdown(commit)
        assert parts.network + parts.disk + parts.program + parts.waiting == pytest.approx(commit.latency, rel=0.05)
        assert getattr(parts, part) == pytest.approx(0.05, abs=0.002)
        assert 0 <= parts.program < 0.001
        assert parts.waiting > -1e-9
        assert parts.waiting < 0.001 or writers != "1"


def test_a_slow_disk_outside_the_quorum_is_not_blamed():
    for whose in ("leader", "n3"):
        load = Load.from_run(simulated(f"rtt = 10ms\ndisk-delay {whose} = 50ms", "1"))
        parts = latency_breakdown(typical_commit(load.commits))
        assert parts.network == pytest.approx(0.01, abs=0.001)
        assert parts.disk + parts.waiting + load.savings.disk < 0.002


def test_the_disk_of_the_leader_can_complete_the_quorum():
    load = Load.from_run(simulated("nodes = 2\nrtt = 10ms\ndisk-delay leader = 50ms", "1"))
    commit = typical_commit(load.commits)
    assert (commit.network, load.savings.network) == (0.0, 0.0)
    assert (commit.disk, commit.round_trip) == pytest.approx((0.05, 0.01), abs=0.002)


def test_without_batching_no_node_syncs_two_writes_together():
    for whose in ("all", "followers"):
        batched, single = (
            Load.from_run(simulated(f"batching = {value}\ndisk-delay {whose} = 20ms", "100/s"))
            for value in ("on", "off")
        )
        assert single.rate < 50 < 90 < batched.rate


def test_a_round_trip_beyond_the_ping_is_unexplained():
    commit = Commit(8.0, 0.5, 0.0, 1.0, 5.0, 0.5, network=4.0, disk=2.0, program=1.0)
    assert latency_breakdown(commit) == LatencyBreakdown(4.0, 2.0, 1.0, unexplained=1.0)
    assert latency_breakdown(commit, 3.0) == LatencyBreakdown(3.0, 2.0, 1.0, unexplained=2.0)


def test_only_one_kind_of_commits_is_typical():
    """The mean of both kinds would describe a commit that waits for neither the leader nor a follower."""
    by_leader = Commit(8.0, 0.0, 0.0, 8.0, 0.0, 0.0, disk=8.0)
    by_follower = Commit(8.0, 0.0, 0.0, 1.0, 7.0, 0.0, network=6.0, disk=2.0)
    assert typical_commit([by_leader, by_follower, by_follower]) == by_follower
    assert typical_commit([by_leader, by_leader, by_follower]) == by_leader


def test_outliers_do_not_change_what_is_typical():
    commits = [Commit(latency, 0, 0, latency, 0, 0) for latency in (1.0, 2.0, 3.0, 4.0, 500.0)]
    assert typical_commit(commits).latency == pytest.approx(3.5)
    with pytest.raises(ValueError, match="no commits"):
        typical_commit([])
