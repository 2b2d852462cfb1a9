"""The version of this build: the release, and the commit if it runs from a Git checkout."""

import os

RELEASE = "0.12.0"


def version() -> str:
    """Return the version, such as ``0.6.0+g1cfc2725`` (PEP 440).

    A checkout takes precedence over package metadata, because it changes after installation. Its files are read
    directly, because Git may be missing and is slower than reading two files.
    """
    here = os.path.dirname(os.path.abspath(__file__))
    commit = _commit(os.path.join(here, ".git"))
    if commit:
        return f"{RELEASE}+g{commit[:8]}"
    from glob import glob

    # PKG-INFO is in an unpacked source package, from which a wheel is built. The metadata of an installed wheel is
    # next to this package. importlib.metadata would also find it, but costs every server a megabyte of memory.
    parent = os.path.dirname(here)
    for path in (os.path.join(here, "PKG-INFO"), *glob("caveau-*.dist-info/METADATA", root_dir=parent)):
        for line in _read(parent, path).splitlines():
            if line.startswith("Version: "):
                return line.removeprefix("Version: ")
    return RELEASE


def is_older(other: str) -> bool:
    """Return whether a version is from an earlier release than this one. That includes "", for an unknown version."""
    return _release_numbers(other) < _release_numbers(RELEASE)


def _release_numbers(text: str) -> list[int]:
    return [int(part) for part in text.partition("+")[0].split(".") if part.isdecimal()]


def _commit(git: str) -> str:
    """Return the checked-out commit of a ``.git`` path, or "" if there is no checkout."""
    if os.path.isfile(git):  # a linked worktree or a submodule
        git = os.path.join(os.path.dirname(git), _read(git).removeprefix("gitdir: "))
    head = _read(git, "HEAD")
    if not head.startswith("ref: "):
        return head
    name = head.removeprefix("ref: ")
    common = os.path.join(git, _read(git, "commondir"))
    packed = (line.partition(" ") for line in _read(common, "packed-refs").splitlines())
    return _read(common, name) or next((commit for commit, _, ref in packed if ref == name), "")


def _read(*path: str) -> str:
    """Return the stripped text of a file, or "" if it cannot be read."""
    try:
        with open(os.path.join(*path), encoding="utf-8", errors="replace") as file:
            return file.read().strip()
    except OSError:
        return ""
