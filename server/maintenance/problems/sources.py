"""Derives problems from state that the server's components keep anyway, so that the two cannot disagree."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from ....framework.clock import Clock
    from ....framework.problems import Problems

_CLOCK_JUMPED = "the server's clock has jumped, so purges and rotations are paused for up to an hour"


class _Server(Protocol):
    clock: Clock


def derive_problems(problems: Problems, server: _Server) -> None:
    problems.derive("clock", lambda: {"": _CLOCK_JUMPED} if server.clock.is_in_doubt else {})
