"""Detects that the files in a directory are being replaced, so that some may be temporarily missing."""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from ...common.host.paths import is_directory, is_file

_GIT_OPERATION_FILES: Final = (
    "index.lock", "MERGE_HEAD", "CHERRY_PICK_HEAD", "REVERT_HEAD", "BISECT_LOG", "rebase-merge", "rebase-apply",
)  # fmt: skip
"""Files that exist only while a Git command is changing the checkout, or is waiting for the user to continue."""
_PARTIAL_FILE_NAME: Final = re.compile(
    r"\.[^.].*\.(?![a-z]+$)[A-Za-z0-9]{6}|\.~tmp~|\.rsync-partial"  # rsync
    r"|[.~]syncthing[.~].+\.tmp"
    r"|.+\.(part|partial|filepart)"  # rclone, browsers, WinSCP
)
"""Names of files that are still being copied."""


def incomplete_reason(directory: Path) -> str:
    """Return a reason why files may be temporarily missing from ``directory``, or an empty string."""
    return update_in_progress(directory) or next(_find_empty_dirs(directory.resolve()), "")


def update_in_progress(directory: Path) -> str:
    """Describe a Git command or file copy that is in progress in ``directory``, or return an empty string."""
    directory = directory.resolve()
    git = _find_git_dir(directory)
    for step in [git / name for name in _GIT_OPERATION_FILES] if git else ():
        if os.path.exists(step):
            return f"a Git operation is in progress: found {step}"
    return next(_find_partial_files(directory), "")


def git_head_stamp(directory: Path) -> tuple[int, ...]:
    """Return a value that changes when Git moves to another commit, which it records after writing the files."""
    git = _find_git_dir(directory.resolve())
    return tuple(_mtime_ns(git / name) for name in ("HEAD", "logs/HEAD")) if git else ()


def _find_git_dir(directory: Path) -> Path | None:
    for ancestor in (directory, *directory.parents):
        git_path = ancestor / ".git"
        try:
            if is_directory(git_path):
                return git_path
            if is_file(git_path):  # a linked worktree, as git-sync uses
                return ancestor / git_path.read_text().removeprefix("gitdir:").strip()
        except OSError, UnicodeDecodeError:
            return None
    return None


def _find_partial_files(directory: Path) -> Iterator[str]:
    """Yield a message for each temporary file of a copy that is in progress."""
    for parent, subdirs, names in os.walk(directory):
        for name in (*subdirs, *names):
            if _PARTIAL_FILE_NAME.fullmatch(name):
                yield f"a file copy is in progress: found {os.path.join(parent, name)}"
        subdirs[:] = [name for name in subdirs if not name.startswith(".")]


def _find_empty_dirs(directory: Path) -> Iterator[str]:
    """Yield a message for each empty directory, which may be a mount point with nothing mounted."""
    for parent, subdirs, names in os.walk(directory):
        if not subdirs and not names:
            yield (
                f"{parent} is empty, which may mean that a volume is not mounted. Remove the directory if it "
                "is not needed"
            )
        subdirs[:] = [name for name in subdirs if not name.startswith(".")]


def _mtime_ns(file: Path) -> int:
    """Return the modification time of a file in nanoseconds, or 0 if it cannot be read."""
    try:
        return file.stat().st_mtime_ns
    except OSError:
        return 0
