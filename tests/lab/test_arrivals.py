"""Random arrivals, and the simulation against queueing theory."""

from itertools import pairwise
from statistics import fmean, stdev

import pytest
from caveau.lab.arrivals import Arrivals
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.measures import MEASURES, latencies
from caveau.lab.simulation.world import silenced_nodes, simulate_run

SINGLE_SERVER = "nodes = 1", "batching = off", "disk-delay = 9.2ms", "size = 8"  # about 100 writes per second


def simulate(*lines, seed=1):
    with silenced_nodes():
        return simulate_run(parse_experiment("\n".join(lines)), seed)


def test_the_gaps_are_exponential():
    arrivals = Arrivals(200, 1)
    gaps = [later - earlier for earlier, later in pairwise(map(arrivals.due_at, range(20_000)))]
    assert (fmean(gaps), stdev(gaps)) == pytest.approx((0.005, 0.005), rel=0.03)
    assert fmean(gap > 0.015 for gap in gaps) == pytest.approx(0.05, abs=0.005)  # e ** -3


@pytest.mark.parametrize("seed", [None, 0])
def test_a_write_is_found_by_its_time(seed):
    times = list(map(Arrivals(5000, seed).due_at, range(500)))
    for error in (-1e-9, 1e-9):
        arrivals = Arrivals(5000, seed)
        assert [arrivals.number_at(time + error) for time in times] == list(range(500))


def test_the_seed_determines_the_arrivals_and_each_writer_has_its_own():
    def due(seed):
        run = simulate("nodes = 1", "writers = 50/s random, 50/s RANDOM of 1KB", "at 300ms: end", seed=seed)
        return [round(write.began, 6) for write in run.writes]

    first = due(1)
    assert first == due(1) != due(2)
    assert len(set(first)) == len(first) > 10


def test_a_new_leader_continues_the_random_arrivals():
    run = simulate("writers = 30/s random", "at 500ms: kill n1", "at 2s: end")
    arrivals = run.writing[0].arrivals()
    due = [arrivals.due_at(number) for number in range(arrivals.count_before(2))]
    assert sorted(write.began for write in run.writes if write.entry) == pytest.approx(due)
    (elected_at,) = (turn.at for turn in run.leader_changes if turn.leader == turn.node)
    assert MEASURES["wait"].evaluate(run) == pytest.approx(elected_at - min(at for at in due if at > 0.5), abs=0.03)


def test_random_writes_before_the_measurement_do_not_count():
    run = simulate("writers = 50/s random", "at 1ms for 300ms: pause all", "at 510ms: measure", "at 1s: end")
    assert 0 < MEASURES["wait"].evaluate(run) < 0.01


def test_a_long_gap_is_not_a_lack_of_progress():
    run = simulate("nodes = 1", "writers = 1/s random", "at 60s: end", "expect progress")
    assert max(later.began - earlier.began for earlier, later in pairwise(run.writes)) > 3
    assert run.violations == []


def simulate_queue(rate, writes):
    """Return the arrivals, the service time and the mean wait of one node that syncs each write alone."""
    service = fmean(latencies(simulate(*SINGLE_SERVER, "writers = 1", "at 2s: end")))
    run = simulate(*SINGLE_SERVER, f"writers = {rate}/s random", f"at {writes // rate}s: end")
    return run.writing[0].arrivals(), service, fmean(latencies(run)) - service


def md1_wait(rate, service):
    """The Pollaczek-Khinchine formula for a constant service time."""
    utilization = rate * service
    return service * utilization / (2 * (1 - utilization))


def ideal_wait(arrivals, writes, service):
    """The mean wait of these arrivals at an ideal server, by Lindley's recursion."""
    total = free_at = 0.0
    for due in map(arrivals.due_at, range(writes)):
        total += max(free_at - due, 0.0)
        free_at = max(free_at, due) + service
    return total / writes


@pytest.mark.slow
@pytest.mark.parametrize("rate", [30, 60, 80])
def test_the_mean_wait_is_that_of_an_md1_queue(rate):
    """A short run's mean wait depends on how its arrivals happen to cluster. An ideal server with the same arrivals
    measures that luck, and can cheaply continue them until it has averaged out."""
    arrivals, service, wait = simulate_queue(rate, 720)
    luck = ideal_wait(arrivals, arrivals.count_before(720 // rate), service) / ideal_wait(arrivals, 300_000, service)
    assert wait / luck == pytest.approx(md1_wait(rate, service), rel=0.1)


@pytest.mark.long
@pytest.mark.parametrize(("rate", "writes"), [(30, 12_000), (60, 24_000), (80, 64_000)])  # a standard error of 3 %
def test_the_mean_wait_of_a_long_run_is_that_of_an_md1_queue(rate, writes):
    _, service, wait = simulate_queue(rate, writes)
    assert wait == pytest.approx(md1_wait(rate, service), rel=0.1)
