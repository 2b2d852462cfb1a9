"""Browser tests for the HTML report of a ``caveau lab`` experiment."""

from __future__ import annotations

import pytest
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.simulation.world import simulate_run
from caveau.lab.timeline.page import write

TITLE = "</script><script>document.body.remove()</script> & <b>a leader</b> that is cut off"
CURRENT = "return document.querySelector('#events [aria-current] span').textContent"


@pytest.mark.same_process("node")
def test_election_timeline(chromium, accessible, tmp_path):
    experiment = parse_experiment(f"title = {TITLE}\nat 300ms: partition leader | others\nat 2500ms: end")
    write(tmp_path / "run.html", simulate_run(experiment, 1), {"seed": "1", "<i>disk</i>": "<i>fast</i>"})
    chromium.open(f"file://{tmp_path}/run.html")
    chromium.wait_for_text(TITLE)
    chromium.wait_for_text("From now on: partition n1 | n2 n3")
    accessible()
    chromium.click("Step")
    assert chromium.run(CURRENT) != "From now on: partition n1 | n2 n3"
    event_texts = chromium.run("return list.map((event) => event.text)")
    for part in ("could not commit its write", "n1 no longer leads", "would you vote for me", "is a candidate",
                 "votes for", "leads in term 2", "gets its answer"):  # fmt: skip
        assert any(part in line for line in event_texts), f"{part}: {event_texts}"
    chromium.wait_for_text("Raft, section 5.")
    chromium.run("choose(list.findIndex((event) => event.rule === 'vote')); zoom(0.01)")
    chromium.run("return new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
    middle = "const [a, b, c, d] = ends(list[shown].message); show(0); pick((a + c) / 2, (b + d) / 2)"
    chromium.run(f"{middle}; return shown")
    chromium.wait_for_text("A server votes for a single candidate in each term")
    view_width = "return view.to - view.from"
    before = chromium.run(view_width)
    chromium.click("Enlarge")
    assert chromium.run(view_width) < before * 0.6
    chromium.click("Play")
    chromium.click("Stop")
    chromium.click("Step back")
    chromium.run("document.querySelector('summary').click()")
    chromium.wait_for_text("<i>fast</i>")


@pytest.mark.slow
@pytest.mark.same_process("node")
def test_state_transfer_is_drawn_among_many_messages(chromium, tmp_path):
    experiment = parse_experiment("writers = 1, 2 of 512KB every 20ms\nat 100ms for 1s: kill n3\nat 2s: end")
    write(tmp_path / "run.html", simulate_run(experiment, 1), {})
    chromium.open(f"file://{tmp_path}/run.html")
    chromium.wait_for_text("Enlarge to see all messages")
    assert set(chromium.run("return drawn.map((message) => message.kind)")) == {"state"}
