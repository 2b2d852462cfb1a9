"""Checks that no other user can change a file that decides what ``sync`` runs or writes."""

from __future__ import annotations

import grp
import os
import pwd
import shlex
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from .errors import ProjectError


def require_trusted(*paths: Path) -> None:
    """Raise ProjectError unless only this user and root can change the paths or their directories. Raises OSError."""
    if names := sorted({name for path in paths for name in _writable_by_others(path)}):
        problem = "Other users can write to this project, or could through a shared group, and so run commands as you."
        raise ProjectError("config", f"{problem} Run: chmod go-w {' '.join(names)}")


def _writable_by_others(path: Path) -> Iterator[str]:
    """Yield paths that are quoted for a shell. Raises ProjectError for another user's file."""
    path.stat()  # fails for a loop of links
    for entry in (path, *path.parents):
        status, name = entry.lstat(), shlex.quote(str(entry))
        if status.st_uid not in (0, os.geteuid()):
            raise ProjectError("config", f"{name} belongs to another user, who could run commands as this one.")
        if stat.S_ISLNK(status.st_mode):
            yield from _writable_by_others(entry.parent / entry.readlink() / path.relative_to(entry))
        elif entry != path and status.st_mode & stat.S_ISVTX:
            continue  # In a directory such as /tmp, others cannot replace our entry.
        elif status.st_mode & stat.S_IWOTH or (status.st_mode & stat.S_IWGRP and _is_shared(entry, status.st_gid)):
            yield name


def _is_shared(path: Path, group_id: int) -> bool:
    """Many systems give each user a group of their own, and let that group write to every new file."""
    with suppress(OSError):  # With an ACL, the group's bits stand for all of its entries.
        if sys.platform == "linux" and "system.posix_acl_access" in os.listxattr(path):
            return True
    try:
        group, own_names = grp.getgrgid(group_id), {"root", pwd.getpwuid(os.geteuid()).pw_name}
    except KeyError:
        return True
    members = {*group.gr_mem, *(user.pw_name for user in pwd.getpwall() if user.pw_gid == group_id)}
    return not {group.gr_name, *members} <= own_names
