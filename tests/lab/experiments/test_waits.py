"""The report names what a client has waited for, on which node, and since which event."""

import json

import pytest
from caveau.lab.experiments.report import details
from caveau.tests.lab.simulation.test_statements import measured, report, simulate

CASES = {
    "slow follower": (
        "writers = 2 of 64KB every 40ms; disk-delay n3 = 200ms; at 1s: kill n2; at 2.5s: end",
        "disk: the disk of n3, since 1.0",
        "unacknowledged entries (disk-delay n3 = 200ms)",
        "meanwhile also for n2 to run again, since 1.00 s, when n2 was killed",
        "Each new log segment",
    ),
    "full window": (
        "writers = 1 of 512KB every 10ms; at 0s: disk-delay n3 = 1s; at 200ms: kill n2; at 600ms: end",
        "longest for the disk of n3",
        "while n1 held back entry",
    ),
    "slow leader": (
        "kill n3; at 90ms for 100ms: disk-delay n1 = 300ms; at 500ms: end",
        "disk: the disk of n1, since 0.10 s, when n1 appended entry 9 (disk-delay n1 = 300ms until 0.19 s)",
    ),
    "quorum without the slow leader": (
        "rtt n3 | others = 120ms; disk-delay n1 = 300ms; at 500ms: end",
        "waited 121 ms",
        "longest for the link between n1 and n3",
        "meanwhile also for the disk of n1",
    ),
    "leader slightly slower than the link": (
        "nodes = 2; rtt = 80ms; disk-delay n1 = 100ms; at 400ms: end",
        "101 ms   disk: the disk of n1",
    ),
    "nearest quorum": (
        "rtt n1 | n2 = 90ms; rtt n1 | n3 = 30ms; at 300ms: end",
        "longest for the link between n1 and n3",
    ),
    "lost acknowledgement": (
        "kill n2; at 10ms: drop AppendEntriesResponse; at 300ms: end",
        "without a response",
        "when n3 sent its acknowledgement of entry 8, which was dropped",
    ),
    "retransmission": (
        "kill n2; at 10ms for 300ms: partition n1 | n3; at 800ms: end",
        "when n1 sent entry 8 (rtt = 1ms; partition n1 | n3 until 0.31 s)",
    ),
    "snapshot": (
        "at 10ms for 300ms: kill n3; at 10ms for 100ms: writers = 3 of 512KB every 200ms; at 200ms: snapshot all; "
        "bandwidth n1 -> n3 = 4MB/s; at 620ms: kill n2; at 1.3s: end",
        "longest for a snapshot on the link between n1 and n3",
    ),
    "backlog after a snapshot": (
        "writers = 1 of 64KB every 40ms; at 10ms for 200ms: kill n3; at 200ms: snapshot n1; "
        "bandwidth n1 -> n3 = 1MB/s; at 1s: kill n2; at 2s: end",
        "when n1 sent entry 31 of 64 KB behind 5 entries in transit (",
        "14   at 0.55 s, and 0 at the end. It was up to 575 ms behind",
    ),
    "small write in the entry of a large one": (
        "bandwidth = 2MB/s; writers = 1 of 100B every 20ms, 1 of 512KB every 1s; at 300ms: end",
        "A write of 100 B waited 254 ms",
        "A write of 512 KB waited 254 ms",
        "when n1 sent entry 7 of 512.",
    ),
    "small write behind a large one": (
        "writers = 1 of 100B every 20ms, 1 of 512KB every 100ms; at 50ms: bandwidth = 2MB/s; at 450ms: end",
        "when n1 sent entry 13 behind 1 entry in transit",
    ),
    "write that outlasts its writers statement": (
        "bandwidth = 2MB/s; writers = 0; at 10ms for 50ms: writers = 1 of 512KB; at 400ms: end",
        "A write of 512 KB waited 254 ms, from 0.01 s to 0.26 s, longest for the link",
    ),
    "leader that writes a later entry": (
        "rtt = 4ms; writers = 1 every 1s; at 2ms: writers = 4 of 512KB every 1s; at 200ms: end",
        "when n1 appended the later entry 8 of 2",
    ),
    "write that the leader has not appended": (
        "kill n2; writers = 1 of 100B every 20ms, 1 of 512KB every 100ms; at 50ms: disk-delay n1 = 50ms; at 450ms: end",
        "when n1 appended the preceding entry",
    ),
    "part of a round trip": (
        "kill n2; rtt = 20ms; at 100ms for 300ms: drop AppendEntriesResponse; at 600ms: end",
        "ms of it since",
    ),
    "no backlog after a snapshot": (
        "writers = 1 of 64KB every 40ms; at 10ms for 200ms: kill n3; at 200ms: snapshot n1; "
        "bandwidth n1 -> n3 = 100MB/s; when n1 sends InstallSnapshot: kill n2; "
        "when n3 sends InstallSnapshotResponse: disk-delay n3 = 100ms; at 1.5s: end",
        "n1 and n3 reconnect",
        "when n3 received entry 32 of 64 KB (disk-delay n3 = 100ms)",
    ),
    "behind a lost heartbeat": (
        "kill n2; writers = 1 every 200ms; at 90ms for 20ms: loss n1 -> n3 = 99%; at 400ms: end",
        "held up by a message in transit since 0.10 s (rtt = 1ms; loss n1 -> n3 = 99% until 0.11 s)",
    ),
    "election on a slow clock": (
        "clock-rate n2 n3 = 0.5; disk-delay = 1ms; at 10ms: kill n1; at 2s: end",
        "consensus: the election timeout of n",
        "since 0.01 s, when n1 was killed (clock-rate n2 n3 = 0.5)",
    ),
    "no election": ("at 10ms: kill n1 n2; at 1s: end", "consensus: a leader, since 0.01 s, when n1 was killed"),
    "no-op": (
        "drop no-op; at 10ms: transfer n2; at 300ms: end",
        "when n2 sent the new leader's no-op (entry 8) again, which was dropped",
    ),
    "transfer": (
        "at 10ms: transfer n2; when n1 sends TimeoutNow: pause n2; at 300ms: end",
        "longest for n2 to run again in the leadership transfer to n2",
        "when n2 was paused",
    ),
    "transfer to a slow disk": (
        "at 10ms: disk-delay n2 = 200ms; at 20ms: transfer n2; at 400ms: end",
        "longest for the disk of n2 in the leadership transfer to n2",
        "when n2 started to sync its term 2 and its vote (disk-delay n2 = 200ms)",
    ),
    "lost TimeoutNow": ("drop TimeoutNow; at 10ms: transfer n2; at 300ms: end", "sent TimeoutNow, which was dropped"),
    "read": (
        "readers = 1 on n3 every 20ms; at 10ms: disk-delay n3 = 100ms; at 400ms: end",
        "A read on n3 waited",
        "longest for the disk of n3",
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_the_report_explains_a_wait(name):
    experiment, *sentences = CASES[name]
    text = report(simulate(*experiment.split(";")))
    assert [sentence for sentence in sentences if sentence not in text] == [], text


def test_the_causes_in_json_add_up_to_the_wait():
    run = simulate("rtt = 40ms", "disk-delay = 20ms", "at 300ms: end")
    wait = json.loads(json.dumps(details(run)))["waits"][0]
    seconds = [(cause["resource"], cause["seconds"]) for cause in wait["causes"]]
    assert seconds[:2] == [("network", pytest.approx(0.04, abs=0.001)), ("disk", pytest.approx(0.021, abs=0.001))]
    assert sum(part for _, part in seconds) == pytest.approx(wait["until"] - wait["since"])
    assert report(run).count("A write of") == 1


def test_a_follower_that_no_write_waits_for_shows_only_as_lag():
    text = report(simulate("at 10ms for 500ms: pause n3", "at 700ms: end"))
    assert "A write of" not in text
    assert "n3                 9   at 0.47 s, and 0 at the end. It was up to 458 ms behind" in text


def test_a_conflicting_entry_does_not_reduce_the_lag():
    run = simulate("at 10ms: partition n1 | others", "at 1.5s: end")
    last = {state.node: state.last for state in run.states}
    lag = details(run)["lags"][0]
    assert (lag["node"], lag["entries_at_end"]) == ("n1", max(last.values()) - last["n1"] + 1)


def test_a_bandwidth_applies_until_it_ends_even_to_queued_data():
    writers = "nodes = 2", "writers = 1 of 100KB every 1s", "at 300ms: end"
    assert measured(simulate(*writers, "bandwidth = 8Mbit/s"), "wait") == pytest.approx(0.1024, abs=0.005)
    assert measured(simulate(*writers, "at 0s for 200ms: bandwidth = 1KB/s"), "wait") == pytest.approx(0.2, abs=0.005)
