"""Rotation schedules: a fixed period, or a cron expression."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Any, Self, override

from ...common.clock import system_time
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ..formats import cron
from ..params import Field, Params
from ..settings import Settings
from ..wire import SECONDS

_MIN_PERIOD_SECONDS = 5
_MIN_WINDOW_SECONDS = 3600


def _expression_warning(expression: str) -> str:
    match expression.split()[-5:]:
        case ["*", *others] if set(others) - {"*", "?"}:
            return "rotates every minute of the matching hours. To rotate once, set the minute, as in '0 3 * * SUN'."
    return ""


Period = Annotated[int, Field("Interval between automatic rotations.", SECONDS)]
Expression = Annotated[
    str,
    Field(
        "Rotation schedule, as a cron expression. It is in UTC unless it starts with CRON_TZ=ZONE.",
        warning=_expression_warning,
    ),
]
Window = Annotated[int, Field("How long after a scheduled time the rotation may still run. 0 means no limit.", SECONDS)]


@record_class(frozen=True, slots=True)
class Schedule(Settings):
    """When a secret is rotated. Durations are in seconds. Without a period or an expression, it is never rotated."""

    rotation_period: Period = 0
    rotation_schedule: Expression = ""
    rotation_window: Window = 0

    @override
    def check(self) -> None:
        """Validate the rotation settings. Raises InvalidRequest if both a period and a cron expression are set, the
        expression is invalid, a window has no expression, or a duration is too short.
        """
        if self.rotation_period and self.rotation_schedule:
            raise InvalidRequest("rotation_period and rotation_schedule are mutually exclusive: set one of them")
        if self.rotation_schedule:
            _check_expression(self.rotation_schedule)
            if self.rotation_window and self.rotation_window < _MIN_WINDOW_SECONDS:
                raise InvalidRequest("rotation_window must be 1 hour or more")
        elif self.rotation_window:
            raise InvalidRequest("rotation_window needs a rotation_schedule")
        elif self.rotation_period and self.rotation_period < _MIN_PERIOD_SECONDS:
            raise InvalidRequest(f"rotation_period must be {_MIN_PERIOD_SECONDS} seconds or more")

    def next_rotation(self, after: float) -> float:
        """Return the time of the next rotation after one at ``after``. Both are seconds since the epoch."""
        if not self.rotation_schedule:
            return after + self.rotation_period
        return cron.next_time(self.rotation_schedule, after)

    def missed_window(self, due: float, now: float) -> bool:
        """Return whether the window for the rotation that was scheduled at ``due`` has passed."""
        return bool(self.rotation_window) and now > due + self.rotation_window


class ScheduleParams(Params, fields_of=Schedule):
    pass


@record_class(frozen=True, slots=True)
class AutomatedRotation(Schedule):
    """The settings and state of automatic rotation."""

    disable_automated_rotation: Annotated[bool, Field("Pause the scheduled rotation.")] = False
    due: float = 0.0  # the next rotation, in seconds since the epoch; 0 means never

    def due_after(self, last: float) -> float:
        """Return the time of the next automatic rotation after one at ``last``, or 0 if there is none."""
        automated = (self.rotation_period or self.rotation_schedule) and not self.disable_automated_rotation
        return self.next_rotation(last) if automated else 0.0

    def schedule(self) -> dict[str, Any]:
        """Return the rotation settings that are in effect, for a response."""
        paused = {"disable_automated_rotation": True} if self.disable_automated_rotation else {}
        if not self.rotation_schedule:
            return {"rotation_period": self.rotation_period, **paused}
        return {"rotation_schedule": self.rotation_schedule, "rotation_window": self.rotation_window, **paused}

    def with_next_rotation(self, old: AutomatedRotation, now: float) -> Self:
        """Return these settings with ``due`` set. The time from ``old`` is kept if the schedule has not changed."""
        due = self.due_after(now)
        unchanged = all(getattr(self, name) == getattr(old, name) for name in Schedule.specs())
        return replace(self, due=old.due if due and old.due and unchanged else due)


def normalize_schedule_changes(changes: Mapping[str, Any]) -> dict[str, Any]:
    """Complete the settings of a request, so that a new period clears the old cron expression, and vice versa."""
    if changes.get("rotation_schedule") and "rotation_period" not in changes:
        return {**changes, "rotation_period": 0}
    if changes.get("rotation_period") and "rotation_schedule" not in changes:
        return {"rotation_window": 0, **changes, "rotation_schedule": ""}
    return dict(changes)


def _check_expression(expression: str) -> None:
    """Raise InvalidRequest unless ``expression`` is a valid cron expression with a known time zone."""
    try:
        cron.next_time(expression, system_time())
    except cron.UnknownTimeZone as error:
        raise InvalidRequest(
            f"rotation_schedule has the unknown time zone {str(error)[:64]!r}: use an IANA name, such as Europe/Paris"
        ) from None
    except ValueError:
        raise InvalidRequest(
            f"rotation_schedule {expression[:64]!r} is not a cron expression with five fields, such as '0 3 * * SUN'"
        ) from None
