"""Decides when a message is due. It tracks kinds of problems, so a thousand failing leases are one problem.

The wall clock measures all durations, because they span restarts. A jump in either direction counts as elapsed time,
so a clock that was set back does not silence the server.
"""

from collections.abc import Collection
from dataclasses import field
from typing import Final, NamedTuple

from ...common.records import record_class

SEALED: Final = "sealed"
EXITED: Final = "exited"
UNDELIVERED: Final = "notification"  # unlike the other two, it is in the list of problems

_BLINDING: Final = SEALED, EXITED, "disconnected", "storage_stopped"
"""A server with one of these has stopped most of its work, so it cannot tell whether its other problems are over."""
_ALWAYS_KNOWN: Final = SEALED, EXITED, UNDELIVERED
_DAY_SECONDS: Final = 86400.0
_RETRY_SECONDS: Final = 60.0, 3600.0  # initial and maximum backoff


@record_class(slots=True)
class Episode:
    """One occurrence of a kind of problem, which continues across short interruptions. Times are Unix times, or 0."""

    began: float
    is_recurrence: bool = False
    """Whether it began within a day of the message that the previous one had ended. It then ends only after a whole
    day without the problem, so that a flapping problem causes three messages and then one a day."""
    announced: float = 0.0
    absent_since: float = 0.0


class Notice(NamedTuple):
    """The kinds of problems that one message reports."""

    current: list[str]
    ended: list[str]
    is_reminder: bool = False


@record_class(slots=True)
class History:
    """What the owner has been told. It changes only when a problem appears or disappears, or a message is sent."""

    episodes: dict[str, Episode] = field(default_factory=dict)
    ended: dict[str, float] = field(default_factory=dict)
    attempts: int = 0  # since the last successful delivery
    attempted: float = 0.0

    def observe(self, kinds: Collection[str], now: float) -> None:
        """Record which kinds of problems exist now."""
        for kind in kinds:
            is_recurrence = kind in self.ended and abs(now - self.ended[kind]) < _DAY_SECONDS
            self.episodes.setdefault(kind, Episode(now, is_recurrence)).absent_since = 0.0
        is_blind = any(kind in kinds for kind in _BLINDING)
        for kind, episode in self.episodes.items():
            if kind not in kinds and (not is_blind or kind in _ALWAYS_KNOWN):
                episode.absent_since = episode.absent_since or now

    def take_due(self, now: float, delay: float, reported_elsewhere: Collection[str] = ()) -> Notice | None:
        """Return the message to send now, if there is one, and count it as an attempt until ``mark_delivered``.

        A problem begins and ends after ``delay`` seconds. Problems with one cause rarely start in the same second, so a
        message lists all current ones, and the end of one waits for others that are about to end.
        """
        ending = {kind: episode for kind, episode in self.episodes.items() if episode.absent_since}
        # A problem can disappear just before the server notices that it is blind, as when a leader steps down.
        is_blind = any(kind in self.episodes and kind not in ending for kind in _BLINDING)
        ended = []
        for kind, episode in ending.items():
            quiet_seconds = _DAY_SECONDS if episode.is_recurrence and episode.announced else delay
            if abs(now - episode.absent_since) < quiet_seconds or (is_blind and kind not in _ALWAYS_KNOWN):
                continue
            if episode.announced and kind != UNDELIVERED and kind not in reported_elsewhere:
                ended.append(kind)
            else:
                del self.episodes[kind]
        current = [kind for kind in self.episodes if kind not in ending and kind not in reported_elsewhere]
        due = [kind for kind in current if self._is_due(kind, now, delay)]
        is_settling = any(episode.announced and abs(now - episode.absent_since) < delay for episode in ending.values())
        if not (due or (ended and not is_settling)) or abs(now - self.attempted) < self._backoff(delay):
            return None
        self.attempts, self.attempted = self.attempts + 1, now
        # Without a due problem, a new one must not be announced early. A retry does not mention the failed attempt.
        listed = [kind for kind in current if kind in due or (due and kind != UNDELIVERED)]
        return Notice(listed, ended, all(self.episodes[kind].announced for kind in listed))

    def mark_delivered(self, notice: Notice, now: float) -> None:
        self.attempts = 0
        for kind in notice.current:
            self.episodes[kind].announced = now
        for kind in notice.ended:
            del self.episodes[kind]
            self.ended[kind] = now

    def _is_due(self, kind: str, now: float, delay: float) -> bool:
        episode = self.episodes[kind]
        if episode.announced:
            return abs(now - episode.announced) >= _DAY_SECONDS
        return kind == EXITED or abs(now - episode.began) >= delay  # an exiting process cannot wait

    def _backoff(self, delay: float) -> float:
        initial, maximum = _RETRY_SECONDS
        return min(min(initial, max(delay, 1.0)) * 2.0 ** min(self.attempts - 1, 16), maximum) if self.attempts else 0.0
