"""Merges the edits of an env file with the changes of its secrets, by variable."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from .state import digest


class Merge(NamedTuple):
    """``edits`` are the names that only the file has changed, added or removed. The secret wins each conflict."""

    variables: dict[str, str]
    edits: set[str]
    conflicts: set[str]


def digests_of(variables: Mapping[str, str]) -> dict[str, str]:
    return {name: digest([name, value]) for name, value in variables.items()}


def differing(first: Mapping[str, str], second: Mapping[str, str]) -> set[str]:
    return {name for name, _ in first.items() ^ second.items()}


def merge(base: Mapping[str, str], local: Mapping[str, str], remote: Mapping[str, str]) -> Merge:
    """``base`` has the digests of the secret's variables at the last delivery."""
    edited = differing(base, digests_of(local)) & differing(local, remote)
    edits = edited - differing(base, digests_of(remote))
    variables = {name: value for name, value in remote.items() if name not in edits}
    return Merge(variables | {name: value for name, value in local.items() if name in edits}, edits, edited - edits)
