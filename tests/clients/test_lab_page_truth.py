"""The figures and statements of an experiment's page agree with the real state of the simulated nodes.

The real state does not come from the lab's trace. The test reads it from each node after every callback of its process,
after every message, and before every disk operation.
"""

import re
from bisect import bisect_left
from collections import defaultdict
from contextvars import ContextVar
from operator import attrgetter
from typing import NamedTuple

import pytest
from caveau.lab import perform
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.simulation.hosts import SimulatedHost, TimedDisk
from caveau.lab.simulation.loop import Process
from caveau.lab.simulation.wires import Wires
from caveau.lab.simulation.world import simulate_run
from caveau.lab.timeline.page import write
from caveau.lab.traced_raft import TracedDriver
from caveau.storage.raft.consensus.raft import Raft
from caveau.tests.docs.test_experiments import EXPERIMENTS

TOLERANCE_SECONDS = 1e-5
MIXED = """
rtt = 20ms
writers = 10/s
readers = 1 on n2 every 300ms
at 300ms for 2s: partition n1 -> others
at 3500ms for 300ms: pause n2
at 4s: corrupt-disk n3
at 7s: remove leader
at 8s: end
"""
TITLES = ("title = Figure 8", "title = A node rejoins without", "title = A node is added during")
READ_CLUSTER = """
    return arguments[0].map((at) => {
      cursorTime = at; renderCluster();
      const rows = [...$("nodes").rows].slice(1).map((row) => [
        ...[...row.cells].slice(0, 6).map((cell) => cell.textContent),
        [...row.querySelectorAll("[data-index]")].map((cell) => {
          const entry = cell.querySelector("span");
          return [+cell.dataset.index, entry && +entry.textContent, !!entry?.classList.contains("committed")];
        })]);
      return [rows, $("links").getAttribute("aria-label"), $("links").querySelectorAll(".cut").length];
    });
"""


class Real(NamedTuple):
    at: float
    role: str
    term: int = 0
    vote: str = ""
    leader: str = ""
    commit: int = 0
    last: int = 0
    durable: int = 0
    log: dict | None = None
    voters: str = ""
    recovering: bool = False
    configuration_index: int = 0
    querying: bool = False
    followers: dict | None = None
    deadline: float = 0


