"""The effect of experiment statements on links, disks and nodes."""

import pytest
from caveau.lab.experiments.conditions import Conditions
from caveau.lab.experiments.language import parse_experiment


def cut_links(text: str, leader: str = "n1") -> set[str]:
    """Return the links that the statement ``text`` cuts."""
    experiment = parse_experiment(f"nodes = 4\nat 1s: {text}")
    conditions = Conditions(experiment)
    conditions.begin(experiment.events[0].statement, leader)
    return {f"{a}{b}".replace("n", "") for (a, b), link in conditions.links.items() if link.cut}


@pytest.mark.parametrize(
    ("text", "links"),
    [
        ("partition n1 | n2", "12 21"),
        ("partition n1 -> n2 n3", "12 13"),
        ("partition n2", "21 23 24 12 32 42"),
        ("partition leader | others", "31 32 34 13 23 43"),
        ("partition others -> leader", "13 23 43"),
        ("partition n1 n2 | n3 | n4", "13 31 23 32 14 41 24 42 34 43"),
        ("partition leader n1 | others", "32 34 12 14 23 43 21 41"),
    ],
)
def test_partitions(text, links):
    assert cut_links(text, leader="n3") == set(links.split())


def test_later_statements_replace_earlier_ones_until_they_end():
    experiment = parse_experiment("disk-delay n2 = 5ms\nat 1s for 2s: disk-delay = 50ms\nat 2s: disk-delay n1 = 1ms")
    conditions = Conditions(experiment)
    first, second = (event.statement for event in experiment.events)
    conditions.begin(first, "n1")
    assert conditions.disks == {"n1": 0.05, "n2": 0.05, "n3": 0.05}
    conditions.begin(second, "n1")
    conditions.end(first)
    assert conditions.disks == {"n1": 0.001, "n2": 0.005, "n3": 0.0}


def test_nodes_are_restarted_and_resumed_individually():
    experiment = parse_experiment(
        "nodes = 5\nat 1s: kill leader follower n5\nat 2s: restart n5\nat 3s: pause n4\nat 4s: resume n4"
    )
    conditions = Conditions(experiment)
    seen = []
    for event in experiment.events:
        conditions.begin(event.statement, "n2")
        seen.append(
            " ".join(
                condition.text for condition in conditions.active[-3:] if condition.statement.about in ("kill", "pause")
            )
        )
    assert seen == ["kill n1 kill n2 kill n5", "kill n1 kill n2", "kill n1 kill n2 pause n4", "kill n1 kill n2"]
    assert conditions.killed == {"n1", "n2"}
    assert conditions.paused == set()


def test_a_partition_heals_everywhere():
    experiment = parse_experiment("at 1s: partition n1 | n2\nat 2s: partition n3\nat 3s: heal")
    conditions = Conditions(experiment)
    for event in experiment.events:
        conditions.begin(event.statement, "n1")
    assert not any(link.cut for link in conditions.links.values())
