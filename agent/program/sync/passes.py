"""A pass over the projects, each of which fails on its own."""

from __future__ import annotations

import shlex
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Thread
from typing import NamedTuple

from ....cli import terminal
from ....framework.backoff import Backoff
from ...errors import format_error
from .delivery import announce, deliver, discard_staged, finish
from .errors import Outage, ProjectError, Reason
from .hooks import Hooks, require_trusted_commands
from .plan import plan
from .project import Project, load_project
from .source import Source
from .state import Record, State, Version, digest, lock
from .target import Content, Target

_COMMAND_WAIT_SECONDS = 20.0  # Commands run one at a time, unless one takes longer than this.
_REREAD_INTERVALS = 5  # for secrets without a revision
_MAX_RETRY_INTERVALS = 60


class _Attempt(NamedTuple):
    """Work that has failed. The service repeats it when it is ``due``, or when its ``inputs`` change."""

    inputs: str
    due: float
    failures: int
    reason: Reason
    message: str


class _Visit:
    """One project in one pass. ``resources`` holds its lock."""

    def __init__(self, record: Record, resources: ExitStack) -> None:
        self.record, self.resources = record, resources
        self.state = record.load()
        self.error: ProjectError | None = None
        self.outage = ""

    @contextmanager
    def step(self) -> Iterator[None]:
        """Remember the first error, instead of raising it."""
        try:
            yield
        except Outage as error:
            self.outage = str(error)
        except ProjectError as error:
            self.error = self.error or error
        except OSError as error:
            self.error = self.error or ProjectError("write", format_error(error))
        except Exception as error:  # It must not stop the other projects, and its text may have a value.
            frame = traceback.extract_tb(error.__traceback__)[-1]
            self.error = ProjectError("other", f"Unexpected {type(error).__name__} at {frame.filename}:{frame.lineno}.")


