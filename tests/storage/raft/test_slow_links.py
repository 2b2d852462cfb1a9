"""Simulated clusters with a node on Wi-Fi or behind a VPN."""

import pytest
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.progress import traffic
from caveau.lab.experiments.run_summary import describe_run, failures
from caveau.lab.simulation.world import simulate_run

STORIES = {
    "a follower catches up through a snapshot, despite a broken connection": """
        bandwidth n3 = 1Mbit/s
        rtt n3 = 60ms
        at 0s for 2s: kill n3
        at 0s for 1s: writers = 30 of 100KB every 5s
        at 1.5s: snapshot all
        at 15s for 11s: partition n3 | others
        at 45s: end
        expect elections = 0
    """,
    "a snapshot fills a fast link to a distant node": """
        rtt n3 = 200ms
        at 0s for 2s: kill n3
        at 0s for 1s: writers = 20 of 400KB every 5s
        at 1.5s: snapshot all
        at 8s: end
    """,
    "a backlog is sent once": """
        bandwidth n3 = 5Mbit/s
        rtt n3 = 80ms
        at 0s for 11s: partition n3 | others
        at 1s for 3s: writers = 1 of 20KB every 100ms
        at 11s for 3s: writers = 1 every 10ms
        at 16s: end
    """,
    "large values do not depose the leader": """
        bandwidth = 1Mbit/s
        rtt = 60ms
        at 0s for 11s: writers = 1 of 400KB every 1s
        at 14s: end
        expect failed = 0
        expect elections = 0
    """,
    "a joining node does not stop writes": """
        nodes = 1
        bandwidth = 2Mbit/s
        rtt = 60ms
        at 0s for 1s: writers = 10 of 100KB every 5s
        at 1s: add n2
        at 2s for 2s: writers = 1 of 50KB every 100ms
        at 14s: end
        expect wait < 1s
    """,
    "a value that takes half a minute is not a stall": """
        bandwidth = 100kbit/s
        at 0s for 1s: writers = 1 of 400KB every 5s
        at 45s: end
        expect elections = 0
    """,
}


@pytest.mark.parametrize("story", STORIES)
def test_slow_link(story):
    run = simulate_run(parse_experiment(f"writers = 1 every 500ms\nexpect progress\n{STORIES[story]}"), 1)
    assert not failures(run), "\n".join(describe_run(run))
    assert all(each.sent <= 1.2 * each.needed + 4096 for each in traffic(run)), traffic(run)
    final = {state.node: state for state in run.states}.values()
    assert max(state.last for state in final) - min(state.last for state in final) <= 2
    assert all(state.node in state.voters for state in final)
