"""The stored form of a static role: an existing application whose secret is rotated on request or on a schedule."""

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field
from ...framework.settings import Settings
from ...framework.wire import SECONDS, SIGNED_SECONDS
from .role import Metadata

_HOUR, _TWO_YEARS = 3600, 17520 * 3600

type StaticSecret = Mapping[str, Any]
"""A secret with its ``application``, ``key_id``, ``text`` (empty: unknown), and the times ``starts`` and ``ends``, in
seconds since the epoch. ``lockdown`` is ``System.last_lockdown`` from when it was created."""


@record_class(frozen=True, slots=True)
class StaticRole(Settings):
    """A stored static role.

    ``secrets`` has the current secret and possibly the next one, which is not valid yet. ``retired`` has old secrets
    that must still be removed from Azure. ``due`` is the time of the next action, in seconds since the epoch, or 0 if
    there is none.
    """

    application_object_id: Annotated[str, Field("Object ID of an existing application.")] = ""
    rotation_period: Annotated[
        int, Field("How long a secret is valid. 0 means the default of two years.", SECONDS, aliases=("ttl",))
    ] = _TWO_YEARS
    metadata: Metadata = field(default_factory=dict)
    seamless_rotation: Annotated[
        bool,
        Field(
            "If true, rotate the secret before it expires, to one that has already propagated in Azure. "
            "Defaults to the setting in config."
        ),
    ] = True
    rotation_grace_period: Annotated[
        int,
        Field(
            "How long both secrets are valid after a seamless rotation. 0 means the default of 5 minutes, "
            "and -1 disables the overlap.",
            SIGNED_SECONDS,
        ),
    ] = 300
    client_id: str = ""
    secrets: tuple[StaticSecret, ...] = field(default=(), repr=False)
    retired: tuple[StaticSecret, ...] = field(default=(), repr=False)
    due: float = 0.0

    @override
    def check(self) -> None:
        """Raise InvalidRequest if ``application_object_id`` is missing, the rotation period is under an hour, or the
        grace period is too long for seamless rotation.
        """
        if not self.application_object_id:
            raise InvalidRequest("missing required field 'application_object_id'")
        if self.period < _HOUR:
            raise InvalidRequest("rotation_period must be 1 hour or more")
        if self.seamless_rotation and self.grace > (self.period - _HOUR) / 2:
            raise InvalidRequest("rotation_grace_period must not exceed (rotation_period - 1h) / 2")

    @property
    def period(self) -> int:
        return self.rotation_period or _TWO_YEARS

    @property
    def grace(self) -> int:
        """How many seconds the old and the new secret overlap."""
        return max(self.rotation_grace_period, 0) or (300 if self.rotation_grace_period == 0 else 0)

    def current(self, now: float) -> StaticSecret | None:
        """Return the newest secret that is valid at ``now``."""
        return next((secret for secret in reversed(self.secrets) if secret["starts"] <= now), None)

    def needs_next_secret(self, now: float) -> bool:
        """Return whether seamless rotation still has to create the next secret."""
        return self.seamless_rotation and bool(self.secrets) and self.secrets[-1]["starts"] <= now

    def retire_leaked_next(self, lockdown: str) -> StaticRole:
        """Return the role with its next secret moved to ``retired``, if that is from before the last ``lockdown``."""
        if len(self.secrets) < 2 or self.secrets[-1].get("lockdown", "") == lockdown:
            return self
        return replace(self, secrets=self.secrets[:-1], retired=(*self.retired, self.secrets[-1]))

    def retire_expired(self, now: float) -> StaticRole:
        """Return the role with its expired secrets moved to ``retired``. The newest secret always stays."""
        remaining = tuple(secret for secret in self.secrets if secret["ends"] > now) or self.secrets[-1:]
        return replace(
            self,
            secrets=remaining,
            retired=(*self.retired, *(secret for secret in self.secrets if secret not in remaining)),
        )

    def reschedule(self, now: float) -> StaticRole:
        """Apply a changed period: the current secret lasts at most one more, and the next one must be created anew.

        Azure cannot change the expiration of a secret, so an earlier end takes effect when the secret is removed.
        """
        upcoming = tuple(secret for secret in self.secrets[1:] if secret["starts"] > now)
        shortened = tuple(
            {**secret, "ends": min(secret["ends"], max(secret["starts"], now) + self.period)}
            for secret in self.secrets
            if secret not in upcoming
        )
        return replace(self, secrets=shortened, retired=(*self.retired, *upcoming))

    def next_change(self, now: float) -> float:
        """Return when the next secret becomes valid or an older one expires, or 0 if no action is needed."""
        if not self.seamless_rotation or not self.secrets:
            return 0.0
        times = (self.secrets[-1]["starts"], *(secret["ends"] for secret in self.secrets[:-1]))
        return float(min(time for time in times if time > now))

    @override
    def wire(self) -> dict[str, Any]:
        return {**Settings.wire(self), "rotation_period": self.period, "ttl": self.period}
