"""Carries out the ``decisions`` for one project.

A visit has two stages: the files, and then the commands, in a thread because they can be slow. Each stage takes the
project's lock, loads the state, saves it and releases the lock. The stages of one project never overlap.
"""

from __future__ import annotations

import shlex
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from threading import Thread

from ...agent.errors import format_error
from ...agent.kv_versions import Version
from ...cli import terminal
from . import decisions
from .certificates import fetch_and_plan
from .command_files import require_trusted_commands
from .compose import copies
from .compose.advice import out_of_reach
from .compose.client import Compose
from .compose.model import Container
from .compose.notes import note_successors, remaining, stale_in_use, without_restarted
from .compose.update import update_containers
from .decisions import Memory, Outcome, Retry
from .delivery import announce, deliver, directories_of, discard_staged, finish
from .errors import Outage, ProjectError
from .plan import with_edits
from .processes import Processes, environment_without
from .project import FILE_NAME, Project, load_project
from .source import Source
from .state import Proof, Record, State, Update, digest, lock
from .target import Content, Target

Listings = dict[tuple[str, ...], list[Container]]
"""The host's containers by Docker client. The projects of a pass share them, until one of them changes any."""


class Visitor:
    _state: State  # valid during a stage

    def __init__(self, record: Record, processes: Processes, interval: float) -> None:
        self._record, self._processes, self._interval = record, processes, interval
        self.memory, self._outcome = Memory(), Outcome()
        self._thread: Thread | None = None

    @property
    def is_busy(self) -> bool:
        return self._thread is not None and self._thread.is_alive()

    def wait(self, seconds: float | None) -> None:
        if self._thread:
            self._thread.join(seconds)

    def visit(self, sources: Callable[[str], Source], listings: Listings, *, force: bool) -> None:
        """Deliver the files, and start the commands if they are due. The visitor must not be busy."""
        self._outcome = Outcome()
        if self._run_stage(lambda _: self._update_files(sources(self._state.machine), force), is_last=False):
            commands = partial(self._run_commands, listings=listings)
            self._thread = Thread(target=lambda: self._run_stage(commands, is_last=True), daemon=True)
            self._thread.start()

    def _run_stage(self, work: Callable[[int], None], *, is_last: bool) -> bool:
        """Call ``work`` with the descriptor of the lock, and return whether the visit continues."""
        record = self._record
        try:
            if (held := lock(record.name, wait=not self._interval)) is None:
                return False  # Another process is at work.
            with held:
                if not record.path.exists():
                    return False
                self._state = decisions.resumed(record.load(), self.memory, is_outdated=record.is_outdated())
                with self._recording_errors():
                    work(held.fileno())
                if (self._state.is_command_due or self._state.notes) and not is_last:
                    self._save(self._state)
                    return True
                state = self._save(decisions.concluded(self._state, self._outcome))
                self._log(state.directory, decisions.describe_problem(state))
        except (OSError, ProjectError) as error:
            self._log(record.path.parent, format_error(error))
        return False

    def _update_files(self, source: Source, force: bool) -> None:
        try:
            self._deliver(source, force)
        finally:
            if self._state.copies:
                with suppress(OSError, ProjectError):  # A warning must not change the status.
                    self._review_copies()

    def _review_copies(self) -> None:
        project = load_project(Path(self._state.directory))
        if not project.compose:
            self._state = self._state._replace(copies=())
            return
        require_trusted_commands(project)
        known = copies.describe_old(self._state.copies)
        compose = Compose(project, self._processes, environment_without(self._state.names))
        self._state = copies.reviewed(compose, self._state)
        for warning in copies.describe_old(self._state.copies):
            if warning not in known:
                terminal.warn(f"{project.directory}: {warning}")

    def _deliver(self, source: Source, force: bool) -> None:
        self._state = finish(self._state)
        project = load_project(Path(self._state.directory))
        state = self._state._replace(has_command=bool(project.compose or project.command))
        state = state._replace(directories=directories_of(project, state))
        revisions = [source.revision(path, state) for path in project.secrets]
        contents, now = _read_files(project), time.monotonic()
        fingerprint = _fingerprint(project, revisions, contents)
        if fingerprint != state.fingerprint:
            state = with_edits(project, state, contents)
        discard_staged(project)  # left by a crash before the commit
        # The report must also name the secrets that have not been delivered yet, to learn their revisions.
        delivered = {path: version for path, version in state.versions.items() if version.number}
        self._state = state._replace(versions=dict.fromkeys(project.secrets, Version()) | delivered)
        if not (force or decisions.needs_secrets(state, self.memory, fingerprint, now, has_revisions=all(revisions))):
            return
        if project.compose:
            require_trusted_commands(project)
        if (retry := self.memory.delivery).postpones(inputs := fingerprint + state.fingerprint, now):
            raise retry.error
        try:
            written = self._write_files(project, state, source, force)
        except ProjectError as error:
            retry = retry.after(error, inputs, now, self._interval, sees_changes=None not in revisions)
            self.memory = self.memory._replace(delivery=retry)
            raise
        self._state = self._state._replace(fingerprint=_fingerprint(project, revisions, written))
        reread_time = now + self._interval * decisions.REREAD_INTERVALS
        self.memory = self.memory._replace(delivery=Retry(), reread_time=reread_time)

    def _write_files(self, project: Project, state: State, source: Source, force: bool) -> list[Content | None]:
        force_command = "" if force else f"caveau sync -force {shlex.quote(state.directory)}"
        secrets, changes = fetch_and_plan(project, state, source, force_command)
        try:
            deliver(project, state, secrets, changes, self._processes)
        finally:
            self._state = self._record.load()  # A failure may come before or after the commit.
        written = _read_files(project)
        if [content and content.data for content in written] != [change.new.data for change in changes]:
            raise ProjectError("edited", "A file was edited during the delivery. To check it again, run: caveau sync")
        return written

    def _run_commands(self, held: int, listings: Listings) -> None:
        project = load_project(Path(self._state.directory))
        if not project.compose:
            self._state = self._state._replace(notes=())
        has_all_files = all((project.directory / file.path).exists() for file in project.files)
        if not decisions.needs_command(self._state, has_all_files=has_all_files):
            return
        require_trusted_commands(project)  # in every pass, so that a chmod need not wait for the next retry
        environment = environment_without(self._state.names)
        compose = Compose(project, self._processes, environment) if project.compose else None
        if self._state.is_command_due:
            listings.clear()
            self._restart_or_postpone(project, compose, held)
            listings = {}  # Another project's thread may have listed the containers in the meantime.
        stale = self._find_stale(compose, listings)
        if compose and any(map(compose.is_local, stale)):
            listings.clear()
            self._restart_or_postpone(project, compose, held)
            stale = self._find_stale(compose, {})
        if compose and stale:
            raise out_of_reach(compose, stale)

    def _find_stale(self, compose: Compose | None, listings: Listings) -> list[Container]:
        if not (compose and self._state.notes):
            return []
        client = compose.docker if compose.program else (str(compose.project.directory),)
        if (containers := listings.get(client)) is None:
            try:
                containers = listings[client] = compose.on_host()
            except ProjectError:
                if any(note.value for note in self._state.notes):  # Only Docker's own client can have made such a note.
                    raise
                containers = compose.containers()  # That client may be missing, or sudo may allow only Compose.
        state = note_successors(compose, self._state, containers)
        state = state._replace(notes=remaining(state.notes, containers))
        self._state = without_restarted(compose, state, [each for each in containers if each.is_active])
        return stale_in_use(self._state.notes, containers)

    def _restart_or_postpone(self, project: Project, compose: Compose | None, held: int) -> None:
        if (retry := self.memory.command).postpones(inputs := digest([project, self._state.files]), time.monotonic()):
            raise retry.error
        try:
            self._restart_services(project, compose, held)
        except ProjectError as error:
            retry = retry.after(error, inputs, time.monotonic(), self._interval, sees_changes=True)
            self.memory = self.memory._replace(command=retry)
            raise
        self._state, self.memory = self._state._replace(is_command_due=False), self.memory._replace(command=Retry())

    def _restart_services(self, project: Project, compose: Compose | None, held: int) -> None:
        def save_progress(state: State) -> None:
            self._state = state
            self._record.save(state)

        if compose:
            result = update_containers(compose, self._state, save_progress, held)
            if self._state.is_command_due:  # Otherwise a noted container runs, but nothing was done.
                announce(project.directory, result)
        self._state = self._state._replace(proof=Proof(), update=Update())
        if project.command and self._state.is_command_due:
            self._processes.run(project, project.command, environment_without(self._state.names))
            announce(project.directory, "The command has succeeded.")
        elif not (compose or project.reloads_automatically):
            announce(project.directory, f"{FILE_NAME} has no command, so restart the service yourself.")

    @contextmanager
    def _recording_errors(self) -> Iterator[None]:
        first, outage = self._outcome
        try:
            yield
        except Outage as error:
            outage = str(error)
        except ProjectError as error:
            first = first or error
        except OSError as error:
            first = first or ProjectError("write", f"{format_error(error)}. Correct that, and run: caveau sync")
        except Exception as error:  # It must not stop the other projects, and its text may have a value.
            frame = traceback.extract_tb(error.__traceback__)[-1]
            problem = f"Unexpected {type(error).__name__} at {frame.filename}:{frame.lineno}."
            first = ProjectError("other", f"{problem} This is a bug in Caveau, so please report it.")
        self._outcome = Outcome(first, outage)

    def _save(self, state: State) -> State:
        unsaved = None
        try:
            self._record.save(state)
        except OSError as error:
            message = str(self._outcome.error or f"Cannot write {self._record.path}: {error.strerror}.")
            unsaved = state._replace(failure="write", message=message)
        self.memory = self.memory._replace(unsaved=unsaved)
        return unsaved or state

    def _log(self, directory: Path | str, problem: str) -> None:
        previous, self.memory = self.memory.problem, self.memory._replace(problem=problem)
        if problem and problem != previous:
            with suppress(OSError):
                terminal.error(f"{directory}: {problem}")
        elif previous and not problem:
            announce(directory, "The project is current again.")


def _read_files(project: Project) -> list[Content | None]:
    return [Target(project.directory, file.path).read() for file in project.files]


def _fingerprint(project: Project, revisions: Sequence[int | None], contents: Sequence[Content | None]) -> str:
    disks = [Target(project.directory, file.path).mount_point() for file in project.files]
    return digest([project.files, revisions, [each and (digest(each.data), *each[1:]) for each in contents], disks])
