"""Parses the text of an experiment::

    nodes = 3
    rtt n3 | others = 40ms
    at 5s for 3s: partition leader | others
    when any becomes leader: kill it
    expect wait < 2s

Each line is a statement. It is active from the start, or from the time or event before its colon. ``statements``
parses the individual statements.
"""

import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from math import inf

from .experiment import TRIGGERING_NODE, Event, Expectation, Experiment, Group, Statement, Trigger
from .measures import MEASURES, SECONDS
from .message_summary import MESSAGE_TYPES
from .statements import (
    EXAMPLES,
    StatementError,
    parse_group,
    parse_node_names,
    parse_seconds,
    parse_statement,
    suggestion,
)
from .variants import VARIANTS
from .vocabulary import ACTIONS, EVENTS, STRESSES, SWITCHES

_AT = re.compile(r"at\s+(?P<at>\S+)(?:\s+for\s+(?P<long>\S+))?(?:\s+every\s+(?P<every>\S+))?", re.I)
_WHEN = re.compile(
    r"(?:after (?P<after>\S+) )?when (?P<node>\S+) (?P<event>.+?)(?: for (?P<long>\S+))?"
    r"(?: (?P<times>[1-9]\d{0,2}) times)?",
    re.I,
)
_EVENT_NAMES = {
    name.lower(): name for name in (event.replace("TYPE", kind) for event in EVENTS for kind in MESSAGE_TYPES)
}
_EXPECT = re.compile(r"expect\s+(?P<measure>[\w-]+)\s*(?P<sign><=|>=|<|>|==?)\s*(?P<value>\S+)", re.I)
_ADD = re.compile(r"(?:at|when|after)\s[^:#]*:\s*add\s([^#=]*)", re.I)
_SPACED = re.compile(r"(?<=\d)\s+(?=(?:ns|us|µs|ms|s|m|h|B|KB|KiB|MB|MiB|%)(?!\w))")  # 5 s
_MAX_LINES = 1000
"""The limit for lines, and for the repetitions of an event."""
_MAX_TEXT_LENGTH = 1 << 20
_MIN_INTERVAL_SECONDS = 0.01
_MIN_HEARTBEAT_SECONDS = 0.005
_DEFAULT_TAIL_SECONDS = 5.0  # how long an experiment without an explicit end runs after its last event
_DEFAULTS = {"nodes": "3", "rtt": "1ms", "size": "256", "writers": "1 every 50ms"}
_ENDING_KEYWORDS = ("heal", "resume", "restart")  # these end a fault, so they cannot have a duration
_DELAY_WITHOUT_UNIT = re.compile(
    r"\b(?:(?:rtt|jitter|disk-delay)\b[^=]*=|(?:writers|readers) *=.*\bevery) *(\d+)(?![\w.])", re.I
)


class ExperimentErrors(ValueError):
    """All errors in the text of an experiment, one per line."""


def parse_experiment(text: str, name: str = "", flags: Mapping[str, str] | None = None) -> Experiment:
    """Parse an experiment. ``name`` is the file name for messages, and ``flags`` override settings in the text. Raises
    ExperimentErrors.
    """
    if len(text) > _MAX_TEXT_LENGTH or text.count("\n") > _MAX_LINES:
        raise ExperimentErrors(f"{name or 'the text'} is too long for an experiment: the limit is {_MAX_LINES} lines")
    lines = [(f"{name}:{number}: ", line) for number, line in enumerate(text.splitlines(), 1)]
    lines += [(f"-{setting}: ", f"{setting} = {value}") for setting, value in (flags or {}).items()]
    return _Reader(text.strip(), {setting.lower() for setting in flags or {}}).read(lines)


