"""Finds the events in an audit log that can hide reads of a secret: moves, and times without auditing.

The parameters of a move are hashed. Its paths are known from its subrequests, and those of a mount from its accessor.
"""

from collections import deque
from itertools import pairwise
from typing import Final

from ....common.clock import rfc3339
from .access import Access

_MAX_NOTES: Final = 20  # of each kind; the latest are kept
_MAX_TRACKED: Final = 10_000  # mounts, or requests whose response has not been seen yet
_UUID_HYPHENS: Final = 4
_WRITES: Final = ("create", "update")


class BlindSpots:
    """Collects them for ``secret`` (see `Access.matches_path`). Requests must be added in chronological order."""

    def __init__(self, secret: str) -> None:
        self._secret = secret
        self._has_started = False
        self._sources: dict[str, str] = {}  # by request ID: the secret that its subrequests are reading
        self._targets: dict[str, dict[str, str]] = {}  # by request ID: the new path of each source
        self._mounts: dict[str, dict[str, float]] = {}  # by accessor: each path, with the time of its last request
        self._moves, self._gaps = deque[str](maxlen=_MAX_NOTES), deque[str](maxlen=_MAX_NOTES)
        self._remount_time = 0.0

    def observe(self, access: Access) -> None:
        self._observe_move(access)
        if access.mount_accessor and not access.mount.startswith(("auth/", "sys/", "identity/", "cubbyhole/")):
            paths = self._mounts.setdefault(access.mount_accessor, {})
            paths.pop(access.namespace + access.mount, None)  # The current path comes last.
            paths[access.namespace + access.mount] = access.time
        if not access.failed and access.operation in _WRITES:
            if access.path == "sys/remount":
                self._remount_time = access.time
            elif access.path.startswith("sys/audit/") and self._has_started:
                self._gaps.append(
                    f"The audit device {access.path.removeprefix('sys/audit/')} was enabled at {rfc3339(access.time)}. "
                    "If it writes this log, the reads while it was disabled are missing."
                )
        self._has_started = True
        for tracked in (self._sources, self._targets, self._mounts):
            if len(tracked) > _MAX_TRACKED:
                del tracked[next(iter(tracked))]

    def _observe_move(self, access: Access) -> None:
        """A move reads, writes and deletes each secret. These subrequests have its ID and a number, and come first."""
        self._sources.pop(access.request_id, None)
        targets = self._targets.pop(access.request_id, {})
        if access.failed:
            return
        if access.path == "sys/move":
            self._moves.extend(
                f"{old} was moved to {new} at {rfc3339(access.time)}. Earlier reads are listed under the old path."
                for old, new in targets.items()
            )
        parent_id = access.request_id.rpartition("-")[0]
        if parent_id.count("-") < _UUID_HYPHENS:
            return
        if access.operation == "read":
            self._sources.setdefault(parent_id, access.full_path)
        elif access.operation == "delete":
            self._sources.pop(parent_id, None)
        elif access.operation in _WRITES and parent_id in self._sources and access.matches_path(self._secret):
            self._targets.setdefault(parent_id, {})[self._sources[parent_id]] = access.full_path

    def notes(self) -> list[str]:
        """Return a sentence for each event. They contain paths from the log, which clients have chosen."""
        return [*self._moves, *self._mount_notes(), *self._gaps]

    def _mount_notes(self) -> list[str]:
        notes, unused, is_mount_known = list[str](), list[str](), False
        for paths in self._mounts.values():
            path, last_used = list(paths.items())[-1]
            if self._may_be_in_mount(path):
                is_mount_known = is_mount_known or last_used >= self._remount_time
                notes += [
                    f"The mount {old} was moved to {new}. Earlier reads are listed under the old path."
                    for old, new in pairwise(paths)
                ]
            elif last_used <= self._remount_time:
                unused.append(path)
        # Without a request to the secret's mount after the last move, the log does not say which mount that is.
        if unused and not is_mount_known:
            notes.append(
                f"A mount was moved at {rfc3339(self._remount_time)}, and the log does not name its paths. If it has "
                "this secret, earlier reads are listed under its old path. These mounts have no later request: "
                + ", ".join(sorted(unused)[:_MAX_NOTES])
            )
        return notes[-_MAX_NOTES:]

    def _may_be_in_mount(self, mount: str) -> bool:
        prefix = self._secret.removesuffix("*")
        segments = zip(prefix.removesuffix("/").split("/"), mount.removesuffix("/").split("/"), strict=False)
        return mount.startswith(prefix) or all(wanted in ("+", actual) for wanted, actual in segments)
