import pytest
from caveau.storage.raft.consensus.timeouts import Timeouts


def test_short_round_trips_keep_the_minimum_election_timeout() -> None:
    timeouts = Timeouts()
    for _ in range(100):
        timeouts.record_round_trip("b", 0.0005)
    assert timeouts.election == 0.8
    assert timeouts.lease < timeouts.check_quorum < timeouts.election
    assert timeouts.heartbeat * 4 < timeouts.lease


def test_long_round_trips_raise_the_timeout_until_the_peer_disconnects() -> None:
    timeouts = Timeouts()
    for _ in range(100):
        timeouts.record_round_trip("b", 0.2)
    assert timeouts.election == pytest.approx(1.6, rel=0.1)
    timeouts.record_round_trip("b", 30.0)
    assert timeouts.election == 10.0
    timeouts.forget_peer("b")
    timeouts.record_round_trip("c", 0.001)
    assert timeouts.election == 0.8


def test_the_leaders_timeout_and_the_local_disk_are_both_lower_bounds() -> None:
    timeouts = Timeouts()
    timeouts.adopt_leader_timeout(3.0)
    timeouts.record_round_trip("a", 0.001)
    assert timeouts.election == 3.0
    timeouts.record_round_trip("a", 8.0)
    assert timeouts.election > 3.0
    timeouts.adopt_leader_timeout(99.0)
    assert timeouts.election == 10.0


def test_a_leadership_change_keeps_only_the_samples_of_the_local_disk() -> None:
    timeouts = Timeouts()
    timeouts.record_round_trip("b", 5.0)
    timeouts.adopt_leader_timeout(7.0)
    timeouts.reset("a")
    assert timeouts.election == 0.8
    for _ in range(100):
        timeouts.record_round_trip("a", 0.3)
    timeouts.reset("a")
    assert timeouts.election == pytest.approx(2.4)


def test_one_slow_round_trip_decays_quickly() -> None:
    timeouts = Timeouts()
    for _ in range(10):
        timeouts.record_round_trip("b", 0.001)
    timeouts.record_round_trip("b", 3.0)
    assert timeouts.election > 3
    for _ in range(20):  # two seconds of heartbeats
        timeouts.record_round_trip("b", 0.001)
    assert timeouts.election == 0.8


def test_the_multiplier_scales_the_timeouts() -> None:
    slow, fast = Timeouts(5), Timeouts()
    assert slow.election == 5 * fast.election
    assert slow.lease == 5 * fast.lease
    with pytest.raises(ValueError, match="between 1 and 10, not 0"):
        Timeouts(0)


def test_a_fixed_range_for_an_experiment_does_not_adapt() -> None:
    timeouts = Timeouts.custom(0.15, max_election=0.155)
    timeouts.record_round_trip("b", 0.2)
    timeouts.adopt_leader_timeout(1.0)
    assert (timeouts.election, timeouts.jitter) == pytest.approx((0.15, 0.005))


def test_the_timeout_follows_the_slowest_voter() -> None:
    timeouts = Timeouts()
    timeouts.set_peers({"b": True, "c": True, "learner": False})
    for peer, seconds in {"b": 0.1, "c": 0.5, "learner": 0.9}.items():
        timeouts.record_round_trip(peer, seconds)
    assert timeouts.election == pytest.approx(4.75)
    timeouts.set_peers({"b": True, "c": False})
    assert timeouts.election == pytest.approx(0.95)
    timeouts.set_peers({})
    assert timeouts.election == 0.8