class Observer:
    """Runs an experiment, and keeps the real states of its nodes and links."""

    def __init__(self, monkeypatch, text):
        self.states, self.cuts = defaultdict(list), []
        driver_of_process = ContextVar("driver")
        create, run, kill = TracedDriver.__init__, Process.run, SimulatedHost.kill
        use_disk, set_links, collect = TimedDisk.begin_operation, Wires.set_links, perform.collect

        def remember_driver(driver, *args, **kwargs):
            create(driver, *args, **kwargs)
            driver_of_process.set(driver)

        def run_and_observe(process, callback, args, context):
            def observed(*args):
                callback(*args)
                self._observe(driver_of_process.get(None))

            run(process, observed, args, context)

        def step_and_observe(raft, sender, message, step=Raft.step):
            requires_cycle = step(raft, sender, message)
            self._observe(driver_of_process.get(None))
            return requires_cycle

        def observe_and_use_disk(disk, operation, size=0):
            if not disk.took:
                self._observe(driver_of_process.get(None))
            use_disk(disk, operation, size)

        async def observe_kill(host):
            await kill(host)
            self.states[host._name].append(Real(host._disk.clock(), "down"))

        async def observe_links(wires, links):
            await set_links(wires, links)
            cut = {f"n{a + 1} to n{b + 1}" for (a, b), link in wires._links.items() if link.cut}
            self.cuts.append((wires._loop.time(), cut))

        def observe_start(run, rows, began, *final_read):
            self.began = began
            collect(run, rows, began, *final_read)

        monkeypatch.setattr(TracedDriver, "__init__", remember_driver)
        monkeypatch.setattr(Process, "run", run_and_observe)
        monkeypatch.setattr(Raft, "step", step_and_observe)
        monkeypatch.setattr(TimedDisk, "begin_operation", observe_and_use_disk)
        monkeypatch.setattr(SimulatedHost, "kill", observe_kill)
        monkeypatch.setattr(Wires, "set_links", observe_links)
        monkeypatch.setattr(perform, "collect", observe_start)
        self.run = simulate_run(parse_experiment(text), 1)

    def _observe(self, driver):
        if driver is None or driver._supervisor.node_loop is None:
            return
        status, log = driver.status, driver._raft.log
        stopped = "removed" if status.removed else status.failure and "halted"
        state = Real(
            driver._clock(),
            stopped or status.role.value,
            status.term,
            log.voted_for or "",
            status.leader.id if status.leader else "",
            status.commit_index,
            status.last_index,
            log.durable_index,
            {entry.index: entry.term for entry in log.entries},
            " ".join(voter.id for voter in status.configuration.voters),
            status.log_incomplete,
            status.configuration.index,
            driver._raft.recovery.is_querying,
            {
                peer: [progress.state, str(progress.next_index), str(progress.match_index)]
                for peer, progress in driver._raft.replication.progress.items()
            },
            driver._raft.election.deadline,
        )
        self.states[status.node].append(state)

    def around(self, node, at):
        """Return a node's states from the last one before ``at`` to the first one after it."""
        states = self.states[node]
        first, last = (
            bisect_left(states, self.began + at + offset, key=attrgetter("at"))
            for offset in (-TOLERANCE_SECONDS, TOLERANCE_SECONDS)
        )
        return states[first - 1 : last + 1]

    def holds(self, node, at, condition):
        return any(state.role != "down" and condition(state) for state in self.around(node, at))

    def begins(self, node, at, condition):
        """Return whether ``condition`` becomes true at this time."""
        before = self.around(node, at)[0]
        return (before.role == "down" or not condition(before)) and self.holds(node, at, condition)


