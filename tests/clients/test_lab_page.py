"""Browser tests for the HTML report of a ``caveau lab`` experiment."""

import pytest
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.simulation.world import simulate_run
from caveau.lab.timeline.page import write
from caveau.storage.raft.consensus.replication import Replication

TITLE = "</script><script>document.body.remove()</script> & <b>a leader</b> that is cut off"
CURRENT = "return document.querySelector('#events [aria-current] span').textContent"


def test_election_timeline(chromium, accessible, tmp_path):
    experiment = parse_experiment(f"title = {TITLE}\nat 300ms: partition leader | others\nat 2500ms: end")
    write(tmp_path / "run.html", simulate_run(experiment, 1), {"seed": "1", "<i>disk</i>": "<i>fast</i>"})
    chromium.open(f"file://{tmp_path}/run.html")
    chromium.wait_for_text(TITLE)
    chromium.wait_for_text("Fault starts: partition n1 | n2 n3")
    accessible()
    chromium.click("Step forward")
    assert chromium.run(CURRENT) != "Fault starts: partition n1 | n2 n3"
    event_texts = chromium.run("return listedEvents.map((event) => event.text)")
    for part in ("could not commit its write", "n1 steps down", "sends a PreVote request", "is a candidate",
                 "votes for", "becomes leader at term 2", "gets a response"):  # fmt: skip
        assert any(part in line for line in event_texts), f"{part}: {event_texts}"
    chromium.wait_for_text("Raft, section 5.")
    chromium.run("selectEvent(listedEvents.findIndex((event) => event.rule === 'vote')); zoom(0.01)")
    chromium.run("return new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
    middle = (
        "const [a, b, c, d] = messageEndpoints(listedEvents[selectedIndex].message); renderEventList(0); "
        "selectAtPoint((a + c) / 2, (b + d) / 2)"
    )
    chromium.run(f"{middle}; return selectedIndex")
    chromium.wait_for_text("A server votes for a single candidate in each term")
    view_width = "return view.to - view.from"
    before = chromium.run(view_width)
    chromium.click("Zoom in")
    assert chromium.run(view_width) < before * 0.6
    chromium.click("Play")
    chromium.click("Stop")
    chromium.click("Step back")
    chromium.run("document.querySelectorAll('summary').forEach((summary) => summary.click())")
    chromium.wait_for_text("longest for the link between n1 and n")
    chromium.wait_for_text("<i>fast</i>")


@pytest.mark.slow
def test_state_transfer_is_drawn_among_many_messages(chromium, tmp_path):
    experiment = parse_experiment("writers = 1, 2 of 512KB every 20ms\nat 100ms for 1s: kill n3\nat 2s: end")
    write(tmp_path / "run.html", simulate_run(experiment, 1), {})
    chromium.open(f"file://{tmp_path}/run.html")
    chromium.wait_for_text("Zoom in to see all messages")
    assert set(chromium.run("return drawnMessages.map((message) => message.kind)")) == {"state"}


def test_a_recovering_node_and_its_lag_are_shown(chromium, tmp_path):
    experiment = parse_experiment("nodes = 5\nkill n5\nat 100ms: corrupt-disk n2\nat 600ms: end")
    write(tmp_path / "run.html", simulate_run(experiment, 1), {})
    chromium.open(f"file://{tmp_path}/run.html")
    chromium.run("cursorTime = 0.59; renderCluster()")
    cells = "return [...$('nodes').rows].map((row) => [1, 5, 6].map((n) => row.cells[n].textContent))"
    _, (_, leader_last, _), (role, last, lag), *_ = chromium.run(cells)
    assert role == "recovering"
    assert int(lag) == int(leader_last) - int(last) > 0
    assert chromium.run("return roles.get('n2').at(-1).label").startswith("recovering")
    logs = {"last": 9, "terms": [[1, 1], [8, 2]]}, {"last": 9, "terms": [[3, 1], [6, 3]]}
    assert chromium.run("return matchIndex(...arguments)", *logs) == 5  # conflicting entries count as lag


def test_the_timeline_opens_at_the_first_wrong_step(chromium, tmp_path):
    text = "break = ack-before-flush\nat 0.1s: disk-delay followers = 20ms\nat 0.4s: power-cut n3\nat 0.5s: end"
    write(tmp_path / "run.html", simulate_run(parse_experiment(text), 1), {})
    chromium.open(f"file://{tmp_path}/run.html")
    chromium.wait_for_text("Figure 2 of the paper")
    assert "acknowledged entry 7 while its disk ended at entry 6" in chromium.run(CURRENT)
    assert "received: AppendEntries(term=1, prev_log_index=6" in chromium.run("return $('rule').textContent")
    assert not chromium.run("return events.some((event) => event.text.includes('for a quorum'))")
    summary = chromium.run("return $('title').nextElementSibling.textContent")
    assert summary.startswith("Broken rule (Figure 2 of the paper): A follower has entries on disk")
    assert "Replication._respond" in summary


def test_the_heartbeat_that_breaks_a_rule_is_not_hidden(chromium, tmp_path, monkeypatch):
    respond = Replication._respond

    def acknowledge_too_much(replication, leader, request, *, next_index, **result):
        is_heartbeat = not request.entries and request.term > 1
        respond(replication, leader, request, next_index=next_index + is_heartbeat, **result)

    monkeypatch.setattr(Replication, "_respond", acknowledge_too_much)
    text = "writers = 0\nat 0.1s: transfer n2\nat 0.5s: end"
    write(tmp_path / "run.html", simulate_run(parse_experiment(text), 1), {})
    chromium.open(f"file://{tmp_path}/run.html")
    chromium.wait_for_text("A follower acknowledges only the current leader")
    listed = "return listedEvents.filter((event) => event.message === listedEvents[selectedIndex].message)"
    heartbeat, step = chromium.run(listed)
    assert heartbeat["text"].startswith("n2 sends a heartbeat")
    assert step["at"] == pytest.approx(heartbeat["message"]["received"], abs=0.001)


def test_the_lease_and_the_stale_reads_after_it_are_drawn(chromium, tmp_path):
    text = "break = read-without-lease\nreaders = 1 on n1 every 20ms\nat 0.1s: partition n1 | others\n"
    write(tmp_path / "run.html", simulate_run(parse_experiment(f"{text}at 0.65s: timeout n2\nat 1s: end"), 1), {})
    chromium.open(f"file://{tmp_path}/run.html")

    def is_drawn(name, node, at, offset="-LANE_HEIGHT / 2 + 2"):
        return chromium.run(
            f"cursorTime = 0; draw(); const [x, y] = [timeToX({at}), nodeToY('{node}') + {offset}];"
            "const [r, g, b] = context.getImageData(x * devicePixelRatio, y * devicePixelRatio, 1, 1).data;"
            f"return parseInt(colour('{name}').trim().slice(1), 16) === (r << 16 | g << 8 | b)"
        )

    assert [is_drawn("lease", "n1", at) for at in (0.4, 0.6)] == [True, False]
    assert is_drawn("failed", "n1", "listedEvents.find((event) => event.text.includes('gets a stale value')).at", "0")
    assert is_drawn("ink", "n1", "data.reads[15][3]", "0")
