"""Reads the text of an experiment::

    nodes = 3
    rtt n3 | others = 40ms
    at 5s for 3s: partition leader | others
    expect wait < 2s

Each line is a statement. It holds from the beginning, or from the time before its colon on. ``statements`` knows what
each of them can say.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from math import inf

from .experiment import Event, Expectation, Experiment, Group, Statement
from .measures import MEASURES, SECONDS
from .statements import EXAMPLES, Mistake, duration, name_nodes, near, statement

_AT = re.compile(r"at\s+(?P<at>\S+)(?:\s+for\s+(?P<long>\S+))?(?:\s+every\s+(?P<every>\S+))?", re.I)
_EXPECT = re.compile(r"expect\s+(?P<measure>[\w-]+)\s*(?P<sign><=|>=|<|>|==?)\s*(?P<value>\S+)", re.I)
_SPACED = re.compile(r"(?<=\d)\s+(?=(?:ns|us|µs|ms|s|m|h|B|KB|KiB|MB|MiB|%)(?!\w))")  # 5 s
_MOST = 1000
"""Events, and lines."""
_LONGEST = 1 << 20
_OFTEN = 0.01  # seconds
_LATER = 5.0  # seconds that an experiment goes on after its last event, if it does not say when it ends
_DEFAULTS = {"nodes": "3", "rtt": "1ms", "size": "256", "writers": "1 every 50ms"}
_ENDS = ("heal", "resume", "restart")  # what they end cannot begin again by itself
_DELAY_WITHOUT_UNIT = re.compile(
    r"\b(?:(?:rtt|jitter|disk-delay)\b[^=]*=|(?:writers|readers) *=.*\bevery) *(\d+)(?![\w.])", re.I
)


class Mistakes(ValueError):
    """All that is wrong with a text, a line for each."""


def read(text: str, name: str = "", flags: Mapping[str, str] | None = None) -> Experiment:
    """``name``: of the file, for messages. ``flags``: values of settings from the command line, which replace those of
    the text. Raises Mistakes."""
    if len(text) > _LONGEST or text.count("\n") > _MOST:
        raise Mistakes(f"{name or 'this'} is too long for an experiment: it can have {_MOST} lines")
    lines = [(f"{name}:{number}: ", line) for number, line in enumerate(text.splitlines(), 1)]
    lines += [(f"-{setting}: ", f"{setting} = {value}") for setting, value in (flags or {}).items()]
    return _Reader(text.strip()).read(lines)


class _Reader:
    def __init__(self, text: str) -> None:
        self._text = text
        self._mistakes: list[str] = []
        self._warnings: list[str] = []
        self._nodes: Group = name_nodes(_DEFAULTS["nodes"])
        self._title = ""
        self._timeouts = {"election": 0.0, "heartbeat": 0.0}
        self._everywhere = {
            about: statement(f"{about} = {value}", self._nodes)
            for about, value in _DEFAULTS.items()
            if about in EXAMPLES
        }
        self._settings: list[Statement] = []
        self._events: list[Event] = []
        self._repeated: list[tuple[float, float, float, Statement]] = []
        self._expectations: list[Expectation] = []
        self._end = self._measured = 0.0

    def read(self, lines: list[tuple[str, str]]) -> Experiment:
        for of_nodes in (True, False):  # these first, because the others name them
            for where, line in lines:
                about = line.partition("=")[0].strip().lower()
                if (about == "nodes") is of_nodes:
                    try:
                        self._read_line(about, line.strip())
                    except Mistake as mistake:
                        self._mistakes.append(f"{where}{mistake}")
        jitter, trip = self._everywhere.get("jitter"), self._everywhere["rtt"]
        if jitter and jitter.value > trip.value:
            self._mistakes.append(f"-jitter: {jitter.text} is more than {trip.text}")
        last = max((event.at if event.until == inf else event.until for event in self._events), default=0.0)
        end = self._end or last + _LATER
        self._warnings += [
            f"at {event.at:g}s: {event.statement.text}: the experiment has ended at {end:g}s"
            for event in self._events
            if event.at >= end
        ]
        if self._measured >= end:
            self._mistakes.append(f"at {self._measured:g}s: measure: the experiment has ended at {end:g}s")
        for at, long, every, what in self._repeated:
            count = min(int((end - at) / every) + 1, _MOST)
            self._events += [Event(at + n * every, what, at + n * every + long) for n in range(1, count)]
        found = Experiment(
            self._nodes,
            (*self._everywhere.values(), *self._settings),
            tuple(sorted((event for event in self._events if event.at < end), key=lambda event: event.at)),
            end,
            tuple(self._expectations),
            self._title,
            self._text,
            **self._timeouts,
            measured=self._measured,
            warnings=tuple(self._warnings),
        )
        for each in found.expectations:
            if (about := MEASURES[each.measure].about) and about not in found.clients:
                self._mistakes.append(f"{each.text}: there are no {about}")
        if self._mistakes:
            raise Mistakes("\n".join(self._mistakes))
        return found

    def _read_line(self, about: str, line: str) -> None:
        if about == "title":  # may have any characters
            self._title = line.partition("=")[2].strip()
            return
        line = _SPACED.sub("", re.sub(r"(^|\s)#.*", "", line)).strip()
        if not line:
            return
        for number in _DELAY_WITHOUT_UNIT.findall(line):
            if int(number):
                self._warnings.append(f"{line}: {number} has no unit, and means seconds. Write {number}ms or {number}s")
        value = line.partition("=")[2].strip()
        if about == "nodes":
            self._nodes = name_nodes(value)
        elif about in self._timeouts:
            self._timeouts[about] = _timeout(about, value)
        elif line.lower().startswith("expect"):
            self._expectations.append(_expectation(line))
        elif re.match(r"at\b", line, re.I):
            self._read_event(line)
        else:
            self._read_setting(line)

    def _read_setting(self, line: str) -> None:
        found = statement(line, self._nodes)
        if found.groups or found.about in _ENDS:
            self._settings.append(found)
        else:
            self._everywhere[found.about] = found

    def _read_event(self, line: str) -> None:
        when, colon, what = line.partition(":")
        time = _AT.fullmatch(when.strip())
        if not colon or not time:
            raise Mistake("write the time, a colon, and what happens: at 5s for 3s every 10s: pause leader")
        at = duration(time["at"])
        if (word := what.strip().lower()) in ("end", "measure"):
            if not at or time["long"] or time["every"]:
                raise Mistake(f"write this as in: at 30s: {word}")
            if word == "end":
                self._end = at
            else:
                self._measured = at
            return
        found = statement(what.strip(), self._nodes)
        long = duration(time["long"]) if time["long"] else inf
        if long < inf and found.about in _ENDS:
            raise Mistake(f"{found.about} ends something, and cannot last {time['long']}")
        if time["every"]:
            every = duration(time["every"])
            if every < _OFTEN or not (long < every or found.about in _ENDS):
                raise Mistake(
                    f"what happens every {time['every']} must end before that: at 5s for 1s every 4s: pause n1"
                )
            self._repeated.append((at, long, every, found))
        self._events.append(Event(at, found, at + long))


def _timeout(about: str, text: str) -> float:
    found = duration(text, 60.0)
    if found < _OFTEN:
        raise Mistake(f"{about} is a time of at least {_OFTEN * 1000:g}ms")
    return found


def _expectation(line: str) -> Expectation:
    found = _EXPECT.fullmatch(line)
    if not found:
        raise Mistake("write what is expected as in: expect wait < 2s")
    measure = MEASURES.get(found["measure"].lower())
    if measure is None:
        raise Mistake(f"nobody measures {found['measure']!r}{near(found['measure'], MEASURES)}")
    if measure.unit is SECONDS:
        value = duration(found["value"])
    elif found["value"].isdecimal():
        value = int(found["value"][:12])
    else:
        raise Mistake(f"{found['measure']} is a number, not {found['value']}")
    return Expectation(line, found["measure"].lower(), found["sign"].replace("==", "="), value)
