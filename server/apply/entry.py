"""The parsed configuration: server objects, each given by the path and fields that ``caveau write`` would take."""

from collections.abc import Mapping
from dataclasses import field
from typing import Any

from ...common.records import record_class

type Data = dict[str, Any]


class ConfigFilesError(ValueError):
    """The configuration files are invalid. The message names the file and the line, and explains what to change."""


@record_class(frozen=True, slots=True)
class Entry:
    """A declared object. ``fields`` may contain references (see ``references``). ``origin`` is its file and line."""

    path: str
    fields: Mapping[str, Any] = field(repr=False)
    origin: str = ""


@record_class(frozen=True, slots=True)
class DeclaredConfig:
    """The combined content of all configuration files."""

    entries: tuple[Entry, ...]
    variables: Mapping[str, Any] = field(default_factory=dict, repr=False)
    owned: tuple[str, ...] = ()  # path prefixes below which undeclared objects are deleted
    tests: tuple[Entry, ...] = ()  # permission tests: see `permissions`
    external_links: tuple[str, ...] = ()  # symlinks out of the directory; not followed, so objects may be missing
    warnings: tuple[str, ...] = ()  # about files that were not read, and numbers that may be meant as text