class Syncer:
    """``interval`` is the seconds between the passes of the service, and 0 for a single pass."""

    def __init__(self, interval: float = 0.0) -> None:
        self._interval = interval
        self.hooks = Hooks()
        self._sources: dict[str, Source] = {}
        self._threads: list[Thread] = []
        self._attempts: dict[tuple[Record, str], _Attempt] = {}
        self._reread_times: dict[Record, float] = {}
        self._unsaved: dict[Record, State] = {}  # A full disk must be reported although it cannot be recorded.
        self._problems: dict[Record, str] = {}

    def source(self, machine: str) -> Source:
        return self._sources.setdefault(machine, Source(machine))

    def states(self) -> list[State]:
        states = []
        for record in Record.all():
            with suppress(OSError, ProjectError):  # The project's visit logs the error.
                states.append(self._unsaved.get(record) or record.load())
        return states

    def run_pass(self, records: Sequence[Record], *, force: bool = False) -> bool:
        """Return whether all projects are current. The service does not wait for slow commands."""
        before = self.states()
        sources = [self.source(machine) for machine in {state.machine for state in before}]
        for source in sources:
            source.start_pass(before)
        for record in records:
            try:
                self._visit(record, force)
            except (OSError, ProjectError) as error:
                self._log(record, record.path.parent, format_error(error))
        for thread in () if self._interval else self._threads:
            thread.join()
        self._threads = [thread for thread in self._threads if thread.is_alive()]
        if (after := self.states()) != before:
            for source in sources:
                source.report(after)
        return not any(self._problems.values())

    def close(self) -> None:
        self.hooks.stop()
        for thread in self._threads:
            thread.join(_COMMAND_WAIT_SECONDS)
        for source in self._sources.values():
            source.log_out()

    def _visit(self, record: Record, force: bool) -> None:
        if (held := lock(record.name, wait=not self._interval)) is None:
            return  # Its command is still running, or another process is at work.
        with ExitStack() as resources:
            resources.enter_context(held)
            if not record.path.exists():
                return
            visit, project = _Visit(record, resources), None
            if (unsaved := self._unsaved.get(record)) and unsaved.files == visit.state.files and record.is_outdated():
                # A command that has succeeded must not restart its service in every pass while the disk is full.
                visit.state = visit.state._replace(is_command_due=unsaved.is_command_due)
            with visit.step():
                visit.state = finish(visit.state)
                project = load_project(Path(visit.state.directory))
                self._refresh(visit, project, force)
            if project and visit.state.is_command_due and _is_complete(project, visit.state):
                visit.resources = resources.pop_all()
                thread = Thread(target=self._run_command, args=(visit, project), daemon=True)
                thread.start()
                self._threads.append(thread)
                thread.join(min(self._interval or _COMMAND_WAIT_SECONDS, _COMMAND_WAIT_SECONDS))
            else:
                self._conclude(visit)

    def _refresh(self, visit: _Visit, project: Project, force: bool) -> None:
        source, state = self.source(visit.state.machine), visit.state
        revisions = [source.revisions.get(path) for path in project.secrets]
        contents = [Target(project.directory, file.path).read() for file in project.files]
        fingerprint = _fingerprint(project, revisions, contents)
        discard_staged(project)  # left by a crash before the commit
        # The report must also name the secrets that have not been delivered yet, to learn their revisions.
        delivered = {path: version for path, version in state.versions.items() if version.number}
        visit.state = state._replace(versions=dict.fromkeys(project.secrets, Version()) | delivered)
        is_recent = time.monotonic() < self._reread_times.get(visit.record, 0)
        if fingerprint == state.fingerprint and (all(revisions) or is_recent):
            return

        def update() -> None:
            secrets = {path: source.read(path, state) for path in project.secrets}
            force_command = "" if force else f"caveau sync -force {shlex.quote(state.directory)}"
            changes = plan(project, state, secrets, force_command)
            try:
                deliver(project, state, secrets, changes)
            finally:
                visit.state = visit.record.load()  # A failure may come before or after the commit.
            written = [Target(project.directory, file.path).read() for file in project.files]
            if [content and content.data for content in written] != [change.new.data for change in changes]:
                raise ProjectError("edited", "A file was edited during the delivery.")
            visit.state = visit.state._replace(fingerprint=_fingerprint(project, revisions, written))

        longest = _REREAD_INTERVALS if None in revisions else _MAX_RETRY_INTERVALS
        self._attempt((visit.record, "files"), fingerprint + state.fingerprint, update, longest)
        self._reread_times[visit.record] = time.monotonic() + self._interval * _REREAD_INTERVALS

    def _run_command(self, visit: _Visit, project: Project) -> None:
        state, key = visit.state, (visit.record, "command")
        names = {name for file in state.files.values() for name in file.names}
        with visit.resources:
            with visit.step():
                require_trusted_commands(project)  # in every pass, so that a chmod need not wait for the next retry
                inputs = digest([project, state.files])
                self._attempt(key, inputs, lambda: self.hooks.run(project, names), _MAX_RETRY_INTERVALS)
                visit.state = state._replace(is_command_due=False)
            self._conclude(visit)

    def _attempt(self, key: tuple[Record, str], inputs: str, work: Callable[[], None], max_intervals: int) -> None:
        """Do the work, or raise its last error if a retry is not due."""
        failures = 1
        if (last := self._attempts.get(key)) and last.inputs == inputs:
            if time.monotonic() < last.due:
                raise ProjectError(last.reason, last.message)
            failures += last.failures
        try:
            work()
        except ProjectError as error:
            is_temporary = error.reason in ("write", "other")  # No input shows when these have ended.
            delay = self._interval * Backoff(1, _REREAD_INTERVALS if is_temporary else max_intervals).delay(failures)
            self._attempts[key] = _Attempt(inputs, time.monotonic() + delay, failures, error.reason, str(error))
            raise
        self._attempts.pop(key, None)

    def _conclude(self, visit: _Visit) -> None:
        state = visit.state._replace(outage=visit.outage)
        if visit.error:
            state = state._replace(failure=visit.error.reason, message=str(visit.error))
        elif not visit.outage or (state.failure == "command" and not state.is_command_due):
            state = state._replace(failure="", message="")  # In an outage, other failures cannot be checked.
        try:
            visit.record.save(state)
            self._unsaved.pop(visit.record, None)
        except OSError as error:
            message = str(visit.error or f"Cannot write {visit.record.path}: {error.strerror}.")
            self._unsaved[visit.record] = state = state._replace(failure="write", message=message)
        self._log(visit.record, state.directory, describe_problem(state))

    def _log(self, record: Record, directory: Path | str, problem: str) -> None:
        previous, self._problems[record] = self._problems.get(record, ""), problem
        if problem and problem != previous:
            with suppress(OSError):
                terminal.error(f"{directory}: {problem}")
        elif previous and not problem:
            announce(directory, "The project is current again.")


def describe_problem(state: State) -> str:
    outage = state.outage and f"Cannot check for changes, so the files stay as they are: {state.outage}"
    return "\n".join(filter(None, (state.message, outage)))


def _fingerprint(project: Project, revisions: Sequence[int | None], contents: Sequence[Content | None]) -> str:
    return digest([project.files, revisions, [each and (digest(each.data), *each[1:]) for each in contents]])


def _is_complete(project: Project, state: State) -> bool:
    """Without one of its files, a command could restart a service with an empty password."""
    return not state.staged and all((project.directory / file.path).exists() for file in project.files)
