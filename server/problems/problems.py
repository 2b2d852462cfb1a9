"""Shows the list of problems in the API, in status fields, in metrics and in events."""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import groupby, islice, zip_longest
from typing import TYPE_CHECKING, Any

from ...common.clock import Clock, rfc3339
from ...common.logs.logs import mask_tokens
from ...common.text import printable
from ...framework.metrics import Metrics, Value, value
from ...framework.problem_kinds import KINDS
from ...framework.problems import Problem, Problems

if TYPE_CHECKING:
    from ..namespaces.events import Events

_REFRESH_INTERVAL_SECONDS = 5.0
_MAX_LISTED_PER_KIND = 20
_MAX_EVENTS_PER_ORIGIN = 20
_EVENT_WINDOW_SECONDS = 3600.0


def status_fields(problems: Problems) -> dict[str, Any]:
    """Return the fields for unauthenticated status responses. They reveal no names, and a healthy node has none."""
    if not (counts := problems.counts()):
        return {}
    flags = {field: True for kind in counts if (field := KINDS[kind].status_field)}
    return {**flags, "problem_count": sum(counts.values())}


def _origin(problem: Problem) -> tuple[str, str]:
    """Return the kind, and the top-level namespace or mount. Its users can cause any number of problems."""
    segment, slash, _ = problem.subject.removeprefix("auth/").partition("/")
    return problem.kind, segment if slash else ""


def _fair_selection(problems: Iterable[Problem]) -> Iterator[Problem]:
    """Select the problems to list, from each origin in turn."""
    by_origin = defaultdict(list)
    for problem in problems:
        by_origin[_origin(problem)].append(problem)
    return islice((item for turn in zip_longest(*by_origin.values()) for item in turn if item), _MAX_LISTED_PER_KIND)


def _dismissal(problem: Problem) -> dict[str, str]:
    path = KINDS[problem.kind].dismiss_path.format(subject=problem.subject)
    return {"dismiss_path": path} if path and path == _displayable(path) else {}


def _displayable(text: str) -> str:
    """Names and other services' responses must not control a terminal, or be impossible to encode as JSON."""
    return printable(" ".join(mask_tokens(text).splitlines()))


class ProblemReports:
    def __init__(
        self,
        problems: Problems,
        clock: Clock,
        metrics: Metrics,
        events: Callable[[], Events | None],
        entry_name: Callable[[str], str],
    ) -> None:
        """``events`` returns None while the server is sealed."""
        self._problems, self._clock, self._events, self._entry_name = problems, clock, events, entry_name
        self._unannounced: set[tuple[str, str]] = set()  # kinds and subjects
        self._event_counts, self._window_start = Counter[tuple[str, str]](), clock.monotonic()
        problems.subscribe(self._publish)
        metrics.gauges("problems", self._gauges)

    async def refresh_periodically(self) -> None:
        while True:
            await asyncio.sleep(_REFRESH_INTERVAL_SECONDS)
            self.refresh()

    def refresh(self) -> None:
        """Notice derived problems even if nobody reads the list, and send the events that had to wait."""
        if (now := self._clock.monotonic()) - self._window_start >= _EVENT_WINDOW_SECONDS:
            self._event_counts, self._window_start = Counter(), now
        self._problems.refresh()
        waiting, self._unannounced = self._unannounced, set()
        for kind, subject in waiting:
            if problem := self._problems.of_kind(kind).get(subject):
                self._publish(problem, True)

    def announce_all(self) -> None:
        """Have ``refresh`` send events for the current problems. Webhooks miss those that predate their start."""
        self._unannounced = {(kind, subject) for kind in KINDS for subject in self._problems.of_kind(kind)}

    def listing(self) -> dict[str, Any]:
        """Return the response of ``sys/problems``. Thousands of problems of one kind must not hide the others."""
        problems = self._problems.current()
        groups = groupby(problems, lambda problem: problem.kind)
        selected = (problem for _, group in groups for problem in _fair_selection(group))
        listed = [self._describe(problem) | _dismissal(problem) for problem in selected]
        return {"problems": listed, "total": len(problems)}

    def _describe(self, problem: Problem) -> dict[str, str]:
        subject = self._entry_name(problem.subject) if problem.kind == "storage_entry" else problem.subject
        return {
            "kind": problem.kind,
            "title": KINDS[problem.kind].title,
            "subject": _displayable(subject),
            "cause": _displayable(problem.cause),
            "since": rfc3339(int(problem.since)),
            "advice": problem.advice,
        }

    def _publish(self, problem: Problem, present: bool) -> None:
        """Send an event, within a rate limit.

        Without the limit, one user's failing leases could fill an administrator's webhook queue, and an overloaded
        receiver would be kept overloaded by the events about its own failures.
        """
        key = problem.kind, problem.subject
        if key in self._unannounced:
            self._unannounced.remove(key)
            if not present:
                return
        if (events := self._events()) is None or not events.subscriptions:
            return
        if present:
            if self._event_counts[origin := _origin(problem)] >= _MAX_EVENTS_PER_ORIGIN:
                self._unannounced.add(key)
                return
            self._event_counts[origin] += 1
        events.publish_problem("problem" if present else "resolved", self._describe(problem))

    def _gauges(self) -> Iterator[Value]:
        counts, own_gauges = self._problems.counts(), Counter[str]()
        for name, kind in KINDS.items():
            yield value("core.problems", float(counts.get(name, 0)), kind=name)
            if kind.metric:
                own_gauges[kind.metric] += counts.get(name, 0)
        for metric, count in own_gauges.items():
            yield value(metric, float(count))
