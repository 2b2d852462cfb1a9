"""Writes the HTML timeline of a run."""

import html
import json
from collections.abc import Iterable, Mapping, Sequence
from importlib.resources import files
from itertools import chain
from math import isfinite
from operator import attrgetter
from pathlib import Path
from typing import Any

from ..experiments.client_history import stale_reads
from ..experiments.history import node_events, overwrites
from ..experiments.leaderless import describe_timeouts
from ..experiments.measures import MEASURES
from ..experiments.progress import describe_traffic
from ..experiments.run import BrokenRule, Message, NodeState, Run, Write
from ..experiments.run_summary import (
    applicable_measures,
    conclusions,
    describe_failures,
    format_measure,
    stall_note,
)
from ..experiments.waits import describe_waits
from .paper import RULES, SOURCES, Rule

_MAX_EVENTS = 40_000
"""The limit for messages and writes on a page. Larger runs are downsampled."""
_MAX_STATES = 200_000
"""The limit for the states on a page in which only the last index or the commit index has changed."""
_ROUNDING_SECONDS = 1e-6
_PHASE_FIELDS = ("role", "term", "leader", "voted_for", "terms", "recovering", "voters", "learners")
_ENTRY_MESSAGE_KINDS = ("append", "answer", "read", "index")


def write(path: Path, run: Run, settings: Mapping[str, str]) -> None:
    """Write the timeline page of a run to ``path``. ``settings`` are shown on the page."""
    parts = files(__package__)
    page = parts.joinpath("page.html").read_text()
    title = run.experiment.title or "Raft experiment"
    for name, content in {
        "title": html.escape(title),
        "style": parts.joinpath("page.css").read_text(),
        "program": "".join(parts.joinpath(name).read_text("utf-8") for name in ("page.js", "nodes.js", "start.js")),
        "data": _json(_data(run, settings) | {"title": title}),
    }.items():
        page = page.replace(f"<!-- {name} -->", content, 1)
    path.write_text(page, encoding="utf-8")


def _json(data: object) -> str:
    """Encode JSON with ``<`` escaped, so that user text cannot close the enclosing script element."""
    return json.dumps(data, separators=(",", ":")).replace("<", "\\u003c")


def _data(run: Run, settings: Mapping[str, str]) -> dict[str, Any]:
    """Return the data that ``page.js`` displays. Times are in seconds."""
    messages, writes, every = _downsample(run)
    stale = set(stale_reads(run))
    broken = [(violation, violation.rule) for violation in run.violations if violation.rule]
    culprits = [_find_message(run, rule, violation.at) for violation, rule in broken]
    if omitted := {message for message in culprits if message}.difference(messages):
        messages = sorted([*messages, *omitted], key=attrgetter("sent"))
    return {
        "nodes": run.experiment.nodes,
        "end": run.experiment.end,
        "experiment": run.experiment.text,
        "settings": list(settings.items()),
        "measures": [
            [name, format_measure(name, MEASURES[name].evaluate(run)), MEASURES[name].text]
            for name in applicable_measures(run)
        ],
        "note": "\n".join([*conclusions(run), stall_note(run).replace("\n", " ")]).strip(),
        "waits": "\n".join(describe_waits(run)),
        "replication": "\n".join([*describe_timeouts(run), *describe_traffic(run)]),
        "wrong": describe_failures(run),
        "is_safe": not (run.experiment.variant or any(isfinite(violation.at) for violation in run.violations)),
        "every": every,
        "faults": _rows(run.faults),
        "events": _rows(event[:3] for event in node_events(run)),
        "broken": _rows(
            (violation.at, violation.description, str(violation), messages.index(message) if message else None)
            for (violation, _), message in zip(broken, culprits, strict=True)
            if violation.at < run.experiment.end
        ),
        "has_logs": bool(run.states),
        **_phases(run.states or list(_polled_states(run))),
        "views": _views(run),
        "overwrites": _rows(
            (after.at, after.node, first, before.last, last_committed, before.terms)
            for before, after, first, last_committed in overwrites(run.states)
        ),
        "messages": _rows(messages),
        "writes": _rows(writes),
        "reads": _rows((*read[:5], read in stale) for read in run.reads),
        "leases": {node: _rows(_leases(run, node)) for node in run.experiment.nodes},
        "entries": list(_entries(run, every)),
        "rules": _rules(run),
    }


def _find_message(run: Run, rule: BrokenRule, at: float) -> Message | None:
    """Return the message of the step that has broken ``rule`` at the time ``at``."""
    matches = [message for message in run.messages if rule.message and message.identity == rule.message.identity]
    if matches and matches[0].source == rule.node:  # it may have waited for the disk
        return next((message for message in matches if message.sent >= at - _ROUNDING_SECONDS), None)
    arrived = (message for message in matches if 0 < message.received <= at + _ROUNDING_SECONDS)
    return max(arrived, key=attrgetter("received"), default=None)


