"""Resolves the configured owner of a file to numeric user and group IDs."""

from __future__ import annotations

import grp
import pwd
from collections.abc import Callable

_MAX_ID = 2**32 - 1


def resolve_owner(user: str, group: str, directive_prefix: str = "") -> tuple[int, int]:
    """Resolve a user and a group, each a name or a number, to their IDs. An empty one gives -1, which means unchanged.

    Raises ValueError with a message that names the directive: ``directive_prefix`` followed by ``user`` or ``group``.
    """
    return (
        _resolve_id(f"{directive_prefix}user", user, lambda name: pwd.getpwnam(name).pw_uid),
        _resolve_id(f"{directive_prefix}group", group, lambda name: grp.getgrnam(name).gr_gid),
    )


def _resolve_id(directive: str, name: str, look_up: Callable[[str], int]) -> int:
    """Return the numeric ID of a user or group, or -1 if ``name`` is empty.

    Raises ValueError, which names the setting ``directive``, if it does not exist.
    """
    if not name:
        return -1
    try:
        return int(name) if name.isdecimal() and int(name) <= _MAX_ID else look_up(name)
    except (KeyError, ValueError):  # ValueError is raised for a name with a null byte
        raise ValueError(
            f'{directive} "{name}" does not exist on this machine. Use an existing name or a numeric ID'
        ) from None
