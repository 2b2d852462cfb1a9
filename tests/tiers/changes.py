"""Finds the test files that belong to changed files, for ``scripts/test changed``."""

import re
import subprocess
from collections import defaultdict
from collections.abc import Iterable, Iterator
from fnmatch import fnmatch
from pathlib import PurePosixPath

import pytest
from caveau.tests.kernel.declaration import ROOT, expand, module_name

from .selection import SETTINGS, all_test_files

_TESTS = PurePosixPath("tests")
_IMPORT = re.compile(r"^ *(?:from (\.*)([\w.]*) import (\([^)]*|.*)|import ([\w.]+))", re.MULTILINE)


def changed_paths(commit: str) -> set[str]:
    """Return the files that differ from ``commit``, with uncommitted and new ones, and both names of a moved one."""
    paths = set()
    for arguments in (
        ("diff", "-z", "--name-only", "--no-renames", commit, "--"),
        ("ls-files", "-z", "-o", "--exclude-standard"),
    ):
        git = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True)
        if git.returncode:
            raise pytest.UsageError(git.stderr.strip())
        paths.update(git.stdout.split("\0")[:-1])
    return paths


def files_for(changed: set[str]) -> set[str]:
    """Return the test files that belong to the changed files' folders, and those that import a changed file."""
    files = all_test_files()
    by_folder = defaultdict(set)
    for file in files:
        by_folder[PurePosixPath(file).parent].add(file)
    selected = _with_importers(changed)
    for path in map(PurePosixPath, changed):
        if not path.is_relative_to(_TESTS):
            selected |= by_folder[_nearest(_TESTS / path.parent, by_folder)]
        elif not path.name.startswith("test_"):  # A test may read it, or run it as a program.
            selected |= by_folder[_nearest(path.parent, by_folder)]
    for tests, sources in SETTINGS["belongs_to"].items():
        if any(_matching(changed, sources)):
            selected.update(_matching(files, [f"tests/{tests}"]))
    return selected.intersection(files)


def _nearest(folder: PurePosixPath, by_folder: dict[PurePosixPath, set[str]]) -> PurePosixPath:
    """Return ``folder`` or its closest parent with tests. A top-level folder without any, such as ui/, has none."""
    return next((each for each in (folder, *folder.parents[:-2]) if by_folder.get(each)), folder)


def _matching(paths: Iterable[str], patterns: Iterable[str]) -> Iterator[str]:
    """Yield the paths that start with a pattern."""
    prefixes = [f"{prefix}*" for pattern in patterns for prefix in expand(pattern)]
    return (path for path in paths if any(fnmatch(path, prefix) for prefix in prefixes))


def _with_importers(changed: set[str]) -> set[str]:
    """Return the changed files, and the files in tests/ that import one.

    A changed helper also selects the users of other helpers and fixtures that import it. A changed source file does
    not, because nearly all tests would then belong to it.
    """
    importers = defaultdict(set)
    for path in ROOT.glob("tests/**/*.py"):
        file = path.relative_to(ROOT).as_posix()
        for module in _imports(file, path.read_text()):
            importers[module].add(file)
    selected, pending = set(changed), [file for file in changed if file.startswith("tests/")]
    while pending:
        file = pending.pop()
        users = set(importers[module_name(file)])
        if file.endswith("/conftest.py"):
            users.update(_matching(all_test_files(), [file.removesuffix("conftest.py")]))
        pending += users - selected
        selected |= users
    return selected.union(*(importers[module_name(file)] for file in changed))


def _imports(file: str, source: str) -> Iterator[str]:
    """Yield each module that ``file`` may import. Parsing all the files would take ten times as long."""
    for dots, module, names, plain_module in _IMPORT.findall(source):
        package = module_name(file).split(".")[: -len(dots)] if dots else []
        module = ".".join(filter(None, [*package, module or plain_module]))
        yield module
        yield from (f"{module}.{name}" for name in re.findall(r"\w+", names))