def _rules(run: Run) -> dict[str, dict[str, str]]:
    """Return the rules of the paper, and those that the run has broken. Without any of these, the page opens at the
    first fault, so its rule names what is switched off."""
    rules = {name: rule._asdict() for name, rule in RULES.items()}
    if switched_off := run.experiment.switched_off:
        rules["fault"]["text"] += f" Switched off in this run: {', '.join(switched_off)}."
    for violation in run.violations:
        if violation.rule:
            work = violation.rule.section.partition(" of ")[2]
            text = "\n".join([f"{violation.description}.", *violation.rule.step])
            rules[violation.description] = Rule(violation.rule.section, text, SOURCES[work])._asdict()
    return rules


def _rows(rows: Iterable[Sequence[Any]]) -> list[list[Any]]:
    return [[round(value, 6) if isinstance(value, float) else value for value in row] for row in rows]


def _polled_states(run: Run) -> Iterable[NodeState]:
    """Yield what is known about complete servers: which of them was the leader when they were last polled."""
    nodes = run.experiment.nodes
    for at, leader in ((0.0, nodes[0]), *((turn.at, turn.node) for turn in run.leader_changes)):
        yield from (NodeState(at, node, "leader" if node == leader else "") for node in nodes)


def _phases(states: Sequence[NodeState]) -> dict[str, Any]:
    """Group each node's states into phases, within which only the last index and the commit index change.

    A phase has the other fields, and ``indexes``: the time and these two indexes for each state. In a very long run,
    only every ``states_every``-th state is kept, and the last one of each phase.
    """
    phases: dict[str, list[dict[str, Any]]] = {}
    previous: dict[str, NodeState] = {}
    for state in states:
        constant = state._replace(at=0.0, last=0, commit=0, cause="", peer="")
        if previous.get(state.node) != constant:
            previous[state.node] = constant
            fields = {name: getattr(state, name) for name in _PHASE_FIELDS}
            phases.setdefault(state.node, []).append({"at": round(state.at, 6), **fields, "indexes": []})
        phases[state.node][-1]["indexes"].append((round(state.at, 6), state.last, state.commit))
    every = len(states) // _MAX_STATES + 1
    for phase in chain.from_iterable(phases.values()):
        phase["indexes"] = [*phase["indexes"][:-1:every], phase["indexes"][-1]]
    return {"phases": phases, "states_every": every}


def _views(run: Run) -> dict[str, list[list[Any]]]:
    """Return the time, the timer and the followers of each node's views. A very long run is downsampled."""
    every = len(run.views) // _MAX_EVENTS + 1
    return {
        node: _rows([(view.at, view.timer, view.followers) for view in run.views if view.node == node][::every])
        for node in run.experiment.nodes
    }


def _leases(run: Run, node: str) -> list[list[float]]:
    """Return the start and the end of each period in which a node held a lease."""
    periods: list[list[float]] = []
    for view in (view for view in run.views if view.node == node):
        if periods and periods[-1][1] >= view.at:  # it is renewed, or given up
            periods[-1][1] = view.at + view.lease
        elif view.lease:
            periods.append([view.at, view.at + view.lease])
    return periods


def _downsample(run: Run) -> tuple[Sequence[Message], Sequence[Write], int]:
    """Downsample a large run. Returns the messages and writes of every n-th entry, and n. Those without an entry are
    all kept.
    """
    every, messages, writes = 1, run.messages, run.writes
    while len(messages) + len(writes) > _MAX_EVENTS and every < 1 << 20:
        every *= 2
        messages = [
            record
            for record in messages
            if record.kind not in _ENTRY_MESSAGE_KINDS or (record.last and record.last % every == 0)
        ]
        writes = [record for record in writes if record.entry % every == 0]
    return messages, writes, every


def _entries(run: Run, every: int) -> Iterable[list[Any]]:
    """Yield each entry's index and leader, and the times at which it was appended, synced, committed and
    acknowledged.
    """
    acknowledged: dict[tuple[str, int], float] = {}
    for write in run.writes:  # sorted by end time
        acknowledged.setdefault((write.node, write.entry), write.ended)
    for stages in run.stages:
        trace, key = stages.trace, (stages.node, stages.trace["index"])
        if key[1] % every:
            continue
        end = acknowledged[key]
        committed = end - trace["apply"]
        synced = committed - trace["quorum"]
        times = (synced - trace["fsync"] - trace["write"], synced, committed, end)
        yield [key[1], stages.node, *(round(time, 6) for time in times)]
