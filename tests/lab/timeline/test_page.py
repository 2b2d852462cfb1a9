"""The HTML timeline of a run, and the Raft rules that it shows."""

import inspect
import json
import re

from caveau.lab.experiments import history
from caveau.lab.experiments.collecting import collect
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.run import Run
from caveau.lab.explanations import WORDINGS
from caveau.lab.timeline import page as made
from caveau.lab.timeline.page import write
from caveau.lab.timeline.paper import RULES


def message(last: int) -> tuple:
    return ("sent", "append", "n1", "n2", last / 1000, 0.0, 1, last, last, 0, True, 0.0)


def page_data(folder, run: Run) -> dict:
    """Write the timeline page of ``run`` and return the JSON data embedded in it."""
    write(folder / "run.html", run, {})
    text = (folder / "run.html").read_text()
    assert text.count("</script>") == 2
    return json.loads(re.search(r'id="data">(.*?)</script>', text)[1])


def test_user_text_is_escaped(tmp_path):
    title = "</script><!-- program --> & <b>"
    run = Run(parse_experiment(f"title = {title}\nat 1s: end"))
    assert page_data(tmp_path, run)["title"] == title
    assert "<title>&lt;/script&gt;&lt;!-- program --&gt; &amp; &lt;b&gt;</title>" in (tmp_path / "run.html").read_text()


def test_a_busy_run_shows_some_of_its_entries(tmp_path, monkeypatch):
    monkeypatch.setattr(made, "_MAX_EVENTS", 100)
    run = Run(parse_experiment("at 1s: end"))
    collect(run, [message(last) for last in range(1, 350)], 0.0, ())
    data = page_data(tmp_path, run)
    assert data["every"] == 4
    assert {row[7] % 4 for row in data["messages"]} == {0}


def test_every_event_has_its_rule():
    script = made.files(made.__package__).joinpath("page.js").read_text()
    named = set(re.findall(r'(?:return \[|addEvent\(\w+, |[?:] \[)"([a-z ]+)"', script))
    named |= set(re.findall(r'NodeEvent\(\s*[\w.]+, "([a-z ]+)"', inspect.getsource(history)))
    named |= {wording.rule for wording in WORDINGS.values()}
    assert named == RULES.keys()


def test_the_page_promises_safety_only_with_all_rules_and_names_those_that_are_off(tmp_path):
    def fault_rule(text):
        return page_data(tmp_path, Run(parse_experiment(text)))["rules"]["fault"]["text"]

    assert "only if the servers follow all of its rules" in fault_rule("at 1s: end")
    assert fault_rule("commit-rule = off") == fault_rule("at 1s: end") + " Switched off in this run: commit-rule."
