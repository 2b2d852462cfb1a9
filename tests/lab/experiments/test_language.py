"""Parsing of the experiment language."""

import pytest
from caveau.lab.experiments.conditions import Conditions
from caveau.lab.experiments.experiment import Clients
from caveau.lab.experiments.language import ExperimentErrors, parse_experiment


def test_an_experiment():
    experiment = parse_experiment(
        "title = What a partition does   # to us\r\n"
        "nodes = paris rome oslo\r\n"
        "\r\n"
        "rtt = 2 ms  # between all\r\n"
        "Writers = 2 of 4KB every 20ms, 1\r\n"
        "at 5 s for 3s: partition leader | others\r\n"
        "at 10s: end\r\n"
        "expect wait < 2s\r\n"
    )
    assert experiment.title == "What a partition does   # to us"
    assert experiment.nodes == ("paris", "rome", "oslo")
    assert [(event.at, event.until, event.statement.about) for event in experiment.events] == [(5.0, 8.0, "partition")]
    assert experiment.end == 10.0
    assert experiment.expectations[0].is_met(1.9)
    assert not experiment.expectations[0].is_met(2.0)
    conditions = Conditions(experiment)
    assert {link.delay for link in conditions.links.values()} == {0.001}
    assert conditions.writers == (Clients(2, 4096, 0.02), Clients(1))


def test_defaults():
    experiment = parse_experiment("at 2s for 1s: pause n1")
    assert experiment.nodes == ("n1", "n2", "n3")
    assert experiment.end == 8.0  # some seconds after the last event
    assert Conditions(experiment).writers == (Clients(1, 0, 0.05),)


def test_repeating_events():
    events = parse_experiment("at 1s for 500ms every 2s: disk-delay leader = 50ms\nat 6s: end").events
    assert [(event.at, event.until) for event in events] == [(1.0, 1.5), (3.0, 3.5), (5.0, 5.5)]


def test_flags_override_cluster_wide_settings():
    experiment = parse_experiment("rtt = 2ms\nrtt n3 = 80ms\nnodes = 5", flags={"rtt": "10ms", "nodes": "3"})
    links = Conditions(experiment).links
    assert len(experiment.nodes) == 3
    assert (links["n1", "n2"].delay, links["n1", "n3"].delay) == (0.005, 0.040)


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("rtt n7 = 4ms", "unknown node 'n7'. Use a node name (n1, n2, n3)"),
        ("rtt n1 n2 = 3ms", "Write n1 | n2 for the links between these nodes, or n1 n2 | others"),
        ("rtt = fast", "'fast' is not a duration"),
        ("rtt = 2s", "not between 0s and 1s"),
        ("rtt n1 -> n2 = 2ms", "both directions"),
        ("rtt", "needs a value"),
        ("jitter = 5ms", "jitter = 5ms is more than rtt = 1ms"),
        ("at 5s pause n1", "a colon"),
        ("at 5s: puse n1", "did you mean pause?"),
        ("at soon: pause n1", "'soon' is not a duration"),
        ("at 5s for 1s: heal", "cannot last"),
        ("at 5s every 2s: pause n1", "must be shorter than that interval"),
        ("at 5s: pause", "pause needs a target"),
        ("at 5s for 2s: end", "at 30s: end"),
        ("kill others", "followers"),
        ("loss = 100%", "use partition"),
        ("bandwidth = 10MB", "not a bandwidth"),
        ("bandwidth = 0KB/s", "at least 1KB/s"),
        ("loss = 50%", "no cluster works"),
        ("loss = nan%", "not a percentage"),
        ("writers = many", "invalid group of writers: 'many'"),
        ("writers = 5000", "at most 1000 writers"),
        ("writers = 1 of 2MB", "not between 1 byte and 512KB"),
        ("writers = 3 on n2", "go to the leader"),
        ("readers = 3 of 1KB", "do not support 'of'"),
        ("size n1 = 5", "applies to the whole cluster"),
        ("partition n1 | n1", "both sides"),
        ("partition n1 -> n2 | n3", "cannot be mixed"),
        ("partition n1 |", "no nodes on one side"),
        ("expect speed < 3", "unknown metric 'speed'"),
        ("expect wait < many", "not a duration"),
        ("election = 300ms to 150ms", "the shorter timeout must come first"),
        ("election = 150ms to", "is not a duration"),
        ("expect elections < 1s", "must be compared with a number"),
        ("expect it to work", "expect wait < 2s"),
        ("nodes = 10", "nodes must be from 1 to 9"),
        ("nodes = leader n2", "invalid node name"),
        ("nodes = n1 n1", "same name"),
        ("heartbeat = 1us", "at least 5ms"),
        ("at 1s: drop", "drop needs a message type"),
        ("at 1s: drop AppendEntry n1 -> n2", "did you mean AppendEntries?"),
        ("at 1s: drop PreVote n9", "unknown node 'n9'"),
        ("add n3", "add needs a time"),
        ("at 1s for 2s: lose-disk n2", "cannot last"),
        ("at 1s: add leader", "invalid node name"),
        ("at 1s: remove n4", "unknown node 'n4'"),
        ("pre-vote = no", "must be on or off"),
        ("at 1s: leases = off", "applies to the whole run"),
        ("writers = 0/s", "at least 1/s"),
        ("writers = 3000/s, 3000/s", "at most 5000 writes per second"),
        ("readers = 5/s", "only writers can have a rate"),
        ("hello", "unknown statement 'hello'"),
    ],
)
def test_errors_report_line_and_cause(line, cause):
    with pytest.raises(ExperimentErrors) as raised:
        parse_experiment(f"# about\n{line}\n", "a.txt")
    (message,) = str(raised.value).splitlines()
    assert cause in message
    assert message.startswith(("a.txt:2: ", "-jitter: "))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("at 2s: end\nat 5s: measure", "at 5s: measure: the experiment already ends at 2s"),
        ("expect read < 1s", "expect read < 1s: the experiment has no readers"),
        ("writers = 0\nexpect wait < 1s", "expect wait < 1s: the experiment has no writers"),
    ],
)
def test_statements_without_effect_are_rejected(text, cause):
    with pytest.raises(ExperimentErrors) as raised:
        parse_experiment(text, "a.txt")
    assert str(raised.value) == cause


def test_all_errors_are_reported_together():
    with pytest.raises(ExperimentErrors, match=r"(?s)a\.txt:1: .*a\.txt:3: "):
        parse_experiment("rtt = x\nloss = 1%\nloss = y", "a.txt")


def test_a_text_that_is_too_long():
    with pytest.raises(ExperimentErrors, match="1000 lines"):
        parse_experiment("\n" * 2000, "a.txt")


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        ("at 2s: end\nat 5s: kill n1", "at 5s: kill n1: the experiment already ends at 2s"),
    ],
)
def test_a_likely_mistake_is_accepted_with_a_warning(text, warning):
    (message,) = parse_experiment(f"jitter = 0\ndisk-delay = 10ms\n{text}").warnings
    assert warning in message


@pytest.mark.parametrize("text", ["rtt = 2", "at 1s: disk-delay n1 = 2", "writers = 8 every 2"])
def test_a_delay_needs_a_unit(text):
    assert parse_experiment(f"{text}ms")
    with pytest.raises(ExperimentErrors, match="2 has no unit"):
        parse_experiment(text)
