"""The I/O that the algorithm delegates to its caller: messages to send, and disk tasks to run on threads."""

from collections.abc import Callable
from dataclasses import field, replace
from typing import Any

from ....common.records import record_class
from ..log.raft_log import RaftLog
from ..transport.messages import AppendEntriesResponse, Message
from . import reasons

BackgroundRunner = Callable[[Callable[[], Any], Callable[[Any], None]], None]
"""Runs a task on a thread, and passes its result to a callback at the start of a later cycle."""


@record_class(slots=True)
class DiskTasks:
    """The ways to run a function that blocks on the disk."""

    run_in_background: BackgroundRunner
    run_copy: BackgroundRunner
    """Like ``run_in_background``, for slow operations on the whole state machine, which must not delay the others."""
    blocking: list[Callable[[], object]] = field(default_factory=list)
    """Tasks that must complete before the current cycle commits anything."""


class Outbox:
    """Holds messages back until the log is durable. Figure 2 requires a node to update its term, vote and log on stable
    storage before it responds."""

    def __init__(self, log: RaftLog, send: Callable[[str, Message], None], clock: Callable[[], float]) -> None:
        self.send_now = send
        """Passes a message directly to the transport. Only for messages that do not depend on unsynced state."""
        self.explain = reasons.discard
        """Gets the reason for a decision, with the peer and the message that it concerns. An observer replaces it."""
        self.last_fsync_seconds = 0.0
        self.request_received_at: float | None = None
        """When the message arrived that is being handled, if that was before this cycle."""
        self.cycle_finished_at = 0.0
        self._log = log
        self._clock = clock
        self._held: list[tuple[str, Message, float]] = []

    def __bool__(self) -> bool:
        """Return whether any message is waiting for the disk."""
        return bool(self._held)

    def send_after_sync(self, peer: str, message: Message) -> None:
        """Queue a message until everything in the log is durable."""
        received_at = self._clock() if self.request_received_at is None else self.request_received_at
        if isinstance(message, AppendEntriesResponse):
            message = replace(message, waiting_seconds=max(self.cycle_finished_at - received_at, 0.0))
        self._held.append((peer, message, received_at))

    def release(self) -> None:
        """Send the queued messages, now that the log is durable. Each AppendEntriesResponse gets the duration of the
        fsync that it has waited for, and the time since its request arrived."""
        self._log.must_sync_before_sending = False
        held, self._held = self._held, []
        for peer, message, received_at in held:
            if isinstance(message, AppendEntriesResponse):
                busy_seconds = self._clock() - received_at
                self.send_now(peer, replace(message, fsync_seconds=self.last_fsync_seconds, busy_seconds=busy_seconds))
            else:
                self.send_now(peer, message)
