"""The experiments in the documentation produce the documented results."""

import re
import textwrap

import pytest
from caveau.benchmarks import figure16
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.measures import MEASURES
from caveau.lab.experiments.message_summary import MESSAGE_TYPES
from caveau.lab.experiments.run_summary import describe_run, failures, unmet_expectations
from caveau.lab.experiments.variants import VARIANTS
from caveau.lab.experiments.vocabulary import ACTIONS, CONDITIONS, DECLARATIONS, EVENTS, STRESSES, SWITCHES
from caveau.lab.simulation.world import simulate_run
from caveau.tests.docs.test_docs import ROOT, check_generated_section

pytestmark = pytest.mark.slow

PAGE = "".join(page.read_text() for page in sorted((ROOT / "docs").glob("experiment*.md")))
EXPERIMENTS = re.findall(r"^```text\n(.*?)^```$", PAGE, re.S | re.M)


@pytest.mark.parametrize("text", EXPERIMENTS, ids=lambda text: text.partition("\n")[0].removeprefix("title = "))
def test_experiment_meets_its_expectations(text):
    run = simulate_run(parse_experiment(text), 1)
    assert run.experiment.expectations
    assert not unmet_expectations(run), describe_run(run)
    assert bool(run.violations) == ("commit-rule = off" in text)
    assert not run.progress_warnings


def run_documented(title, *replacements):
    """Run the documented experiment with this title and these replacements. Returns the run and its report."""
    (text,) = (text for text in EXPERIMENTS if text.startswith(f"title = {title}"))
    for old, new in replacements:
        assert old in text
        text = text.replace(old, new)
    run = simulate_run(parse_experiment(text), 1)
    return run, "\n".join(describe_run(run))


@pytest.mark.slow
def test_figure_8_loses_a_committed_entry_without_the_commit_rule():
    _, report = run_documented("Figure 8")
    documented = PAGE.partition("The output includes these lines:\n\n```\n")[2].partition("```")[0].splitlines()
    assert len(documented) == 4
    for line in documented:
        assert re.sub(r"\d\.\d+ s", "", line) in re.sub(r"\d\.\d+ s", "", report)
    assert "n1 has halted: after the experiment" in report
    assert "restored" not in report


@pytest.mark.slow
def test_figure_8_is_safe_with_the_commit_rule():
    rule_on = "commit-rule = off", "commit-rule = on"
    run, report = run_documented("Figure 8", rule_on)
    assert "n2 overwrites entry 11 of its log\n" in report
    assert not [state for state in run.states if state.commit >= 11 and state.term_at(11) == 1]
    assert failures(run) == []
    assert "change the last line to `expect elections = 2`" in " ".join(PAGE.split())
    part_e = ("at 3s for 1s: drop no-op n1 -> others", ""), ("expect elections = 3", "expect elections = 2")
    run, report = run_documented("Figure 8", rule_on, *part_e)
    assert [state for state in run.states if state.commit >= 11 and state.term_at(11) == 1]
    assert "becomes leader at term 4" not in report
    assert failures(run) == []


@pytest.mark.slow
def test_figure_16_splits_the_vote_until_the_timeouts_are_random():
    assert "becomes leader" in run_documented("Figure 16")[1]
    without_randomness = ("150ms to 155ms", "150ms to 150ms"), ("at 2s: end", "at 1s: timeout n2\nat 1.1s: end")
    run, report = run_documented("Figure 16", *without_randomness)
    assert "starts an election at term 5" in report
    assert not [change for change in run.leader_changes if change.leader == change.node and 0 < change.at < 1]
    run, _ = run_documented("Figure 16", *without_randomness, ("pre-vote = off", "pre-vote = on"))
    assert [change for change in run.leader_changes if change.leader == change.node and 0 < change.at < 0.5]


@pytest.mark.slow
def test_the_downtime_of_figure_16_follows_the_election_timeout():
    assert 75 < figure16.downtime_ms((150, 300), seed=0) < 310
    assert 6 < figure16.downtime_ms((12, 24), seed=0) < 75


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_the_table_for_figure_16_has_the_results_of_its_command(capsys, tmp_path):
    figure16.main(["--plot", str(tmp_path / "figure.png")])
    measured = {row[0]: row[2:] for row in map(str.split, capsys.readouterr().out.splitlines())}
    documented = re.findall(r"^\| (\d+-\d+) ms \| (\d+) ms \| (\d+) ms \| (\d+) ms \|", PAGE, re.M)
    assert len(documented) == 4
    assert [(name, *measured[name]) for name, *_ in documented] == documented
    assert measured["150-150"][0] == "inf"
    assert (tmp_path / "figure.png").stat().st_size


def test_a_rejoining_node_deposes_the_leader_only_without_pre_vote():
    _, report = run_documented("A node rejoins without pre-vote")
    assert re.search(r"end of partition.*n1 steps down and adopts the higher term \d from n3", report, re.S)
    assert "n3 becomes leader" not in report
    run, _ = run_documented("A node rejoins without pre-vote", ("pre-vote = off", "pre-vote = on"))
    assert {state.term for state in run.states} == {1}


