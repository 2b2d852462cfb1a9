"""The versions that have been active in an installation, with the most recently active one last."""

from pathlib import Path
from typing import Any

import orjson

from .. import VAULT_VERSION, __version__
from ..common.clock import rfc3339

BUILD_DATE = rfc3339(int(Path(__file__).stat().st_mtime))
"""When this version was built or installed."""
VERSIONS_KEY = "core/versions"
VERSION_SEPARATOR = "+caveau."
_RUNNING_VERSION = f"{VAULT_VERSION}{VERSION_SEPARATOR}{__version__}"
"""The running version in the history. It includes Caveau's own version, which changes more often than the version that
clients see."""


def previous_versions(raw: bytes | None) -> list[dict[str, Any]]:
    """Return the other versions in the history, oldest first. Empty if the running version was the last active one."""
    entries: list[dict[str, Any]] = orjson.loads(raw or b"[]")
    if entries and entries[-1]["version"] == _RUNNING_VERSION:
        return []
    return [entry for entry in entries if entry["version"] != _RUNNING_VERSION]


def record_version(raw: bytes | None, build_date: str, now: float) -> bytes | None:
    """Return the serialized version history with the running version as its last entry, or None if it already is."""
    entries: list[dict[str, Any]] = orjson.loads(raw or b"[]")
    if entries and entries[-1]["version"] == _RUNNING_VERSION:
        return None
    entries = [entry for entry in entries if entry["version"] != _RUNNING_VERSION]
    return orjson.dumps([*entries, {"version": _RUNNING_VERSION, "installed": now, "build_date": build_date}])
