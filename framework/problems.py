"""The list of one node's current problems: everything that fails in the background, or is about to expire.

Background work reports the outcome of each run to its ``Job``. If a component already keeps the state that
shows a problem, ``derive`` reads it from there. The list is kept only in memory, because the disk may be what is
failing. Use it only on the thread of the event loop.
"""

import logging
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import Final, NamedTuple

from ..common.clock import system_time
from ..common.errors import CaveauError, forget_traceback
from .problem_kinds import KINDS

_log = logging.getLogger("caveau.server.problems")

MAX_PROBLEMS_PER_KIND: Final = 10_000
_MAX_CAUSE_LENGTH: Final = 2000
_LOG_REPEAT_SECONDS: Final = 300.0
_MAX_RUN_SECONDS: Final = 900.0


class AdvanceNotice(str):
    """The cause of a problem that has not made anything fail yet. It does not stop the heartbeat."""

    __slots__ = ()


class Problem(NamedTuple):
    """``kind`` is a key of ``KINDS``, and ``subject`` names what is affected. ``since`` is a Unix time."""

    kind: str
    subject: str
    cause: str
    advice: str
    since: float
    logged_at: float = 0.0
    is_advance_notice: bool = False


Subscriber = Callable[[Problem, bool], object]
"""Called with a problem and True when it is first reported, and with False when it is cleared."""
Source = Callable[[], Mapping[str, str]]
"""Returns the causes of all current problems of one kind, by subject. It must be fast, and must not block."""


class _Run(NamedTuple):
    """Work that is overdue, with ``cause``, once ``max_seconds`` have passed since the monotonic time ``active_at``."""

    subject: str
    cause: str
    max_seconds: float
    active_at: float


class Problems:
    """The current problems of one node."""

    def __init__(self) -> None:
        self.now: Callable[[], float] = system_time  # the server replaces this with its clock
        self._by_kind: dict[str, dict[str, Problem]] = {}
        self._sources: dict[str, tuple[Source, bool]] = {}
        self._subscribers: list[Subscriber] = []
        self._runs: dict[object, _Run] = {}
        self._kept_notices: dict[tuple[str, str], Problem] = {}  # by kind and subject
        self.derive("overdue", partial(_overdue_runs, self._runs), log=True)  # A method would form a reference cycle.

    def of_kind(self, kind: str) -> Mapping[str, Problem]:
        """Return the problems of one kind by subject. For a derived kind, they date from the last ``refresh``."""
        return self._by_kind.get(kind) or {}

    def current(self) -> list[Problem]:
        """Return all problems, in the order of ``KINDS``."""
        self.refresh()
        return [problem for kind in KINDS for problem in self.of_kind(kind).values()]

    def counts(self) -> dict[str, int]:
        """Return the number of problems of each kind that has any."""
        self.refresh()
        return {kind: len(problems) for kind, problems in self._by_kind.items() if problems}

    def report(
        self, kind: str, subject: str, cause: str, *, advice: str = "", log: bool = True, severe: bool = False,
        traceback: bool = False,
    ) -> None:  # fmt: skip
        """Record a problem, or update the cause of a known one.

        ``cause`` must not contain secrets. ``advice`` replaces the general advice for the kind. The cause is logged as
        an error if it is ``severe``, and otherwise as a warning. A repeated cause is logged again only every few
        minutes, which keeps alerts on the log firing.
        """
        problems, now = self._by_kind.setdefault(kind, {}), self.now()
        is_notice = isinstance(cause, AdvanceNotice)
        known, cause, advice = problems.get(subject), cause[:_MAX_CAUSE_LENGTH], advice or KINDS[kind].advice
        logged_at = now
        if known is not None and known.cause == cause and abs(now - known.logged_at) < _LOG_REPEAT_SECONDS:
            logged_at = known.logged_at
        elif log:
            _log.log(logging.ERROR if severe or traceback else logging.WARNING, "%s", cause, exc_info=traceback)
        if known is not None:
            problems[subject] = Problem(kind, subject, cause, advice, known.since, logged_at, is_notice)
        elif len(problems) < MAX_PROBLEMS_PER_KIND:
            earlier = self._kept_notices.pop((kind, subject), None)
            since = earlier.since if earlier is not None and earlier.cause == cause else now
            problem = problems[subject] = Problem(kind, subject, cause, advice, since, logged_at, is_notice)
            self._notify(problem, True)

    def clear(self, kind: str, subject: str = "") -> None:
        """Remove a problem, if it exists."""
        if (problems := self._by_kind.get(kind)) and (problem := problems.pop(subject, None)) is not None:
            self._notify(problem, False)

    def replace(self, kind: str, causes: Mapping[str, str], *, log: bool = True) -> None:
        """Report the problems in ``causes``, by subject, and clear all others of the kind."""
        for subject in [subject for subject in self.of_kind(kind) if subject not in causes]:
            self.clear(kind, subject)
        known = self.of_kind(kind)
        for subject, cause in causes.items():
            if subject not in known or known[subject].cause != cause:
                self.report(kind, subject, cause, log=log)

    def clear_under(self, path: str) -> None:
        """Clear the problems of the work for a mount or namespace that no longer exists at ``path``."""
        for kind, problems in list(self._by_kind.items()):
            if KINDS[kind].ends_with_role:
                for subject in [subject for subject in problems if subject.startswith(path)]:
                    self.clear(kind, subject)

    def job(self, kind: str, subject: str = "") -> Job:
        return Job(self, kind, subject)

    @contextmanager
    def expecting_end(self, subject: str, cause: str, seconds: float) -> Iterator[None]:
        """List a problem while the block has been running for more than ``seconds``. See ``Job.running``."""
        # Unlike the server's clock, this one stops while the machine is suspended, as the work does.
        self._runs[run := object()] = _Run(subject, cause, seconds, time.monotonic())
        try:
            yield
        finally:
            del self._runs[run]

    def note_progress(self, subject: str) -> None:
        """Restart the time limit of ``expecting_end``."""
        for key, run in self._runs.items():
            if run.subject == subject:
                self._runs[key] = run._replace(active_at=time.monotonic())

    def derive(self, kind: str, source: Source, *, log: bool = False) -> None:
        """Take all problems of a kind from ``source``, whenever the list is read and every few seconds."""
        self._sources[kind] = source, log

    def refresh(self) -> None:
        """Update the derived problems."""
        for kind, (source, log) in self._sources.items():
            if (causes := source()) or self._by_kind.get(kind):
                self.replace(kind, causes, log=log)

    def keep_dates(self) -> None:
        """Call this before the jobs stop. An advance notice describes stored state, so it keeps its date if they report
        it unchanged after they have started again, as after a restore.
        """
        groups = (problems.values() for kind, problems in self._by_kind.items() if KINDS[kind].ends_with_role)
        self._kept_notices = {
            (item.kind, item.subject): item for group in groups for item in group if item.is_advance_notice
        }

    def forget_role(self) -> None:
        """Drop the problems of work that this node no longer does. Subscribers are not told, as nothing is resolved."""
        self._by_kind = {kind: problems for kind, problems in self._by_kind.items() if not KINDS[kind].ends_with_role}

    def subscribe(self, subscriber: Subscriber) -> Callable[[], None]:
        """Call ``subscriber`` after each later change, and return a function that cancels the subscription.

        The subscriber may be called in the middle of a read or a commit, so it must not block. It may start a task.
        """
        self._subscribers.append(subscriber)
        return lambda: self._subscribers.remove(subscriber)

    def _notify(self, problem: Problem, present: bool) -> None:
        """Call all subscribers. A failing subscriber must not fail the read or commit that noticed the change."""
        for subscriber in list(self._subscribers):
            try:
                subscriber(problem, present)
            except Exception:
                _log.exception("a subscriber to the list of problems failed")


