"""Writes the HTML timeline of a run."""

from __future__ import annotations

import html
import json
from collections.abc import Iterable, Mapping, Sequence
from importlib.resources import files
from pathlib import Path
from typing import Any

from ..experiments.measures import MEASURES
from ..experiments.run import Message, Run, Write
from ..experiments.run_summary import applicable_measures, format_measure
from .paper import RULES

_MAX_EVENTS = 40_000
"""The limit for messages and writes on a page. Larger runs are downsampled."""
_ENTRY_MESSAGE_KINDS = ("append", "answer", "read", "index")


def write(path: Path, run: Run, settings: Mapping[str, str]) -> None:
    """Write the timeline page of a run to ``path``. ``settings`` are shown on the page."""
    parts = files(__package__)
    page = parts.joinpath("page.html").read_text()
    title = run.experiment.title or "Raft experiment"
    for name, content in {
        "title": html.escape(title),
        "style": parts.joinpath("page.css").read_text(),
        "program": parts.joinpath("page.js").read_text(),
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
    return {
        "nodes": run.experiment.nodes,
        "end": run.experiment.end,
        "experiment": run.experiment.text,
        "settings": list(settings.items()),
        "measures": [
            [name, format_measure(name, MEASURES[name].evaluate(run)), MEASURES[name].text]
            for name in applicable_measures(run)
        ],
        "leader": next(
            (message.source for message in run.messages if message.kind == "append"), run.experiment.nodes[0]
        ),
        "wrong": list(map(str, run.violations)),
        "every": every,
        "faults": _rows(run.faults),
        "turns": _rows(run.leader_changes),
        "messages": _rows(messages),
        "writes": _rows(writes),
        "reads": _rows(run.reads),
        "entries": list(_entries(run, every)),
        "rules": {name: rule._asdict() for name, rule in RULES.items()},
    }


def _rows(rows: Iterable[Sequence[Any]]) -> list[list[Any]]:
    return [[round(value, 6) if isinstance(value, float) else value for value in row] for row in rows]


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