def is_true(real, at, rule, text):
    """Return whether a statement is true at this time, and cites the right rule. Unknown statements are false."""
    node, other, *_ = (*re.findall(r"\bn\d\b", text), "", "")
    numbers = [int(number) for number in re.findall(r"(?<![\w.])\d+(?![\d.]| m?s)", text)]
    holds, begins = (lambda c: real.holds(node, at, c)), (lambda c: real.begins(node, at, c))
    if "steps down" in text and not begins(lambda s: s.role != "leader"):
        return False
    match rule, text.split():
        case "vote", [_, "rejects", *_] if "is behind" in text:
            return holds(lambda s: [s.last, s.log[s.last]] == numbers[2:] and numbers[1::-1] < numbers[:1:-1])
        case "vote", [_, "rejects", *_, vote, "in", "term", _]:
            return holds(lambda s: (s.vote, s.term) == (vote.replace("itself", node), numbers[0]))
        case "newer", [_, "rejects", *_]:
            return holds(lambda s: s.term == numbers[0])
        case "lease", _:
            return holds(lambda s: (s.role == "leader") == ("itself" in text))
        case "disconnect", _:
            return holds(lambda s: s.leader not in ("", node))
        case "would", _ if "because" in text:
            return holds(lambda s: not s.leader)
        case "recover", [_, "ignores" | "times", *_]:
            return holds(lambda s: s.recovering)
        case "membership", [_, "times", *_]:
            return holds(lambda s: node not in s.voters.split())
        case "lead", _:
            return begins(lambda s: (s.role, s.term) == ("leader", numbers[0]))
        case "request", [_, "becomes" | "is", "a", *_]:
            return holds(lambda s: (s.role, s.term, s.vote) == ("candidate", numbers[0], node))
        case "vote", _:
            return holds(lambda s: (s.vote, s.term) == (other, numbers[0]))
        case "follow", _:
            return begins(lambda s: (s.leader, s.term) == (other, numbers[0]))
        case "newer", [_, "notifies", *_]:
            return holds(lambda s: s.term >= numbers[0])
        case "newer", _:
            return begins(lambda s: s.term >= numbers[0])
        case "alone", _:
            return len({state.term for state in real.around(node, at)}) == 1
        case "timeout", _:
            return begins(lambda s: not s.leader and s.term == numbers[0])
        case "ask", _:
            return holds(lambda s: s.role != "leader" and s.term == numbers[0] - 1)
        case "would", _:
            return holds(lambda s: s.term <= numbers[0])
        case "append", _:
            return holds(lambda s: s.role == "leader" and set(numbers) <= s.log.keys())
        case "state", [_, "installs", *_]:
            return begins(lambda s: s.role != "leader" and s.commit >= numbers[0])
        case "state", [_, "acknowledges", *_]:
            return holds(lambda s: s.role != "leader")
        case ("heartbeat", [_, "sends", *_]) | ("take over" | "state", _):
            return holds(lambda s: s.role == "leader")
        case "answer", _:
            was_written = "fsync" not in text or any(
                state.log != real.around(node, at)[-1].log or state.term != real.around(node, at)[-1].term
                for offset in range(1, 30)
                for state in real.around(node, at - offset / 1000)
            )
            return was_written and holds(lambda s: s.durable >= numbers[0])
        case "refusal" | "heartbeat", _:
            return holds(lambda s: s.role != "leader")
        case "commit", _:
            return begins(lambda s: s.role == "leader" and s.commit >= numbers[0] and s.log[s.commit] == s.term)
        case "violation", _ if "became leader" in text:
            return begins(lambda s: s.role == "leader" and s.log.get(numbers[0]) != numbers[1])
        case "violation", _ if "state machines differ" in text:
            return holds(lambda s: s.commit >= numbers[0])
        case "violation", _:
            return holds(lambda s: s.commit >= numbers[0] and s.log.get(numbers[0]) == numbers[1])
        case "A leader commits by counting replicas only an entry of its own term", _:
            return is_true(real, at, "unsafe commit", text.rpartition(" s, ")[2])
        case "unsafe commit", _:
            return begins(lambda s: s.commit == numbers[0] and s.log[s.commit] == numbers[1] < s.term)
        case "overwrite" | "lost", _:
            index, before = numbers[0], real.around(node, at)[0]
            was_committed = any(
                state.commit >= index and state.log.get(index) == before.log[index]
                for states in real.states.values()
                for state in states
            )
            return was_committed == (rule == "lost") and begins(lambda s: s.log.get(index) != before.log[index])
        case "membership", [_, "appends" | "uses", *_]:
            voters = re.search(r"voters (n\d( n\d)*)", text)[1]
            return holds(lambda s: (s.voters, s.configuration_index) == (voters, numbers[0]))
        case "membership", [_, "commits", *_]:
            return holds(lambda s: s.role == "leader" and s.commit >= numbers[0] > real.around(node, at)[0].commit)
        case "membership", [_, "learns", *_]:
            return begins(lambda s: s.role == "removed")
        case "restart", _:
            return begins(lambda s: [s.term, s.last] == numbers)
        case "recover", [_, "may" | "has" as verb, *_]:
            return begins(lambda s: s.recovering == (verb == "may"))
        case "recover", [_, "stops", *_]:
            return begins(lambda s: s.recovering and not s.querying and s.term == numbers[0])
        case "recover", [_, "asks", *_]:
            return holds(lambda s: s.recovering)
        case "recover", [_, "reports", *_]:
            return holds(lambda s: s.term == numbers[0])
        case "reply", _:
            return holds(lambda s: s.role == "leader")
        case "failed", ["Writer", *_]:
            return holds(lambda s: s.role != "leader")
        case "read" | "failed", _:
            return holds(lambda s: "returns read index" not in text or s.commit >= numbers[0])
    return rule == "fault"