class _Reader:
    """Parses the lines of one experiment and collects errors and warnings."""

    def __init__(self, text: str, flag_names: Collection[str]) -> None:
        self._text, self._flag_names = text, flag_names
        self._errors: list[str] = []
        self._warnings: list[str] = []
        self._nodes: Group = parse_node_names(_DEFAULTS["nodes"])
        self._joining: Group = ()
        self._switches: dict[str, bool] = {}
        self._title = self._variant = ""
        self._stresses: set[str] = set()
        self._timeouts = {"election": 0.0, "heartbeat": 0.0, "max_election": 0.0}
        self._global_settings = {
            keyword: parse_statement(f"{keyword} = {value}", self._nodes)
            for keyword, value in _DEFAULTS.items()
            if keyword in EXAMPLES
        }
        self._settings: list[Statement] = []
        self._events: list[Event] = []
        self._triggers: list[Trigger] = []
        self._repeated: list[tuple[float, float, float, Statement]] = []
        self._expectations: list[Expectation] = []
        self._expects_progress = False
        self._end = self._measured = 0.0

    def read(self, lines: list[tuple[str, str]]) -> Experiment:
        """Parse an experiment from pairs of an error message prefix and a line, expanding repeated events up to its
        end. Raises ExperimentErrors with all the errors found.
        """
        # The node names come first, because the other lines refer to them.
        self._read_each([(prefix, line) for prefix, line in lines if _keyword(line) == "nodes"], self._read_line)
        self._read_each(lines, self._declare_added_nodes)
        self._read_each([(prefix, line) for prefix, line in lines if _keyword(line) != "nodes"], self._read_line)
        jitter, trip = self._global_settings.get("jitter"), self._global_settings["rtt"]
        if jitter and jitter.value > trip.value:
            self._errors.append(f"-jitter: {jitter.text} is more than {trip.text}")
        last = max((event.at if event.until == inf else event.until for event in self._events), default=0.0)
        for trigger in self._triggers:
            last = max(last, trigger.after + (trigger.length if trigger.length < inf else 0.0))
        end = self._end or last + _DEFAULT_TAIL_SECONDS
        self._warnings += [
            f"at {event.at:g}s: {event.statement.text}: the experiment already ends at {end:g}s"
            for event in self._events
            if event.at >= end
        ]
        if self._measured >= end:
            self._errors.append(f"at {self._measured:g}s: measure: the experiment already ends at {end:g}s")
        for at, length, every, repeated in self._repeated:
            count = min(int((end - at) / every) + 1, _MAX_LINES)
            self._events += [Event(at + n * every, repeated, at + n * every + length) for n in range(1, count)]
        experiment = Experiment(
            self._nodes,
            (*self._global_settings.values(), *self._settings),
            tuple(sorted((event for event in self._events if event.at < end), key=lambda event: event.at)),
            end,
            tuple(self._expectations),
            self._title,
            self._text,
            **self._timeouts,
            measured=self._measured,
            warnings=tuple(self._warnings),
            joining=self._joining,
            triggers=tuple(self._triggers),
            switched_off=tuple(name for name, is_on in self._switches.items() if not is_on and name in SWITCHES),
            batching=self._switches.get("batching", True),
            expects_progress=self._expects_progress,
            variant=self._variant,
            stresses=frozenset(self._stresses),
        )
        if experiment.expects_progress and not experiment.can_check_progress:
            self._errors.append(
                "expect progress: it requires the default rules, timeouts, clocks and batching, "
                "and no stress, stall, corrupt-state or demote"
            )
        for expectation in experiment.expectations:
            if (keyword := MEASURES[expectation.measure].about) and keyword not in experiment.clients:
                self._errors.append(f"{expectation.text}: the experiment has no {keyword}")
        if self._errors:
            raise ExperimentErrors("\n".join(self._errors))
        return experiment

    def _read_each(self, lines: list[tuple[str, str]], read: Callable[[str], None]) -> None:
        """Pass each line to ``read``, and collect the errors with the line's prefix."""
        for prefix, line in lines:
            try:
                read(line.strip())
            except StatementError as error:
                self._errors.append(f"{prefix}{error}")

    def _declare_added_nodes(self, line: str) -> None:
        """Extend the nodes by the new names in an ``add`` statement."""
        if match := _ADD.match(line):
            known = self._nodes if line.lower().startswith("at") else (*self._nodes, "it")
            names = tuple(name for name in match[1].replace(",", " ").split() if name not in known)
            self._nodes = parse_node_names(" ".join((*self._nodes, *names)))
            self._joining += names

    def _read_line(self, line: str) -> None:
        """Parse one line as a title, node list, timeout, switch, expectation, timed event or setting, and record it."""
        keyword = _keyword(line)
        if keyword == "title":  # may have any characters
            self._title = line.partition("=")[2].strip()
            return
        line = _SPACED.sub("", re.sub(r"(^|\s)#.*", "", line)).strip()
        if not line:
            return
        for number in _DELAY_WITHOUT_UNIT.findall(line):
            if int(number):
                raise StatementError(f"{number} has no unit. Write {number}ms or {number}s")
        value = line.partition("=")[2].strip()
        if keyword == "nodes":
            self._nodes = parse_node_names(value)
        elif keyword == "election":
            self._timeouts["election"], self._timeouts["max_election"] = _parse_election(value)
        elif keyword == "heartbeat":
            self._timeouts[keyword] = _parse_timeout(keyword, value, _MIN_HEARTBEAT_SECONDS)
        elif keyword == "break":
            self._variant = "" if value.lower() == "none" else _parse_choice("variant", value, VARIANTS)
        elif keyword == "stress":
            self._stresses.update(_parse_choice("stress", name.strip(), STRESSES) for name in value.split(","))
        elif keyword in (*SWITCHES, "batching"):
            if value.lower() not in ("on", "off"):
                raise StatementError(f"{keyword} must be on or off")
            self._switches[keyword] = value.lower() == "on"
        elif line.lower().split() == ["expect", "progress"]:
            self._expects_progress = True
        elif line.lower().startswith("expect"):
            self._expectations.append(_parse_expectation(line))
        elif re.match(r"at\b", line, re.I):
            self._read_event(line)
        elif re.match(r"(when|after)\b", line, re.I):
            self._triggers.append(_parse_trigger(line, self._nodes))
        else:
            self._read_setting(line)

    def _read_setting(self, line: str) -> None:
        """Parse a statement that is active from the start."""
        setting = parse_statement(line, self._nodes)
        if setting.about in ACTIONS:
            raise StatementError(f"{setting.about} needs a time, for example: at 2s: {EXAMPLES[setting.about]}")
        if setting.groups or setting.message_types or setting.about in _ENDING_KEYWORDS:
            self._settings.append(setting)
        else:
            self._global_settings[setting.about] = setting
            if setting.about in self._flag_names:
                self._override_for_all_nodes(setting)

    def _override_for_all_nodes(self, flag: Statement) -> None:
        """``disk-delay all = 9ms`` is also a cluster-wide setting, so a flag replaces its value."""
        for index, setting in enumerate(self._settings):
            if setting.about == flag.about and setting.groups == (("all",),):
                text = f"{setting.text.partition('=')[0]}={flag.text.partition('=')[2]}"
                self._settings[index] = replace(setting, text=text, value=flag.value)

    def _read_event(self, line: str) -> None:
        """Parse a line that starts with ``at``."""
        when, colon, action = line.partition(":")
        time = _AT.fullmatch(when.strip())
        if not colon or not time:
            raise StatementError(
                "expected a time, a colon and an action, for example: at 5s for 3s every 10s: pause leader"
            )
        at = parse_seconds(time["at"])
        if (word := action.strip().lower()) in ("end", "measure"):
            if not at or time["long"] or time["every"]:
                raise StatementError(f"expected a single time, for example: at 30s: {word}")
            if word == "end":
                self._end = at
            else:
                self._measured = at
            return
        parsed = parse_statement(action.strip(), self._nodes)
        length = _parse_length(time["long"], parsed)
        if time["every"]:
            every = parse_seconds(time["every"])
            if every < _MIN_INTERVAL_SECONDS or not (length < every or parsed.about in (*_ENDING_KEYWORDS, *ACTIONS)):
                raise StatementError(
                    f"an event that repeats every {time['every']} must be shorter than that interval, "
                    "for example: at 5s for 1s every 4s: pause n1"
                )
            self._repeated.append((at, length, every, parsed))
        self._events.append(Event(at, parsed, at + length))


