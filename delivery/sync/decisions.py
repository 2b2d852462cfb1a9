"""What a visit does next, and which status it leaves. These functions are pure."""

from __future__ import annotations

import shlex
from typing import NamedTuple

from ...common.backoff import Backoff
from .errors import Diagnosis, ProjectError, Reason
from .rendering import format_names
from .state import State

REREAD_INTERVALS = 5  # for secrets without a revision
_MAX_RETRY_INTERVALS = 60


class Retry(NamedTuple):
    """Work that has failed. The service repeats it when it is ``due``, or when its ``inputs`` change."""

    inputs: str = ""
    due: float = 0.0
    failures: int = 0
    reason: Reason = "other"
    message: str = ""
    diagnosis: Diagnosis | None = None

    @property
    def error(self) -> ProjectError:
        return ProjectError(self.reason, self.message, self.diagnosis)

    def postpones(self, inputs: str, now: float) -> bool:
        return inputs == self.inputs and now < self.due

    def after(self, error: ProjectError, inputs: str, now: float, interval: float, *, sees_changes: bool) -> Retry:
        """``sees_changes`` means that the inputs change when a secret does."""
        failures = self.failures + 1 if inputs == self.inputs else 1
        # No input shows that a disk has space, or that a clock or a CA has been corrected.
        is_visible = sees_changes and error.reason not in ("write", "certificate", "other")
        delay = Backoff(1, _MAX_RETRY_INTERVALS if is_visible else REREAD_INTERVALS).delay(failures)
        due = now if error.reason == "restart" else now + interval * delay  # Looking for the owner's restart is safe.
        return Retry(inputs, due, failures, error.reason, str(error), error.diagnosis)


class Memory(NamedTuple):
    """What the service knows about a project besides its stored state. Times are monotonic."""

    delivery: Retry = Retry()
    command: Retry = Retry()
    reread_time: float = 0.0
    unsaved: State | None = None  # A full disk must be reported although it cannot be recorded.
    problem: str = ""  # as last logged


class Outcome(NamedTuple):
    """The first error of a visit, and why the server was unavailable."""

    error: ProjectError | None = None
    outage: str = ""


def resumed(stored: State, memory: Memory, *, is_outdated: bool) -> State:
    """A command that has succeeded must not restart its service in every pass while the disk is full."""
    if is_outdated and memory.unsaved and memory.unsaved.files == stored.files:
        return stored._replace(is_command_due=memory.unsaved.is_command_due)
    return stored


def needs_secrets(state: State, memory: Memory, fingerprint: str, now: float, *, has_revisions: bool) -> bool:
    is_recorded = state.baselines.keys() == state.access.keys() == state.files.keys()
    is_unchanged = fingerprint == state.fingerprint and is_recorded
    return not (is_unchanged and (has_revisions or now < memory.reread_time))


def needs_command(state: State, *, has_all_files: bool) -> bool:
    """Without one of its files, a command could restart a service with an empty password."""
    return (state.is_command_due or bool(state.notes)) and has_all_files and not state.staged


def concluded(state: State, outcome: Outcome) -> State:
    state = state._replace(outage=outcome.outage)
    if error := outcome.error:
        return state._replace(failure=error.reason, message=str(error), diagnosis=error.diagnosis)
    if state.reverted and not outcome.outage:
        return state._replace(failure="edited", message=_describe_reverted(state))
    if not outcome.outage or (state.failure in ("command", "restart") and not state.is_command_due):
        return state._replace(failure="", message="")
    return state  # In an outage, other failures cannot be checked.


def _describe_reverted(state: State) -> str:
    lines = (f"{path} has an old value of {format_names(names)} again." for path, names in state.reverted.items())
    return (
        f"{' '.join(lines)} Caveau leaves the file as it is. If a stack manager has written the value, change it there "
        'too. To keep the value, store it in the secret with "caveau kv patch".\n'
        f"To take the server's values, run: caveau sync -force {shlex.quote(state.directory)}"
    )


def describe_problem(state: State) -> str:
    outage = state.outage and (
        f"Cannot check for changes, so the files stay as they are: {state.outage}\n"
        "The next pass tries again. To try now, run: caveau sync"
    )
    return "\n".join(filter(None, (state.message, outage)))