def shows(state, row):
    """Return whether a row of the page's table shows this real state."""
    node, role, term, vote, commit, last, slots = row
    role = role.removesuffix(", paused")
    if state.role == "down" or role == "down":
        return state.role == role
    is_voter = node in state.voters.split()
    roles = {state.role} if is_voter or state.role != "follower" else {"learner", "non-member"}
    return (
        role in ({"recovering"} if state.recovering and state.role not in ("halted", "removed") else roles)
        and (int(term), vote, int(commit), int(last)) == (state.term, state.vote, state.commit, state.last)
        and state.last in [index for index, _, _ in slots]
        and all(
            [term, is_committed] == [state.log.get(index), index in state.log and index <= state.commit]
            for index, term, is_committed in slots
        )
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [MIXED, *(text for text in EXPERIMENTS if text.startswith(TITLES))],
    ids=["mixed", "figure 8", "no pre-vote", "membership"],
)
def test_the_page_shows_the_real_state(chromium, monkeypatch, tmp_path, text):
    real = Observer(monkeypatch, text)
    write(tmp_path / "run.html", real.run, {})
    chromium.open(f"file://{tmp_path}/run.html")
    events = chromium.run("return events.map((event) => [event.at, event.rule, event.text])")
    assert [event for event in events if not is_true(real, *event)] == []

    end = real.began + real.run.experiment.end
    winners = {
        (node, state.term)
        for node, states in real.states.items()
        for state in states
        if state.role == "leader" and state.term > 1 and state.at < end
    }
    announced = [text for _, rule, text in events if rule == "lead"]
    assert winners
    assert sorted(announced) == sorted(f"{node} becomes leader at term {term}" for node, term in winners)
    chromium.wait_for_text(f"elections {len(winners)}")

    changes = [at + 0.0002 for at, rule, _ in events if rule in ("lead", "newer", "follow", "overwrite", "lost")]
    times = changes + [0.0123 + real.run.experiment.end * step / 60 for step in range(60)]
    for at, (rows, label, cut_count) in zip(times, chromium.run(READ_CLUSTER, times), strict=True):
        assert len(rows) == len(real.run.experiment.nodes)
        for row in rows:
            before, *later = real.around(row[0], at)
            # A callback that waits for the disk is observed only at its end, which can be a millisecond later.
            current = [before, *(state for state in later if state.at < real.began + at + 0.002)]
            assert any(shows(state, row) for state in current), (at, row, current)
        cut = next(cut for since, cut in reversed(real.cuts) if since <= real.began + at)
        assert (set(re.findall(r"n\d to n\d", label)), cut_count) == (cut, len(cut))


@pytest.mark.slow
def test_the_page_shows_the_real_progress_and_timer_of_each_follower(chromium, monkeypatch, tmp_path):
    text = "writers = 10/s\nrtt n3 = 200ms\nat 500ms for 1s: kill n3\nat 1s: snapshot leader\nat 4s: end"
    real = Observer(monkeypatch, text)
    write(tmp_path / "run.html", real.run, {})
    chromium.open(f"file://{tmp_path}/run.html")
    read = """return arguments[0].map((at) => {
      cursorTime = at; renderCluster();
      return [...$("followers").rows].slice(1).map((row) => [...row.cells].map((cell) => cell.textContent));
    })"""
    times, seen = [0.0623 + step / 10 for step in range(39)], set()
    for at, rows in zip(times, chromium.run(read, times), strict=True):
        assert {node: progress for node, *progress, _ in rows} == real.around("n1", at)[0].followers, at
        for node, state, *_, timer in rows:
            seen.add(state)
            if (follower := real.around(node, at)[0]).role == "down":
                assert timer == ""
            else:
                left = 1000 * (follower.deadline - real.began - at)
                assert int(timer.removesuffix(" ms")) == pytest.approx(left, abs=2), (at, node)
    assert seen == {"probe", "replicate", "snapshot"}