def _parse_choice(kind: str, name: str, choices: Mapping[str, object]) -> str:
    if name.lower() not in choices:
        raise StatementError(f"unknown {kind} {name!r}{suggestion(name, choices)}")
    return name.lower()


def _parse_length(text: str | None, statement: Statement) -> float:
    """Parse the duration after ``for``. Without one, a statement stays active forever."""
    if not text:
        return inf
    if statement.about in _ENDING_KEYWORDS:
        raise StatementError(f"{statement.about} ends a fault, so it cannot last {text}")
    if statement.about in ACTIONS:
        raise StatementError(f"{statement.about} happens at one moment, so it cannot last {text}")
    return parse_seconds(text)


def _parse_trigger(line: str, nodes: Group) -> Trigger:
    """Parse a line that starts with ``when`` or ``after``. A node that is named ``any`` or ``it`` hides that word."""
    condition, colon, action = line.partition(":")
    match = _WHEN.fullmatch(" ".join(condition.split()))
    if not colon or not match:
        raise StatementError(
            "expected a node, an event, a colon and an action, for example: "
            "after 1s when any becomes leader for 2s 3 times: kill it"
        )
    is_any = match["node"].lower() == "any" and match["node"] not in nodes
    watched = ("all",) if is_any else parse_group(match["node"], nodes)
    event = _EVENT_NAMES.get(match["event"].lower())
    if event is None:
        verb, _, message_type = match["event"].partition(" ")
        if f"{verb.lower()} TYPE" in EVENTS:
            raise StatementError(f"unknown message type {message_type!r}{suggestion(message_type, MESSAGE_TYPES)}")
        raise StatementError(f"unknown event {match['event']!r}{suggestion(match['event'], EVENTS)}")
    statement = parse_statement(action.strip(), (*nodes, TRIGGERING_NODE))
    after, length = parse_seconds(match["after"] or "0s"), _parse_length(match["long"], statement)
    return Trigger(line, watched, event, statement, after, length, int(match["times"] or 1))