class Job(NamedTuple):
    """Where one piece of background work reports its outcome."""

    problems: Problems
    kind: str
    subject: str

    @property
    def problem(self) -> Problem | None:
        """The current problem. Every call of ``fail`` replaces it with a new object."""
        return self.problems.of_kind(self.kind).get(self.subject)

    def fail(self, cause: str, error: Exception | None = None, *, severe: bool = False) -> None:
        """Report and log a failure. Pass ``error`` only from the ``except`` block that handles it."""
        is_bug = error is not None and not isinstance(error, CaveauError | OSError)
        if is_bug:  # Its message could contain anything, and events carry the cause to other machines.
            cause = f"{cause}: unexpected {type(error).__name__}; see the server's log"
        elif error is not None:
            fallback = "timed out" if isinstance(error, TimeoutError) else type(error).__name__
            cause = f"{cause}: {str(error) or fallback}"
        self.problems.report(self.kind, self.subject, cause, severe=severe, traceback=is_bug)

    def clear(self) -> None:
        self.problems.clear(self.kind, self.subject)

    def running(self, work: str, max_seconds: float = 0.0) -> AbstractContextManager[None]:
        """Report ``work`` while the block is overdue, because a run that never ends has no outcome to report.

        The run is not cancelled: a thread cannot be, and each retry would block another one.
        """
        seconds = max_seconds or _MAX_RUN_SECONDS
        cause = f"{work} has been running for more than {seconds / 60:.0f} minutes"
        return self.problems.expecting_end(self.subject or self.kind, cause, seconds)

    def note_progress(self) -> None:
        """Restart the time limit of ``running``, for work that has any number of steps."""
        self.problems.note_progress(self.subject or self.kind)

    @contextmanager
    def attempt(self, failure: str) -> Iterator[None]:
        """Suppress any error of the block and report it as severe, after ``failure``. Success clears the problem."""
        try:
            yield
        except Exception as error:
            self.fail(failure, error, severe=True)
            forget_traceback(error)
        else:
            self.clear()


def _overdue_runs(runs: Mapping[object, _Run]) -> dict[str, str]:
    now = time.monotonic()
    return {run.subject: run.cause for run in runs.values() if now > run.active_at + run.max_seconds}