def test_a_membership_change_in_the_minority_is_overwritten():
    run, report = run_documented("A node is added during a partition")
    assert "n1 appends a configuration: voters n1 n2 n3 n4 n5, learners n6" in report
    assert "n1 commits the configuration" not in report
    assert re.search(r"(n[345] commits the configuration.*){2}end of partition.*n1 overwrites", report, re.S)
    assert {" ".join(state.voters) for state in {state.node: state for state in run.states}.values()} == {
        "n1 n2 n3 n4 n5 n6"
    }


def test_only_check_quorum_replaces_a_leader_that_reaches_a_minority():
    _, report = run_documented("A leader without a quorum")
    assert "n1 cannot commit, but keeps leading because check-quorum is off: it has not heard from n3, n4 or" in report
    assert "n2 rejects PreVote from n3 because it has heard from the leader n1 within the lease of 500 ms" in report
    assert "becomes leader" in run_documented("A leader without a quorum", ("quorum = off", "quorum = on"))[1]


def test_lease_reads_become_stale_just_beyond_the_documented_drift():
    guarantee = " ".join((ROOT / "docs" / "raft.md").read_text().split())
    bound, documented = map(int, re.search(r"to within (\d+) %.*?become stale at (\d+) %", guarantee).groups())
    for drift in range(bound, bound + 5):
        rate = f"clock-rate n1 = {1 - drift / 100:.2f}"
        run, report = run_documented("The clock of the leader", ("clock-rate n1 = 0.80", rate))
        if run.violations:
            break
    assert "on n1, whose lease had not expired on its own clock although n2 was already leader" in report
    assert bound < drift == documented
    assert f"`{rate}`, a drift of {drift} %" in PAGE
    without_leases = "clock-rate n1 = 0.80", "clock-rate n1 = 0.5\nleases = off"
    assert failures(run_documented("The clock of the leader", without_leases)[0]) == []


def table(heading, rows):
    """Return a Markdown table from pairs of examples and their meaning."""
    cells = ((", ".join(f"`{code}`" for code in codes).replace("|", "\\|"), text) for codes, text in rows)
    return f"| {heading} |\n|---|---|\n" + "".join(f"| {codes} | {text} |\n" for codes, text in cells)


def test_the_reference_of_the_language_is_up_to_date():
    sections = {
        name: table("Statement | Meaning", ((keyword.examples, keyword.meaning) for keyword in keywords.values()))
        for name, keywords in {"declarations": DECLARATIONS, "conditions": CONDITIONS, "actions": ACTIONS}.items()
    } | {
        "events": table("Event | Moment", (([name], text) for name, text in EVENTS.items())),
        "switches": table("Switch | Effect", (([f"{name} = off"], text) for name, text in SWITCHES.items())),
        "stresses": table("Setting | Effect", (([f"stress = {name}"], text) for name, text in STRESSES.items())),
        "measures": table("Name | Meaning", (([name], each.text.capitalize()) for name, each in MEASURES.items())),
        "messages": textwrap.fill(", ".join(f"`{name}`" for name in MESSAGE_TYPES), 120, break_on_hyphens=False) + "\n",
    }
    for name, content in sections.items():
        check_generated_section(ROOT / "docs" / "experiment-language.md", name, content)


def test_the_table_of_variants_is_up_to_date():
    rows = (([name], f"{each.effect}. See {each.section}, and `{each.function}`") for name, each in VARIANTS.items())
    check_generated_section(ROOT / "docs" / "break-raft.md", "variants", table("Variant | Bug", rows))


def test_the_lessons_about_broken_rules_show_real_output():
    page = (ROOT / "docs" / "break-raft.md").read_text()
    lessons = re.findall(r"^```text\n(.*?)^```$.*?^```\n(.*?)^```$", page, re.S | re.M)
    assert len(lessons) == 3
    for text, output in lessons:
        report = "\n".join(describe_run(simulate_run(parse_experiment(text), 1)))
        for line in output.splitlines():
            assert re.sub(r"[\d.]+ s\b", "", line) in re.sub(r"[\d.]+ s\b", "", report)
        assert not simulate_run(parse_experiment(text, flags={"break": "none"}), 1).violations


def test_the_examples_in_the_reference_are_valid():
    for name, keyword in (CONDITIONS | ACTIONS).items():
        for example in keyword.examples:
            assert parse_experiment(f"nodes = 5\nat 1s: {example}").events[0].statement.about == name
    for keyword in DECLARATIONS.values():
        for example in keyword.examples:
            assert not parse_experiment(example).warnings


def test_the_election_happens_as_the_page_about_raft_shows_it():
    """Node names and times may differ from those on the page."""
    blocks = re.findall(r"^```.*?\n(.*?)^```$", (ROOT / "docs" / "raft.md").read_text(), re.S | re.M)
    text, _, documented = blocks[:3]
    actual = "\n\n".join(describe_run(simulate_run(parse_experiment(text), 1)))

    def events(timeline: str) -> list[str]:
        return re.findall(r" s  (?:n\d )?(\w+)", timeline)

    assert events(documented) == events(actual) == ["kill", "starts", "votes", "becomes"]