def _keyword(line: str) -> str:
    """Return the lowercase text before the ``=``."""
    return line.partition("=")[0].strip().lower()


def _parse_election(text: str) -> tuple[float, float]:
    """Parse ``150ms to 300ms`` into the two ends of the range. For a single duration, the second is 0."""
    first, *rest = re.split(r"\s+to\s+", text, maxsplit=1, flags=re.I)
    shortest = _parse_timeout("election", first)
    if not rest:
        return shortest, 0.0
    longest = _parse_timeout("election", rest[0])
    if longest < shortest:
        raise StatementError("the shorter timeout must come first, with its unit. Example: election = 150ms to 300ms")
    return shortest, longest


def _parse_timeout(keyword: str, text: str, minimum: float = _MIN_INTERVAL_SECONDS) -> float:
    """Parse an election or heartbeat timeout, in seconds."""
    seconds = parse_seconds(text, 60.0)
    if seconds < minimum:
        raise StatementError(f"{keyword} must be at least {minimum * 1000:g}ms")
    return seconds


def _parse_expectation(line: str) -> Expectation:
    """Parse a line such as ``expect wait < 2s`` into its metric, comparison and value. Raises StatementError if it is
    invalid.
    """
    match = _EXPECT.fullmatch(line)
    if not match:
        raise StatementError("expected a metric, a comparison and a value, for example: expect wait < 2s")
    measure = MEASURES.get(match["measure"].lower())
    if measure is None:
        raise StatementError(f"unknown metric {match['measure']!r}{suggestion(match['measure'], MEASURES)}")
    if measure.unit is SECONDS:
        value = parse_seconds(match["value"])
    elif match["value"].isdecimal():
        value = int(match["value"][:12])
    else:
        raise StatementError(f"{match['measure']} must be compared with a number, not {match['value']}")
    return Expectation(line, match["measure"].lower(), match["sign"].replace("==", "="), value)
